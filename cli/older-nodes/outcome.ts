import { Clock } from "../../conditions/condition.ts";
import { judgeServices, type Takeover, type WatchedJob } from "../../conditions/services-back.ts";
import type { OutcomeView } from "../../contract/volume-data.ts";
import { olderFacts, type Reader } from "./facts.ts";

/** The default of `monitor` in all releases that answer without an outcome. */
const MONITOR_MS = 5_000;

/** Runs the core's rule on the lists of a manager that does not judge the services itself. */
export async function olderOutcome(client: Reader, takeover: Takeover): Promise<OutcomeView> {
  const names = new Set(takeover.services.flatMap((name) => name.split(".", 1)));
  // The lists are younger than this date, so no task seems to have run for longer than it has.
  const clock = new Clock(client.dateMs);
  const jobs = await Promise.all(Array.from(names, (name) => watchedJob(client, name)));
  return judgeServices(takeover, jobs, clock);
}

async function watchedJob(client: Reader, name: string): Promise<WatchedJob> {
  const job = await client.get("/v1/jobs/{name}/spec", { name });
  const facts = olderFacts(job, await client.get("/v1/tasks", { job: name, all: true }));
  const blamed = new Set(job.conditions?.map(({ task }) => task));
  const failedSteps = job.conditions?.filter(({ code }) => code === "step-failed") ?? [];
  return {
    ...facts,
    tasks: facts.tasks.map((task) => ({ ...task, isReplaced: !blamed.has(task.id) })),
    failedSteps: new Map(
      failedSteps.map(({ subject }) => [subject.name.slice(name.length + 1), 0]),
    ),
    monitorMs: new Map(
      job.spec.services.map((each) => [each.name, each.update?.monitorMs ?? MONITOR_MS]),
    ),
  };
}
