import { z } from "zod";
import { composeWorkSchema } from "./take-over.ts";
import { faultSchema } from "../fault.ts";
import { countSchema, mirrorSetIdSchema, nodeIdSchema } from "../ids.ts";
import { since } from "../levels.ts";
import { pathSchema } from "../services/mount.ts";
import { backupTargetSchema, findingsSchema } from "../services/protection.ts";
import { containerFields } from "../services/service.ts";
import { expectationSchema, provenanceSchema, sightsSchema, surveySchema } from "./lineage.ts";
import { mirrorEventSchema, mirrorSchema, mirrorTermsSchema } from "./mirror-set.ts";

/*
 * What the manager tells a node to do with data, and what the node answers. Beside the live data,
 * a node may have three things for each part: a capture, generations, and incoming data. A
 * generation is complete and never changes. See decision 0103.
 */

const text = z.string();
const texts = z.record(text, text);

/** The id of an operation, or the name of a generation. It is safe as the name of a file. */
export const generationSchema = z.string().regex(/^[a-z0-9][a-z0-9-]{0,63}$/);

/** `id` is the same on all nodes and in all backups. */
const part = z.object({
  id: text,
  /** Set if it is in this set's file system, and not in its usual place. */
  mirrorSet: since(5, mirrorSetIdSchema).optional(),
});

/** A folder or file with data. */
export const partSchema = z.discriminatedUnion("kind", [
  part.extend({
    kind: z.literal("volume"),
    name: text,
    /** These two say how the engine creates the volume. */
    labels: texts,
    driver: z.object({ name: text, options: texts }).nullable(),
  }),
  part.extend({
    kind: z.literal("anonymous"),
    slot: text,
    sinceMs: countSchema,
    target: text,
  }),
  part.extend({ kind: z.literal("path"), path: pathSchema }),
]);

/** The parts of one record. It has none if those of another record contain its data. */
export const volumePartsSchema = z.object({
  name: text,
  slot: z.int().min(1),
  job: text,
  parts: z.array(partSchema),
});

const order = z.object({ id: text, operation: generationSchema, parts: z.array(partSchema) });
/** An order before an install. It fails if that would, because an install has no way back. */
const beforeInstall = order.extend({
  cleared: z.array(partSchema),
  /** The services, as `JOB.SERVICE`, whose tasks on this node stop before the install. */
  stopping: z.array(text),
});
/** For each part of a clone: the part of its original, and the backup that has that. */
export const originsSchema = z
  .array(z.object({ id: text, part: partSchema, backup: text.optional() }))
  .optional();
/** What a service needs on a node before it can start. `slot` is `JOB.SERVICE`. */
const suppliesSchema = z
  .object(containerFields)
  .pick({ image: true, imagePin: true, pull: true, options: true, volumes: true, folders: true })
  .extend({ slot: text });
/** `live`: containers may write meanwhile. `stopped`: none may run, and nothing may be missed. */
const from = z.enum(["live", "stopped", "capture"]);
/** The order fails if the live data does not descend from this. */
const expected = expectationSchema.optional();
/** Set if the order uses a second capture, because a backup still reads the first. */
const isSpare = z.literal(true).optional();

/**
 * Lasts while the node owns the parts. No task starts with them unless they are as expected. The
 * node answers only when it has news. `mayMark`: it may create a store for them.
 */
export const watchSchema = order.extend({
  kind: z.literal("watch"),
  expected: expectationSchema,
  mayMark: z.boolean(),
  /** If so, the node also says when `isCramped` changes. */
  wasCaptured: z.boolean(),
  isCramped: z.boolean(),
  /** If set, the node says how much a cramped disk lacks, and when that falls. 0: not known. */
  shortageBytes: since(5, countSchema.optional()),
  /** Set if the node must survey the path. It reports a result that differs from this one. */
  survey: since(5, surveySchema.nullable()).optional(),
});

/**
 * An order may come again after a restart, and is withdrawn when the manager no longer needs it.
 */
export const dataOrderSchema = z.discriminatedUnion("kind", [
  /**
   * Brings the capture of all parts to one moment. Its generation is `operation`, or that of the
   * last capture if nothing has changed.
   */
  order.extend({
    kind: z.literal("capture"),
    maxPauseMs: countSchema,
    expected,
    isSpare,
    /**
     * `prepare` copies what it can without a pause, and completes nothing. `keep` turns the capture
     * into the generation `operation`.
     */
    snapshot: z.enum(["prepare", "keep"]).optional(),
    /** Set if the capture must leave so much room that it need not give way at once. */
    isModest: z.literal(true).optional(),
  }),
  watchSchema,
  /** Lets these nodes read the parts. It has no result. */
  order.extend({ kind: z.literal("serve"), from, to: z.array(nodeIdSchema), expected, isSpare }),
  /** Reads a capture into `generation`, or the source's own data into the incoming data. */
  beforeInstall.extend({
    kind: z.literal("fetch"),
    from,
    source: nodeIdSchema,
    generation: generationSchema,
    bytesPerSecond: countSchema.nullable(),
    /** The node also gets the images and folders of these services. */
    services: z.array(suppliesSchema),
  }),
  /** Copies a generation to the incoming data. Null means what was left in the parts' places. */
  beforeInstall.extend({
    kind: z.literal("stage"),
    generation: generationSchema.nullable(),
    /** Without room for a copy, the install then puts the generation itself in place. */
    mayConsume: z.literal(true).optional(),
    origins: originsSchema,
    /** Set if the origins' generation was made for this order, which may take it away. */
    takesOrigins: z.literal(true).optional(),
  }),
  /**
   * Puts the incoming data in place, and empties the places of `cleared`. What was there becomes
   * the generation `aside`. The node tries until it succeeds, and never does it twice.
   */
  order.extend({
    kind: z.literal("install"),
    cleared: z.array(partSchema),
    aside: generationSchema,
  }),
  /**
   * Deletes a generation, the data that was `left` in place, or the capture and the incoming data
   * (`work`). The node tries until it succeeds, and never does it twice.
   */
  order.extend({
    kind: z.literal("drop"),
    what: z.enum(["generation", "left", "work"]),
    generation: generationSchema,
  }),
  /** Stops, resumes or removes the containers of a Compose project. A node never repeats it. */
  order.extend({
    kind: z.literal("compose"),
    action: z.enum(["stop", "resume"]).or(since(5, z.literal("remove"))),
    ...composeWorkSchema.shape,
  }),
  /** Compares the live data with the generation `operation`, and changes nothing. */
  since(5, order.extend({ kind: z.literal("compare") })),
  /** Writes what the parts' file system has in memory to its disks. */
  since(5, order.extend({ kind: z.literal("flush") })),
  /**
   * Lasts while the node may have an image of the mirror set `operation`. A `former` holder keeps
   * its image, and does not use it. runtime/worker/mirror.ts says what the node does.
   */
  since(
    5,
    order.extend({
      kind: z.literal("mirror"),
      role: z.enum(["owner", "mirror", "former", "delete"]),
      ...mirrorTermsSchema.shape,
      owner: nodeIdSchema,
      mirror: mirrorSchema.nullable(),
      /** For the owner, this is the mirror. */
      peer: z.object({ name: text, addresses: z.array(text) }),
      /** The limit for a mirror that catches up. */
      bytesPerSecond: countSchema,
      /** The mirror gets the images of these services. */
      services: z.array(suppliesSchema),
    }),
  ),
  /** Deletes a volume of the engine. The node never does it twice. */
  order.extend({ kind: z.literal("remove"), name: text }),
  /**
   * Backs up the capture, which is from the date `dateMs`. Without volumes, it backs up the state.
   */
  order.extend({
    kind: z.literal("upload"),
    target: backupTargetSchema,
    /** `sinceMs` changes when a volume begins anew. */
    volumes: z.array(volumePartsSchema.extend({ sinceMs: countSchema.optional() })),
    dateMs: z.int(),
    provenance: provenanceSchema.optional(),
    /** Set if it is made in addition to those of the rounds, and so must push none of them out. */
    isExtra: z.literal(true).optional(),
    /** Set if the node has fetched the capture of a worker into this generation. */
    generation: generationSchema.optional(),
  }),
  /** Reads a snapshot into the incoming data. */
  beforeInstall.extend({
    kind: z.literal("download"),
    target: backupTargetSchema,
    snapshot: text,
    origins: originsSchema,
  }),
]);

export const MAX_FILE_CHARACTERS = 200;

export const dataResultSchema = z.object({
  mirror: since(5, mirrorEventSchema).optional(),
  /** From a comparison: a file whose earlier content is gone, and one that is new or has grown. */
  rewritten: since(5, text.max(MAX_FILE_CHARACTERS).optional()),
  added: since(5, text.max(MAX_FILE_CHARACTERS).optional()),
  /** What tells the top folder of each captured part from a new one in the same place. */
  folders: z.record(z.string(), z.string()).optional(),
  sights: sightsSchema.optional(),
  survey: since(5, surveySchema).optional(),
  isCramped: z.boolean().optional(),
  shortageBytes: since(5, countSchema.optional()),
  /** Set if the disk fills so fast that it is cramped within seconds. */
  isFilling: z.literal(true).optional(),
  /** Set if an install has put the generation itself in place. */
  hasConsumed: z.literal(true).optional(),
  /** Absent if the order was carried out, and all that it wrote is on the disk. */
  failure: faultSchema.optional(),
  generation: generationSchema.optional(),
  pauseMs: countSchema.optional(),
  /** The size of each part, by its id. For `install`, only the parts that were set aside. */
  bytes: z.record(text, countSchema).optional(),
  findings: findingsSchema.optional(),
});

export const dataProgressSchema = z.object({
  doneBytes: countSchema,
  totalBytes: countSchema.nullable(),
  leftMs: countSchema.nullable(),
  /** Why the last try has failed, if the node tries again. */
  trouble: faultSchema.optional(),
});

export const dataReportSchema = z.object({
  order: text,
  progress: dataProgressSchema.optional(),
  result: dataResultSchema.optional(),
});
