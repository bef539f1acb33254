import { z } from "zod";
import {
  clonePhaseSchema,
  clonePlanSchema,
  cloneSourceSchema,
  permissionSchema,
} from "../../state/schemas/data/clone.ts";
import type { DataOf } from "../../state/schemas/data-of.ts";
import { faultSchema } from "../../state/schemas/fault.ts";
import { domainSchema } from "../../state/schemas/ingress/ingress.ts";
import { backupTargetNameSchema } from "../../state/schemas/services/protection.ts";
import { nameSchema } from "../../state/schemas/services/service.ts";
import { SLOW, steps } from "./backups.ts";
import { count, shape, time } from "../common.ts";
import { jobParams } from "../input.ts";
import { one, read, route, write } from "../route.ts";

/* Jobs with a copy of another job's data: clones, verifications of backups, and new names. */

const text = z.string();
const permissions = z.array(permissionSchema).max(permissionSchema.options.length);

export const cloneInputSchema = z.strictObject({
  name: nameSchema.describe("The name of the new job"),
  atMs: count.optional().describe("Takes the last snapshot or backup up to this date"),
  snapshot: count.optional().describe("Takes this snapshot of the job"),
  target: backupTargetNameSchema.optional().describe("Takes a backup from this target"),
  domain: domainSchema.optional().describe("It gets the routes of the original's first domain"),
  allowed: permissions.optional(),
  without: z.array(text.max(256)).max(1_000).optional().describe("The services to leave out"),
});
export interface CloneInput extends DataOf<typeof cloneInputSchema> {}

export const cloneViewSchema = shape("Clone", {
  job: text,
  of: text.describe("The original"),
  purpose: clonePlanSchema.shape.purpose,
  index: count.describe("The log index of its request"),
  phase: clonePhaseSchema.describe("It ends as `done`, or as `gone` if it has been removed again"),
  message: text.describe("What happens in this phase, in words"),
  phaseIndex: count.describe("The `index` of this phase's operations"),
  source: cloneSourceSchema,
  version: count.describe("The version of the original"),
  dataAt: time.nullable().describe("The data has all writes before this time"),
  empty: z.array(text).describe("The original's data that the clone starts without"),
  common: z.array(text).optional().describe("The data that a rename leaves to both jobs"),
  without: z.array(text).describe("The services that are left out"),
  domain: text.nullable(),
  denied: permissions,
  failure: faultSchema.nullable(),
  tookMs: count.nullable().describe("Set if it is a verification that has passed"),
});
export interface CloneView extends DataOf<typeof cloneViewSchema> {}

const BEGINS = {
  ...SLOW,
  headers: ["orch-timeout", "idempotency-key", "orch-sender"],
  faults: [...SLOW.faults, "not-found", "conflict", "cannot-place"],
  answer: steps("CloneStep", cloneViewSchema),
} as const;
const CHANGES = { params: jobParams, faults: ["not-found", "conflict"] } as const;

export const CLONE_ROUTES = {
  cloneJob: route({
    ...BEGINS,
    path: "/v1/jobs/{name}/clones",
    summary: "Begins to make an isolated job with a copy of this job's data",
    params: jobParams,
    body: cloneInputSchema,
  }),
  renameJob: route({
    ...BEGINS,
    path: "/v1/jobs/{name}/rename",
    summary: "Stops the job, and begins to run it under a new name with a copy of its data",
    params: jobParams,
    body: cloneInputSchema.pick({ name: true }),
  }),
  verifyBackup: route({
    ...BEGINS,
    path: "/v1/backup-targets/{name}/verify",
    summary: "Begins to restore a job's newest backup into a clone, to check it and to remove it",
    params: z.strictObject({ name: backupTargetNameSchema }),
    body: z.strictObject({ job: nameSchema }),
  }),
  getClone: read({
    path: "/v1/jobs/{name}/clone",
    summary: "Says how far a clone is, also for an hour after its removal",
    params: jobParams,
    answer: one(cloneViewSchema),
    faults: ["not-found", "no-manager"],
  }),
  allowClone: write({
    ...CHANGES,
    method: "POST",
    path: "/v1/jobs/{name}/clone/permissions",
    summary: "Allows or denies an isolated job its outbound connections, schedules or backups",
    body: z.strictObject({ permissions: permissions.min(1), isAllowed: z.boolean() }),
  }),
  removeClone: write({
    ...CHANGES,
    method: "DELETE",
    path: "/v1/jobs/{name}/clone",
    summary: "Begins to remove a clone with all its data",
  }),
};
