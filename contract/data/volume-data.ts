import { z } from "zod";
import { phaseSchema } from "../../state/schemas/data/operation.ts";
import { generationSchema } from "../../state/schemas/data/order.ts";
import type { DataOf } from "../../state/schemas/data-of.ts";
import { nodeIdSchema } from "../../state/schemas/ids.ts";
import { pathSchema } from "../../state/schemas/services/mount.ts";
import { count, faultSchema, shape, time } from "../common.ts";
import { conditionSchema } from "../conditions.ts";
import { flag, NAME_SCHEMA, READ_QUERY } from "../input.ts";
import { listOf, one, read, write } from "../route.ts";
import { volumeParams, volumeSchema } from "./volumes.ts";
import { proofSchema } from "./backups.ts";

/* Copies of volumes, and the operations that move, copy and recover them. */

const text = z.string();
const place = volumeSchema.pick({ node: true, nodeName: true, nodeStatus: true });
export interface PlaceView extends DataOf<typeof place> {}

export const names = volumeSchema.pick({ name: true, slot: true, job: true }).extend({
  shortName: text.describe("<job>:./<folder>, <job>.<service> for anonymous volumes, or the name"),
});
export interface VolumeNames extends DataOf<typeof names> {}

const moment = place.extend({
  kind: z
    .enum(["copy", "left", "aside", "forgotten", "work"])
    .describe("left: by a former owner. aside: replaced by other data. work: a capture"),
  generation: text,
  at: time.nullable().describe("It has all writes before this time; null if that is not known"),
  doubt: z
    .enum(["unconfirmed", "missing"])
    .exactOptional()
    .describe("Set if its node may never have set it aside, or did not find it for a recovery"),
  snapshot: count.exactOptional().describe("The id of the job's snapshot to which it belongs"),
  isLastGood: z.literal(true).exactOptional().describe("It stays because the services fail"),
  hasWorked: z.boolean().exactOptional().describe("Whether its services were known to work"),
  version: count.exactOptional().describe("The version of the job that had this data"),
});
export interface MomentView extends DataOf<typeof moment> {}

const keptSchema = shape("KeptData", {
  ...names.shape,
  ...moment.shape,
  bytes: count.nullable(),
  isWanted: z.boolean().describe("A setting asks for it, so `orch volume prune` leaves it"),
  isLastResort: z
    .boolean()
    .describe("Its volume may need it for a recovery, so a prune takes it only by name"),
  isBeingDeleted: z.boolean(),
  trouble: faultSchema.nullable().describe("Why the last try to delete it has failed"),
  staysOnDisk: z
    .boolean()
    .describe("A prune only forgets a user's folder or a removed node's data"),
  risk: z
    .enum(["only", "newest", "other-writes"])
    .nullable()
    .describe(
      "It is the only or the newest data in reach, or may have writes that the volume lacks",
    ),
  isFiles: z.literal(true).exactOptional().describe("It has only single files that were replaced"),
  hasGoneBack: z.boolean().optional().describe("It was replaced because it had gone back in time"),
});
export interface KeptView extends DataOf<typeof keptSchema> {}

const outcomeSchema = z.object({
  state: z.enum(["in-progress", "succeeded", "failed"]),
  running: z.array(text).describe("The services that have stayed up for their `monitor` time"),
  conditions: z
    .array(conditionSchema)
    .describe("One for each service that is not back. A problem means that waiting does not help"),
});
export interface OutcomeView extends DataOf<typeof outcomeSchema> {}

export const operationSchema = shape("VolumeOperation", {
  id: text,
  index: count.describe("The log index of its request, which may have begun several operations"),
  kind: z.enum([
    "move",
    "copy",
    "recover",
    "restore",
    "backup",
    "state-backup",
    "delete",
    "snapshot",
  ]),
  isScheduled: z.boolean(),
  mirror: z
    .enum(["switch", "into", "out-of"])
    .exactOptional()
    .describe("Set if a move hands the data to its mirror, or takes it into or out of its set"),
  subject: text.describe("Its data, in words"),
  volumes: z.array(names.extend({ isCovered: z.boolean().describe("It has data for the volume") })),
  datasets: z
    .array(z.array(text))
    .exactOptional()
    .describe("Its volumes in groups that a recovery takes together, if there are several"),
  services: z.array(text).describe("The services that use the data, as <job>.<service>"),
  leftBehind: z
    .array(z.object({ service: text, path: text, message: text, hint: text }))
    .exactOptional()
    .describe("Other services that mount a path of the data, and stay with the old files"),
  source: place.nullable(),
  targets: z.array(place),
  backupTarget: text.nullable(),
  phase: phaseSchema,
  message: text.describe("What it does or waits for, in words"),
  waitsFor: text.nullable(),
  progress: z
    .object({ doneBytes: count, totalBytes: count.nullable(), leftMs: count.nullable() })
    .nullable(),
  trouble: faultSchema.nullable().describe("Why the last try has failed, if a node tries again"),
  failure: faultSchema.nullable(),
  createdAt: time,
  finishedAt: time.nullable(),
  outcome: outcomeSchema
    .exactOptional()
    .describe(
      "Whether the services are back now. Set for a move, recovery or restore that is done, if it is asked for by `index`",
    ),
});
export interface OperationView extends DataOf<typeof operationSchema> {}

const detailsSchema = shape("VolumeDetails", {
  ...volumeSchema.shape,
  ...names.shape,
  isTied: z.boolean().describe("False for anonymous volumes that a task leaves when it moves"),
  startsEmpty: z.literal(true).exactOptional().describe("Set if its service has `recover: empty`"),
  isAbandoned: z.boolean().describe("A path of the machine that no service mounts any more"),
  isPartial: z.boolean().describe("Its node has yet to put moved or recovered data in place"),
  bytes: count.nullable(),
  pauseMs: count.nullable().describe("How long the last capture has paused its services"),
  wantedCopies: count,
  everyMs: count.nullable(),
  copies: z.array(moment).describe("Those on other nodes, the newest first"),
  backups: z.array(
    z.object({
      target: text,
      at: time.nullable(),
      proof: proofSchema
        .exactOptional()
        .describe(
          "That of its job, after a verification. `provenAt` is null if it has left this data out",
        ),
      onNode: text.exactOptional().describe("The node on whose own disk the repository is"),
    }),
  ),
  operations: z.array(operationSchema).describe("Those that have not ended, or else the last one"),
});
export interface VolumeDetails extends DataOf<typeof detailsSchema> {}

export const volumeDataSchema = shape("VolumeData", {
  volumes: z.array(detailsSchema),
  kept: z.array(keptSchema).describe("All data that no task uses, also of volumes that are gone"),
});
export interface VolumeDataView extends DataOf<typeof volumeDataSchema> {}

const recoverySchema = shape("RecoveryPlan", {
  owner: place,
  despiteOwner: z.boolean().describe("The owner is up, so data that is in use would be replaced"),
  mayStillRun: z.boolean().describe("An owner that is only cut off would still run the services"),
  lostUntil: time.nullable().describe("When the owner went down"),
  from: moment,
  volumes: operationSchema.shape.volumes,
  untouched: z
    .array(
      names.extend({ left: moment.nullable().describe("What the node is known to have there") }),
    )
    .describe("Paths of the machine that start with the new owner's own files, and not empty"),
  services: operationSchema.shape.services,
  newer: z.array(moment).describe("Newer data that is not used"),
  lastGood: moment
    .exactOptional()
    .describe("Older data from the last time that the services worked"),
});
export interface RecoveryView extends DataOf<typeof recoverySchema> {}

const startSchema = shape("OperationStart", {
  index: count.nullable().describe("The `index` of the operation; null if there is nothing to do"),
});

const volume = volumeParams.shape.name;
const slot = z.int().min(1).default(1);
export const whole = text.regex(/^\d{1,15}$/, "expected a whole number").transform(Number);
const READ_FAULTS = ["not-found", "no-manager"] as const;
const START = {
  method: "POST",
  params: volumeParams,
  answer: one(startSchema),
  faults: ["not-found", "conflict", "unreachable"],
} as const;

export const VOLUME_DATA_ROUTES = {
  getVolumeData: read({
    path: "/v1/volume-data",
    summary: "Lists all volumes with their sizes, copies and backups, and all kept data",
    query: READ_QUERY.extend({
      volume: volume.optional().describe("A name or a short name"),
      measure: flag.optional().describe("Ask the nodes for sizes that no copy has measured"),
    }),
    answer: one(volumeDataSchema),
    faults: READ_FAULTS,
  }),
  pruneVolumeData: write({
    method: "POST",
    path: "/v1/volume-data/prune",
    summary: "Begins to delete kept data",
    body: z.strictObject({
      kept: z.array(
        z.strictObject({ volume, slot, node: nodeIdSchema, generation: generationSchema }),
      ),
    }),
    faults: ["conflict"],
  }),
  listVolumeOperations: read({
    path: "/v1/volume-operations",
    summary: "Lists the present and the recent operations on data, the oldest first",
    query: READ_QUERY.extend({ index: whole.optional().describe("Only those of this request") }),
    answer: listOf(operationSchema),
    faults: ["no-manager"],
  }),
  cancelVolumeOperation: write({
    method: "DELETE",
    path: "/v1/volume-operations/{id}",
    summary: "Cancels an operation, unless it is in its last step",
    params: z.strictObject({ id: generationSchema }),
    faults: ["conflict"],
  }),
  moveVolume: write({
    ...START,
    path: "/v1/volumes/{name}/move",
    summary: "Begins to move a volume, with its services and their other data",
    body: z.strictObject({
      slot,
      node: NAME_SCHEMA,
      paths: z.array(pathSchema).default([]).describe("The paths of the machine that move too"),
    }),
  }),
  copyVolume: write({
    ...START,
    path: "/v1/volumes/{name}/copy",
    summary: "Begins to copy a volume to other nodes",
    body: z.strictObject({ slot }).nullish(),
  }),
  acceptVolume: write({
    method: "POST",
    path: "/v1/volumes/{name}/accept",
    summary: "Lets services go on with data that is older, was made anew, or lacks writes",
    params: volumeParams,
    body: z.strictObject({ slot }).nullish(),
    faults: ["not-found", "conflict"],
  }),
  planRecovery: read({
    path: "/v1/volumes/{name}/recovery",
    summary: "Says from which data a volume would be recovered, and what would be lost",
    params: volumeParams,
    query: READ_QUERY.extend({
      slot: whole.optional(),
      from: NAME_SCHEMA.optional().describe("The node whose data is used, also if the owner is up"),
      generation: generationSchema.optional(),
    }),
    answer: one(recoverySchema),
    faults: [...READ_FAULTS, "conflict"],
  }),
  recoverVolume: write({
    ...START,
    path: "/v1/volumes/{name}/recovery",
    summary: "Begins the recovery that a plan has described",
    body: z.strictObject({
      slot,
      node: NAME_SCHEMA,
      generation: generationSchema,
      despiteOwner: z.boolean().default(false),
    }),
  }),
};
