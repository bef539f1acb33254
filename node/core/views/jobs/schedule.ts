import { isoTime } from "../../../../lib/time.ts";
import { runState } from "../../../../scheduler/batch/lost-runs.ts";
import { isAtWork, resultOf } from "../../../../scheduler/batch-result.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import type { Job } from "../../../../state/jobs/job.ts";
import { isBatch, isGlobal } from "../../../../state/services/slots.ts";
import { isTerminal, type Task } from "../../../../state/tasks/task.ts";
import { openRuns, runOfSlot, timingOf } from "../../../../state/services/timetable.ts";
import type { ServiceSpec } from "../../../../state/spec.ts";
import { dateOf, dateOrNull } from "../date.ts";
import type { RunView, ScheduleView, ServiceView } from "../../../../contract/jobs/jobs.ts";

const TASKS_NAMED = 10;

/** Adds what only global services and those with a schedule have to the view of a service. */
export function withKind(
  state: ClusterState,
  job: Job,
  service: ServiceSpec,
  view: ServiceView,
): ServiceView {
  const schedule = scheduleView(state, job, service);
  const own = isGlobal(service) ? { ...view, replicas: view.desired } : view;
  const isIdle = view.desired === 0 && view.message === "";
  if (schedule === null)
    return isIdle && isGlobal(service)
      ? { ...own, lacksNodes: true, message: "no ready node matches it" }
      : own;
  const last = schedule.runs.find((run) => run.state !== "running");
  const end = last?.isUnknown === true ? "has an unknown outcome" : "has failed";
  const failure = last?.state === "failed" ? `run ${last.number} ${end}; ` : "";
  const next = schedule.nextAt === null ? "no run is due" : `next run at ${schedule.nextAt}`;
  return { ...own, schedule, message: view.message || `${failure}${next}` };
}

/** Whether the last run that has ended was a failure, and further runs will follow. */
export function hasFailedRun({ schedule }: ServiceView): boolean {
  if (schedule === undefined || schedule.nextAt === null) return false;
  return schedule.runs.find(({ state }) => state !== "running")?.state === "failed";
}

/** Returns the task by which a slot counts. The result of earlier batch work does not count. */
export function workOf(
  state: ClusterState,
  job: Job,
  service: ServiceSpec,
  tasks: readonly Task[],
): { readonly task: Task | undefined; readonly result: ReturnType<typeof resultOf> } {
  const task = tasks.at(-1);
  if (!isBatch(service) || task === undefined)
    return { task, result: task?.state === "failed" ? "failed" : null };
  const run = runOfSlot(openRuns(state.timetable(job.name, service.name)), service, task.slot);
  const isEarlier = isTerminal(task.state) && !isAtWork(job, task, run);
  return { task: isEarlier ? undefined : task, result: resultOf(state, job, task, run) };
}

function scheduleView(state: ClusterState, job: Job, service: ServiceSpec): ScheduleView | null {
  if (service.schedule === undefined) return null;
  const { cron, timeZone, overlap, missed } = service.schedule;
  const timetable = state.timetable(job.name, service.name);
  const nextMs = timetable?.timing === timingOf(job, service) ? timetable.nextDateMs : null;
  const tasks = [...(state.slotsOfJob(job.name).get(service.name)?.values() ?? [])].flat();
  const runs = (timetable?.runs ?? []).toReversed().map((run) => ({
    number: run.number,
    dueAt: isoTime(run.dueDateMs),
    startedAt: dateOf(run.startedAtMs, state),
    ...endOf(runState(state, job, service, run), dateOrNull(run.finishedAtMs, state)),
    tasks: tasks
      .filter((task) => isAtWork(job, task, run))
      .slice(0, TASKS_NAMED)
      .map(({ id }) => id),
  }));
  const nextAt = nextMs === null ? null : isoTime(nextMs);
  return { cron, timeZone, overlap, missed, nextAt, skipped: timetable?.skipped ?? 0, runs };
}

/** Clients of earlier releases know no state `unknown`, so such a run stays `failed` for them. */
function endOf(
  state: ReturnType<typeof runState>,
  finishedAt: string | null,
): Pick<RunView, "state" | "isUnknown" | "finishedAt"> {
  if (state === "unknown") return { state: "failed", isUnknown: true, finishedAt };
  return { state, finishedAt: state === "running" ? null : finishedAt };
}
