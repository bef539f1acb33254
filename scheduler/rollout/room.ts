import { NodeAllocation } from "../../state/allocation.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { PlanAction } from "../../state/command.ts";
import type { Job } from "../../state/job.ts";
import type { Reason } from "../../state/reason.ts";
import { primariesOf } from "../../state/sidecar.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isTerminal, type Task } from "../../state/task.ts";
import { avoiding, type FailedNodes, NO_FAILED_NODES } from "../failed-nodes.ts";
import type { Placement } from "../placement/choice.ts";
import { exclusionOf } from "../placement/filter.ts";
import type { Placer, ServicePlacer } from "../placement/place.ts";

/** Finds nodes for the tasks that replace running tasks of one service. */
export class Room {
  readonly #state: ClusterState;
  readonly #job: Job;
  readonly #failed: FailedNodes;
  readonly #placer: () => Placer;
  readonly #placers: Map<ServiceSpec, ServicePlacer> = new Map();

  constructor(state: ClusterState, job: Job, failed: FailedNodes, placer: () => Placer) {
    this.#state = state;
    this.#job = job;
    this.#failed = failed;
    this.#placer = placer;
  }

  /** Whether another node than that of `old` can take its slot. */
  mayMove(old: Task, spec: ServiceSpec): boolean {
    // The sidecars of a primary do not hold it back, because they follow it.
    const services = this.#state.jobs.get(old.job)?.spec.services ?? [];
    if (services.some(({ options }) => primariesOf(options).includes(old.service))) return true;
    return this.#for(spec).hasUntried(old.slot, NO_FAILED_NODES, old.node);
  }

  /** Chooses a node for a task that runs while `old` still does, and reserves it for this pass. */
  place(old: Task, spec: ServiceSpec): Placement | Reason {
    const earlier = this.#state.tasksOfSlot(old.job, old.service, old.slot);
    return this.#for(spec).next(old.slot, avoiding(this.#failed, old), old.node, earlier);
  }

  /** Whether a task that fits nowhere for this `reason` fits once `old` has ended. */
  fitsInstead(old: Task, spec: ServiceSpec, reason: Reason): boolean {
    const draft = this.#placer().draftOf(old.node);
    if (draft === undefined) return false;
    const isHome = reason.code === "data-elsewhere" && reason.nodeName === draft.record.name;
    if (!isHome && reason.code !== "no-node-fits") return false;
    const others = new NodeAllocation();
    let replicas = 0;
    for (const task of this.#state.tasksOfNode(draft.record.id)) {
      if (task === old || isTerminal(task.state)) continue;
      others.take(task);
      if (task.job === old.job && task.service === old.service) replicas += 1;
    }
    return exclusionOf(draft.withOnly(others), spec, replicas) === null;
  }

  /** Returns the step that starts a task beside `old`. */
  successor(old: Task, { nodeName, ...place }: Placement, rejections: number): PlanAction {
    const { job, service, slot, id: previous } = old;
    const reason: Reason = { code: "placed", nodeName, previous };
    const task = { job, service, slot, version: this.#job.version, previous, rejections };
    return { kind: "create", ...task, ...place, reason, isSuccessor: true };
  }

  #for(spec: ServiceSpec): ServicePlacer {
    const slots = this.#state.slotsOfJob(this.#job.name).get(spec.name)?.values() ?? [];
    const placer = this.#placers.get(spec) ?? this.#placer().for(this.#job, spec, slots);
    this.#placers.set(spec, placer);
    return placer;
  }
}
