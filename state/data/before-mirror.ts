import { type Fault, fault } from "../../lib/errors.ts";
import { someInWords } from "../../lib/words.ts";
import { jobOfVolume } from "../indexes.ts";
import type { NodeRecord } from "../nodes/node-record.ts";
import { isInHome, type VolumeRecord } from "../tasks/volume.ts";
import { partsOf } from "./dataset.ts";
import { isUsersFolder, keptInPlace } from "./kept.ts";
import { usesOf } from "./protection.ts";
import type { DataState } from "./records.ts";

/*
 * Data that moves into a mirror leaves its old files where Docker Compose looks for them. Compose
 * cannot start while the job's containers have its names, so the job's removal is what is refused.
 */

/** Returns the node on which Compose would miss the writes since the mirror, if there is one. */
export function outdatedOn(state: DataState, record: VolumeRecord): NodeRecord | undefined {
  const { beforeMirror, mirrorSet, isPartial, job, name } = record;
  const node = beforeMirror === undefined ? undefined : state.nodes.get(beforeMirror);
  if (node === undefined || isInHome(job, name)) return undefined;
  if (mirrorSet === undefined && record.node === node.id) return isPartial && node;
  // After a prune, a project that was taken over would start with an empty volume.
  const isOfProject = state.takeOvers.get(job)?.node === node.id;
  const hasFiles = keptInPlace(state, record, node.id).length > 0 || isUsers(state, record);
  return isOfProject || hasFiles ? node : undefined;
}

/** Neither a prune nor `orch down -v` deletes such files. */
function isUsers(state: DataState, record: VolumeRecord): boolean {
  return partsOf(state, [record]).some(isUsersFolder);
}

/** Returns why the job must stay, or null if Compose could start on no outdated files after it. */
export function wayBackFault(state: DataState, job: string): Fault | null {
  const outdated = state.volumes.where(jobOfVolume, job).flatMap((record) => {
    const node = outdatedOn(state, record);
    return node === undefined ? [] : { record, node };
  });
  const node = outdated[0]?.node;
  if (node === undefined || state.jobs.get(job)?.removing !== false) return null;
  const records = outdated.map(({ record }) => record);
  const away = outdated.find((each) => each.record.node !== each.node.id);
  const unused = records.find((record) => usesOf(state, record).length === 0)?.name;
  const steps = [
    ...(unused ? [`mount ${unused} again or run \`orch volume rm ${unused}\``] : []),
    ...(away ? [`run \`orch volume move ${away.record.name} ${away.node.name}\``] : []),
    ...(!away || records.some(({ mirrorSet }) => mirrorSet)
      ? ["run the job without `mirror`"]
      : []),
  ];
  const names = someInWords(records.map(({ name }) => name));
  return fault(
    "conflict",
    `Job "${job}" was not removed, because Docker Compose on ${node.name} would miss all writes to ${names} since the mirror began`,
    `To go back to Compose, first ${steps.join(", and ")}. Otherwise run \`orch down ${job} --ignore-compose\`, which keeps the data for a later \`orch run\`.`,
    { job, outdatedOn: node.name, hasFolders: records.some((each) => isUsers(state, each)) },
  );
}
