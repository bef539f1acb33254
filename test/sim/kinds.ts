import type { Prng } from "../../lib/prng.ts";
import { shownState } from "../../node/core/views/tasks/one-start.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { Job } from "../../state/jobs/job.ts";
import { isStep } from "../../state/jobs/steps.ts";
import { isBatch, isGlobal, slotOfNode } from "../../state/services/slots.ts";
import type { JobSpec, ServiceSpec } from "../../state/spec.ts";
import { isTerminal, type Task } from "../../state/tasks/task.ts";
import { every } from "../fixtures/calendar.ts";
import { serviceSpec } from "../fixtures/cluster.ts";
import { RUN_EVERY_S } from "./options.ts";
import { Violation } from "./violation.ts";

/** The job with a global service, batch services with and without retries, and a schedule. */
export const KINDS = "kinds";

export function withKinds(prng: Prng): JobSpec {
  const restart = { condition: "any", delayMs: 500, maxAttempts: null, windowMs: 5000 } as const;
  const stamp = prng.uint32();
  const environment = { STAMP: String(stamp) };
  const base = { image: "sim", command: ["run"], stopGraceMs: 1000, environment, restart };
  const batch = (): Partial<ServiceSpec> => ({
    ...base,
    type: prng.pick(["batch", "system-batch"] as const),
    command: ["exit", "0", "after", String(prng.between(0, 9000))],
    restart: { ...restart, condition: "on-failure" },
    deadlineMs: 8000,
  });
  const overlap = prng.pick(["skip", "wait", "replace"] as const);
  const work = batch();
  const isLimited = work.type === "batch" && overlap !== "skip";
  const once: Partial<ServiceSpec> = {
    restart: { ...restart, condition: "none" },
    partition: stamp % 5 === 0 ? "at-most-one" : "at-least-one",
  };
  const services = [
    serviceSpec("agent", { ...base, type: "system" }),
    serviceSpec("work", { ...work, ...(isLimited && { replicas: 3, maxConcurrent: 2 }) }),
    serviceSpec("cron", {
      ...batch(),
      schedule: every(RUN_EVERY_S, { overlap }),
      ...(stamp % 2 === 0 && once),
    }),
    serviceSpec("invoice", {
      ...work,
      ...once,
      deadlineMs: 30_000,
      ...(work.type === "batch" && { replicas: 3 }),
    }),
  ];
  return { name: KINDS, services };
}

/** The job whose work has no retries. No user changes it, so its tasks meet many faults. */
export const BILLING = "billing";

const AFTER_MIGRATE = {
  service: "migrate",
  condition: "completed",
  isRequired: true,
  restarts: false,
} as const;

export function withBilling(prng: Prng): JobSpec {
  const restart = { condition: "none", delayMs: 0, maxAttempts: null, windowMs: 5000 } as const;
  const work = (mostMs: number): Partial<ServiceSpec> => ({
    image: "sim",
    command: ["exit", "0", "after", String(prng.between(mostMs / 4, mostMs))],
    stopGraceMs: 1000,
    partition: prng.chance(150) ? "at-most-one" : "at-least-one",
    restart,
  });
  const schedule = every(RUN_EVERY_S, { overlap: prng.pick(["skip", "wait", "replace"] as const) });
  const services = [
    serviceSpec("invoice", { ...work(20_000), type: "batch", replicas: 4 }),
    serviceSpec("local", { ...work(20_000), type: "system-batch" }),
    serviceSpec("cron", { ...work(8000), type: "batch", replicas: 2, schedule }),
    serviceSpec("migrate", { ...work(40_000), replicas: 4 }),
    // Without replicas it never waits, but it makes `migrate` a step.
    serviceSpec("app", { ...work(1000), replicas: 0, dependsOn: [AFTER_MIGRATE] }),
  ];
  return { name: BILLING, services };
}

/** Returns the slots that a service without a schedule must fill in a healed cluster. */
export function slotsToFill(
  state: ClusterState,
  job: Job,
  service: ServiceSpec,
): readonly number[] {
  if (job.stopped.includes(service.name) || service.schedule !== undefined) return [];
  if (!isGlobal(service)) return Array.from({ length: service.replicas }, (_, i) => i + 1);
  return [...state.nodes.values()]
    .filter((node) => node.mayWork && node.liveness === "ready" && node.availability !== "draining")
    .map(slotOfNode);
}

/** Returns what the batch services still have to do in a healed cluster, or null. */
export function unfinishedWork(state: ClusterState): string | null {
  return unfinishedIn(state, KINDS) ?? unfinishedIn(state, BILLING);
}

function unfinishedIn(state: ClusterState, name: string): string | null {
  const job = state.jobs.get(name);
  if (job === undefined || job.stopped.length > 0) return null;
  for (const service of job.spec.services.filter(
    (each) => isBatch(each) || isStep(job.spec, each.name),
  )) {
    for (const slot of slotsToFill(state, job, service)) {
      const task = state.tasksOfSlot(name, service.name, slot).at(-1);
      if (task === undefined || !isDone(task)) return `${service.name} ${slot} is not done`;
    }
  }
  // All nodes are back, so each outcome must be known.
  const unknown = state.tasksOfJob(name).find((task) => shownState(state, task) === "unknown");
  if (unknown !== undefined) return `the outcome of ${unknown.id} is still unknown`;
  const lastMs = state.timetable(name, "cron")?.runs.at(-1)?.startedAtMs ?? job.updatedAtMs;
  return state.timeMs - Math.max(lastMs, job.updatedAtMs) > 60_000 ? "the schedule is stuck" : null;
}

/** Work without retries may also end in any way that has used up its one start. */
function isDone({ state, spec, isOverdue, startedAtMs }: Task): boolean {
  if (state === "complete" || isOverdue === true) return true;
  if (spec.restart.condition !== "none") return false;
  return state === "stopped"
    ? startedAtMs !== null
    : ["failed", "lost", "orphaned"].includes(state);
}

/** Checks that no date begins two runs, and that global tasks are on the nodes of their slots. */
export function checkKinds(state: ClusterState): void {
  if (!state.jobs.has(KINDS)) return;
  const runs = state.timetable(KINDS, "cron")?.runs ?? [];
  if (new Set(runs.map(({ dueDateMs }) => dueDateMs)).size < runs.length)
    throw new Violation("runs begin once", JSON.stringify(runs));
  checkConcurrency(state);
  for (const { id, spec, slot, node, finishedAtMs } of state.tasksOfJob(KINDS)) {
    const record = node === null ? undefined : state.nodes.get(node);
    // A node that was removed and has joined again has a new slot. Its ended tasks keep the old.
    if (record === undefined || (finishedAtMs ?? Infinity) <= record.joinedAtMs) continue;
    if (isGlobal(spec) && slotOfNode(record) !== slot)
      throw new Violation("one for each node", `${id} of slot ${slot} is on ${node}`);
  }
}

/** A reinstated task does not count, because it was lost when the others were created. */
function checkConcurrency(state: ClusterState): void {
  const limited = state
    .tasksOfJob(KINDS)
    .filter(
      (task) =>
        task.spec.maxConcurrent !== undefined &&
        task.reinstatedIndex === null &&
        !isTerminal(task.state),
    );
  if (limited.length > (limited[0]?.spec.maxConcurrent ?? 0))
    throw new Violation("max concurrent", limited.map(({ id }) => id).join());
}
