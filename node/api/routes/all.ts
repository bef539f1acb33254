import { z } from "zod";
import { taskId } from "../../../state/ids.ts";
import { CHANNEL_ROUTES } from "./channels.ts";
import type { Route } from "../call.ts";
import { json, NO_BODY, route } from "../call.ts";
import { CONFIG_ROUTES } from "./configs.ts";
import { enginesWarning } from "../submit/engines-warning.ts";
import { ignoredOptionsWarning } from "../submit/ignored-options.ts";
import { momentMs } from "../../../lib/moment.ts";
import { QUERY } from "../../../contract/input.ts";
import { MAINTENANCE_ROUTES } from "./maintenance.ts";
import { OPERATION_ROUTES } from "./operations.ts";
import {
  EMPTY_BODY,
  forwarded,
  NAME_SCHEMA,
  NO_PARAMS,
  READ_QUERY,
  readRoute,
  WRITE_QUERY,
  writeRoute,
} from "./plain.ts";
import { HISTORY_ROUTES } from "./history.ts";
import { prepareJobPut, submissionParams } from "../submit/job-put.ts";
import { writeSchema } from "../../../contract/common.ts";
import { taskSchema } from "../../../contract/tasks.ts";
import { SECRET_ROUTES } from "./secrets.ts";
import { WHY_ROUTES } from "./why.ts";
import { eventStream, logStream } from "./streams.ts";
import { submissionSchema } from "../submit/submission.ts";
import { readTask, taskParams } from "./task-input.ts";
import { REGISTRY_ROUTES } from "./registries.ts";
import { DOCTOR_ROUTES } from "./doctor.ts";
import { OVERLAY_ROUTES } from "./overlay.ts";

/** All routes of the API. The server, the input checks and the OpenAPI document use this table. */

const volumeParams = z.strictObject({
  name: z.string().min(1).max(5_000).describe("The volume's name, as in the list"),
});
const jobParams = z.strictObject({ name: NAME_SCHEMA });

const nodeRoutes: readonly Route[] = [
  readRoute({
    id: "listNodes",
    path: "/v1/nodes",
    summary: "Lists the nodes of the cluster",
    params: NO_PARAMS,
    answer: { kind: "list", shape: "Node" },
    query: () => ({ kind: "nodes" }),
  }),
  readRoute({
    id: "getJoinToken",
    path: "/v1/nodes/token",
    summary: "Returns the token that a node needs to join this cluster",
    params: NO_PARAMS,
    answer: { kind: "one", shape: "Token" },
    query: () => ({ kind: "token" }),
  }),
  readRoute({
    id: "getNode",
    path: "/v1/nodes/{id}",
    summary: "Returns one node",
    params: z.strictObject({ id: NAME_SCHEMA.describe("The node's id or name") }),
    answer: { kind: "one", shape: "Node" },
    query: ({ id }) => ({ kind: "node", node: id }),
  }),
];

const jobRoutes: readonly Route[] = [
  readRoute({
    id: "listJobs",
    path: "/v1/jobs",
    summary: "Lists all jobs, including stopped ones",
    params: NO_PARAMS,
    answer: { kind: "list", shape: "Job" },
    query: () => ({ kind: "jobs" }),
  }),
  readRoute({
    id: "getJob",
    path: "/v1/jobs/{name}",
    summary: "Returns one job with its services",
    params: jobParams,
    answer: { kind: "one", shape: "Job" },
    query: ({ name }) => ({ kind: "job", job: name }),
  }),
  readRoute({
    id: "getJobSpec",
    path: "/v1/jobs/{name}/spec",
    summary: "Returns one job with everything that was asked for, but no content of a secret",
    params: jobParams,
    answer: { kind: "one", shape: "JobWithSpec" },
    query: ({ name }) => ({ kind: "job-spec", job: name }),
  }),
  route({
    id: "putJob",
    method: "PUT",
    path: "/v1/jobs/{name}",
    summary: "Submits a job as a Compose file or as a spec",
    params: submissionParams,
    query: WRITE_QUERY,
    headers: ["orch-timeout", "idempotency-key", "if-match"],
    body: submissionSchema,
    answer: { kind: "one", shape: "JobPut" },
    faults: [
      "too-large",
      "not-found",
      "version-mismatch",
      "conflict",
      "cannot-place",
      "key-missing",
      "unreachable",
      "no-manager",
      "unknown",
    ],
    run: async (call, { backend }) => {
      const { cluster, key } = call;
      const { command, warnings } = await prepareJobPut(call, backend);
      const done = await cluster.write(command, key);
      const all = [
        ...warnings,
        ...(await enginesWarning(command.spec, cluster)),
        ...(await ignoredOptionsWarning(command.spec, cluster)),
      ];
      return json(
        { ...writeSchema.parse(done.body), name: command.spec.name, warnings: all },
        { ...done.headers, "idempotency-key": key },
      );
    },
  }),
  writeRoute({
    id: "stopJob",
    method: "POST",
    path: "/v1/jobs/{name}/stop",
    summary: "Stops a job or one of its services; the job stays in the list",
    params: jobParams,
    query: WRITE_QUERY,
    body: z
      .strictObject({ service: NAME_SCHEMA.nullish().describe("Stop only this service") })
      .nullish(),
    faults: ["not-found"],
    command: ({ params, body }) => ({
      kind: "job-stop",
      job: params.name,
      service: body?.service ?? null,
    }),
  }),
  writeRoute({
    id: "startJob",
    method: "POST",
    path: "/v1/jobs/{name}/start",
    summary: "Lets a stopped job or one of its stopped services run again, as it was",
    params: jobParams,
    query: WRITE_QUERY,
    body: z
      .strictObject({ service: NAME_SCHEMA.nullish().describe("Start only this service") })
      .nullish(),
    faults: ["not-found", "conflict"],
    command: async ({ cluster, params, body }) => {
      const service = body?.service ?? null;
      const runs = (name: string): boolean => service === null || name === service;
      await cluster.inspector.requireFreePorts(params.name, runs, cluster.left());
      return { kind: "job-start", job: params.name, service };
    },
  }),
  writeRoute({
    id: "removeJob",
    method: "DELETE",
    path: "/v1/jobs/{name}",
    summary: "Removes a stopped job with its tasks; with force, also a job that runs",
    params: jobParams,
    query: z.strictObject({ ...WRITE_QUERY.shape, force: QUERY.force }),
    body: NO_BODY,
    faults: ["not-found", "conflict"],
    command: ({ params, query }) => ({
      kind: "job-remove",
      job: params.name,
      force: query.force ?? false,
    }),
  }),
];

const taskRoutes: readonly Route[] = [
  route({
    id: "listTasks",
    method: "GET",
    path: "/v1/tasks",
    summary:
      "Lists the tasks that have not ended, and those that say why a slot is empty, or all tasks",
    params: NO_PARAMS,
    query: z.strictObject({
      ...READ_QUERY.shape,
      job: QUERY.job,
      service: QUERY.service,
      node: QUERY.node,
      all: QUERY.all,
    }),
    headers: ["orch-timeout"],
    body: NO_BODY,
    answer: { kind: "list", shape: "Task" },
    faults: ["not-found", "no-manager"],
    run: async ({ cluster, query }) => {
      const { job = null, service = null, node = null, all = false } = query;
      return forwarded(await cluster.read({ kind: "tasks", job, service, node, all }));
    },
  }),
  readRoute({
    id: "getTask",
    path: "/v1/tasks/{id}",
    summary: "Returns one task",
    params: taskParams,
    answer: { kind: "one", shape: "Task" },
    query: ({ id }) => ({ kind: "task", task: id }),
  }),
  writeRoute({
    id: "stopTask",
    method: "POST",
    path: "/v1/tasks/{id}/stop",
    summary: "Stops a task for good; its slot gets a new task if the service still needs one",
    params: taskParams,
    query: WRITE_QUERY,
    body: EMPTY_BODY,
    faults: ["not-found"],
    command: async ({ cluster, params }) => {
      const id = isSlot(params.id) ? (await readTask(cluster, params.id)).task.id : params.id;
      return { kind: "task-stop", task: taskId(id) };
    },
  }),
  route({
    id: "getTaskLogs",
    method: "GET",
    path: "/v1/tasks/{id}/logs",
    summary: "Returns the output of a task on any node, one JSON object per line",
    params: taskParams,
    query: z.strictObject({
      ...READ_QUERY.shape,
      follow: QUERY.follow,
      tail: QUERY.tail,
      since: QUERY.since,
    }),
    headers: ["orch-timeout"],
    body: NO_BODY,
    answer: { kind: "lines", shape: "LogEntry" },
    faults: ["not-found", "no-manager", "unreachable", "overloaded"],
    run: async ({ cluster, params, query }, { backend }) => {
      const { task, headers } = await readTask(cluster, params.id);
      const follow = query.follow ?? false;
      const options = { follow, tail: query.tail ?? null, since: query.since ?? null };
      return logStream(
        (signal) => backend.logs(task, options, signal),
        follow,
        cluster.left(),
        headers,
      );
    },
  }),
];

const statsRoutes: readonly Route[] = [
  route({
    id: "getTaskStats",
    method: "GET",
    path: "/v1/tasks/{id}/stats",
    summary: "Returns what a task uses now, from the node that runs it",
    params: taskParams,
    query: READ_QUERY,
    headers: ["orch-timeout"],
    body: NO_BODY,
    answer: { kind: "list", shape: "TaskStats" },
    faults: ["not-found", "no-manager"],
    run: async ({ cluster, params }, { backend }) => {
      const { task, headers } = await readTask(cluster, params.id);
      return json(await backend.measure([task]), headers);
    },
  }),
  route({
    id: "listTaskStats",
    method: "GET",
    path: "/v1/stats",
    summary: "Returns what all running tasks use now, from all their nodes",
    params: NO_PARAMS,
    query: z.strictObject({
      ...READ_QUERY.shape,
      job: QUERY.job,
      service: QUERY.service,
      node: QUERY.node,
    }),
    headers: ["orch-timeout"],
    body: NO_BODY,
    answer: { kind: "list", shape: "TaskStats" },
    faults: ["not-found", "no-manager"],
    run: async ({ cluster, query }, { backend }) => {
      const { job = null, service = null, node = null } = query;
      const read = { kind: "tasks", job, service, node, all: false } as const;
      const { body, headers } = await cluster.read(read);
      const running = z
        .array(taskSchema)
        .parse(body)
        .filter(({ state }) => state === "running");
      return json(await backend.measure(running), headers);
    },
  }),
];

/**
 * Whether `id` is the name of a slot, which has two dots, and not the id of a task, which has none.
 */
function isSlot(id: string): boolean {
  return id.includes(".");
}

const volumeRoutes: readonly Route[] = [
  readRoute({
    id: "listVolumes",
    path: "/v1/volumes",
    summary: "Shows which node has the data of which replica",
    params: NO_PARAMS,
    answer: { kind: "list", shape: "Volume" },
    query: () => ({ kind: "volumes", volume: null }),
  }),
  readRoute({
    id: "getVolume",
    path: "/v1/volumes/{name}",
    summary: "Shows which node has the data of each replica of one volume",
    params: volumeParams,
    answer: { kind: "list", shape: "Volume" },
    query: ({ name }) => ({ kind: "volumes", volume: name }),
  }),
  writeRoute({
    id: "forgetVolume",
    method: "POST",
    path: "/v1/volumes/{name}/forget",
    summary: "Forgets where data is, so that its service can start elsewhere without it",
    params: volumeParams,
    query: WRITE_QUERY,
    body: z
      .strictObject({ slot: z.int().min(1).nullish().describe("Forget only this replica's data") })
      .nullish(),
    faults: ["not-found", "conflict"],
    command: ({ params, body }) => ({
      kind: "volume-forget",
      volume: params.name,
      slot: body?.slot ?? null,
    }),
  }),
];

const clusterRoutes: readonly Route[] = [
  readRoute({
    id: "getCluster",
    path: "/v1/cluster",
    summary: "Returns the state of the cluster as a whole",
    params: NO_PARAMS,
    answer: { kind: "one", shape: "Cluster" },
    query: () => ({ kind: "cluster" }),
  }),
  route({
    id: "watchEvents",
    method: "GET",
    path: "/v1/events",
    summary: "Sends past events and then new ones, as server-sent events",
    params: NO_PARAMS,
    query: z.strictObject({ since: QUERY.eventsSince }),
    headers: ["last-event-id"],
    body: NO_BODY,
    answer: { kind: "events", shape: "Event" },
    faults: ["overloaded"],
    run: ({ query, lastEventId }, { backend }) => {
      const local = backend.local();
      const headers = { "orch-index": String(local.appliedIndex), "orch-date": local.date };
      if (lastEventId !== null) {
        // The client may not have received all events of this log entry, so the entry is read
        // again.
        const before = Math.max(0, lastEventId.index - 1);
        return eventStream((signal) => backend.events(before, signal), lastEventId, null, headers);
      }
      const from = query.since ?? { kind: "after", index: 0 };
      const sinceMs = from.kind === "since" ? momentMs(from.moment, Date.parse(local.date)) : null;
      const after = from.kind === "after" ? from.index : 0;
      return eventStream((signal) => backend.events(after, signal), null, sinceMs, headers);
    },
  }),
];

/** The properties shared by all routes that describe the answering node. */
const OWN = {
  method: "GET",
  params: NO_PARAMS,
  query: NO_PARAMS,
  headers: [],
  faults: [],
} as const;

const ownRoutes: readonly Route[] = [
  route({
    ...OWN,
    id: "getHealth",
    path: "/healthz",
    summary: "Shows that the process is up and which node it is; needs no token",
    open: true,
    body: NO_BODY,
    answer: { kind: "one", shape: "Health" },
    run: (_call, { backend }) => {
      const { id, clusterId, addresses } = backend.local();
      return json({ status: "ok", id, cluster: clusterId, addresses });
    },
  }),
  route({
    ...OWN,
    id: "getReadiness",
    path: "/readyz",
    summary: "Answers 200 once the node has applied all committed entries, and 503 before",
    body: NO_BODY,
    answer: { kind: "one", shape: "Local" },
    run: (_call, { backend }) => {
      const local = backend.local();
      return json(local, {}, local.ready ? 200 : 503);
    },
  }),
  route({
    ...OWN,
    id: "getRaft",
    path: "/debug/raft",
    summary: "Returns this node's Raft state: term, role, indexes, configuration, state hash",
    body: NO_BODY,
    answer: { kind: "one", shape: "Local" },
    run: (_call, { backend }) => json(backend.local()),
  }),
  route({
    ...OWN,
    id: "getMetrics",
    path: "/metrics",
    summary: "Returns the metrics of this node for Prometheus",
    body: NO_BODY,
    answer: { kind: "text" },
    run: (_call, { metrics }) => ({
      kind: "whole",
      status: 200,
      contentType: "text/plain; version=0.0.4; charset=utf-8",
      text: metrics(),
      headers: {},
    }),
  }),
  route({
    ...OWN,
    id: "getOpenapi",
    path: "/v1/openapi.json",
    summary: "Returns this document",
    body: NO_BODY,
    answer: { kind: "document" },
    run: (_call, { document }) => ({
      kind: "whole",
      status: 200,
      contentType: "application/json; charset=utf-8",
      text: document,
      headers: {},
    }),
  }),
];

export const ROUTES: readonly Route[] = [
  ...nodeRoutes,
  ...OVERLAY_ROUTES,
  ...jobRoutes,
  ...HISTORY_ROUTES,
  ...taskRoutes,
  ...WHY_ROUTES,
  ...statsRoutes,
  ...CHANNEL_ROUTES,
  ...volumeRoutes,
  ...CONFIG_ROUTES,
  ...SECRET_ROUTES,
  ...REGISTRY_ROUTES,
  ...clusterRoutes,
  ...MAINTENANCE_ROUTES,
  ...OPERATION_ROUTES,
  ...DOCTOR_ROUTES,
  ...ownRoutes,
];
