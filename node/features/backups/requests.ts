import { z } from "zod";
import {
  credentialsSchema,
  restorationInputSchema,
  stepSchema,
  targetInputSchema,
  volumeChoiceSchema,
} from "../../../contract/data/backups.ts";
import type { DataOf } from "../../../state/schemas/data-of.ts";
import { backupTargetNameSchema } from "../../../state/schemas/services/protection.ts";
import { cloneInputSchema } from "../../../contract/data/clones.ts";
import { stampSchema } from "../../../state/schemas/jobs/stamp.ts";

/** `token`: the id of the user's token, whose rights limit the clone. */
const cloneTaskSchema = z.object({
  kind: z.literal("clone"),
  purpose: z.enum(["clone", "verify", "rename"]),
  of: z.string(),
  input: cloneInputSchema,
  key: z.string(),
  stamp: stampSchema,
  token: z.string().optional(),
});
export interface CloneTask extends DataOf<typeof cloneTaskSchema> {}

const taskSchema = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("add"), name: backupTargetNameSchema, input: targetInputSchema }),
  z.object({ kind: z.literal("snapshots"), name: backupTargetNameSchema }),
  z.object({ kind: z.literal("volume"), name: z.string(), input: volumeChoiceSchema }),
  z.object({ kind: z.literal("cluster"), input: restorationInputSchema }),
  cloneTaskSchema,
]);
export type BackupTask = DataOf<typeof taskSchema>;

/** What a user asks of a repository. The manager answers, because it has state and secrets. */
export const BACKUP_TASK = {
  schema: z.object({ kind: z.literal("backup-task"), task: taskSchema }),
  answer: stepSchema(z.unknown()),
  relayed: null,
} as const;

/** The manager answers only a node that has an order for the target. */
export const BACKUP_CREDENTIALS = {
  schema: z.object({ kind: z.literal("backup-credentials"), target: z.string() }),
  answer: credentialsSchema,
  relayed: null,
} as const;

/** Fails unless the node could use the repository. A path must have the file `marker`. */
export const BACKUP_PROBE = {
  schema: z.object({
    kind: z.literal("backup-probe"),
    repository: z.string(),
    marker: z.string().regex(/^[\w-]+$/),
  }),
  answer: z.object({
    resticVersion: z.string().nullable().optional(),
    /** Whether the repository is on a disk of the node's machine. */
    isLocal: z.boolean().optional(),
  }),
} as const;
export type Probed = DataOf<typeof BACKUP_PROBE.answer>;
