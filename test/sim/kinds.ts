import type { Prng } from "../../lib/prng.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { NodeId } from "../../state/ids.ts";
import type { Job } from "../../state/job.ts";
import { isGlobal, slotOfNode } from "../../state/slots.ts";
import type { JobSpec, ServiceSpec } from "../../state/spec.ts";
import { isTerminal } from "../../state/task.ts";
import { every } from "../fixtures/calendar.ts";
import { serviceSpec } from "../fixtures/cluster.ts";
import type { SimHost } from "./host.ts";
import { Violation } from "./violation.ts";

/** The job with a global service, a batch service and a schedule. */
export const KINDS = "kinds";

export function withKinds(prng: Prng): JobSpec {
  const restart = { condition: "any", delayMs: 500, maxAttempts: null, windowMs: 5000 } as const;
  const environment = { STAMP: String(prng.uint32()) };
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
  const services = [
    serviceSpec("agent", { ...base, type: "system" }),
    serviceSpec("work", { ...work, ...(isLimited && { replicas: 3, maxConcurrent: 2 }) }),
    serviceSpec("cron", { ...batch(), schedule: every(6, { overlap }) }),
  ];
  return { name: KINDS, services };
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
  const job = state.jobs.get(KINDS);
  const work = job?.spec.services.find(({ name }) => name === "work");
  if (job === undefined || work === undefined || job.stopped.length > 0) return null;
  for (const slot of slotsToFill(state, job, work)) {
    const task = state.tasksOfSlot(KINDS, "work", slot).at(-1);
    if (task?.state !== "complete" && task?.isOverdue !== true) return `work ${slot} is not done`;
  }
  const lastMs = state.timetable(KINDS, "cron")?.runs.at(-1)?.startedAtMs ?? job.updatedAtMs;
  return state.timeMs - Math.max(lastMs, job.updatedAtMs) > 60_000 ? "the schedule is stuck" : null;
}

/** Checks that no date begins two runs, and that global tasks are on the nodes of their slots. */
export function checkKinds(hosts: ReadonlyMap<NodeId, SimHost>): void {
  for (const host of hosts.values()) {
    const state = host.node?.replica.state;
    if (state === undefined || !state.jobs.has(KINDS)) continue;
    const runs = state.timetable(KINDS, "cron")?.runs ?? [];
    if (new Set(runs.map(({ dueDateMs }) => dueDateMs)).size < runs.length)
      throw new Violation("runs begin once", JSON.stringify(runs));
    checkConcurrency(state);
    for (const { id, spec, slot, node } of state.tasksOfJob(KINDS)) {
      const record = node === null ? undefined : state.nodes.get(node);
      if (isGlobal(spec) && record !== undefined && slotOfNode(record) !== slot)
        throw new Violation("one for each node", `${id} of slot ${slot} is on ${node}`);
    }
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
