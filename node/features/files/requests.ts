import { z } from "zod";
import { credentialsSchema } from "../../../contract/data/backups.ts";
import { type FilesStep, filesSchema } from "../../../contract/data/volume-files.ts";
import { encodeOutput } from "../../../lib/channel.ts";
import type { DataOf } from "../../../state/schemas/data-of.ts";
import { generationSchema, partSchema } from "../../../state/schemas/data/order.ts";
import { savedPartSchema } from "../backups/snapshots.ts";

const text = z.string();
const node = text.nullable();

/** A user's request, on its way to the manager. */
export const VOLUME_FILES = {
  schema: z.object({ kind: z.literal("volume-files"), node, volume: text, input: filesSchema }),
} as const;

const orderSchema = z.object({
  action: filesSchema.shape.action,
  /** The volume, as users call it. */
  name: text,
  part: partSchema,
  /** The ids of all parts that may have the same files. */
  neighbours: z.array(text).readonly(),
  /** Below the part, without `.` and `..`. Empty for the whole part. */
  path: text,
  /** The generation that gets the files which a restore replaces. */
  aside: generationSchema,
  from: z.discriminatedUnion("kind", [
    z.object({
      kind: z.literal("backup"),
      repository: text,
      snapshot: text,
      saved: savedPartSchema,
    }),
    /** `inner` leads from the part `holder` to the order's own. */
    z.object({
      kind: z.literal("generation"),
      holder: partSchema,
      generation: generationSchema,
      inner: text,
    }),
  ]),
});
export interface FilesOrder extends DataOf<typeof orderSchema> {}

/** The manager's order to the node that does the work. */
export const FILES_ORDER = {
  schema: z.object({
    kind: z.literal("files-order"),
    node,
    order: orderSchema,
    credentials: credentialsSchema.nullable(),
  }),
} as const;

export const EXIT: Uint8Array = encodeOutput({ kind: "exit", code: 0 });

export function encodeStep(step: FilesStep): Uint8Array {
  return encodeOutput({ kind: "stderr", data: Buffer.from(JSON.stringify(step)) });
}
