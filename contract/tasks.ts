import { z } from "zod";
import { keysOf } from "../lib/collections.ts";
import type { DataOf } from "../state/schemas/data-of.ts";
import { TRANSITIONS } from "../state/tasks/task.ts";
import { count, faultSchema, named, shape, time } from "./common.ts";
import { EMPTY_BODY, NAME_SCHEMA, QUERY, READ_QUERY, taskParams } from "./input.ts";
import { deviceSchema } from "./nodes.ts";
import { reasonSchema } from "./reason.ts";
import { listOf, one, read, write } from "./route.ts";
import { reportCodeSchema } from "../state/schemas/tasks/task.ts";

export const taskSchema = shape("Task", {
  id: z.string(),
  job: z.string(),
  service: z.string(),
  slot: z.string().describe("<job>.<service>.<n>"),
  node: z.string().nullable(),
  nodeName: z.string().nullable(),
  state: z
    .enum([...keysOf(TRANSITIONS), "unknown"])
    .describe("unknown: the task's engine does not answer, or its outcome is unknown"),
  desired: z.enum(["running", "stopped"]),
  healthy: z.boolean().nullable().describe("Null if the task has no health check"),
  active: z
    .boolean()
    .exactOptional()
    .describe("Whether it is behind its service's name; absent if it has no active check"),
  pause: z
    .enum(["restart", "order", "unseen"])
    .nullable()
    .describe(
      "Why the container does not run although the state is `running`; null if it runs. restart: it waits for its next attempt. order: its engine or machine has stopped it, and it waits for the engine and for services that it depends on. unseen: its node has just started, or cannot learn from its engine whether it runs",
    ),
  attempts: count,
  image: z.string().nullable(),
  address: z.string().nullable().describe("The task's address in the overlay"),
  ports: z.array(
    z.object({
      host: count,
      container: count,
      protocol: z.string(),
      address: z.string().describe("Where the task's own node answers the port"),
      mode: z.enum(["ingress", "host"]).describe("ingress: every node answers the port"),
    }),
  ),
  devices: z.array(deviceSchema).describe("The GPUs and generic resources that the task has"),
  exitCode: z.int().nullable(),
  message: z
    .string()
    .describe(
      "Why the task is in this state: where it was placed, why it is pending, or how it ended",
    ),
  reason: reasonSchema
    .nullable()
    .describe("What the message says, for programs; null if it does not come from the scheduler"),
  code: reportCodeSchema
    .nullable()
    .describe("What the task's node reports, for programs; null if that has no code"),
  previous: z.string().nullable().describe("The previous task of the slot"),
  version: count,
  createdAt: time,
  resumptions: z.int().optional().describe("How often it has ended and gone on in its container"),
  startedAt: time.nullable(),
  finishedAt: time.nullable(),
});
export interface TaskView extends DataOf<typeof taskSchema> {}

const grown = z
  .number()
  .nullable()
  .describe("Since the task's start; null if its engine does not count it");

export const taskStatsSchema = shape("TaskStats", {
  task: z.string(),
  slot: z.string(),
  node: z.string().nullable(),
  nodeName: z.string().nullable(),
  usage: z
    .object({
      atMs: z.number().describe("When the task was measured, by any clock; compare two answers"),
      cpuMs: z.number().describe("CPU time since the task's start"),
      memoryBytes: z.number(),
      memoryLimitBytes: z.number().describe("The limit, or the machine's memory without one"),
      networkRxBytes: grown,
      networkTxBytes: grown,
      blockReadBytes: grown,
      blockWriteBytes: grown,
      processes: z.number().nullable(),
    })
    .nullable()
    .describe("Null if the task could not be measured"),
  message: z.string().describe("Why there is no usage"),
});
export interface TaskStatsView extends DataOf<typeof taskStatsSchema> {}
export type TaskUsageView = NonNullable<TaskStatsView["usage"]>;

export const logLineSchema = shape("LogLine", {
  stream: z.enum(["stdout", "stderr"]),
  time,
  text: z.string().describe("Without the line end"),
});
export interface LogLineView extends DataOf<typeof logLineSchema> {}

/** One line of a task's output, or as the last line a fault that says why it ends early. */
export const logEntrySchema = named(
  "LogEntry",
  z.union([logLineSchema, z.object({ fault: faultSchema })]),
);

const scores = z.array(
  z.object({
    nodeName: z.string(),
    terms: z
      .array(z.object({ term: z.string(), value: z.int() }))
      .describe("The first term in which two nodes differ decides between them"),
  }),
);
export type ScoreView = DataOf<typeof scores>[number];

const about = { task: z.string(), slot: z.string(), message: z.string() };

export const whySchema = shape("Why", {
  ...about,
  nodeName: z.string().nullable().describe("Null: the task has no node"),
  considered: z
    .object({ nodes: count, fitting: count })
    .nullable()
    .describe("Null: no nodes were compared"),
  excluded: z
    .array(z.object({ rule: z.string(), nodes: count }))
    .describe("Each node counts only for the first rule that excludes it"),
  scores: scores.describe("The chosen node, and then the best others"),
});
export interface WhyView extends DataOf<typeof whySchema> {}

export const whyNotSchema = shape("WhyNot", {
  ...about,
  nodeName: z.string(),
  verdict: z.enum(["placed", "excluded", "avoided", "outscored", "possible"]),
  causes: z.array(z.string()).describe("Everything that keeps the task from the node now"),
  scores: scores.describe("If the node is outscored: the better node, and then this one"),
});
export interface WhyNotView extends DataOf<typeof whyNotSchema> {}

const TASK = NAME_SCHEMA.describe("A task, a slot or <job>.<service>");

export const TASK_ROUTES = {
  listTasks: read({
    path: "/v1/tasks",
    summary:
      "Lists the tasks that have not ended, and those that say why a slot is empty, or all tasks",
    query: READ_QUERY.extend({
      job: QUERY.job,
      service: QUERY.service,
      node: QUERY.node,
      all: QUERY.all,
    }),
    answer: listOf(taskSchema),
    faults: ["not-found", "no-manager"],
  }),
  getTask: read({
    path: "/v1/tasks/{id}",
    summary: "Returns one task",
    params: taskParams,
    answer: one(taskSchema),
  }),
  restartTask: write({
    method: "POST",
    path: "/v1/tasks/{id}/restart",
    summary: "Stops a task, and lets its slot run again whatever its restart policy says",
    params: taskParams,
    body: z
      .strictObject({
        keepContainer: z
          .boolean()
          .nullish()
          .describe("Start the task again in its container, which keeps its own files"),
      })
      .nullish(),
    faults: ["not-found", "conflict"],
  }),
  stopTask: write({
    method: "POST",
    path: "/v1/tasks/{id}/stop",
    summary: "Stops a task for good; its slot gets a new task if the service still needs one",
    params: taskParams,
    body: EMPTY_BODY,
    faults: ["not-found"],
  }),
  getTaskLogs: read({
    path: "/v1/tasks/{id}/logs",
    summary: "Returns the output of a task on any node, one JSON object per line",
    params: taskParams,
    query: READ_QUERY.extend({ follow: QUERY.follow, tail: QUERY.tail, since: QUERY.since }),
    answer: { kind: "lines", schema: logEntrySchema },
    faults: ["not-found", "no-manager", "unreachable", "overloaded"],
  }),
  explainTask: read({
    path: "/v1/tasks/{id}/why",
    summary: "Explains why a task is on its node, or why it is pending",
    params: z.strictObject({ id: TASK }),
    answer: one(whySchema),
  }),
  explainTaskForNode: read({
    path: "/v1/tasks/{id}/why-not/{name}",
    summary: "Explains why a task is not on a certain node",
    params: z.strictObject({ id: TASK, name: NAME_SCHEMA.describe("The name or id of a node") }),
    answer: one(whyNotSchema),
  }),
  getTaskStats: read({
    path: "/v1/tasks/{id}/stats",
    summary: "Returns what a task uses now, from the node that runs it",
    params: taskParams,
    answer: listOf(taskStatsSchema),
  }),
  listTaskStats: read({
    path: "/v1/stats",
    summary: "Returns what all running tasks use now, from all their nodes",
    query: READ_QUERY.extend({ job: QUERY.job, service: QUERY.service, node: QUERY.node }),
    answer: listOf(taskStatsSchema),
    faults: ["not-found", "no-manager"],
  }),
};
