import { z } from "zod";
import type { DataOf } from "../state/schemas/data-of.ts";
import { count, shape, time } from "./common.ts";
import { INGRESS_CODES } from "./ingress.ts";

/** docs/reference/conditions.md explains each code. */
export const CONDITION_CODES = [
  "no-quorum",
  "quorum-at-risk",
  "mass-failure-hold",
  "upgrade-unfinished",
  "overlay-broken",
  "cluster-overloaded",
  "link-degraded",
  "receiver-failing",
  "git-failing",
  "node-down",
  "node-silent",
  "node-degraded",
  "node-closed",
  "port-conflict",
  "engine-lost",
  "disk-pressure",
  "out-of-memory",
  "task-failed",
  "stopped-outside",
  "keeps-failing",
  "cannot-start",
  "data-unavailable",
  "data-outdated",
  "data-moving",
  "data-stuck",
  "data-returned",
  "data-missing",
  "data-replaced",
  "data-older",
  "writes-lost",
  "step-undone",
  "one-disk",
  "no-failover",
  "mirror-unmounted",
  "mirror-full",
  "mirror-pending",
  "copy-late",
  "backup-late",
  "backup-damaged",
  "backup-foreign",
  "backup-unproven",
  "path-unsaved",
  "taking-over",
  "compose-running",
  "two-writers",
  "no-node",
  "task-unknown",
  "unhealthy",
  "start-cut-off",
  "start-repeated",
  "none-active",
  "image-replaced",
  "replica-faltering",
  "replicas-together",
  "port-closed",
  "port-unfiltered",
  "on-worker",
  "dependency-failed",
  "service-ended",
  "step-failed",
  "run-failed",
  "starting",
  "updating",
  "canary-undecided",
  "update-paused",
  "update-rolled-back",
  "server-errors",
  "task-sick",
  "ingress-unknown",
  ...INGRESS_CODES,
] as const;

const advice = z.object({
  purpose: z.string(),
  arguments: z.array(z.string()).describe("The arguments of `orch`"),
});
export interface Advice extends DataOf<typeof advice> {}

export const conditionSchema = shape("Condition", {
  subject: z.object({
    kind: z.enum(["cluster", "node", "job", "service"]),
    name: z.string().describe("<job>.<service> for a service; empty for the cluster"),
  }),
  code: z.enum(CONDITION_CODES).describe("A subject has each code once. Releases add codes"),
  severity: z
    .enum(["critical", "warning", "progress", "info"])
    .describe("Only the first two are problems. `progress` passes by itself"),
  since: time.nullable().describe("Null if only a manager would know"),
  summary: z.string(),
  cause: z.string(),
  task: z.string().nullable().describe("The task that shows the cause"),
  remedy: advice.nullable().describe("A command that ends the condition"),
  diagnosis: advice.nullable().describe("A command that says more, and changes nothing"),
});
export interface Condition extends DataOf<typeof conditionSchema> {}

export const deploymentSchema = shape("Deployment", {
  version: count.describe("The version of the job that was asked for"),
  firstVersion: count.describe("Lower if it has taken over deployments that were in progress"),
  outcome: z.enum(["in-progress", "succeeded", "failed"]).describe("Only `in-progress` changes"),
  startedAt: time,
  finishedAt: time.nullable(),
  failure: z
    .object({
      code: z.string().describe("The code of a condition, `not-served` or `stopped`"),
      routeCode: z.string().optional().describe("The code of the route that is not served"),
      cause: z.string(),
      task: conditionSchema.shape.task,
    })
    .nullable(),
});
export interface DeploymentView extends DataOf<typeof deploymentSchema> {}
