import { OrchError } from "../../../lib/errors.ts";
import type { CommandOf } from "../../../state/command.ts";
import { lackOfSnapshot } from "../../../state/job-snapshots/requirement.ts";
import type { Cluster } from "../call.ts";

/**
 * Refuses a release whose required snapshot is known not to fit, so that the job stays as it is.
 * If the nodes cannot tell in time, the snapshot itself fails before a task is replaced.
 */
export async function requireSnapshotRoom(
  command: CommandOf<"job-put">,
  cluster: Pick<Cluster, "read" | "inspector">,
): Promise<void> {
  // A plan is costly, and most jobs without mounts have no data.
  if (command.skipsSnapshot || command.spec.services.every(({ volumes }) => volumes.length === 0))
    return;
  // If the cluster refuses the job, the submission itself says so.
  const plan = await cluster.read({ kind: "job-plan", command }).catch(() => null);
  const { snapshot } = plan === null ? {} : await cluster.inspector.forecastSnapshot(plan.body);
  if (snapshot?.isRequired !== true || snapshot.failure?.code !== "too-large") return;
  const { message, ...rest } = lackOfSnapshot(snapshot.failure);
  throw new OrchError({ ...rest, message: `${message}. Nothing was changed` });
}
