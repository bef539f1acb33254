import type { Prng } from "../../lib/prng.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { Command } from "../../state/command.ts";
import type { Job } from "../../state/jobs/job.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import type { Task } from "../../state/tasks/task.ts";
import type { VolumeRecord } from "../../state/tasks/volume.ts";
import { serviceSpec } from "../fixtures/cluster.ts";
import { VOLUME } from "../fixtures/maintenance.ts";
import { Violation } from "./violation.ts";

/* Draws replica sets, and checks their rules (decision 0105) without the code that keeps them. */

/** Three replicas with an active check, or with `recover: empty`, or both. */
export function replicaSet(prng: Prng, hasData: boolean): ServiceSpec {
  const active = { test: ["CMD", "true"], intervalMs: 500, timeoutMs: 1_000 };
  const check = { test: ["CMD", "pass", "after", "1000"], intervalMs: 1_000, retries: 1 };
  return serviceSpec("db", {
    image: "sim",
    command: [prng.pick(["run", "stubborn"])],
    environment: { STAMP: String(prng.uint32()) },
    replicas: 3,
    stopGraceMs: 1_000,
    restart: { condition: "any", delayMs: 2_000, maxAttempts: null, windowMs: 5_000 },
    health: { ...check, timeoutMs: null, startPeriodMs: null, startIntervalMs: null },
    update: { monitorMs: 300, parallelism: prng.pick([0, 1, 2]), order: "stop-first" },
    ...(hasData && { volumes: [VOLUME], startsEmptyAfterMs: prng.pick([0, 5_000]) }),
    ...((!hasData || prng.chance(700)) && { active }),
  });
}

interface Before {
  readonly job: Job;
  readonly service: ServiceSpec;
  readonly tasks: readonly Task[];
  readonly records: readonly VolumeRecord[];
}

/** Call this before a command is applied, and its result after that. */
export function watchReplicas(state: ClusterState, { kind }: Command): (index: number) => void {
  const sets = [...state.jobs.values()].flatMap((job) =>
    job.spec.services.flatMap((service) => {
      if ((service.active ?? service.startsEmptyAfterMs) === undefined) return [];
      const records = [...state.volumes.values()].filter((record) => record.job === job.name);
      return { job, service, tasks: state.tasksOfJob(job.name), records };
    }),
  );
  return (index) => {
    for (const set of sets) {
      checkActive(state, set, index);
      if (kind === "plan" || kind === "data-step") checkStops(state, set, index);
      if (kind === "start-empty") checkEmptyStart(state, set, index);
    }
  };
}

function serves({ state, desired, healthy, pause }: Task): boolean {
  return state === "running" && desired === "running" && healthy !== false && pause === null;
}

function isReady(state: ClusterState, { node }: Pick<Task, "node">): boolean {
  return node !== null && state.nodes.get(node)?.liveness === "ready";
}

/** Returns another slot in which no task serves. */
function gapBeside(state: ClusterState, { job, service }: Before, own: number): number | undefined {
  return Array.from({ length: service.replicas }, (_, i) => i + 1).find(
    (slot) => slot !== own && !state.tasksOfSlot(job.name, service.name, slot).some(serves),
  );
}

function checkActive(state: ClusterState, { job }: Before, index: number): void {
  const stale = state.tasksOfJob(job.name).find((task) => task.isActive && !isReady(state, task));
  if (stale)
    throw new Violation(
      "only active tasks serve",
      `${stale.id} is active on a node that is away, at ${index}`,
    );
}

function checkStops(state: ClusterState, set: Before, index: number): void {
  const { job, service, tasks } = set;
  if (job.stopped.includes(service.name)) return;
  for (const old of tasks.filter(serves)) {
    const slot = state.tasksOfSlot(job.name, service.name, old.slot);
    if (old.slot > service.replicas || slot.some(serves)) continue;
    const node = old.node === null ? undefined : state.nodes.get(old.node);
    if (node?.engineLostAtMs !== null || state.timeMs >= (node.emptyByMs ?? Infinity)) continue;
    if (node.shutdown !== undefined) continue;
    const gap = gapBeside(state, set, old.slot);
    if (gap !== undefined)
      throw new Violation(
        "one replica at a time",
        `${old.id} is stopped while slot ${gap} is away, at ${index}`,
      );
    const rollout = job.rollouts?.find((each) => each.state === "running");
    const version = job.serviceVersions[service.name] ?? 0;
    const isDue = (task: Task): boolean =>
      serves(task) &&
      !task.isActive &&
      task.slot <= service.replicas &&
      task.version < version &&
      rollout?.failedSlots.includes(task.slot) === false;
    const hasTurn = state.tasks.get(old.id)?.hasTurn === true && old.trial === undefined;
    const passive = old.isActive && hasTurn ? state.tasksOfJob(job.name).find(isDue) : undefined;
    if (passive !== undefined)
      throw new Violation("active goes last", `${old.id} goes before ${passive.id}, at ${index}`);
  }
}

function checkEmptyStart(state: ClusterState, set: Before, index: number): void {
  const { service, records } = set;
  const isKept = ({ name, slot }: VolumeRecord): boolean => state.volumes.has(`${name}.${slot}`);
  for (const record of records.filter((each) => !isKept(each))) {
    const node = state.nodes.get(record.node);
    const dueMs =
      node === undefined ? 0 : node.livenessAtMs + (service.startsEmptyAfterMs ?? Infinity);
    const isSetAside = [...state.keptData.values()].some(
      (row) => row.name === record.name && row.node === record.node && row.kind === "left",
    );
    const problem = [
      (isReady(state, record) || state.timeMs < dueMs) && "too early",
      gapBeside(state, set, record.slot) !== undefined && "while another replica is away",
      !records.some((each) => isKept(each) && each.isUsed && isReady(state, each)) && "as the last",
      record.isUsed && !isSetAside && "without a trace",
    ].find(Boolean);
    if (problem)
      throw new Violation(
        "safe empty start",
        `${record.name}.${record.slot} is given up ${problem}, at ${index}`,
      );
  }
}
