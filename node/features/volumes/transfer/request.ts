import { z } from "zod";
import { generationSchema } from "../../../../state/schemas/data/order.ts";

/** What an rsync can do beyond version 3.1.3. A pass uses what both ends can. */
export const abilitiesSchema = z.object({
  /** It can agree on a faster checksum. */
  negotiates: z.boolean(),
  hasZstd: z.boolean(),
});
export type Abilities = z.infer<typeof abilitiesSchema>;

const stepSchema = z.discriminatedUnion("kind", [
  /** Finds what has changed `since` the mark of an earlier plan, or since a generation. */
  z.object({ kind: z.literal("plan"), since: generationSchema.nullable() }),
  /** Connects the channel to rsync. rsync-words.ts explains the passes. */
  z.object({
    kind: z.literal("read"),
    pass: z.enum(["tree", "all", "compare", "changed", "large"]),
    abilities: abilitiesSchema,
    bytesPerSecond: z.int().min(1).nullable(),
  }),
  /** Fails if something has begun to write to stopped data. */
  z.object({ kind: z.literal("confirm") }),
]);

/** Opens a channel to a part of a `serve` order. It names no path and no option. */
export const DATA = {
  schema: z.object({
    kind: z.literal("data"),
    node: z.string().nullable(),
    order: z.string(),
    part: z.string(),
    step: stepSchema,
  }),
} as const;

export type DataCall = z.infer<typeof DATA.schema>;
export type Step = DataCall["step"];
export type Pass = Extract<Step, { kind: "read" }>["pass"];
export type Bytes = AsyncIterable<Uint8Array>;
