import { Clock } from "../../conditions/condition.ts";
import { type Failure, judge, type Judgement, SETTLE_MS } from "../../conditions/deployment.ts";
import { jobConditions } from "../../conditions/jobs.ts";
import type { JobView } from "../../contract/jobs/jobs.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { isoTime } from "../../lib/time.ts";
import type { Client } from "../client/client.ts";
import { factsOf } from "./job-facts.ts";
import { ChangeWatch } from "./change-watch.ts";
import { failedError, lastLines, lateError, type Seen } from "./job-errors.ts";
import { JobProgress } from "./job-progress.ts";
import { PortWatch } from "./port-watch.ts";
import { requireNotReplaced } from "./replaced.ts";

export interface JobSnapshot {
  readonly job: JobView;
  /** The tasks that are running. */
  readonly tasks: readonly TaskView[];
}

export interface WaitOptions {
  readonly name: string;
  /** The version that the command has made. Absent means the one that the job has now. */
  readonly version?: number | null;
  /** Whether the command has changed the job. If so, no later version may undo that. */
  readonly changed?: boolean;
  /** What was known about the ports before the command. */
  readonly ports?: PortWatch;
  /** The tasks of one slot. If set, only the later tasks of that slot count. */
  readonly earlier?: readonly TaskView[];
  readonly timeoutMs: number;
  /** Whether the timeout begins again with each slot that a rollout updates. */
  readonly isPatient?: boolean;
  /** Whether to show the progress on stderr. */
  readonly progress: boolean;
  readonly signal: AbortSignal | null;
}

/**
 * After an event, the command waits this long before it reads the job again. The first events of a
 * new task arrive within milliseconds, so one read is enough for all of them.
 */
const GATHER_MS = 100;

interface Standing extends Seen {
  readonly judgement: Judgement;
  /** False if the cluster has not recorded the judgement, so that it may change. */
  readonly isRecorded: boolean;
  /** After this time the judgement may change without an event. */
  readonly validMs: number;
}

/**
 * Waits for the outcome of a job's deployment, and for the end of a rollback. Reads the job at the
 * start, after each event about it, every few seconds, and when the time is up. Throws OrchError
 * `cannot-place` if the job cannot run, or is not running in time, `rollout-failed` if its update
 * is paused or was rolled back, and `conflict` if a later version has replaced the change. If only
 * a route has failed, it returns, and `requireRoutes` throws.
 */
export async function waitForJob(client: Client, options: WaitOptions): Promise<JobSnapshot> {
  const { name, timeoutMs, signal, ports = new PortWatch() } = options;
  let [version, compared] = [options.version, options.version];
  let [deadlineMs, updated] = [performance.now() + timeoutMs, 0];
  let failed: readonly [Failure, readonly string[]] | null = null;
  let scheduled: readonly (string | null)[] = [];
  const startedAt = isoTime(Math.floor(client.dateMs));
  const progress = new JobProgress({ json: false, quiet: !options.progress });
  const changes = new ChangeWatch(client, {
    concerns: (event) => event.job === name && !scheduled.includes(event.service),
    gatherMs: GATHER_MS,
    signal,
  });
  const forget = signal === null ? progress.explainInterrupt(name) : null;
  try {
    // When the time is up, one more read provides the reasons for the error message.
    for (let isTimeUp = false; ; isTimeUp = performance.now() >= deadlineMs) {
      const whole = await readJob(client, name);
      const [job, tasks] = options.earlier ? onlySlot(...whole, options.earlier) : whole;
      scheduled = job.services.flatMap((each) => (each.schedule ? each.name : []));
      const running = tasks.filter((task) => task.state === "running");
      const serving = running.filter((task) => !scheduled.includes(task.service));
      const asked = { firstVersion: (version ??= job.version), startedAt };
      let standing = standingOf(job, tasks, asked, ports, client.dateMs);
      const { judgement, isRecorded, validMs } = standing;
      progress.show(standing);
      if (options.changed === true) progress.showSnapshot(job, options.progress);
      const isFailed = typeof judgement === "object" && judgement.code !== "not-served";
      const isGoingBack = job.services.some(
        ({ rollout }) => rollout?.kind === "rollback" && rollout.state === "running",
      );
      if (isFailed && failed === null) {
        if (isGoingBack) progress.note(`The deployment has failed: ${judgement.cause}`);
        failed = [judgement, await lastLines(client, judgement)];
      }
      if (failed !== null && (isTimeUp || !isGoingBack))
        throw failedError(standing, ...failed, version);
      if (options.changed === true && job.version !== compared)
        await requireNotReplaced(client, job, version);
      const done = job.services.reduce((sum, { rollout }) => sum + (rollout?.updated ?? 0), 0);
      const isHeld = job.services.some(isHeldByCluster);
      if (options.isPatient === true && (done !== updated || isHeld))
        [deadlineMs, isTimeUp] = [performance.now() + timeoutMs, isTimeUp && !isHeld];
      [compared, updated] = [job.version, done];
      const lacksPort = !isRecorded && serving.some((task) => ports.closedPort(task));
      if (failed !== null || (judgement === "in-progress" && !lacksPort)) {
        await changes.next(Math.max(0, Math.min(deadlineMs - performance.now(), validMs)));
      } else if (isRecorded || !(await changes.next(SETTLE_MS))) {
        await ports.look(client, serving, job.services);
        standing = standingOf(job, tasks, asked, ports, client.dateMs);
        if (isRecorded || standing.judgement === "succeeded") {
          progress.close();
          for (const line of ports.notes(serving)) progress.note(line);
          return { job, tasks: running };
        }
      }
      if (isTimeUp) throw lateError(standing, timeoutMs);
    }
  } finally {
    forget?.();
    changes.stop();
    progress.close();
  }
}

/** The cluster ends the wait for a canary or a snapshot itself. */
function isHeldByCluster({ rollout }: JobView["services"][number]): boolean {
  return rollout?.canary?.state === "serving" || rollout?.awaitsSnapshot === true;
}

/** Takes the outcome from the cluster. Only where that has none, the core's rules run here. */
function standingOf(
  job: JobView,
  tasks: readonly TaskView[],
  asked: Parameters<typeof judge>[1],
  ports: PortWatch,
  nowMs: number,
): Standing {
  const { deployment, conditions = [] } = job;
  if (deployment !== undefined && deployment.firstVersion <= asked.firstVersion) {
    const judgement = deployment.failure ?? (deployment.finishedAt ? "succeeded" : "in-progress");
    return { job, tasks, conditions, judgement, isRecorded: true, validMs: Infinity };
  }
  const probed = tasks.map((task) => ({ ...task, closedPort: ports.closedPort(task) }));
  const [facts, clock] = [factsOf(job, probed), new Clock(nowMs)];
  const found = { judgement: judge(facts, asked, clock), conditions: jobConditions(facts, clock) };
  return { job, tasks, ...found, isRecorded: false, validMs: clock.wakeAtMs - nowMs };
}

/**
 * Returns the job as if it had only the slot of the `earlier` tasks, and only its later tasks. The
 * restart of one slot is no deployment.
 */
export function onlySlot(
  { deployment: _deployment, ...job }: JobView,
  all: readonly TaskView[],
  earlier: readonly TaskView[],
): [JobView, readonly TaskView[]] {
  const tasks = all.filter(
    (task) => task.slot === earlier[0]?.slot && !earlier.some((each) => isSameRun(each, task)),
  );
  const count = (wanted: TaskView["state"]): number =>
    tasks.filter(({ state, healthy }) => state === wanted && healthy !== false).length;
  const counts = {
    healthy: count("running"),
    complete: count("complete"),
    failed: count("failed"),
  };
  const services = job.services
    .filter(({ name }) => name === earlier[0]?.service)
    .map(({ rollout: _rollout, ...service }) =>
      Object.assign(service, counts, { desired: 1, outdated: 0, runsOnce: true } as const),
    );
  return [{ ...job, status: "running", services }, tasks];
}

/** A task that starts again in its container keeps its id, so its resumptions count too. */
function isSameRun(earlier: TaskView, task: TaskView): boolean {
  return earlier.id === task.id && earlier.resumptions === task.resumptions;
}

/** Reads the job and all its tasks, including those that have ended. */
export function readJob(client: Client, name: string): Promise<[JobView, readonly TaskView[]]> {
  return Promise.all([
    client.get("/v1/jobs/{name}", { name }),
    client.get("/v1/tasks", { job: name, all: true }),
  ]);
}
