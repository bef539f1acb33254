import { problemAt, type ProblemView } from "../../../contract/common.ts";
import type { ComposePorts } from "./ingress-checks.ts";
import { chosenServices } from "../../../state/apply/jobs/only.ts";
import type { CommandOf } from "../../../state/command.ts";
import type { Resolution } from "../../features/images/resolver.ts";
import type { Cluster } from "../call.ts";
import { checkNetworking } from "./network-checks.ts";
import { searchPaths } from "./path-search.ts";
import { proxyWarnings } from "./proxy-warnings.ts";
import { seedWarnings } from "./seed-warnings.ts";

export interface Admitted {
  readonly command: CommandOf<"job-put">;
  readonly warnings: readonly ProblemView[];
}

/**
 * Checks a job from either API, and adds its images and paths to the command. Changes nothing.
 * Throws OrchError `conflict` if a port is taken, unless the job stays stopped.
 */
export async function admitJob(
  put: CommandOf<"job-put">,
  cluster: Cluster,
  how: {
    readonly resolveImages: () => Promise<Resolution>;
    readonly staysStopped?: boolean;
    readonly composePorts?: ComposePorts;
  },
): Promise<Admitted> {
  const chosen = chosenServices(put.spec, put.only);
  // Both wait for other nodes, and a stack pays that wait for each service.
  const resolving = how.resolveImages();
  // A job with two faults is always refused for that of its network.
  resolving.catch(() => undefined);
  const networking = how.staysStopped
    ? []
    : await checkNetworking(chosen, cluster, how.composePorts);
  const resolution = await resolving;
  const images = [...(put.images ?? []), ...resolution.images];
  const command = { ...put, ...(images.length > 0 && { images }) };
  const search = await searchPaths(command, cluster);
  return {
    command: { ...command, ...search.found },
    warnings: [
      ...networking,
      ...(await proxyWarnings(put.spec, cluster)),
      ...search.warnings,
      ...(await seedWarnings(chosen, cluster)),
      ...imageWarnings(resolution),
    ],
  };
}

/** Warnings for a job's image tags that have no digest, or whose image may surprise. */
function imageWarnings({ failures, remarks = [] }: Resolution): readonly ProblemView[] {
  const unresolved = failures.map(({ service, image, reason, hint }) => ({
    service,
    message: `the digest of ${image} was not found: ${reason}`,
    hint: `${hint} The service keeps the digest that it has. Without one, its replicas may differ until you run the job again.`.trim(),
  }));
  return [...unresolved, ...remarks].map(({ service, message, hint }) =>
    problemAt(`services.${service}.image`, message, hint),
  );
}
