import { z } from "zod";
import type { DataOf } from "../state/schemas/data.ts";
import { problemSchema } from "./common.ts";

const text = z.string();

export const versionSchema = z.object({
  version: z.int(),
  status: z.enum(["current", "earlier", "failed"]),
  cause: text.describe("How the version came about"),
  isRollbackTarget: z.boolean().describe("Whether a rollback without a version returns to it"),
  changed: z
    .array(text)
    .describe(
      "The first 20 services that differ from the version before; all for the oldest version",
    ),
  images: z.array(text).describe("The first 20 images"),
  createdAt: z.iso.datetime(),
});
export interface VersionView extends DataOf<typeof versionSchema> {}

export const jobDiffSchema = z.object({
  name: text,
  from: z.int().nullable().describe("Null if there is no earlier version"),
  to: z.int(),
  services: z.array(
    z.object({
      service: text,
      change: z.enum(["added", "changed", "removed"]),
      keys: z
        .array(z.object({ key: text, from: text.nullable(), to: text.nullable() }))
        .describe("The keys as in a Compose file; null means absent, or the default"),
    }),
  ),
});
export interface JobDiffView extends DataOf<typeof jobDiffSchema> {}
export type ServiceDiffView = JobDiffView["services"][number];

const action = z.enum(["place", "restart", "stop", "wait"]);

export const previewSchema = z.object({
  changed: z.boolean().describe("Whether the job would get a new version"),
  steps: z
    .array(
      z.object({
        action: action.describe("wait: the new task would find no node"),
        slot: text,
        from: text.nullable().describe("The node that has the slot's task now"),
        to: text.nullable().describe("The node of the new task; null if it is chosen later"),
        message: text,
      }),
    )
    .describe("The first 1,000 steps"),
  counts: z.record(action, z.int()).describe("Includes the steps that were left out"),
});

export const planSchema = jobDiffSchema.extend({
  ...previewSchema.shape,
  warnings: z.array(problemSchema),
});
export interface PlanView extends DataOf<typeof planSchema> {}
export type PlanStepView = PlanView["steps"][number];
