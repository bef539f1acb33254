import { z } from "zod";
import { taskSchema, type TaskView } from "../../../contract/tasks.ts";
import type { Cluster, ClusterReply } from "../call.ts";
import { NAME_SCHEMA } from "./plain.ts";

/** How routes name a task in their path. */
export const taskParams = z.strictObject({
  id: NAME_SCHEMA.describe("A task id, or a slot <job>.<service>.<n> for its newest task"),
});

/** Reads a task by its id or slot. */
export async function readTask(
  cluster: Cluster,
  id: string,
): Promise<{ readonly task: TaskView; readonly headers: ClusterReply["headers"] }> {
  const { body, headers } = await cluster.read({ kind: "task", task: id });
  return { task: taskSchema.parse(body), headers };
}
