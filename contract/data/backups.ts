import { z } from "zod";
import type { DataOf } from "../../state/schemas/data-of.ts";
import {
  backupTargetNameSchema,
  backupTargetSchema,
} from "../../state/schemas/services/protection.ts";
import { volumeRecordSchema } from "../../state/schemas/data/volume.ts";
import { since } from "../../state/schemas/levels.ts";
import { count, named, shape, time } from "../common.ts";
import { jobParams } from "../input.ts";
import { listOf, read, route, write } from "../route.ts";

/* Backups in restic repositories. Only the nodes run restic. */

const text = z.string();
const secret = text
  .min(1)
  .max(8192)
  .regex(/^[^\0\n]*$/, "must be one line");
const slot = z.int().min(1);

export const credentialsSchema = z.strictObject({
  password: secret,
  s3: z
    .strictObject({
      keyId: secret,
      secretKey: secret,
      sessionToken: secret.optional(),
      region: secret.optional(),
    })
    .optional(),
  ssh: since(
    5,
    z.strictObject({
      privateKey: text.min(1).max(16_384).describe("For sftp:, without a passphrase"),
      knownHosts: text.min(1).max(16_384).describe("The server's lines of a known_hosts file"),
    }),
  ).optional(),
});
export interface Credentials extends DataOf<typeof credentialsSchema> {}

const { repository, everyMs, verifyEveryMs, keep } = backupTargetSchema.shape;
const access = { repository, credentials: credentialsSchema };

export const targetInputSchema = z.strictObject({
  ...access,
  everyMs: everyMs.optional().describe("Null: only on request. Absent: as before, or daily"),
  verifyEveryMs,
  keep: z.strictObject(keep.shape).partial().optional(),
});
export interface TargetInput extends DataOf<typeof targetInputSchema> {}

export const choiceSchema = z.strictObject({
  atMs: count.optional().describe("Only backups up to this date count"),
  cluster: text.max(100).optional().describe("Whose backups count, if several clusters have some"),
  snapshot: text
    .regex(/^[0-9a-f]{8,64}$/, "must be at least 8 characters of the id of a snapshot")
    .optional()
    .describe("Chooses this backup, whoever has made it. The other choices then do not count"),
});
export interface SnapshotChoice extends DataOf<typeof choiceSchema> {}

export const volumeChoiceSchema = choiceSchema.extend({
  target: backupTargetNameSchema.optional(),
  slot,
});
export interface VolumeChoice extends DataOf<typeof volumeChoiceSchema> {}

export const restorationInputSchema = choiceSchema.extend({
  ...access,
  step: z
    .enum(["plan", "prepare", "data", "finish"])
    .describe("In this order. The client restores jobs, configs and secrets after prepare"),
});
export interface RestorationInput extends DataOf<typeof restorationInputSchema> {}

const volume = z.object({ volume: text, slot });
const shown = volume.extend({ shortName: text });
const uncovered = z.array(z.object({ name: text, reason: text }));

export const proofSchema = z.object({
  job: text,
  provenAt: time.nullable().describe("When a verification last passed"),
  tookMs: count.nullable().describe("How long that took, from the request to the check's end"),
  dataAt: time.nullable().describe("The time of the backup that it has restored"),
  omitted: z.array(text).describe("The services and the data that it went without"),
  failure: text.nullable().describe("Why a later verification has failed"),
});
export interface ProofView extends DataOf<typeof proofSchema> {}

const targetSchema = shape("BackupTarget", {
  name: text,
  repository: text,
  everyMs,
  keep,
  isRestoring: z.boolean().describe("No backups are made until `orch cluster restore` has ended"),
  savedAt: time.nullable().describe("The latest backup of the cluster's state"),
  volumes: z.array(volume.extend({ savedAt: time.nullable() })),
  uncovered: uncovered.describe("Data that this target does not get"),
  onNode: text.optional().describe("The node on whose own disk the repository is"),
  damage: text.optional().describe("Why its backups cannot be trusted"),
  verifyEveryMs: count.nullable().describe("How often each job is verified"),
  proofs: z.array(proofSchema).describe("One for each job with data"),
  hasForeign: z.boolean().describe("Another writer has used the cluster's id"),
});
export interface BackupTargetView extends DataOf<typeof targetSchema> {}

const snapshotSchema = shape("BackupSnapshot", {
  id: text,
  cluster: text,
  at: time,
  jobs: count.nullable().describe("Null unless it has the cluster's state"),
  volumes: z.array(shown),
  bytes: count,
  version: count.nullable().optional().describe("The version of the data's job"),
  hasWorked: z.boolean().optional().describe("Whether the services worked with this data"),
  otherWriter: z
    .enum(["foreign", "accepted"])
    .optional()
    .describe("Set in the list if it has the cluster's id, but the cluster has not made it"),
});
export interface SnapshotView extends DataOf<typeof snapshotSchema> {}

const addedSchema = z.object({
  isNew: z.boolean().describe("Whether the repository was created"),
  otherClusters: z.array(text).describe("The other clusters that have backups in it"),
  onNode: targetSchema.shape.onNode,
});
export interface AddedTargetView extends DataOf<typeof addedSchema> {}

const dataPlanSchema = shape("DataRestorePlan", {
  snapshot: snapshotSchema.nullable(),
  volumes: z.array(shown).describe("What is taken from the snapshot"),
  lacking: z.array(shown).describe("What the same services need, and the snapshot does not have"),
});
export interface DataPlanView extends DataOf<typeof dataPlanSchema> {}

const volumePlanSchema = dataPlanSchema.extend({
  snapshot: snapshotSchema,
  target: text,
  services: z.array(text),
  untouched: z.array(shown).describe("Paths of the machine that it lacks, and does not empty"),
  earlier: z
    .array(snapshotSchema)
    .describe(
      "The last snapshots before the volume began anew. If there are any, the user must choose",
    ),
  working: snapshotSchema
    .optional()
    .describe("If the snapshot is from failing services, the last earlier one that is not"),
  foreign: snapshotSchema.optional().describe("The newest one of another writer with this id"),
  left: z
    .array(shown.extend({ command: z.array(text).nullable() }))
    .describe("The services' other data, with the arguments of `orch` that would restore it too"),
  irreplaceable: z
    .array(shown)
    .optional()
    .describe("Mount points and network shares, which no restore on their node can replace"),
});
export interface VolumePlanView extends DataOf<typeof volumePlanSchema> {}

const restorationSchema = z.object({
  snapshot: snapshotSchema,
  atMs: count.describe("With the snapshot's cluster, it gives the later steps the same backup"),
  key: text.describe("Opens the secrets in the lines of the backup"),
  records: z.array(volumeRecordSchema).describe("They make restored jobs wait for their data"),
  data: z.array(dataPlanSchema).describe("The data that no member has"),
  uncovered: uncovered.describe("What the backup lacks, although no task waits for it"),
  proxies: z.array(z.object({ id: text, name: text })).describe("The nodes that need HAProxy"),
  operations: z.array(count).describe("The indexes of the restores that are under way"),
});
export interface RestorationView extends DataOf<typeof restorationSchema> {}

/** One line of an answer that may take long. */
export interface BackupStep<Result = unknown> {
  readonly doing?: string | undefined;
  readonly line?: string | undefined;
  readonly result?: Result | undefined;
}

export function stepSchema<Result>(result: z.ZodType<Result>): z.ZodType<BackupStep<Result>> {
  return z.object({
    doing: text.optional().describe("What the manager is doing"),
    line: text.optional().describe("A line of a backup file"),
    result: result.optional().describe("Only in the last line"),
  });
}

export function steps<Result>(
  id: string,
  result: z.ZodType<Result>,
): { kind: "lines"; schema: z.ZodType<BackupStep<Result>> } {
  return { kind: "lines", schema: named(id, stepSchema(result)) };
}

const targetParams = z.strictObject({ name: backupTargetNameSchema });
const volumeParams = z.strictObject({ name: text.min(1).max(5_000) });
export const SLOW = {
  method: "POST",
  headers: ["orch-timeout"],
  faults: ["no-manager", "unreachable"],
} as const;

export const BACKUP_ROUTES = {
  listBackupTargets: read({
    path: "/v1/backup-targets",
    summary: "Lists the repositories that get backups, and what they have got",
    answer: listOf(targetSchema),
    faults: ["no-manager"],
  }),
  addBackupTarget: route({
    ...SLOW,
    path: "/v1/backup-targets/{name}",
    summary: "Creates or opens a repository, and adds or changes its target",
    params: targetParams,
    body: targetInputSchema,
    answer: steps("BackupTargetStep", addedSchema),
  }),
  removeBackupTarget: write({
    method: "DELETE",
    path: "/v1/backup-targets/{name}",
    summary: "Removes a target with its credentials, and leaves its repository as it is",
    params: targetParams,
    faults: ["not-found"],
  }),
  runBackup: write({
    method: "POST",
    path: "/v1/backup-targets/{name}/run",
    summary: "Begins a backup of everything; the version is the index of its operations",
    params: targetParams,
    body: z.strictObject({}).nullish(),
    faults: ["not-found", "conflict"],
  }),
  backUpJob: write({
    method: "POST",
    path: "/v1/jobs/{name}/backup",
    summary: "Begins a backup of one job's data; the version is the index of its operations",
    params: jobParams,
    body: z
      .strictObject({ target: backupTargetNameSchema.optional().describe("The default is all") })
      .nullish(),
    faults: ["not-found", "conflict"],
  }),
  acceptBackups: write({
    method: "POST",
    path: "/v1/backup-targets/{name}/accept",
    summary: "Lets the reported snapshots of another writer with the cluster's id age out",
    params: targetParams,
    body: z.strictObject({}).nullish(),
    faults: ["not-found"],
  }),
  listSnapshots: route({
    ...SLOW,
    method: "GET",
    path: "/v1/backup-targets/{name}/snapshots",
    summary: "Lists the complete snapshots in a target's repository, the newest first",
    params: targetParams,
    answer: steps("BackupSnapshotsStep", z.array(snapshotSchema)),
  }),
  planVolumeRestore: route({
    ...SLOW,
    path: "/v1/volumes/{name}/restore-plan",
    summary: "Chooses the snapshot from which a volume would be restored",
    params: volumeParams,
    body: volumeChoiceSchema,
    answer: steps("VolumeRestoreStep", volumePlanSchema),
  }),
  restoreVolume: write({
    method: "POST",
    path: "/v1/volumes/{name}/restore",
    summary: "Begins to restore data as planned; the version is the index of the operation",
    params: volumeParams,
    body: z.strictObject({
      slot,
      target: backupTargetNameSchema,
      snapshot: text.regex(/^[0-9a-f]{64}$/, "must be the id of a snapshot"),
      at: time,
      others: z.array(volume).describe("Further volumes of the same services"),
      node: text.optional(),
    }),
    faults: ["not-found", "conflict"],
  }),
  restoreCluster: route({
    ...SLOW,
    path: "/v1/cluster/restore",
    summary: "Does one step of a restore from a repository; each step can be repeated",
    body: restorationInputSchema,
    answer: steps("ClusterRestoreStep", restorationSchema),
  }),
};
