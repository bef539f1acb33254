import { z } from "zod";
import type { JobSpec } from "../../state/spec.ts";
import { engineKey } from "../../state/volume.ts";
import type { ProblemView } from "../core/views/types.ts";
import type { Cluster } from "./call.ts";

const nodesSchema = z.array(
  z.object({
    engineId: z.string().nullable(),
    addresses: z.array(z.string()),
    driver: z.string(),
  }),
);

/**
 * Returns a warning if containers of the job may run on different engines, because they find each
 * other by name only on the same engine.
 */
export async function enginesWarning(
  { services }: JobSpec,
  cluster: Pick<Cluster, "read">,
): Promise<readonly ProblemView[]> {
  const inNetworks = services.filter(
    ({ image, options, replicas }) =>
      image !== null && replicas > 0 && options.networkMode === undefined,
  );
  if (inNetworks.length < 2) return [];
  // The job has been submitted already, so a failure of this read must not look like a failed
  // submission.
  const nodes = await cluster.read({ kind: "nodes" }).then(
    ({ body }) => nodesSchema.safeParse(body).data ?? [],
    () => [],
  );
  const engines = new Set(nodes.filter(({ driver }) => driver.includes("docker")).map(engineKey));
  if (engines.size < 2) return [];
  const message = `the services find each other by name only on the same engine, but the nodes have ${engines.size} engines`;
  const hint =
    "Keep the services on one node with a constraint, or let them use each other's published ports.";
  return [{ path: "", file: "", line: 0, column: 0, message, hint }];
}
