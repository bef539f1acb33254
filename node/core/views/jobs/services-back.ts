import { Clock } from "../../../../conditions/condition.ts";
import { openChecks, type RouteSurvey } from "./route-checks.ts";
import {
  judgeServices,
  replacementOf,
  type WatchedJob,
} from "../../../../conditions/services-back.ts";
import type { OperationView } from "../../../../contract/data/volume-data.ts";
import type { Millis } from "../../../../lib/millis.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import type { Job } from "../../../../state/jobs/job.ts";
import { rulesOf } from "../../../../state/jobs/rollout.ts";
import { isTerminal } from "../../../../state/tasks/task.ts";
import { jobFacts } from "./facts.ts";
import { taskView } from "../tasks/task.ts";

/** Adds the outcome to each move, recovery and restore that is done. */
export function withOutcomes(
  state: ClusterState,
  operations: readonly OperationView[],
  timeMs: Millis,
  surveyOf: (job: string) => RouteSurvey,
): readonly OperationView[] {
  const clock = new Clock(timeMs + state.dateOffsetMs);
  // The moves of a drain may all concern one job.
  const known = new Map<Job, WatchedJob>();
  const factsOf = (job: Job): WatchedJob => {
    const facts = known.get(job) ?? watchedJob(state, job, timeMs, surveyOf(job.name));
    known.set(job, facts);
    return facts;
  };
  return operations.map((operation) => {
    const replacement = replacementOf(operation);
    if (replacement === null) return operation;
    const jobs = state.jobs.inOrder(
      new Set(replacement.services.flatMap((name) => name.split(".", 1))),
    );
    return { ...operation, outcome: judgeServices(replacement, jobs.map(factsOf), clock) };
  });
}

function watchedJob(
  state: ClusterState,
  job: Job,
  timeMs: Millis,
  survey: RouteSurvey,
): WatchedJob {
  const facts = jobFacts(state, job, timeMs);
  const listed = new Map(facts.tasks.map((task) => [task.id, task]));
  const tasks = state.tasksOfJob(job.name).flatMap((task) => {
    const view = listed.get(task.id) ?? (isTerminal(task.state) ? null : taskView(state, task));
    return view === null ? [] : { ...view, modifiedIndex: task.modifiedIndex };
  });
  const times = job.spec.services.map(
    (each) => [each.name, rulesOf(each, null).monitorMs] as const,
  );
  const checks = openChecks(state, job, survey, timeMs);
  return { ...facts, routes: survey.routes, checks, tasks, monitorMs: new Map(times) };
}
