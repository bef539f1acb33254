import { type Fault, fault } from "../lib/errors.ts";
import { listInWords } from "../lib/words.ts";
import type { EngineVolumeView } from "./volumes.ts";

/** Returns why a volume must not be deleted, or null if it may. */
export function obstacleOf({ name, nodeName, job, usedBy }: EngineVolumeView): Fault | null {
  const details = { volume: name, nodeName };
  if (usedBy.length > 0) {
    const message = `The volume ${name} on ${nodeName} is in use by ${listInWords(usedBy)}`;
    const hint = `A stopped job keeps its volumes too. \`orch down ${usedBy[0]}\` removes the job.`;
    return fault("conflict", message, hint, details);
  }
  if (job !== null) return null;
  const message = `The volume ${name} on ${nodeName} is external: no job has created it`;
  return fault("conflict", message, `Run \`docker volume rm ${name}\` on that node.`, details);
}
