import { wantedSlots } from "../../../../scheduler/slots.ts";
import { isProxied } from "../../../../state/overlay/traefik/labels.ts";
import { isOutdated, openRollout } from "../../../../state/jobs/rollout.ts";
import { isBatch, isGlobal, mayHaveSlot, slotOfNode } from "../../../../state/services/slots.ts";
import { shownSlot } from "../../../../state/tasks/swarm-identity.ts";
import { swarmNodeId, swarmTaskId } from "../../../../state/swarm/ids.ts";
import { swarmServiceName } from "../../../../state/swarm/names.ts";
import { isLive, isTerminal, isUp, type Task } from "../../../../state/tasks/task.ts";
import { jobsOf, type NodeEntry, type ServiceEntry, stackOf } from "../catalog.ts";
import type { DockerRequest } from "../endpoint.ts";
import { idSearch, idTerms, referenceSearch, stackSearch, stackTerm } from "../search.ts";
import { pick } from "../../../../compose/swarm/references.ts";
import type { Scene } from "./scene.ts";
import { mayStillServe } from "../../../../state/jobs/job.ts";

/* Which tasks Docker's tools see. */

export interface TaskEntry {
  readonly id: string;
  readonly task: Task;
  /** Undefined if the task's service was removed. */
  readonly service: ServiceEntry | undefined;
  readonly desired: "running" | "complete" | "shutdown" | "remove";
}

const ids = new WeakMap<Task, string>();

function idOf(task: Task): string {
  const id = ids.get(task) ?? swarmTaskId(task);
  ids.set(task, id);
  return id;
}

/**
 * As in Swarm, a task whose service or slot was removed disappears when it ends. Otherwise
 * `docker stack rm --detach=false` could wait for ever.
 */
function entriesOf(scene: Scene, tasks: readonly Task[]): readonly TaskEntry[] {
  return tasks.flatMap((task) => {
    const named = scene.service(task.job, task.service);
    const service = named && task.version >= named.record.createdVersion ? named : undefined;
    const isRemoved = service === undefined || !mayHaveSlot(service.spec, task.slot);
    if (isRemoved && isTerminal(task.state)) return [];
    // Swarm has no checks. One that has failed explains why the update has.
    if (task.isCheck === true && task.state !== "rejected") return [];
    return { id: idOf(task), task, service, desired: isRemoved ? "remove" : desiredOf(task) };
  });
}

function desiredOf(task: Task): TaskEntry["desired"] {
  if (isBatch(task.spec))
    return isLive(task) || task.state === "complete" ? "complete" : "shutdown";
  return isLive(task) ? "running" : "shutdown";
}

/** A task without a node may still be shown on one. See `shownNode`. */
const UNPLACED = "unplaced";

function termsOfTask(task: Task): readonly string[] {
  const { job, spec, node } = task;
  return [
    ...idTerms(idOf(task)),
    stackTerm(stackOf(job, spec) ?? ""),
    ...(node === null && isGlobal(spec) ? [UNPLACED] : []),
  ];
}

/** Returns at least the tasks that match the request's filters. `nodes` are those of its filter. */
export function searchTasks(
  scene: Scene,
  request: DockerRequest,
  nodes: readonly NodeEntry[] | undefined,
): readonly TaskEntry[] {
  const { state } = scene;
  const along = (search: readonly string[], others: readonly Task[]): readonly TaskEntry[] => {
    const tasks = [...state.tasks.where(termsOfTask, ...search), ...others];
    return entriesOf(scene, state.tasks.inOrder(new Set(tasks.map(({ id }) => id))));
  };
  const stack = stackSearch(request);
  // A task has the present labels of its service, unless that was removed.
  if (stack !== null)
    return along(
      stack,
      jobsOf(state, stack).flatMap(({ name }) => state.tasksOfJob(name)),
    );
  if (nodes !== undefined)
    return along(
      [UNPLACED],
      nodes.flatMap(({ node }) => state.tasksOfNode(node.id)),
    );
  const byId = idSearch(request);
  return byId === null ? entriesOf(scene, [...state.tasks.values()]) : along(byId, []);
}

export function tasksOf(scene: Scene, service: ServiceEntry): readonly TaskEntry[] {
  const slots = scene.state.slotsOfJob(service.job.name).get(service.spec.name)?.values() ?? [];
  return entriesOf(scene, [...slots].flat()).filter(
    (entry) => entry.service?.record === service.record,
  );
}

/** The tasks by which the Docker CLI decides whether a service has converged. */
export function upToDateTasks(scene: Scene, service: ServiceEntry): readonly TaskEntry[] {
  const { job, spec } = service;
  const tasks = tasksOf(scene, service);
  if (spec.type !== "system") return tasks.filter(({ task }) => !isOutdated(job, task));
  // The CLI waits for exactly those nodes that have a task in this list. So it must see the nodes
  // that wait for their turn, and it must not see those that should no longer have a task.
  const wanted = wantedSlots(scene.state, job, spec);
  const isRolling = openRollout(job, spec.name) !== null;
  return tasks.flatMap((entry): TaskEntry | readonly [] => {
    if (!wanted.has(entry.task.slot)) return [];
    if (!isOutdated(job, entry.task)) return entry;
    return isRolling || isLive(entry.task) ? { ...entry, desired: "shutdown" } : [];
  });
}

/** Swarm shows the tasks of a silent node as running for about this long. */
const SILENCE_MS = 15_000;

/**
 * Shows a task that was just lost as it was last seen, if a proxy has no other task to turn to.
 * Otherwise each restart of orch would remove a route whose container still answers.
 */
export function asLastSeen(scene: Scene, entry: TaskEntry, dateMs: number): TaskEntry {
  const { task, service } = entry;
  const { nodes, dateOffsetMs } = scene.state;
  const node = task.node === null ? undefined : nodes.get(task.node);
  if (!node || !service || !mayStillServe(task, node, service.job)) return entry;
  if (dateMs - dateOffsetMs >= node.livenessAtMs + SILENCE_MS) return entry;
  if (!isProxied(service.spec) || tasksOf(scene, service).some((each) => isUp(each.task)))
    return entry;
  return { ...entry, desired: "running", task: { ...task, state: "running", finishedAtMs: null } };
}

/** Finds a task by a client's reference. Throws if there is none. */
export function pickTask(scene: Scene, reference: string): TaskEntry {
  // The name of a task ends with its id.
  const start = reference.slice(reference.lastIndexOf(".") + 1);
  const tasks = scene.state.tasks.where(termsOfTask, ...referenceSearch(start));
  const named = entriesOf(scene, tasks).map((entry) => ({
    id: entry.id,
    name: taskName(scene, entry),
    entry,
  }));
  return pick("task", named, reference).entry;
}

/** A global task belongs to its node even while it is pending. */
export function shownNode({ state }: Scene, { node, spec, slot }: Task): string | undefined {
  if (node !== null) return swarmNodeId(node);
  const own = isGlobal(spec)
    ? [...state.nodes.values()].find((each) => slotOfNode(each) === slot)
    : undefined;
  return own && swarmNodeId(own.id);
}

export function taskName(scene: Scene, { id, task }: TaskEntry): string {
  const place = shownSlot(task) ?? shownNode(scene, task) ?? "";
  return `${swarmServiceName(task.job, task.spec)}.${place}.${id}`;
}
