import { z } from "zod";
import type { DataOf } from "../../state/schemas/data-of.ts";
import { count, shape, time } from "../common.ts";
import { jobParams, READ_QUERY } from "../input.ts";
import { listOf, one, read, write } from "../route.ts";
import { names, whole } from "./volume-data.ts";

/* Snapshots of a job's data, on the nodes that have the data. */

const text = z.string();

const snapshotSchema = shape("JobSnapshot", {
  id: count,
  job: text,
  version: count.describe("The version of the job that had this data"),
  at: time.describe("It has all writes before this time"),
  isAutomatic: z.boolean().describe("A deployment has taken it, so it expires"),
  hasWorked: z.boolean().describe("Whether its services were known to work"),
  isComplete: z.boolean().describe("False if some of its data is gone"),
  lacking: z
    .array(text)
    .optional()
    .describe("The job's data that it lacks, and that the file does not exclude"),
  bytes: count,
  volumes: z.array(names.extend({ nodeName: text })),
});
export interface JobSnapshotView extends DataOf<typeof snapshotSchema> {}

const restoreSchema = shape("SnapshotRestorePlan", {
  snapshot: snapshotSchema,
  fromVersion: count.describe("The job's present version"),
  laterVersion: count.describe("The present version, or the release that it rolls back by itself"),
  toVersion: count.nullable().describe("Null if the history no longer has the snapshot's version"),
  releases: count.describe("How many different releases came after the snapshot"),
  changed: z.array(text).describe("The services that differ between these versions"),
  volumes: snapshotSchema.shape.volumes.describe("The data that returns"),
  moving: snapshotSchema.shape.volumes.describe(
    "The data that returns on another node than it is on",
  ),
  changesProtection: z.boolean().describe("Whether the keys for copies and backups differ"),
  staying: z
    .array(
      names.extend({
        jobs: z.array(text).describe("The other jobs that use it; empty if the snapshot lacks it"),
      }),
    )
    .describe("The job's data that stays as it is"),
  lacking: z
    .array(text)
    .optional()
    .describe(
      "The part of that which the file does not exclude. With any, a restore needs `partial`",
    ),
  services: z.array(text).describe("The services that stop, as <job>.<service>"),
});
export interface SnapshotRestoreView extends DataOf<typeof restoreSchema> {}

const params = jobParams.extend({ id: whole });
const SHARED = "The volumes that return although other jobs use them";

export const SNAPSHOT_ROUTES = {
  listJobSnapshots: read({
    path: "/v1/jobs/{name}/snapshots",
    summary: "Lists the snapshots of a job, the newest first",
    params: jobParams,
    query: READ_QUERY,
    answer: listOf(snapshotSchema),
    faults: ["not-found", "no-manager"],
  }),
  createJobSnapshot: write({
    method: "POST",
    path: "/v1/jobs/{name}/snapshots",
    summary: "Begins a snapshot. `version` is its id, and the `index` of its operations",
    params: jobParams,
    faults: ["not-found", "conflict", "too-large", "unreachable"],
  }),
  removeJobSnapshot: write({
    method: "DELETE",
    path: "/v1/jobs/{name}/snapshots/{id}",
    summary: "Begins to delete a snapshot",
    params,
    faults: ["not-found", "conflict"],
  }),
  planSnapshotRestore: read({
    path: "/v1/jobs/{name}/restore-plan",
    summary: "Says what the restore of a snapshot would change",
    params: jobParams,
    query: READ_QUERY.extend({
      snapshot: whole.optional().describe("Default: the one that goes with a rollback"),
      to: whole.optional().describe("The version of that rollback"),
      shared: text.max(65_536).optional().describe(`${SHARED}, one in each line`),
    }),
    answer: one(restoreSchema),
    faults: ["not-found", "conflict", "no-manager"],
  }),
  restoreJobSnapshot: write({
    method: "POST",
    path: "/v1/jobs/{name}/snapshots/{id}/restore",
    summary:
      "Begins to return a job's data and version. `version` is the `index` of the operations",
    params,
    headers: ["if-match", "orch-sender"],
    body: z
      .strictObject({
        shared: z.array(text).max(1_000).default([]).describe(SHARED),
        partial: z.boolean().optional().describe("Go on although the plan has `lacking` data"),
      })
      .nullish(),
    faults: ["not-found", "conflict", "version-mismatch", "unreachable"],
  }),
};
