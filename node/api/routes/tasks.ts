import { z } from "zod";
import { TASK_ROUTES, taskSchema, type TaskView } from "../../../contract/tasks.ts";
import { taskId } from "../../../state/ids.ts";
import { type Cluster, type ClusterReply, handlersOf, json, reads, writes } from "../call.ts";
import { logStream } from "./streams.ts";

export const TASK_HANDLERS = handlersOf(TASK_ROUTES, {
  listTasks: reads(({ query: { job = null, service = null, node = null, all = false } }) => ({
    kind: "tasks",
    job,
    service,
    node,
    all,
  })),
  getTask: reads(({ params: { id } }) => ({ kind: "task", task: id })),
  restartTask: writes(async ({ cluster, params, body }, { backend }) => ({
    kind: "task-restart",
    task: taskId((await readTask(cluster, params.id)).task.id),
    ...(backend.featureLevel >= 5 && body?.keepContainer === true && { keepsContainers: true }),
  })),
  stopTask: writes(async ({ cluster, params }) => {
    const id = isSlot(params.id) ? (await readTask(cluster, params.id)).task.id : params.id;
    return { kind: "task-stop", task: taskId(id) };
  }),
  getTaskLogs: async ({ cluster, params, query }, { backend }) => {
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
  explainTask: reads(({ params: { id } }) => ({ kind: "why", task: id, node: null })),
  explainTaskForNode: reads(({ params: { id, name } }) => ({ kind: "why", task: id, node: name })),
  getTaskStats: async ({ cluster, params }, { backend }) => {
    const { task, headers } = await readTask(cluster, params.id);
    return json(await backend.measure([task]), headers);
  },
  listTaskStats: async ({ cluster, query }, { backend }) => {
    const { job = null, service = null, node = null } = query;
    const read = { kind: "tasks", job, service, node, all: false } as const;
    const { body, headers } = await cluster.read(read);
    const running = z
      .array(taskSchema)
      .parse(body)
      .filter(({ state }) => state === "running");
    return json(await backend.measure(running), headers);
  },
});

/** Reads a task by its id or slot. */
export async function readTask(
  cluster: Cluster,
  id: string,
): Promise<{ readonly task: TaskView; readonly headers: ClusterReply["headers"] }> {
  const { body, headers } = await cluster.read({ kind: "task", task: id });
  return { task: taskSchema.parse(body), headers };
}

/**
 * Whether `id` is the name of a slot, which has two dots, and not the id of a task, which has none.
 */
function isSlot(id: string): boolean {
  return id.includes(".");
}
