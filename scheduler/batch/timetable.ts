import type { Millis } from "../../lib/millis.ts";
import { isoTime } from "../../lib/time.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { PlanAction } from "../../state/command.ts";
import type { Job } from "../../state/jobs/job.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import {
  type CronSchedule,
  openRuns,
  type Run,
  skipsRun,
  type Timetable,
  timingOf,
} from "../../state/services/timetable.ts";
import { slotsOfRun } from "../slots.ts";
import { runState, tasksOfRun } from "./lost-runs.ts";
import { resultOf, taskAtWork } from "../batch-result.ts";
import { isDenied } from "../../state/data/clones.ts";

/**
 * Returns the first date after `afterDateMs` at which a schedule is due, or null if there is none.
 * The core gets this function from outside, because the rules of time zones differ by machine.
 */
export type Calendar = (
  schedule: Pick<CronSchedule, "cron" | "timeZone">,
  afterDateMs: Millis,
) => Millis | null;

/** A run that is later than this counts as missed. A change of the manager takes far less time. */
const MISSED_MS = 60_000;
/** A schedule is looked at this often, because the cluster's date may have been corrected. */
const DATE_CHECK_MS = 30_000;

interface Scheduled {
  readonly state: ClusterState;
  readonly job: Job;
  readonly service: ServiceSpec;
  readonly schedule: CronSchedule;
  readonly calendar: Calendar;
  readonly now: Millis;
}

/** Changes to a timetable, with the message of their event. */
type Step = readonly [Partial<Timetable>, string];

/** Returns the next change of each timetable of a job, or else the time at which to ask again. */
export function timetableSteps(
  state: ClusterState,
  job: Job,
  calendar: Calendar | undefined,
  now: Millis,
): readonly (PlanAction | Millis)[] {
  return job.spec.services.flatMap((service) => {
    const { schedule } = service;
    if (schedule === undefined || calendar === undefined) return [];
    // A user can still trigger a run.
    const dates = isDenied(state, job.name, "schedules") ? () => null : calendar;
    return advance({ state, job, service, schedule, calendar: dates, now }) ?? [];
  });
}

function advance(scheduled: Scheduled): PlanAction | Millis | null {
  const { state, job, service, schedule, now } = scheduled;
  const empty = { revision: 0, timing: null, nextDateMs: null, skipped: 0, runs: [] };
  const old = state.timetable(job.name, service.name) ?? {
    job: job.name,
    service: service.name,
    ...empty,
  };
  const step =
    retime(scheduled, old) ??
    endRun(scheduled, old) ??
    reviseRun(scheduled, old) ??
    beginRun(scheduled, old);
  if (step === null) {
    const dueMs = old.nextDateMs === null ? now : old.nextDateMs - state.dateOffsetMs;
    return dueMs > now ? Math.min(dueMs, now + DATE_CHECK_MS) : null;
  }
  const [changes, message] = step;
  const all = changes.runs ?? old.runs;
  const dropped = all
    .filter((run) => run.state !== "running")
    .slice(0, -schedule.history)
    .filter((run) => !isOpen(scheduled, run));
  const runs = all.filter((run) => !dropped.includes(run));
  const timetable = { ...old, ...changes, runs, revision: old.revision + 1 };
  return { kind: "timetable", timetable, jobIndex: job.modifiedIndex, message };
}

function retime(
  { state, job, service, schedule, calendar, now }: Scheduled,
  old: Timetable,
): Step | null {
  const timing = timingOf(job, service);
  if (timing === old.timing) return null;
  if (timing === null) {
    const runs = ended(old, openRuns(old), "stopped", now);
    return [{ timing, nextDateMs: null, runs }, "the schedule was stopped"];
  }
  const nextDateMs = calendar(schedule, now + state.dateOffsetMs);
  const when = nextDateMs === null ? "never due" : `due at ${isoTime(nextDateMs)}`;
  return [{ timing, nextDateMs }, `the next run is ${when}`];
}

function endRun({ state, job, service, now }: Scheduled, old: Timetable): Step | null {
  for (const run of openRuns(old)) {
    const results = [...slotsOfRun(state, job, service, run)].map((slot) => {
      const tasks = state.tasksOfSlot(job.name, service.name, slot);
      return resultOf(state, job, taskAtWork(job, tasks, run), run);
    });
    if (results.includes(null)) continue;
    if (results.includes("unknown"))
      return [
        { runs: ended(old, [run], "failed", now) },
        `run ${run.number} has an unknown outcome`,
      ];
    const hasFailed = results.length === 0 || results.includes("failed");
    const runs = ended(old, [run], hasFailed ? "failed" : "complete", now);
    return [{ runs }, `run ${run.number} ${hasFailed ? "has failed" : "is complete"}`];
  }
  return null;
}

/** Completes a lost run whose results have come, or opens it again if a user restarts its task. */
function reviseRun({ state, job, service, now }: Scheduled, old: Timetable): Step | null {
  for (const run of old.runs.filter((each) => each.state === "failed")) {
    if (runState(state, job, service, run) === "complete")
      return [{ runs: ended(old, [run], "complete", now) }, `run ${run.number} is complete`];
    const isRestarted = tasksOfRun(state, job, service, run).some(
      ({ mustRestart, slot }) => mustRestart && slotsOfRun(state, job, service, run).has(slot),
    );
    if (isRestarted && run === old.runs.at(-1))
      return [{ runs: ended(old, [run], "running", null) }, `run ${run.number} goes on`];
  }
  return null;
}

/** Whether tasks of the run may still be at work. */
function isOpen({ state, job, service }: Scheduled, run: Run): boolean {
  return ["running", "unknown"].includes(runState(state, job, service, run));
}

function beginRun(scheduled: Scheduled, old: Timetable): Step | null {
  const { state, service, schedule, calendar, now } = scheduled;
  const dateMs = now + state.dateOffsetMs;
  const dueDateMs = old.nextDateMs;
  const open = openRuns(old);
  const { overlap, missed } = schedule;
  if (dueDateMs === null || dueDateMs > dateMs) return null;
  if (overlap === "wait" && open.length > 0) return null;
  const last = old.runs.at(-1);
  const hasWaited = overlap === "wait" && now - (last?.finishedAtMs ?? -Infinity) <= MISSED_MS;
  const skip = (afterDateMs: Millis, why: string): Step => [
    { nextDateMs: calendar(schedule, afterDateMs), skipped: old.skipped + 1 },
    `the run of ${isoTime(dueDateMs)} was skipped, because ${why}`,
  ];
  if (missed === "skip" && dateMs - dueDateMs > MISSED_MS && !hasWaited)
    return skip(dateMs - MISSED_MS, "the cluster had no manager then");
  if (skipsRun(schedule, open)) return skip(dateMs, `run ${open[0]?.number} has not ended`);
  const busy = overlap === "allow" ? old.runs.filter((run) => isOpen(scheduled, run)) : [];
  const firstSlot = firstFree(busy, service.replicas);
  const run: Run = {
    number: (last?.number ?? 0) + 1,
    state: "running",
    firstSlot,
    lastSlot: firstSlot + service.replicas - 1,
    dueDateMs,
    startedAtMs: now,
    finishedAtMs: null,
  };
  const runs = [...ended(old, overlap === "replace" ? open : [], "replaced", now), run];
  return [{ nextDateMs: calendar(schedule, dateMs), runs }, `run ${run.number} begins`];
}

/** Returns the first of `count` slots in a row that none of the runs uses. */
function firstFree(open: readonly Run[], count: number): number {
  let first = 1;
  for (const run of open.toSorted((a, b) => a.firstSlot - b.firstSlot)) {
    if (first + count > run.firstSlot) first = run.lastSlot + 1;
  }
  return first;
}

function ended(
  { runs }: Timetable,
  which: readonly Run[],
  state: Run["state"],
  finishedAtMs: Millis | null,
): readonly Run[] {
  return runs.map((run) => (which.includes(run) ? { ...run, state, finishedAtMs } : run));
}
