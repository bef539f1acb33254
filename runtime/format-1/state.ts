import { z } from "zod";
import { present } from "../../lib/assert.ts";
import { clusterShape, configShape, jobShape, LIVE_STATES, nodeShape } from "./shapes.ts";
import { serviceShape, taskShape } from "./shapes.ts";
import type { Cluster, Config, Job, Node, Service, Task } from "./shapes.ts";

/** The replicated state of format 1. The order of each table is part of it. */
export class OldState {
  cluster: Cluster = {
    clusterId: "",
    joinSecret: "",
    lastIndex: 0,
    membersIndex: 0,
    lastRaftId: 0,
    featureLevel: 0,
    configFloor: 0,
    forgottenIndex: 0,
    brakeReleasedIndex: 0,
  };
  readonly nodes: Map<string, Node> = new Map();
  readonly retiredRaftIds: Set<number> = new Set();
  readonly jobs: Map<string, Job> = new Map();
  readonly configs: Map<string, Config> = new Map();
  readonly tasks: Map<string, Task> = new Map();
  /** The tasks by job, service and slot. The last task of a slot is its current one. */
  readonly slots: Map<string, Map<string, Map<number, Task[]>>> = new Map();
  readonly portCursors: Map<string, number> = new Map();
  /** The log index of each remembered idempotency key, the oldest first. */
  readonly keys: Map<string, number> = new Map();
  readonly #live = new Map<string, Map<string, Task>>();

  slotsOf(job: string, service: string): Map<number, Task[]> {
    return within(within(this.slots, job), service);
  }

  slotOf({ job, service, slot }: Pick<Task, "job" | "service" | "slot">): readonly Task[] {
    return this.slots.get(job)?.get(service)?.get(slot) ?? [];
  }

  /** The tasks of a node that have not ended. */
  liveOn(node: string): readonly Task[] {
    return [...within(this.#live, node).values()];
  }

  putTask(task: Task): void {
    const old = this.tasks.get(task.id);
    const slot = this.slotOf(task).filter((other) => other !== old);
    const at =
      old?.returnedIndex === task.returnedIndex
        ? this.slotOf(task).indexOf(old)
        : slot.findLastIndex((other) => placeOf(other) <= placeOf(task)) + 1;
    this.slotsOf(task.job, task.service).set(task.slot, slot.toSpliced(at, 0, task));
    this.tasks.set(task.id, task);
    if (task.node === null) return;
    if (isLive(task)) within(this.#live, task.node).set(task.id, task);
    else within(this.#live, task.node).delete(task.id);
  }

  /** Removes an ended task that is not the last one of its slot. */
  forget(task: Task): void {
    const others = this.slotOf(task).filter((other) => other !== task);
    this.slotsOf(task.job, task.service).set(task.slot, others);
    this.tasks.delete(task.id);
  }
}

export function isLive({ state }: Pick<Task, "state">): boolean {
  return LIVE_STATES.some((live) => live === state);
}

/** The log index at which a task was created or came back. Its id begins with the former. */
function placeOf({ id, returnedIndex }: Task): number {
  return returnedIndex ?? Number.parseInt(id, 36);
}

function within<Key, Value>(maps: Map<string, Map<Key, Value>>, name: string): Map<Key, Value> {
  const map = maps.get(name) ?? new Map<Key, Value>();
  maps.set(name, map);
  return map;
}

const chunkShape = z.object({
  section: z.string(),
  rows: z.array(z.unknown()).optional(),
  part: z.string().optional(),
  last: z.boolean().optional(),
});
const slotsShape = z.tuple([z.string(), z.string(), z.array(z.number())]);
const cursorShape = z.tuple([z.string(), z.number()]);
const keyShape = z.tuple([z.string(), z.object({ index: z.number() })]);
const TASK_FIELDS = taskShape.keyof().options;

/**
 * Reads the chunks of a snapshot, whose checksum the caller has compared. Throws if they are not
 * those of a snapshot.
 */
export function readSnapshot([head = "", ...chunks]: readonly string[]): OldState {
  const state = new OldState();
  state.cluster = clusterShape.parse(JSON.parse(head));
  const services: Service[] = [];
  let parts = "";
  for (const chunk of chunks.slice(0, -1)) {
    const { section, rows = [], part = "", last } = chunkShape.parse(JSON.parse(chunk));
    parts += part;
    if (last === true) {
      rows.push(JSON.parse(parts));
      parts = "";
    }
    for (const row of rows) addRow(state, services, section, row);
  }
  return state;
}

function addRow(state: OldState, services: Service[], section: string, row: unknown): void {
  const service = (number: number): Service => present(services[number], "a service comes first");
  if (section === "specs") services.push(serviceShape.parse(row));
  else if (section === "retiredRaftIds") state.retiredRaftIds.add(z.number().parse(row));
  else if (section === "portCursors") state.portCursors.set(...cursorShape.parse(row));
  else if (section === "nodes") {
    const node = nodeShape.parse(row);
    state.nodes.set(node.id, node);
  } else if (section === "jobs") {
    const { spec, ...job } = jobShape.parse(row);
    state.jobs.set(job.name, { ...job, services: spec.services.map(service) });
  } else if (section === "slots") {
    const [job, name, slots] = slotsShape.parse(row);
    for (const slot of slots) state.slotsOf(job, name).set(slot, []);
  } else if (section === "tasks") {
    const cells = z.array(z.unknown()).parse(row);
    const task = taskShape.parse(Object.fromEntries(TASK_FIELDS.map((key, i) => [key, cells[i]])));
    state.putTask({ ...task, spec: service(task.spec) });
  } else if (section === "configs") {
    const config = configShape.parse(row);
    state.configs.set(config.name, config);
  } else if (section === "answers") {
    const [key, { index }] = keyShape.parse(row);
    state.keys.set(key, index);
  } else throw new Error(`it has an unknown section "${section}"`);
}
