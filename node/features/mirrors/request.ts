import { z } from "zod";
import { mirrorSetIdSchema } from "../../../state/schemas/ids.ts";
import { since } from "../../../state/schemas/levels.ts";

const bytes = z.int().min(0);
const checkpoint = z.string().regex(/^[0-9a-f]{1,64}$/u);

/** The calls of `MirrorPeer`. They name no path and no option. */
const callSchema = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("begin"), bytes, checkpoints: z.array(checkpoint).readonly() }),
  z.object({ kind: z.literal("connect"), stream: z.enum(["seed", "changes", "live"]) }),
  z.object({ kind: z.literal("checkpoint"), checkpoint }),
  z.object({ kind: z.literal("reserve"), bytes }),
]);

/** What the owner of a mirror set asks its mirror. */
export const MIRROR = {
  schema: since(
    5,
    z.object({
      kind: z.literal("mirror"),
      set: mirrorSetIdSchema,
      epoch: z.int(),
      call: callSchema,
    }),
  ),
  answer: z.object({
    /** Set if the node has no order for this epoch yet, or still installs its programs. */
    isEarly: z.literal(true).optional(),
    offer: z.object({ key: z.hex(), checkpoint: checkpoint.nullable() }).optional(),
    ticket: z.base64url().optional(),
  }),
} as const;

export type MirrorAsked = z.infer<typeof MIRROR.schema>;
export type MirrorAnswer = z.infer<typeof MIRROR.answer>;
