import { isProblem } from "../../../conditions/condition.ts";
import { showConditions } from "../../output/conditions.ts";
import type { JobView, ServiceView } from "../../../contract/jobs/jobs.ts";
import { listInWords } from "../../../lib/words.ts";
import type { CommandContext } from "../../context.ts";
import { formatAge } from "../../duration.ts";
import { showRoutes } from "../../ingress/job-routes.ts";
import { printSchedules } from "../../output/batch.ts";
import { note, paint, print, printJson } from "../../output/output.ts";
import { bySlot, jobStyle, printJobs, printServices, printTasks } from "../../output/views.ts";
import { noteIsolation } from "../../output/isolation.ts";

/** `orch job ls` */
export async function jobLs({ client, json, quiet }: CommandContext): Promise<void> {
  const jobs = await client.get("/v1/jobs");
  if (json) return printJson(jobs);
  if (quiet) return jobs.forEach((job) => print(job.name));
  printJobs(jobs, client.dateMs);
  showConditions(
    jobs.flatMap((job) => job.conditions ?? []).filter(isProblem),
    client.dateMs,
    note,
  );
}

/** `orch job status JOB`. With --json, prints only the job, without its tasks. */
export async function jobStatus(
  { client, json, quiet }: CommandContext,
  name: string,
): Promise<void> {
  const job = await client.get("/v1/jobs/{name}", { name });
  if (json) return printJson(job);
  if (quiet) return print(job.status);
  const tasks = await client.get("/v1/tasks", { job: name });
  const nowMs = client.dateMs;
  const style = jobStyle(job.conditions);
  const status = style === null ? job.status : paint(style, job.status);
  print(
    `${job.name}: `,
    status,
    `, version ${job.version}, updated ${formatAge(nowMs - Date.parse(job.updatedAt))} ago`,
  );
  const { deployment } = job;
  const cause = deployment?.failure ? `: ${deployment.failure.cause}` : "";
  const isWaiting = deployment?.failure?.code === "canary-undecided";
  const outcome = isWaiting ? "undecided" : deployment?.outcome;
  if (deployment) print(`Deployment of version ${deployment.version}: ${outcome}${cause}`);
  noteIsolation(job, print);
  print("");
  printServices(job);
  showConditions(job.conditions ?? [], nowMs, print);
  printSchedules(job, nowMs);
  if (job.services.some(({ routes, desired }) => routes !== undefined && desired > 0)) {
    print("");
    await showRoutes({ client, json, quiet }, job.name);
  }
  if (tasks.length === 0) return;
  print("");
  printTasks(tasks.toSorted(bySlot), nowMs);
  print("");
  for (const line of lossRuleLines(job)) print(line);
}

/** `orch job inspect JOB` */
export async function jobInspect({ client, quiet }: CommandContext, name: string): Promise<void> {
  const job = await client.get("/v1/jobs/{name}/spec", { name });
  if (quiet) print(job.name);
  else printJson(job);
}

/** Says what happens to the job's tasks on a lost node, in one line for each rule. */
function lossRuleLines({ services }: JobView): readonly string[] {
  return [...Map.groupBy(services, ruleText)].map(
    ([rule, group]) =>
      `If a node is lost, its tasks of ${listInWords(group.map(({ name }) => name))} ${rule}.`,
  );
}

function ruleText({ type, whenLost: { rule, afterMs, because } }: ServiceView): string {
  if (rule === "waits-for-data") return `wait for it, because ${because ?? "it has their data"}`;
  if (rule === "fails-over") return "go on at the mirror of their data, if that is current";
  if (rule === "starts-empty")
    return `start empty on another node after ${Math.ceil(afterMs / 1_000)} s`;
  if (rule === "not-replaced" && type === "batch")
    return "are not replaced, because they have no retries";
  if (rule === "not-replaced")
    return `are not replaced, because ${because ?? "each node has its own"}`;
  return afterMs === 0 ? "move at once" : `move after ${Math.ceil(afterMs / 1_000)} s`;
}
