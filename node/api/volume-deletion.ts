import { setTimeout as delay } from "node:timers/promises";
import { writeSchema } from "../../contract/common.ts";
import { operationSchema } from "../../contract/data/volume-data.ts";
import { useObstacle, type VolumeUse } from "../../contract/data/volume-obstacle.ts";
import { backoffMs } from "../../lib/backoff.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import type { CommandOf } from "../../state/command.ts";
import type { Cluster } from "./call.ts";

type Gone = Omit<CommandOf<"volume-gone">, "kind">;

const WAIT_MS = { first: 20, last: 500, all: 600_000 } as const;

/**
 * Deletes a volume with its records and copies. No task gets the volume meanwhile, and the
 * deletion goes on if this node dies. Throws OrchError.
 */
export async function deleteThroughLog(
  cluster: Pick<Cluster, "write" | "read" | "left">,
  node: Gone["node"],
  name: string,
  key: string = crypto.randomUUID(),
): Promise<void> {
  const request = { kind: "delete", node, name } as const;
  const written = await cluster.write({ kind: "data-request", request, isScheduled: false }, key);
  await awaitDeletion(cluster, name, writeSchema.parse(written.body).version);
}

/** Waits for the end of the deletion that the log entry `index` has begun. Throws OrchError. */
export async function awaitDeletion(
  cluster: Pick<Cluster, "read" | "left">,
  name: string,
  index: number | null,
): Promise<void> {
  const untilMs = performance.now() + WAIT_MS.all;
  for (let round = 0; ; round++) {
    const { body } = await cluster.read({ kind: "data-operations", index });
    const [operation] = operationSchema.array().parse(body);
    if (operation?.phase === "done") return;
    if (operation?.finishedAt !== null)
      throw new OrchError(
        operation?.failure ??
          fault("conflict", `The deletion of ${name} was cancelled`, "Try again."),
      );
    const waitMs = backoffMs(WAIT_MS.first, round, WAIT_MS.last);
    if (cluster.left() < 2 * waitMs || performance.now() > untilMs)
      throw new OrchError(
        fault(
          "unreachable",
          `The deletion of ${name} has not ended yet`,
          "It goes on. `orch volume ls` shows it.",
        ),
      );
    await delay(waitMs);
  }
}

/**
 * Has the engine delete volumes, and then their records, because tasks would wait for the data.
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
