import { NodeAllocation } from "../../state/jobs/allocation.ts";
import { isWorking } from "../../state/tasks/check-task.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { PlanAction } from "../../state/command.ts";
import type { NodeId } from "../../state/ids.ts";
import type { Job } from "../../state/jobs/job.ts";
import { type Reason, waitsForItsNode } from "../../state/tasks/reason.ts";
import { PRIMARY_SLOT, primariesOf } from "../../state/schemas/services/sidecar.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isLive, isTerminal, type Task } from "../../state/tasks/task.ts";
import { avoiding, type FailedNodes, NO_FAILED_NODES } from "../failed-nodes.ts";
import { isWanted } from "../maintenance/departures.ts";
import type { Placement } from "../placement/choice.ts";
import { exclusionOf, fits } from "../placement/filter.ts";
import type { NodeDraft } from "../placement/node-draft.ts";
import type { Placer, ServicePlacer } from "../placement/place.ts";

type Create = Extract<PlanAction, { kind: "create" }>;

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
    if (services.some(({ options }) => primariesOf(options).includes(old.service)))
      return this.#for(spec).hasFilesElsewhere(old.slot, old.node);
    return this.#for(spec).hasUntried(old.slot, NO_FAILED_NODES, old.node);
  }

  /** Whether a node that is not among `tried` can take the slot of `old`, which leaves its node. */
  hasUntried(old: Task, tried: readonly NodeId[]): boolean {
    const failed = new Map(tried.map((node) => [node, old]));
    return this.#for(old.spec).hasUntried(old.slot, failed, old.movedFrom ?? old.node);
  }

  /** Whether the slot of this task can go back to the node that it has left. */
  mayReturn(task: Task): boolean {
    return this.#for(task.spec).mayReturn(task.movedFrom ?? null);
  }

  /** The current tasks of the sidecars that worked before `primary` moved, and do not yet again. */
  missingSidecars({ job, service, slot, node, movedFrom }: Task): readonly Task[] {
    const sidecars = this.#job.spec.services.filter(
      ({ options }) => slot === PRIMARY_SLOT && primariesOf(options).includes(service),
    );
    const slots = this.#state.slotsOfJob(job);
    return sidecars
      .flatMap(({ name }) => [...(slots.get(name)?.values() ?? [])])
      .flatMap((tasks) => {
        const [left, current] = [tasks.findLast((each) => each.node === movedFrom), tasks.at(-1)];
        if (left === undefined || current === undefined || !isWanted(this.#state, left)) return [];
        const isOver = isTerminal(left.state) && left.mustRestart !== true && left === current;
        if (left.startedAtMs === null || left.isFailing || isOver) return [];
        // Health does not count, because the stop has erased the earlier one.
        const works = (isLive(current) && isWorking(current)) || current.state === "complete";
        return current.node === node && works ? [] : current;
      });
  }

  nameOf(node: NodeId): string {
    return this.#state.nodes.get(node)?.name ?? node;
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
    const isHome = waitsForItsNode(reason) && reason.nodeName === draft.record.name;
    if (!isHome && reason.code !== "no-node-fits") return false;
    const [free, replicas] = this.#without(old.service, [old], draft);
    return exclusionOf(free, spec, replicas) === null;
  }

  /** Whether a task fits beside `old` only once the `leaving` tasks of its service have ended. */
  isCrowded(old: Task, spec: ServiceSpec, leaving: readonly Task[]): boolean {
    const draft = this.#placer().draftOf(old.node);
    if (draft === undefined || !leaving.some(({ node }) => node === old.node)) return false;
    const [free, replicas] = this.#without(old.service, leaving, draft);
    const [, present] = this.#without(old.service, [], draft);
    return exclusionOf(draft, spec, present) !== null && exclusionOf(free, spec, replicas) === null;
  }

  /** Whether the task's node has measured that its memory is nearly full. */
  lacksMemory({ node }: Task): boolean {
    return this.#placer().draftOf(node)?.load.lacks === "memory";
  }

  /**
   * Returns the node of the task that follows `old` once that has ended. `place` was chosen while
   * `old` still ran, so it may be elsewhere only because `old` holds a port or the room.
   */
  nodeAfter(old: Task, spec: ServiceSpec, place: Placement): NodeId {
    const draft = this.#placer().draftOf(old.node);
    const placer = this.#for(spec);
    // Without data, this tie only means that one other node has the service's paths.
    const isTied = place.decision === "data" ? placer.hasData : typeof place.decision === "string";
    if (draft === undefined || isTied) return place.node;
    const { id } = draft.record;
    if (old.moving !== undefined || this.#failed.has(id)) return place.node;
    const isNear = placer.isNearFiles(old.slot, this.#failed, id);
    const [free, replicas] = this.#without(old.service, [old], draft);
    const hasFiles = old.hasVolumes === true || spec.volumes.some((v) => v.kind === "anonymous");
    const stays = hasFiles
      ? exclusionOf(free, spec, replicas) === null
      : isNear && fits(free, spec, replicas) && !fits(draft, spec, replicas + 1);
    return stays ? id : place.node;
  }

  /** Returns the node as it is without `gone`, and how many tasks of the service it then has. */
  #without(service: string, gone: readonly Task[], draft: NodeDraft): readonly [NodeDraft, number] {
    const others = new NodeAllocation();
    let replicas = 0;
    for (const task of this.#state.tasksOfNode(draft.record.id)) {
      if (gone.includes(task) || isTerminal(task.state)) continue;
      others.take(task);
      if (task.job === this.#job.name && task.service === service) replicas += 1;
    }
    return [draft.withOnly(others), replicas];
  }

  /** Returns the step that checks whether a node has what the replacement of `old` needs. */
  check(old: Task, node: NodeId, rejections: number): PlanAction {
    const place = { node, nodeName: this.nameOf(node), ports: [], decision: "earlier" } as const;
    return { ...this.successor(old, place, rejections), isCheck: true };
  }

  /** Returns the step that starts a task beside `old`. */
  successor(old: Task, { nodeName, ...place }: Placement, rejections: number): Create {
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
