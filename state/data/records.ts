import type { Rows } from "../collections/indexed-map.ts";
import type { takeOverSchema } from "../schemas/data/take-over.ts";
import { plainRows, type TableDescriptor } from "../collections/table.ts";
import type { NodeId, TaskId } from "../ids.ts";
import type { Deployment } from "../jobs/job-history.ts";
import type { Job } from "../jobs/job.ts";
import type { NodeRecord } from "../nodes/node-record.ts";
import {
  dataOperationSchema,
  type dataRequestSchema,
  keptDataSchema,
} from "../schemas/data/operation.ts";
import type {
  dataOrderSchema,
  dataProgressSchema,
  dataReportSchema,
  dataResultSchema,
  partSchema,
  volumePartsSchema,
} from "../schemas/data/order.ts";
import type { DataOf } from "../schemas/data-of.ts";
import { backupTargetRowSchema } from "../schemas/services/protection.ts";
import type { Task } from "../tasks/task.ts";
import { volumeKey, type VolumeRecord } from "../tasks/volume.ts";
import type { Clone } from "./clones.ts";
import type { mirrorSetSchema } from "../schemas/data/mirror-set.ts";

export interface DataOperation extends DataOf<typeof dataOperationSchema> {}
export interface KeptData extends DataOf<typeof keptDataSchema> {}
export interface BackupTarget extends DataOf<typeof backupTargetRowSchema> {}
export interface VolumeParts extends DataOf<typeof volumePartsSchema> {}
export interface DataResult extends DataOf<typeof dataResultSchema> {}
export interface DataProgress extends DataOf<typeof dataProgressSchema> {}
export interface DataReport extends DataOf<typeof dataReportSchema> {}
export interface MirrorSet extends DataOf<typeof mirrorSetSchema> {}
export interface TakeOver extends DataOf<typeof takeOverSchema> {}
export type DataRequest = DataOf<typeof dataRequestSchema>;
export type DataOrder = DataOf<typeof dataOrderSchema>;
export type OrderOf<Kind extends DataOrder["kind"]> = Extract<DataOrder, { readonly kind: Kind }>;
export type Part = DataOf<typeof partSchema>;
export type Phase = DataOperation["phase"];

/** What decisions about data read. The manager and `apply` share these decisions. */
export interface DataState {
  readonly nodes: Rows<NodeId, NodeRecord>;
  readonly jobs: Rows<string, Job>;
  readonly tasks: Rows<TaskId, Task>;
  readonly volumes: Rows<string, VolumeRecord>;
  readonly dataOperations: Rows<string, DataOperation>;
  readonly keptData: Rows<string, KeptData>;
  readonly backupTargets: Rows<string, BackupTarget>;
  readonly clones: Rows<string, Clone>;
  readonly takeOvers: Rows<string, TakeOver>;
  readonly mirrorSets: Rows<string, MirrorSet>;
  readonly dateOffsetMs: number;
  readonly featureLevel: number;
  deploymentOf(job: string): Deployment | undefined;
  tasksOfJob(job: string): readonly Task[];
  slotsOfJob(job: string): ReadonlyMap<string, ReadonlyMap<number, readonly Task[]>>;
}

export const DATA_OPERATIONS: TableDescriptor<string, DataOperation> = {
  name: "dataOperations",
  keyOf: ({ id }) => id,
  format: plainRows<DataOperation>(dataOperationSchema),
  hashedText: ({ id, phase, targets, results }) =>
    `${id} ${phase} ${targets.join()} ${results.length}`,
};

export const KEPT_DATA: TableDescriptor<string, KeptData> = {
  name: "keptData",
  keyOf: keptKey,
  format: plainRows<KeptData>(keptDataSchema),
  hashedText: (row) => `${keptKey(row)} ${row.kind} ${row.atMs} ${row.dropped?.index}`,
};

export const BACKUP_TARGETS: TableDescriptor<string, BackupTarget> = {
  name: "backupTargets",
  keyOf: ({ name }) => name,
  format: plainRows<BackupTarget>(backupTargetRowSchema),
  hashedText: ({ name, roundAtMs, savedAtMs }) => `${name} ${roundAtMs} ${savedAtMs}`,
};

/** The `generation` of kept data that is in the volume's own place, and that of `work`. */
export const IN_PLACE = "in-place";
export const WORK = "work";

const ABANDONED = "abandoned-";

/** The `generation` of anonymous volumes that their slot has left. They stay in the engine. */
export function abandonedSince(sinceMs: number): string {
  return `${ABANDONED}${sinceMs}`;
}

/** Whether kept data of this generation is a volume of the engine or a path, and not in a store. */
export function isInPlace(generation: string): boolean {
  return generation === IN_PLACE || generation.startsWith(ABANDONED);
}

export type VolumeId = Pick<VolumeRecord, "name" | "slot">;

export function keyOf({ name, slot }: VolumeId): string {
  return volumeKey(name, slot);
}

export function keptKey(row: VolumeId & Pick<KeptData, "node" | "generation">): string {
  return `${row.node} ${row.generation} ${keyOf(row)}`;
}

export function isOpen({ phase }: DataOperation): boolean {
  return phase !== "done" && phase !== "failed" && phase !== "cancelled";
}

/** Whether the operation is a snapshot that is prepared, and waits for its deployment. */
export function isStandingBy({ request, phase, results }: DataOperation): boolean {
  return request.kind === "snapshot" && phase === "precopy" && results.length > 0 && !request.isDue;
}

/** Whether the operation only uploads, so that others can use the second capture meanwhile. */
export function isUploading({ phase, provenance }: DataOperation): boolean {
  return phase === "upload" && provenance !== undefined;
}

/** A queued backup or move lets a copy go first, because its turn may be hours away. */
export function takesTurn(operation: DataOperation): boolean {
  const { phase, request } = operation;
  if (isStandingBy(operation) || isUploading(operation)) return false;
  return isOpen(operation) && !(phase === "queued" && ["backup", "move"].includes(request.kind));
}

export function takesCapture({ request: { kind } }: DataOperation): boolean {
  return kind === "copy" || kind === "backup" || kind === "snapshot";
}

/** Whether the operation gives its volumes another owner, or other content. */
export function replacesData({ request: { kind } }: Pick<DataOperation, "request">): boolean {
  return kind === "move" || kind === "recover" || kind === "restore";
}

/** Whether the operation brings other data than the owner has. */
export function isRescue({ request: { kind } }: Pick<DataOperation, "request">): boolean {
  return kind === "recover" || kind === "restore";
}

/** Returns the operations that have not ended, the oldest first. With `node`, only its own. */
export function openOperations(state: DataState, node?: NodeId): readonly DataOperation[] {
  return state.dataOperations.where(nodesOfOpen, node ?? "");
}

function nodesOfOpen(operation: DataOperation): readonly string[] {
  return isOpen(operation) ? [...new Set(["", operation.source ?? "", ...operation.targets])] : [];
}

/** Returns all known operations on these volumes, the oldest first. */
export function operationsOn(
  state: DataState,
  volumes: readonly VolumeId[],
): readonly DataOperation[] {
  return state.dataOperations.where(volumesOfOperation, ...volumes.map(keyOf));
}

function volumesOfOperation({ volumes }: DataOperation): readonly string[] {
  return volumes.map(keyOf);
}

export function indexOfOperation({ index }: DataOperation): readonly string[] {
  return [String(index)];
}

/** Returns the snapshot that the operation takes or restores. */
export function snapshotOf({ request }: DataOperation): SnapshotId | undefined {
  return request.kind === "snapshot" || request.kind === "recover" ? request.snapshot : undefined;
}

export type SnapshotId = Extract<DataRequest, { kind: "snapshot" }>["snapshot"];

/** Returns the operations that take or restore snapshots of the job, the oldest first. */
export function snapshotOperations(state: DataState, job: string): readonly DataOperation[] {
  return state.dataOperations.size === 0 ? [] : state.dataOperations.where(jobOfOperation, job);
}

function jobOfOperation(operation: DataOperation): readonly string[] {
  const snapshot = snapshotOf(operation);
  return snapshot === undefined ? [] : [snapshot.job];
}

/** Returns the operations on other nodes with which this one succeeds or fails. */
export function siblingsOf(state: DataState, operation: DataOperation): readonly DataOperation[] {
  const job = snapshotOf(operation)?.job;
  return (job === undefined ? [] : snapshotOperations(state, job)).filter(
    ({ id, index }) => index === operation.index && id !== operation.id,
  );
}

/** Returns all known backups to a target and restores from it, the oldest first. */
export function operationsWith(state: DataState, target: string): readonly DataOperation[] {
  return state.dataOperations.where(targetOfOperation, target);
}

function targetOfOperation({ request }: DataOperation): readonly string[] {
  return "target" in request ? [request.target] : [];
}

/** The target whose repository the operation uses or waits for. A restore only downloads. */
export function repositoryOf({ request, phase }: DataOperation): readonly string[] {
  const isNeeded = ["queued", "capture", "send", "upload", "download"].includes(phase);
  return isNeeded && "target" in request ? [request.target] : [];
}

const PARTICIPLES = {
  move: "moved",
  recover: "recovered",
  restore: "restored",
  copy: "copied",
  backup: "backed up",
  "state-backup": "backed up",
  delete: "deleted",
  snapshot: "saved in a snapshot",
} as const;

/** Completes "the volume is being". */
export function participleOf(request: DataRequest): string {
  if (request.kind === "move" && request.isMirrored !== undefined)
    return request.isMirrored ? "moved into its mirror" : "moved out of its mirror";
  const isFromSnapshot = request.kind === "recover" && request.snapshot !== undefined;
  return isFromSnapshot ? "restored from a snapshot" : PARTICIPLES[request.kind];
}
