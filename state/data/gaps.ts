import { CHOICE_HINT } from "../../lib/data-words.ts";
import { type Fault, fault } from "../../lib/errors.ts";
import { nodeOfVolume } from "../indexes.ts";
import type { VolumeRecord } from "../tasks/volume.ts";
import { backupObstacle, isOnNetwork, snapshotObstacle } from "./path-survey.ts";
import {
  asksForBackup,
  impliedSettings,
  pathOf,
  snapshotChoice,
  snapshotSetting,
  wantsBackup,
} from "./protection.ts";
import type { DataState } from "./records.ts";

/* A gap is an absolute path that its file does not exclude, and that orch does not save. */

/** Completes "because". Null if the target gets the data, or need not. */
export function backupGap(state: DataState, record: VolumeRecord, target: string): string | null {
  if (impliedSettings(state, record).length === 0 || backupObstacle(record) === null) return null;
  if (!asksForBackup(state, record, target)) return null;
  const isSaved = holdersOf(state, record).some((each) => wantsBackup(state, each, target));
  return isSaved ? null : backupObstacle(record);
}

/** Completes "because". Null if the job's snapshots have the data, or need not. */
export function snapshotGap(state: DataState, record: VolumeRecord): string | null {
  if (impliedSettings(state, record).length === 0 || snapshotObstacle(record) === null) return null;
  if (!snapshotChoice(state, record)) return null;
  const own = holdersOf(state, record).filter(({ job }) => job === record.job);
  return own.some((each) => snapshotSetting(state, each)) ? null : snapshotObstacle(record);
}

/** Returns the record, and those of the folders around its path. */
function holdersOf(state: DataState, record: VolumeRecord): readonly VolumeRecord[] {
  return state.volumes
    .where(nodeOfVolume, record.node)
    .filter((each) => `${pathOf(record)}/`.startsWith(`${pathOf(each)}/`));
}

/** Returns why a backup to the target is not complete without this record, or null. */
export function gapFault(state: DataState, record: VolumeRecord, target: string): Fault | null {
  const reason = backupGap(state, record, target);
  if (reason === null) return null;
  const message = `${target} lacks ${pathOf(record)} of ${record.job}, because ${reason}`;
  const hint = record.survey === undefined && !isOnNetwork(record) ? "Try again." : CHOICE_HINT;
  return fault("not-found", message, hint, { job: record.job, volume: record.name });
}
