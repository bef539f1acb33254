import { NodeAllocation } from "../../state/jobs/allocation.ts";
import type { NodeRecord } from "../../state/nodes/node-record.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isTerminal, type Task } from "../../state/tasks/task.ts";
import { NO_LOAD } from "../busy-nodes.ts";
import { fits } from "../placement/filter.ts";
import { NodeDraft } from "../placement/node-draft.ts";

/** A pending task, with the service by which it is placed. */
export interface Waiting {
  readonly task: Task;
  readonly service: ServiceSpec;
}

const ALONE = {
  owner: { isIngress: (): boolean => false, changed: (): void => {}, gpuMix: [] },
  index: 0,
  load: NO_LOAD,
};

/** A node as it will be when its stopping tasks have ended, and the expected ones have come. */
export class FutureNode {
  readonly record: NodeRecord;
  /** The tasks that stay, the oldest first. */
  tasks: readonly Task[];
  readonly allocation: NodeAllocation = new NodeAllocation();
  readonly #expected: Waiting[] = [];

  constructor(record: NodeRecord, tasks: readonly Task[]) {
    this.record = record;
    this.tasks = tasks.filter(({ state, desired }) => !isTerminal(state) && desired === "running");
    for (const task of this.tasks) this.allocation.take(task);
  }

  /**
   * Returns the tasks that must end before the waiting one fits, or null if all `candidates` are
   * not enough. It spares each candidate that it can, in their order.
   */
  inTheWayOf(waiting: Waiting, candidates: readonly Task[]): readonly Task[] | null {
    const { allocation } = this;
    for (const task of candidates) allocation.release(task);
    const isNeeded = (task: Task): boolean => {
      allocation.take(task);
      if (this.#fits(waiting)) return false;
      allocation.release(task);
      return true;
    };
    const needed = this.#fits(waiting) ? candidates.filter(isNeeded) : null;
    for (const task of needed ?? candidates) allocation.take(task);
    return needed;
  }

  expect(waiting: Waiting, victims: readonly Task[]): void {
    this.#expected.push(waiting);
    this.tasks = this.tasks.filter((task) => !victims.includes(task));
    for (const task of victims) this.allocation.release(task);
  }

  /** How many tasks of the same service the node will have. */
  replicasOf({ job, service }: Task): number {
    const all = [...this.tasks, ...this.#expected.map(({ task }) => task)];
    return all.filter((task) => task.job === job && task.service === service).length;
  }

  #fits({ task, service }: Waiting): boolean {
    const draft = new NodeDraft(this.record, this.allocation, ALONE);
    for (const { service: other } of this.#expected)
      draft.take(other, draft.choosePorts(other) ?? []);
    return fits(draft, service, service.maxPerNode === undefined ? 0 : this.replicasOf(task));
  }
}
