import { useObstacle, type VolumeUse } from "../../contract/volume-obstacle.ts";
import { OrchError } from "../../lib/errors.ts";
import type { CommandOf } from "../../state/command.ts";
import type { Cluster } from "./call.ts";

type Gone = Omit<CommandOf<"volume-gone">, "kind">;

/**
 * Deletes volumes for either API, and then their records, because tasks would wait for the data.
 * Throws OrchError `conflict` if a job mounts one, even a stopped job. `remove` returns the records
 * of the volumes that are gone now or were gone before, so a retry after a crash ends the work.
 */
export async function deleteVolumes<Result extends { readonly gone: readonly Gone[] }>(
  cluster: Pick<Cluster, "write">,
  volumes: readonly VolumeUse[],
  remove: () => Promise<Result>,
): Promise<Result> {
  const [obstacle] = volumes.flatMap((each) => useObstacle(each) ?? []);
  if (obstacle !== undefined) throw new OrchError(obstacle);
  const result = await remove();
  for (const { volume, slot, node } of result.gone)
    await cluster.write({ kind: "volume-gone", volume, slot, node }, crypto.randomUUID());
  return result;
}
