import { type Fault, fault } from "../../lib/errors.ts";
import { listInWords } from "../../lib/words.ts";
import type { EngineVolumeView } from "./volumes.ts";

export type VolumeUse = Pick<EngineVolumeView, "name" | "nodeName" | "usedBy">;

/** Returns the refusal to delete a volume that a job mounts, or null if none does. */
export function useObstacle({ name, nodeName, usedBy }: VolumeUse): Fault | null {
  if (usedBy.length === 0) return null;
  const message = `The volume ${name} on ${nodeName} is in use by ${listInWords(usedBy)}`;
  const hint = `A stopped job keeps its volumes too. \`orch down ${usedBy[0]}\` removes the job.`;
  return fault("conflict", message, hint, { volume: name, nodeName });
}

/** Returns why `orch volume rm` must not delete a volume, or null if it may. */
export function obstacleOf(volume: EngineVolumeView): Fault | null {
  const { name, nodeName, job, usedBy } = volume;
  if (job !== null || usedBy.length > 0) return useObstacle(volume);
  const details = { volume: name, nodeName };
  const message = `The volume ${name} on ${nodeName} is external: no job has created it`;
  return fault("conflict", message, `Run \`docker volume rm ${name}\` on that node.`, details);
}
