import { z } from "zod";
import { generationSchema } from "../../../../state/schemas/data/order.ts";
import { countSchema } from "../../../../state/schemas/ids.ts";
import { abilitiesSchema } from "./request.ts";

/** The first byte of each message from the source. The last message has the answer, as JSON. */
export const TAGS = { working: 0, rsync: 1, answer: 2 } as const;

export function tagged(tag: keyof typeof TAGS, content: Uint8Array = new Uint8Array()): Uint8Array {
  return Buffer.concat([Uint8Array.of(TAGS[tag]), content]);
}

const amountSchema = z.object({ files: countSchema, bytes: countSchema });

export const planSchema = z.object({
  kind: z.enum(["folder", "file"]),
  bytes: countSchema,
  abilities: abilitiesSchema,
  hasSelinux: z.boolean().optional(),
  /** What a later plan may give as `since`. */
  mark: generationSchema,
  /** What the passes of these names will send. Null if any file may have changed. */
  changes: z.object({ changed: amountSchema, large: amountSchema }).nullable(),
});
export type Plan = z.infer<typeof planSchema>;

/** How an rsync has ended. The code is null after a signal. */
export const exitSchema = z.object({ code: z.int().nullable(), complaint: z.string() });
export type Exit = z.infer<typeof exitSchema>;
