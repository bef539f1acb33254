import type { Millis } from "../../lib/millis.ts";
import { mayRun } from "../../state/apply/tasks/fit.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { PlanAction } from "../../state/command.ts";
import { same } from "../../state/equal.ts";
import type { NodeId } from "../../state/ids.ts";
import type { Job } from "../../state/jobs/job.ts";
import type { NodeRecord } from "../../state/nodes/node-record.ts";
import {
  type Claim,
  PRIORITY_GAP,
  priorityOf,
  serviceOf,
  taskPriority,
} from "../../state/jobs/priority.ts";
import { PRIORITIES } from "../../state/schemas/services/device.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isBatch, isGlobal, slotOfNode } from "../../state/services/slots.ts";
import type { Task } from "../../state/tasks/task.ts";
import { compareCreation } from "../../state/tables/task-table.ts";
import { DataPlaces, type ServiceData } from "../placement/data-places.ts";
import { classOf, isEligible } from "../placement/filter.ts";
import { compete } from "../placement/claim-filter.ts";
import { FutureNode, type Waiting } from "./future-node.ts";
import { Primaries } from "../placement/primaries.ts";
import { byService } from "../../state/jobs/service-index.ts";
import { waitsForItsNode } from "../../state/tasks/reason.ts";

/** A mistyped priority must not empty a large cluster before somebody can react. */
export const PREEMPTIONS_PER_MINUTE = 100;
const MINUTE_MS = 60_000;
/** A task that has waited for this long no longer lets smaller batch tasks pass. */
export const STARVING_MS = 60_000;
/** Each search looks at all nodes. After this many, the tasks of a class wait for a later pass. */
const SEARCHES_PER_CLASS = 10;

export interface Claims {
  readonly actions: readonly PlanAction[];
  readonly wakeAtMs: Millis | null;
}

/**
 * Decides which pending tasks claim a node, and which tasks are preempted for them. If there are
 * actions, apply them before any task is placed.
 */
export function planClaims(state: ClusterState, now: Millis): Claims {
  if (state.pendingTasks.size === 0) return { actions: [], wakeAtMs: null };
  const planner = new ClaimPlanner(state, now);
  for (const claimant of planner.claimants()) planner.decide(claimant);
  return planner;
}

/** Sorts jobs by the highest priority of their services. Equal ones keep their order. */
export function byPriority(jobs: readonly Job[]): readonly Job[] {
  if (!jobs.some(({ spec }) => spec.services.some(hasPriority))) return jobs;
  const groups = Map.groupBy(jobs, ({ spec }) => Math.max(...spec.services.map(priorityOf)));
  return [...groups].toSorted(([a], [b]) => b - a).flatMap(([, group]) => group);
}

function hasPriority({ priority }: ServiceSpec): boolean {
  return priority !== undefined;
}

const prioritiesOf = byService((service) => [String(priorityOf(service))]);

const batchOf = byService((service) => (isBatch(service) ? ["batch"] : []));

interface Claimant extends Waiting {
  readonly job: Job;
  readonly mayPreempt: boolean;
  readonly isStarving: boolean;
}

interface Option {
  readonly node: FutureNode;
  readonly waitsFor: Claim["waitsFor"];
  readonly inTheWay: readonly Task[];
}

class ClaimPlanner implements Claims {
  readonly actions: PlanAction[] = [];
  wakeAtMs: Millis | null = null;
  readonly #state: ClusterState;
  readonly #now: Millis;
  readonly #data: DataPlaces;
  readonly #nodes = new Map<NodeId, FutureNode>();
  readonly #searchesLeft = new Map<string, number>();
  /** The times of the preemptions of the last minute. Null until they are needed. */
  #recentMs: Millis[] | null = null;

  constructor(state: ClusterState, now: Millis) {
    this.#state = state;
    this.#now = now;
    this.#data = new DataPlaces(state);
  }

  /** Returns the tasks that may have a claim, in the order in which they choose. */
  claimants(): readonly Claimant[] {
    const { jobs, tasks, pendingTasks } = this.#state;
    const lowest = Math.min(...jobs.terms(prioritiesOf).map(Number));
    const hasBatch = jobs.hasAny(batchOf, "batch");
    const found: Claimant[] = [];
    for (const task of pendingTasks.values()) {
      const job = jobs.get(task.job);
      if (job === undefined) continue;
      const priority = taskPriority(job, task);
      const preempted = task.previous === null ? undefined : tasks.get(task.previous)?.preempted;
      // A victim makes no victims, so that one new task cannot restart a chain of services.
      const isVictim = preempted !== undefined && preempted.atMs >= job.updatedAtMs;
      const mayPreempt = !isVictim && priority - PRIORITY_GAP >= lowest;
      const isStarving = hasBatch && this.#isPast(task.createdAtMs + STARVING_MS);
      if (!mayPreempt && !isStarving && task.claim === undefined) continue;
      const service = serviceOf(job, task);
      found.push({ task, job, service, mayPreempt, isStarving });
    }
    // The order must not depend on the claims, because two tasks could then swap one for ever.
    return found.toSorted(
      (a, b) =>
        priorityOf(b.service) - priorityOf(a.service) || compareCreation(a.task.id, b.task.id),
    );
  }

  decide(claimant: Claimant): void {
    const { task, job, service } = claimant;
    const option = lacksRoom(task) && mayRun(job, task) ? this.#optionOf(claimant) : null;
    const victims = option?.waitsFor === "victims" ? option.inTheWay : [];
    let claim: Claim | null = null;
    if (option !== null && this.#spend(victims.length)) {
      const { node, waitsFor, inTheWay } = option;
      const own = { node: node.record.id, priority: priorityOf(service), waitsFor };
      if (waitsFor === "victims") node.expect(claimant, victims);
      // Room that becomes free by itself needs no new claim.
      if (inTheWay.length > 0) claim = own;
      else if (task.claim?.node === own.node) claim = { ...own, waitsFor: task.claim.waitsFor };
      if (claim !== null) node.allocation.claim({ ...task, claim }, 1);
    }
    if (same(claim, task.claim ?? null) && (claim === null || victims.length === 0)) return;
    const ids = claim === null ? [] : victims.map(({ id }) => id);
    this.actions.push({ kind: "claim", task: task.id, claim, victims: ids });
  }

  #optionOf(claimant: Claimant): Option | null {
    const { task, job, service, mayPreempt, isStarving } = claimant;
    const data = this.#data.of(job, service);
    const isTied =
      isGlobal(service) || (data?.tieOf(task.slot) ?? data?.placesOf(task.slot)[0]) !== undefined;
    const isSpecial = data !== null || service.maxPerNode !== undefined;
    const kind = isSpecial ? `${job.name}.${service.name}` : classOf(service);
    const key = isTied ? task.id : `${mayPreempt} ${kind}`;
    const left = this.#searchesLeft.get(key) ?? SEARCHES_PER_CLASS;
    if (left <= 0 && task.claim === undefined) return null;
    const nodes = possibleNodes(this.#state, job, claimant, data);
    const claimed = nodes.filter(({ id }) => id === task.claim?.node);
    const kept = this.#best(claimant, claimed, "victims");
    if (kept?.inTheWay.length === 0) return kept;
    const soon = this.#best(claimant, nodes, "victims");
    this.#searchesLeft.set(key, soon === null ? 0 : left - 1);
    if (soon !== null || !isStarving) return soon;
    return this.#best(claimant, claimed, "batch") ?? this.#best(claimant, nodes, "batch");
  }

  /** Prefers lower priorities in the way, then fewer replicas, then fewer tasks in the way. */
  #best(
    claimant: Claimant,
    records: readonly NodeRecord[],
    waitsFor: Claim["waitsFor"],
  ): Option | null {
    const mayEnd = (task: Task): boolean =>
      ((waitsFor === "batch" && isBatch(task.spec)) || this.#mayStop(task, claimant)) &&
      compete(task.spec, claimant.service);
    const options = records.flatMap((record) => {
      const node =
        this.#nodes.get(record.id) ?? new FutureNode(record, this.#state.tasksOfNode(record.id));
      this.#nodes.set(record.id, node);
      // Two tasks that wait for one node would keep each other away.
      if (waitsFor === "batch" && node.allocation.claimants.length > 0) return [];
      const candidates = node.tasks
        .filter(mayEnd)
        .toSorted((a, b) => this.#priority(b) - this.#priority(a));
      const inTheWay = node.inTheWayOf(claimant, candidates);
      if (inTheWay === null) return [];
      const highest = inTheWay[0] === undefined ? 0 : this.#priority(inTheWay[0]);
      return { node, waitsFor, inTheWay, highest, replicas: node.replicasOf(claimant.task) };
    });
    const [best = null] = options.toSorted(
      (a, b) =>
        a.highest - b.highest || a.replicas - b.replicas || a.inTheWay.length - b.inTheWay.length,
    );
    return best;
  }

  #mayStop(task: Task, { mayPreempt, service, job: own }: Claimant): boolean {
    const job = this.#state.jobs.get(task.job);
    if (!mayPreempt || job === undefined) return false;
    const priority = taskPriority(job, task);
    if (priority > priorityOf(service) - PRIORITY_GAP) return false;
    const isNeeded = service.dependsOn.some((each) => each.service === task.service);
    if (job === own && (isNeeded || task.service === service.name)) return false;
    // A task that can run nowhere else stays, unless its owner has said that it matters less.
    if (priority < PRIORITIES.usual) return true;
    return !isGlobal(task.spec) && this.#data.of(job, task.spec) === null;
  }

  #priority(task: Task): number {
    return taskPriority(this.#state.jobs.get(task.job), task);
  }

  /** Counts preemptions. Returns false if this minute has had too many already. */
  #spend(count: number): boolean {
    if (count === 0) return true;
    this.#recentMs ??= [...this.#state.tasks.values()]
      .flatMap(({ preempted }) => preempted?.atMs ?? [])
      .filter((atMs) => !this.#isPast(atMs + MINUTE_MS));
    if (this.#recentMs.length >= PREEMPTIONS_PER_MINUTE) return false;
    for (let i = 0; i < count; i++) this.#recentMs.push(this.#now);
    return true;
  }

  /** If the time is not past, also asks for a pass at that time. */
  #isPast(atMs: Millis): boolean {
    if (atMs > this.#now) this.wakeAtMs = Math.min(this.wakeAtMs ?? atMs, atMs);
    return atMs <= this.#now;
  }
}

function lacksRoom({ message }: Task): boolean {
  if (typeof message === "string") return false;
  return message.code === "no-node-fits" || waitsForItsNode(message);
}

/** Returns the nodes on which a task would be placed if they had room for it. */
function possibleNodes(
  state: ClusterState,
  job: Job,
  { task: { slot }, service }: Waiting,
  data: ServiceData | null,
): readonly NodeRecord[] {
  const all = [...state.nodes.values()];
  const own = isGlobal(service) ? all.filter((node) => slotOfNode(node) === slot) : all;
  const nodes = own.filter((node) => isEligible(node, service));
  if (data === null) return nodes;
  const primaries = new Primaries(state, job, new Map());
  const ofPrimaries = primaries.nodesFor(service);
  if ("code" in ofPrimaries) return [];
  const ofNetwork = data.group.isOnOneNode ? primaries.nodeOfAny(data.group.services) : null;
  const ofData = data.placesOf(slot).map(({ node }) => node);
  const ofMachine = data.tieOf(slot)?.node.id ?? null;
  const ties = [...ofPrimaries, ...ofData, ofNetwork, ofMachine].filter((id) => id !== null);
  const found = data.foundFor(slot);
  const mayShare = ties.length > 0 || (nodes.length === 1 && !data.isSpread());
  return nodes.filter(
    (node) =>
      ties.every((id) => id === node.id) &&
      found.every((volume) => volume.nodes.includes(node)) &&
      (mayShare || !data.isTakenOn(node.id)),
  );
}
