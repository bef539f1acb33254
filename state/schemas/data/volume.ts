import { z } from "zod";
import { countSchema, mirrorSetIdSchema, nodeIdSchema } from "../ids.ts";
import { since } from "../levels.ts";
import { dataLineageSchema, surveySchema } from "./lineage.ts";
import { imagePinSchema } from "../services/image.ts";

/**
 * Where the data of one slot is. The record is made when the slot's first task is placed, and it
 * stays when the job or the node is gone. `orch volume forget` or `docker volume rm` removes it.
 */
export const volumeRecordSchema = z.object({
  /** The name of the data: see `dataMounts` in volume.ts. */
  name: z.string(),
  /** The number of the slot. Each replica of a service has data of its own. */
  slot: z.int().min(1),
  /** The job whose task was placed first. */
  job: z.string(),
  node: nodeIdSchema,
  /** The node's last known name. It is stored here because the node may no longer be a member. */
  nodeName: z.string(),
  /**
   * The id of the engine that has the volume. If the node was removed and its machine joins as a
   * new node, the record moves to the new node. Null if the id is unknown, or if another node has
   * the same engine id.
   */
  engineId: z.string().nullable(),
  /**
   * Whether a task has started with the volume, so that it may hold data. If the first task never
   * starts, the record is removed, and the next task may use another node.
   */
  isUsed: z.boolean(),
  /**
   * Why the node may have data although no task has started. `found`: its engine had the volume
   * already. `relative`: the path is relative, and `orch run` was called on this node. `lost`: a
   * task was lost before it reported a start, so only the node knows whether there is data.
   */
  cause: z.enum(["found", "relative", "lost"]).optional(),
  /**
   * Set if these are the anonymous volumes of a slot, mounted at `targets`. Their names contain
   * `sinceMs`. `isTied`: the slot's next task must start with them, although they have no copies.
   */
  anonymous: z
    .object({
      service: z.string(),
      targets: z.array(z.string()),
      sinceMs: countSchema,
      isTied: z.boolean(),
    })
    .optional(),
  /** Set if the data is in this set's file system. `node` is then the set's owner. */
  mirrorSet: since(5, mirrorSetIdSchema).optional(),
  /** The node on which the data lay before it moved into a mirror. Its old files may stay there. */
  beforeMirror: since(5, nodeIdSchema).optional(),
  /** Set from a change of owner until the node has put the data in place. */
  isPartial: z.literal(true).optional(),
  /** Set from a report that the node lacks the data, until a task or a capture finds some. */
  isMissing: z.literal(true).optional(),
  /** The `folders` of the last capture, unless an install came after it. */
  folders: z.record(z.string(), z.string()).optional(),
  /** The size when it was last copied, and the pause of its last capture. */
  bytes: countSchema.optional(),
  pauseMs: countSchema.optional(),
  /** Set while its node keeps a capture, which may take as much room as the data. */
  hasCapture: z.literal(true).optional(),
  /** The moment of its latest backup in each target. */
  backups: z.array(z.object({ target: z.string(), atMs: countSchema })).optional(),
  lineage: dataLineageSchema.optional(),
  survey: since(5, surveySchema).optional(),
  /** The last job with this data that was removed, or that owes a snapshot, as it was then. */
  lastJob: z
    .object({
      version: countSchema,
      /** For a step, a digest of its whole definition. */
      images: z.array(z.string()),
      hasWorked: z.boolean(),
      /** Set if the job was stopped for want of a snapshot, so that its start needs one. */
      isSnapshotOwed: z.literal(true).optional(),
    })
    .optional(),
  /** The pulled images of its writers when one of them was last removed. New ones get them. */
  lastImages: since(
    5,
    z
      .array(z.object({ image: z.string(), platform: z.string().optional(), pin: imagePinSchema }))
      .optional(),
  ),
  createdAtMs: countSchema,
  modifiedIndex: countSchema,
});
