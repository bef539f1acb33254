import { z } from "zod";
import { ERRORS } from "../lib/errors.ts";
import type { Fault } from "../lib/errors.ts";
import type { DataOf } from "../state/schemas/data.ts";

/*
 * The data that the API returns and that `--json` prints. Programs depend on it, so add fields but
 * never rename any. Times are in ISO 8601 and UTC. The names of sizes and counts contain their
 * unit. Ids are opaque strings. A missing value is null.
 */

export const time = z.iso.datetime().describe("ISO 8601, UTC");
export const count = z.int().min(0);

/** Returns the keys of a table. Unlike Object.keys, it keeps their exact type. */
export function keysOf<T extends object>(table: T): Extract<keyof T, string>[] {
  const keys: Extract<keyof T, string>[] = [];
  for (const key in table) keys.push(key);
  return keys;
}

export const writeSchema = z.object({
  version: count
    .nullable()
    .describe(
      "Version of the job, config or secret after the write; null if the write removed it or was about something else",
    ),
  changed: z.boolean().describe("False if the write changed nothing"),
});
export interface WriteView extends DataOf<typeof writeSchema> {}

/** A problem in a Compose file or request: an entry of `details.problems`, or a warning. */
export const problemSchema = z.object({
  path: z.string(),
  file: z.string().describe("Empty if the problem is not in a file"),
  line: count.describe("From 1; 0 if the problem is not in a file"),
  column: count,
  message: z.string(),
  hint: z.string(),
});
export interface ProblemView extends DataOf<typeof problemSchema> {}

export const faultSchema: z.ZodType<Fault> = z.object({
  code: z.enum(keysOf(ERRORS)),
  message: z.string().describe("What failed, and where"),
  details: z.record(z.string(), z.unknown()),
  hint: z.string().describe("What to do next"),
});
