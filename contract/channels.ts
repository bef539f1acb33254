import { z } from "zod";
import { named } from "./common.ts";
import { taskParams } from "./input.ts";
import { read, type RouteDefinition } from "./route.ts";

/** The routes that open a channel to a task, and what a client can ask for in the first message. */

const length = z.int().min(1).max(65_535);
const path = z.string().min(1).max(4_096);

export const execSchema = named(
  "Exec",
  z.strictObject({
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
  }),
);
export const attachSchema = named("Attach", z.strictObject({}));
export const copySchema = named("Copy", z.strictObject({ path }));
export const connectSchema = named("Connect", z.strictObject({ port: length }));

export const channelRequestSchema = z.discriminatedUnion("kind", [
  execSchema.extend({ kind: z.literal("exec") }),
  attachSchema.extend({ kind: z.literal("attach") }),
  copySchema.extend({ kind: z.literal("copy-from") }),
  copySchema.extend({ kind: z.literal("copy-to") }),
  connectSchema.extend({ kind: z.literal("connect") }),
]);

function channel(
  verb: string,
  schema: z.ZodType,
  summary: string,
): RouteDefinition & { readonly params: typeof taskParams } {
  const answer = { kind: "channel", schema } as const;
  return read({ path: `/v1/tasks/{id}/${verb}`, summary, params: taskParams, answer });
}

export const CHANNEL_ROUTES = {
  execInTask: channel(
    "exec",
    execSchema,
    "Runs a command beside a task, on whichever node the task runs",
  ),
  attachToTask: channel("attach", attachSchema, "Connects with the input and output of a task"),
  copyFromTask: channel(
    "copy-from",
    copySchema,
    "Returns a file or folder of a task as a tar stream",
  ),
  copyToTask: channel("copy-to", copySchema, "Unpacks a tar stream in a folder of a task"),
  connectToTask: channel(
    "connect",
    connectSchema,
    "Connects with a TCP port of a task, also if the port is not published",
  ),
};
