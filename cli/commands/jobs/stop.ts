import { fault, OrchError } from "../../../lib/errors.ts";
import type { WriteView } from "../../../contract/common.ts";
import type { JobView } from "../../../contract/jobs.ts";
import type { TaskView } from "../../../contract/tasks.ts";
import { type Client, pathOf } from "../../client/client.ts";
import type { CommandContext } from "../../context.ts";
import { note, print, printJson } from "../../output/output.ts";
import { findTarget, looksLikeTaskId } from "../../target.ts";
import { canAsk, confirms } from "../../confirm.ts";

interface Stopping {
  readonly path: string;
  readonly body: { readonly service?: string };
  /** What is being stopped, as the output names it, such as `Job hello`. */
  readonly what: string;
  readonly name: string;
  readonly isJob?: true;
}

/** `orch stop JOB|JOB.SERVICE|SLOT|TASK` */
export async function stop(
  { client, json, quiet }: CommandContext,
  text: string,
  isSure: boolean,
): Promise<void> {
  const stopping = await resolve(client, text);
  if (stopping.isJob === true && !isSure && !(await confirmsStop(client, stopping.name, "Stop")))
    return note("Nothing was stopped.");
  const written = await client.write<WriteView>("POST", stopping.path, stopping.body);
  if (json) return printJson(written);
  if (quiet) return print(stopping.name);
  note(written.changed ? `${stopping.what} is stopping.` : `${stopping.what} was already stopped.`);
}

/** Asks the person at the terminal if the job has running tasks. A refusal sets the exit code. */
export async function confirmsStop(
  client: Client,
  name: string,
  verb: "Stop" | "Remove",
): Promise<boolean> {
  if (!canAsk()) return true;
  const { services, status } = await client.get<JobView>(pathOf("jobs", name));
  const count = services.reduce((sum, { running }) => sum + running, 0);
  if (count === 0 || status === "stopped") return true;
  return confirms(`${verb} job ${name} with ${count} running ${count === 1 ? "task" : "tasks"}?`);
}

async function resolve(client: Client, text: string): Promise<Stopping> {
  const target = await findTarget(client, text);
  if (target.kind === "job-or-task") return resolveName(client, target.name);
  if (target.kind === "slot")
    return stoppingTask(await client.get<TaskView>(pathOf("tasks", target.slot)));
  const path = pathOf("jobs", target.job, "/stop");
  return { path, body: { service: target.service }, what: `Service ${text}`, name: text };
}

/** Finds out whether the name is a job or a task. If both exist, nothing is stopped. */
async function resolveName(client: Client, name: string): Promise<Stopping> {
  const job: Stopping = {
    path: pathOf("jobs", name, "/stop"),
    body: {},
    what: `Job ${name}`,
    isJob: true,
    name,
  };
  if (!looksLikeTaskId(name)) return job;
  const [jobView, task] = await Promise.all([
    client.find<JobView>(pathOf("jobs", name)),
    client.find<TaskView>(pathOf("tasks", name)),
  ]);
  if (task === null) return job;
  if (jobView === null) return stoppingTask(task);
  throw new OrchError(
    fault(
      "conflict",
      `"${name}" is the name of a job and of a task`,
      `Use ${task.slot} for the task, or ${name}.SERVICE for a service of the job.`,
    ),
  );
}

function stoppingTask(task: TaskView): Stopping {
  return {
    path: pathOf("tasks", task.id, "/stop"),
    body: {},
    what: `Task ${task.id} (${task.slot})`,
    name: task.id,
  };
}
