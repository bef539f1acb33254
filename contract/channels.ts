import { z } from "zod";

/** The schemas of what a client can ask for when it opens a channel to a task. */

const length = z.int().min(1).max(65_535);
const path = z.string().min(1).max(4_096);

export const execSchema = z.strictObject({
  command: z.array(z.string()).min(1).describe("The program and its arguments"),
  environment: z
    .array(z.string().regex(/^[^=]+=/, "expected KEY=value"))
    .default([])
    .describe("Further variables, as KEY=value"),
  user: z.string().min(1).nullable().default(null).describe("Null means the user of the task"),
  workingDir: path.nullable().default(null).describe("Null means the folder of the task"),
  terminal: z
    .strictObject({ columns: length, rows: length })
    .nullable()
    .default(null)
    .describe("The size of the terminal; null means that the command gets none"),
});
export const attachSchema = z.strictObject({});
export const copySchema = z.strictObject({ path });
export const connectSchema = z.strictObject({ port: length });

export const channelRequestSchema = z.discriminatedUnion("kind", [
  execSchema.extend({ kind: z.literal("exec") }),
  attachSchema.extend({ kind: z.literal("attach") }),
  copySchema.extend({ kind: z.literal("copy-from") }),
  copySchema.extend({ kind: z.literal("copy-to") }),
  connectSchema.extend({ kind: z.literal("connect") }),
]);
