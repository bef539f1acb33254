import { describeIgnoredOptions } from "../../../state/overlay/network-options.ts";
import { networksOf } from "../../../state/overlay/networks.ts";
import type { JobSpec } from "../../../state/spec.ts";
import type { ProblemView } from "../../../contract/common.ts";
import type { Cluster } from "../call.ts";
import { isInOverlay } from "./engines-warning.ts";

const HINT =
  "Remove them. Or give the network `driver: bridge` and a subnet under `ipam`. Then the engine creates it with these options, and its services share one node.";

/** Returns a warning for each network of a submitted job whose options the overlay drops. */
export async function ignoredOptionsWarning(
  { name: job, services }: JobSpec,
  cluster: Pick<Cluster, "read">,
): Promise<readonly ProblemView[]> {
  const messages = describeIgnoredOptions(services.flatMap(networksOf));
  if (messages.length === 0 || !(await isInOverlay(job, cluster).catch(() => true))) return [];
  return messages.map((message) => ({
    path: "",
    file: "",
    line: 0,
    column: 0,
    message,
    hint: HINT,
  }));
}
