import { z } from "zod";
import type { DataOf } from "../state/schemas/data.ts";
import { count, time } from "./common.ts";

/** A config or secret without its content. */
export const configSchema = z.object({
  name: z.string(),
  job: z
    .string()
    .nullable()
    .describe("The job that it came with and belongs to; null if a user manages it"),
  version: count.describe("Increases with each write; a name never has the same version twice"),
  sizeBytes: count,
  createdAt: time,
  updatedAt: time,
  modifiedIndex: count.describe("The log index of the last write"),
});
export interface ConfigView extends DataOf<typeof configSchema> {}

export const configContentSchema = configSchema.extend({
  data: z.string().describe("The content in base64url without padding"),
});
export interface ConfigContentView extends DataOf<typeof configContentSchema> {}
