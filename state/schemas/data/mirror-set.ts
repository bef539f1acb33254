import { z } from "zod";
import { faultSchema } from "../fault.ts";
import { countSchema, mirrorSetIdSchema, nodeIdSchema } from "../ids.ts";

/** Who may write to the images of a mirror set. Its nodes get this with their orders. */
export const mirrorTermsSchema = z.object({
  /** Counts the changes of the owner, of the mirror and of `isMounted`. */
  epoch: countSchema,
  /** Each whole image has been in this epoch. Zero until the file system is first mounted. */
  wholeEpoch: countSchema,
  /** Set when the owner has mounted its image. Until then, no task can write to that mount. */
  isMounted: z.boolean(),
});

export const mirrorSchema = z.object({
  node: nodeIdSchema,
  /** Whether its image has every confirmed write. */
  isCurrent: z.boolean(),
  /** Set if the owner should give it up. It is dropped only when the owner answers. */
  isDismissed: z.boolean(),
});

/** One file system with data of a job, in images on its owner and its mirror. See decision 0151. */
export const mirrorSetSchema = mirrorTermsSchema.extend({
  id: mirrorSetIdSchema,
  job: z.string(),
  owner: nodeIdSchema,
  mirror: mirrorSchema.nullable(),
  /** The other nodes that may have an image. */
  former: z.array(nodeIdSchema),
  /** It needs only the changed blocks: the last current mirror, or the owner before a switch. */
  lastMirror: nodeIdSchema.optional(),
  /** Why a node has failed as the owner, or has not become current. */
  trouble: z.object({ node: nodeIdSchema, fault: faultSchema, atMs: countSchema }).optional(),
  /** Set when no data is left in it, so that all images are deleted. */
  isRetired: z.literal(true).optional(),
  /** When it last got or lost its second disk, or its mount. */
  changedAtMs: countSchema,
});

/** What a node reports about its order. */
export const mirrorEventSchema = z.enum([
  "mounted",
  "current",
  "link-lost",
  "mount-lost",
  "image-lost",
  "deleted",
]);

/** A decision of the manager. It is skipped unless the set is still in `epoch`. */
export const mirrorStepSchema = z.object({
  kind: z.literal("mirror-step"),
  set: mirrorSetIdSchema,
  epoch: countSchema,
  step: z.discriminatedUnion("kind", [
    z.object({ kind: z.enum(["promote", "dismiss", "retire"]) }),
    z.object({ kind: z.literal("recruit"), node: nodeIdSchema }),
  ]),
});
