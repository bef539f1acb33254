import { z } from "zod";
import type { ScheduleView } from "../core/views/schedule-types.ts";
import { runSchema, scheduleSchema } from "../../state/schemas/batch.ts";

const time = z.iso.datetime();

const run = runSchema.pick({ number: true, state: true }).extend({
  isUnknown: z
    .literal(true)
    .optional()
    .describe("The run counts as failed only until a node that is away brings its result"),
  dueAt: time,
  startedAt: time,
  finishedAt: time.nullable(),
  tasks: z.array(z.string()).describe("The ids of the run's first ten tasks"),
});

export const scheduleViewSchema: z.ZodType<ScheduleView> = scheduleSchema
  .omit({ history: true })
  .extend({
    nextAt: time.nullable().describe("When the next run is due; null if none is"),
    skipped: z.int().min(0).describe("How often a due run did not begin"),
    runs: z.array(run).describe("The newest run comes first"),
  });
