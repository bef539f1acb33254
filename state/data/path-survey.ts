import { belongsToSystem } from "../jobs/host-paths.ts";
import type { surveySchema } from "../schemas/data/lineage.ts";
import type { DataOf } from "../schemas/data-of.ts";
import type { VolumeRecord } from "../tasks/volume.ts";
import { ON_NETWORK } from "./lineage.ts";

/* Decides whether orch can save an absolute path that has no setting. See decision 0148. */

export interface Survey extends DataOf<typeof surveySchema> {}

const GIB = 1024 * 1024 * 1024;
/** A capture needs as much room again, and with more files its pause nears the default limit. */
export const PATH_LIMIT: Readonly<Record<"bytes" | "inodes", number>> = {
  bytes: 10 * GIB,
  inodes: 100_000,
};
const TOO_LARGE = `it has more than ${PATH_LIMIT.bytes / GIB} GiB or ${PATH_LIMIT.inodes / 1000},000 files`;

/** The machine empties or rotates these by itself. */
const TRANSIENT = /^\/(?:tmp|var\/(?:cache|log|tmp))\//;

export function isOfSystem(path: string): boolean {
  return belongsToSystem(path) || TRANSIENT.test(path);
}

export function isOnNetwork({ lineage }: VolumeRecord): boolean {
  return Object.values(lineage?.parts ?? {}).some(({ folder }) => folder === ON_NETWORK);
}

/** Whether the data is a mount point or on a network share, which no restore can replace. */
export function isIrreplaceable({ lineage }: VolumeRecord): boolean {
  const parts = Object.values(lineage?.parts ?? {});
  return parts.some(({ folder, isMountPoint }) => isMountPoint ?? folder === ON_NETWORK);
}

/** Completes "because". Null if the path can be backed up. */
export function backupObstacle(record: VolumeRecord): string | null {
  const { survey, backups = [] } = record;
  if (isOnNetwork(record)) return "it is on a network share";
  if (survey === undefined) return "its node has not measured it yet";
  if (survey.kind === "refused") return survey.reason ?? "its node cannot capture it";
  // A database must not lose its backups by growing.
  return survey.kind === "large" && backups.length === 0 ? TOO_LARGE : null;
}

/** Completes "because". Null if a snapshot can have the path. */
export function snapshotObstacle(record: VolumeRecord): string | null {
  const obstacle = backupObstacle(record) ?? (record.survey?.kind === "large" ? TOO_LARGE : null);
  return obstacle ?? (isIrreplaceable(record) ? "it is a mount point" : null);
}
