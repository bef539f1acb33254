import { type CommandOf, type Job, LIVE_STATES, type Node, type Service } from "./shapes.ts";
import type { Step, Task } from "./shapes.ts";
import { isLive, type OldState } from "./state.ts";

/* The rules of format 1 for tasks. The messages are stored, so their wording is frozen too. */

/** The state, and the log entry that is being applied to it. */
export interface Change {
  readonly state: OldState;
  readonly index: number;
  readonly timeMs: number;
}

export function update({ state, index }: Change, task: Task, fields: Partial<Task>): Task {
  const next = { ...task, ...fields, modifiedIndex: index };
  state.putTask(next);
  return next;
}

export function stop(change: Change, task: Task | undefined, message: string): void {
  if (task === undefined || !isLive(task) || task.desired === "stopped") return;
  const end = { state: "stopped", message, finishedAtMs: change.timeMs } as const;
  update(change, task, { desired: "stopped", ...(task.state === "pending" && end) });
}

export function applyPlan(change: Change, { steps }: CommandOf<"plan">): void {
  const { state } = change;
  let created = 0;
  for (const step of steps) {
    if (step.kind === "create") {
      if (create(change, step, `${change.index.toString(36)}-${created}`)) created += 1;
      continue;
    }
    const task = state.tasks.get(step.task);
    if (task === undefined) continue;
    if (step.kind === "stop") stop(change, task, step.message);
    else if (step.kind === "forget") {
      const isAway = task.state === "lost" && state.nodes.get(task.node ?? "")?.liveness === "down";
      if (!isLive(task) && !isAway && state.slotOf(task).at(-1) !== task) state.forget(task);
    } else if (task.state !== "pending") continue;
    else if (step.kind === "explain") {
      if (task.message !== step.message) update(change, task, { message: step.message });
    } else if (isCurrent(state, task) && hasRoom(state, step.node, task.spec, step.ports)) {
      const { node, ports, message } = step;
      moveCursor(state, update(change, task, { state: "assigned", node, ports, message }));
    }
  }
}

function serviceOf(job: Job | undefined, name: string): Service | undefined {
  return job?.services.find((service) => service.name === name);
}

function create(
  { state, index, timeMs }: Change,
  { kind: _kind, ...step }: Extract<Step, { kind: "create" }>,
  id: string,
): boolean {
  const job = state.jobs.get(step.job);
  const spec = serviceOf(job, step.service);
  if (spec === undefined || job?.version !== step.version) return false;
  if (job.stopped.includes(spec.name) || step.slot < 1 || step.slot > spec.replicas) return false;
  const slot = state.slotOf(step);
  if ((slot.at(-1)?.id ?? null) !== step.previous || slot.some(shouldRun)) return false;
  if (step.node !== null && !hasRoom(state, step.node, spec, step.ports)) return false;
  const task: Task = {
    ...step,
    id,
    spec,
    ports: step.node === null ? [] : step.ports,
    state: step.node === null ? "pending" : "assigned",
    desired: "running",
    healthy: null,
    attempts: 0,
    exitCode: null,
    returnedIndex: null,
    createdAtMs: timeMs,
    startedAtMs: null,
    finishedAtMs: null,
    modifiedIndex: index,
  };
  state.putTask(task);
  moveCursor(state, task);
  return true;
}

function shouldRun(task: Task): boolean {
  return isLive(task) && task.desired === "running";
}

/** Whether a task belongs to its service as the job has it now. */
function isCurrent(state: OldState, { job: name, service, slot, version }: Task): boolean {
  const job = state.jobs.get(name);
  const spec = serviceOf(job, service);
  if (job === undefined || spec === undefined || job.stopped.includes(service)) return false;
  return slot <= spec.replicas && version >= (job.serviceVersions[service] ?? 0);
}

export function portKey({ host, protocol }: Service["ports"][number]): string {
  return `${protocol}/${host}`;
}

function hasRoom(state: OldState, id: string, spec: Service, ports: Task["ports"]): boolean {
  const node = state.nodes.get(id);
  if (node?.liveness !== "ready" || node.leaving || !node.mayWork) return false;
  const tasks = state.liveOn(id);
  for (const key of ["cpuMilli", "memoryMib", "diskMib"] as const) {
    const held = tasks.reduce((sum, task) => sum + task.spec.reservations[key], 0);
    if (held + spec.reservations[key] > node.resources[key]) return false;
  }
  if (ports.length !== spec.ports.length) return false;
  if (new Set(ports.map(portKey)).size !== ports.length) return false;
  const taken = new Set(tasks.flatMap((task) => task.ports.map(portKey)));
  return spec.ports.every((wanted, i) => {
    const port = ports[i];
    if (port?.container !== wanted.container || port.protocol !== wanted.protocol) return false;
    if (taken.has(portKey(port))) return false;
    if (wanted.host !== null) return port.host === wanted.host;
    return port.host >= node.portRange.first && port.host <= node.portRange.last;
  });
}

function moveCursor(state: OldState, { node, ports, spec }: Task): void {
  const chosen = ports.findLast((_, i) => spec.ports[i]?.host === null);
  if (node !== null && chosen !== undefined) state.portCursors.set(node, chosen.host);
}

export function applyReports(change: Change, { node, reports }: CommandOf<"task-reports">): void {
  for (const { task: id, ...report } of reports) {
    const task = change.state.tasks.get(id);
    if (task?.node !== node || !isLive(task)) continue;
    const numbers = [report.attempts, report.exitCode, report.startedAtMs, report.finishedAtMs];
    if (!numbers.every((value) => value === null || Number.isSafeInteger(value))) continue;
    if (isLive(report) && stageOf(report) < stageOf(task)) continue;
    const { timeMs } = change;
    const endMs = report.state === "rejected" ? timeMs : (report.finishedAtMs ?? timeMs);
    const fields = {
      ...report,
      message: report.message.slice(0, 1000),
      startedAtMs: report.startedAtMs ?? task.startedAtMs,
      finishedAtMs: isLive(report) ? null : Math.min(endMs, timeMs),
    };
    if (Object.entries(fields).some(([key, value]) => Reflect.get(task, key) !== value))
      update(change, task, fields);
  }
}

function stageOf({ state }: Pick<Task, "state">): number {
  return LIVE_STATES.findIndex((each) => each === state);
}

/** Decides about a lost task that still runs on its node, which is back. */
export function reinstate(change: Change, node: Node, id: string): void {
  const { state, index } = change;
  const task = state.tasks.get(id);
  if (task?.state !== "lost" || task.node !== node.id) return;
  const rival = state.slotOf(task).find(shouldRun);
  const refusal = whyNotReinstated(state, task, rival);
  const back = { healthy: null, message: "", returnedIndex: index, finishedAtMs: null };
  const present = serviceOf(state.jobs.get(task.job), task.service);
  if (refusal === null) {
    update(change, task, { ...back, state: "running" });
    stop(change, rival, `the slot's older task ${id} is back with its node ${node.name}`);
  } else if (task.spec.partition === "at-least-one" && present?.partition === "at-most-one") {
    if (rival?.node === null)
      stop(change, rival, "its service must not run twice by now, and it has no lease");
    update(change, task, { ...back, state: "running", desired: "stopped" });
  } else update(change, task, { message: `its node ${node.name} is back, but ${refusal}` });
}

function whyNotReinstated(state: OldState, task: Task, rival: Task | undefined): string | null {
  if (task.desired === "stopped") return "it was told to stop";
  if (!isCurrent(state, task)) return "its job has no place for it any more";
  const slot = state.slotOf(task);
  const last = slot.at(-1) ?? task;
  if (task.spec.partition === "at-most-one") {
    const placed = slot.findLast((other) => isLater(other, task) && other.node !== null) ?? rival;
    if (placed !== undefined && placed.node !== null) return `${placed.id} has taken its place`;
  } else if (rival !== undefined) {
    if (!isLater(rival, task)) return `the slot's older task ${rival.id} runs`;
  } else if (!["lost", "orphaned", "rejected"].includes(last.state)) {
    return `${last.id}, which took its place, is ${last.state}`;
  }
  const fits = hasRoom(state, task.node ?? "", task.spec, task.ports);
  return fits ? null : "the node has no room for it any more";
}

function isLater(one: Task, other: Task): boolean {
  const [a = 0, aNth = 0] = one.id.split("-").map((part) => Number.parseInt(part, 36));
  const [b = 0, bNth = 0] = other.id.split("-").map((part) => Number.parseInt(part, 36));
  return (a - b || aNth - bNth) > 0;
}
