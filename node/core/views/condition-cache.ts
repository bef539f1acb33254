import { Clock, worstFirst } from "../../../conditions/condition.ts";
import { judge, type Judgement } from "../../../conditions/deployment.ts";
import {
  failoverConditions,
  pageConditions,
  proxyConditions,
} from "../../../conditions/ingress.ts";
import { jobConditions } from "../../../conditions/jobs.ts";
import { machineConditions, oomConditions } from "../../../conditions/machines.ts";
import { receiverConditions } from "../../../conditions/receivers.ts";
import { openChecks, type RouteSurvey } from "./jobs/route-checks.ts";
import { isChosen } from "../../../state/services/chosen.ts";
import type { Condition } from "../../../contract/conditions.ts";
import type { DomainView } from "../../../contract/ingress.ts";
import type { Millis } from "../../../lib/millis.ts";
import { globalOfJob, isAlike } from "../../../scheduler/pass-cache.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { same } from "../../../state/equal.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { NodeRecord } from "../../../state/nodes/node-record.ts";
import type { IngressReport } from "../effect.ts";
import { inOrder, type QueryContext } from "./answer.ts";
import { clusterView } from "./cluster.ts";
import { nodeOfKept } from "../../../state/data/kept.ts";
import { nodeOfVolume } from "../../../state/indexes.ts";
import { clusterDataConditions } from "./data/facts.ts";
import { recordsOfJob } from "../../../state/job-snapshots/snapshots.ts";
import { dateOf } from "./date.ts";
import { jobFacts } from "./jobs/facts.ts";
import { nodeView } from "./nodes/node.ts";
import {
  degradedConditions,
  type Unblamed,
  unblamedConditions,
} from "../../../conditions/degraded.ts";
import { servicesOnOneNode, togetherConditions } from "./jobs/together.ts";
import { isVerification } from "../../../state/data/clones.ts";
import { portConditions } from "../../../conditions/ports.ts";
import { filteredExposures } from "./overlay/ports.ts";
import { mirrorConditions } from "./data/mirroring.ts";
import { repositoryConditions } from "../../../conditions/repositories.ts";

/**
 * Keeps the conditions of a state. It judges a job again only if the job, its tasks or data, their
 * nodes or its routes have changed, or if a rule has named a time. Except for `since`, the cache
 * never changes a result.
 */
export class ConditionCache {
  /** How each deployment in progress stood when its job was last judged. */
  readonly judgements: Map<string, Judgement> = new Map();
  /** The deployments whose routes have yet to pass their last check. */
  readonly unchecked: Set<string> = new Set();
  /** The log index that the routes reflect. */
  ingressIndex = 0;
  readonly #state: ClusterState;
  readonly #isWatching: boolean;
  /** Only the jobs that have a condition. */
  readonly #ofJobs: Map<string, readonly Condition[]> = new Map();
  #ofMachines: readonly Condition[] = [];
  readonly #changed: Set<string> = new Set();
  readonly #wakeAtMs: Map<string, Millis> = new Map();
  /** The jobs whose conditions may change with any node or any data. */
  readonly #followsData: Set<string> = new Set();
  /** The jobs whose conditions depend on the sizes of all nodes. */
  readonly #waitsForRoom: Set<string> = new Set();
  /** The jobs with a service whose replicas share one node. */
  readonly #crowded: Set<string> = new Set();
  #together: { readonly key: string; readonly found: readonly Condition[] } | null = null;
  #ports: { readonly key: string; readonly found: readonly Condition[] } | null = null;
  #unblamed: Unblamed = { overloaded: new Map(), badLinks: new Map() };
  #calm: ReadonlySet<NodeId> = new Set();
  #seenData = { changes: "", targets: "" };
  #seen = { jobChanges: -Infinity, nodeChanges: -1 };
  #nodes: ReadonlyMap<NodeId, NodeRecord> = new Map();
  #proxies: IngressReport["proxies"] = [];
  #failover: IngressReport["failover"];
  #page: IngressReport["page"];
  #routes: ReadonlyMap<string, readonly DomainView[]> = new Map();
  #probes: RouteSurvey["probes"] = new Map();

  /** `isWatching`: it is refreshed all the time, so a condition begins when it is first seen. */
  constructor(state: ClusterState, isWatching: boolean) {
    this.#state = state;
    this.#isWatching = isWatching;
  }

  surveyed({ index, proxies, routes, failover, page, probes = new Map() }: IngressReport): void {
    [this.#failover, this.#page, this.#probes] = [failover, page, probes];
    for (const job of this.unchecked) this.#changed.add(job);
    const byJob = Map.groupBy(routes, ({ job }) => job);
    for (const job of [...this.#routes.keys(), ...byJob.keys()])
      if (!same(this.#routes.get(job), byJob.get(job))) this.#changed.add(job);
    [this.ingressIndex, this.#proxies, this.#routes] = [index, proxies, byJob];
  }

  readonly surveyOf = (job: string): RouteSurvey => ({
    index: this.ingressIndex,
    routes: this.#routes.get(job) ?? [],
    probes: this.#probes,
  });

  /** `calm`: the degraded nodes whose symptoms have ended. */
  diagnosed(unblamed: Unblamed, calm: ReadonlySet<NodeId>): void {
    [this.#unblamed, this.#calm] = [unblamed, calm];
  }

  /** Returns the jobs that must be judged again, those that have waited longest first. */
  outdated(timeMs: Millis): ReadonlySet<string> {
    const { jobChanges, nodeChanges, jobs, nodes } = this.#state;
    const known = (): readonly string[] => [
      ...this.#ofJobs.keys(),
      ...this.judgements.keys(),
      ...this.#crowded,
    ];
    for (const job of jobChanges.since(this.#seen.jobChanges) ?? [...jobs.keys(), ...known()])
      this.#changed.add(job);
    if (nodeChanges !== this.#seen.nodeChanges) {
      for (const id of new Set([...this.#nodes.keys(), ...nodes.keys()])) this.#noteNode(id);
      for (const { name } of jobs.where(globalOfJob, "global")) this.#changed.add(name);
      this.#nodes = new Map(nodes);
    }
    this.#seen = { jobChanges: jobChanges.count, nodeChanges };
    this.#noteData();
    for (const [job, atMs] of this.#wakeAtMs) if (atMs <= timeMs) this.#changed.add(job);
    return this.#changed;
  }

  #noteNode(id: NodeId): void {
    const [state, before] = [this.#state, this.#nodes.get(id)];
    const node = state.nodes.get(id);
    if (before === node) return;
    for (const { job } of state.keptData.where(nodeOfKept, id)) this.#changed.add(job);
    for (const { name } of [before, node].flatMap((each) => each?.composeProjects ?? []))
      if (state.takeOvers.has(name)) this.#changed.add(name);
    if (isAlike(before, node)) return;
    for (const job of this.#waitsForRoom) this.#changed.add(job);
    for (const { job } of [...state.tasksOfNode(id), ...state.volumes.where(nodeOfVolume, id)])
      this.#changed.add(job);
  }

  #noteData(): void {
    const { dataChanges, nodeChanges, volumes, backupTargets } = this.#state;
    const targets = Array.from(
      backupTargets.values(),
      ({ name, everyMs, createdAtMs, restoring }) =>
        `${name} ${everyMs} ${createdAtMs} ${!restoring}`,
    ).join();
    const changes = `${dataChanges} ${nodeChanges} ${volumes.size} ${targets}`;
    if (changes !== this.#seenData.changes)
      for (const job of this.#followsData) this.#changed.add(job);
    if (targets !== this.#seenData.targets)
      for (const { job } of volumes.values()) this.#changed.add(job);
    this.#seenData = { changes, targets };
  }

  /** It is up to date as of the last call of `outdated`. */
  ofJob(name: string, timeMs: Millis): readonly Condition[] {
    const [state, before] = [this.#state, this.#ofJobs.get(name) ?? []];
    if (!this.#changed.delete(name)) return before;
    for (const map of [this.#ofJobs, this.#wakeAtMs, this.judgements]) map.delete(name);
    for (const set of [this.#followsData, this.#waitsForRoom, this.#crowded, this.unchecked])
      set.delete(name);
    const job = state.jobs.get(name);
    if (job === undefined) return [];
    const clock = new Clock(timeMs + state.dateOffsetMs);
    const [survey, deployment] = [this.surveyOf(name), state.deploymentOf(name)];
    const checks = (deployment?.end === null ? openChecks(state, job, survey, timeMs) : []).filter(
      ({ service }) => isChosen(deployment?.only, service),
    );
    if (checks.length > 0) this.unchecked.add(name);
    const facts = { ...jobFacts(state, job, timeMs, clock), routes: survey.routes, checks };
    const found = isVerification(state, name) ? [] : jobConditions(facts, clock);
    const conditions = this.#dated(found, before, timeMs);
    if (conditions.length > 0) this.#ofJobs.set(name, conditions);
    if (servicesOnOneNode(state, job).length > 0) this.#crowded.add(name);
    if (facts.tasks.some((task) => task.mustComplete && task.state === "pending"))
      this.#waitsForRoom.add(name);
    // A change of data counts only as a change of the job that has first used it.
    if (recordsOfJob(state, job).some((each) => conditions.length > 0 || each.job !== name))
      this.#followsData.add(name);
    if (facts.job.deployment?.outcome === "in-progress")
      this.judgements.set(name, judge(facts, facts.job.deployment, clock));
    if (clock.wakeAtMs !== Infinity) this.#wakeAtMs.set(name, clock.wakeAtMs - state.dateOffsetMs);
    return conditions;
  }

  /** Suspicions change without the state, so this goes through all nodes. */
  ofMachines(context: QueryContext): readonly Condition[] {
    const state = this.#state;
    const nodes = inOrder(state.nodes.values()).map((node) =>
      Object.assign(nodeView(state, node, context), {
        downAt: dateOf(node.livenessAtMs, state),
        isHeard: node.liveness === "down" && context.isHeard?.(node.id),
      }),
    );
    const found = machineConditions(clusterView(state, context), nodes);
    const all = [
      ...found,
      ...state.nodes
        .values()
        .flatMap(({ id, name, oomKill }) =>
          oomKill === undefined ? [] : oomConditions(name, oomKill, state.tasksOfNode(id)),
        ),
      ...state.nodes
        .values()
        .flatMap((node) => degradedConditions(state, node, this.#calm.has(node.id))),
      ...unblamedConditions(state, this.#unblamed),
      ...this.#ofCrowded(context.timeMs),
      ...this.#ofPorts(),
      ...proxyConditions(this.#proxies),
      ...failoverConditions(this.#failover),
      ...pageConditions(this.#page),
      ...clusterDataConditions(state, context),
      ...mirrorConditions(state, context),
      ...receiverConditions(state.receivers.values()),
      ...repositoryConditions(state.repositories.values()),
    ];
    return (this.#ofMachines = this.#dated(all, this.#ofMachines, context.timeMs));
  }

  /** These depend on the room that all other jobs leave, so they are not kept with their job. */
  #ofCrowded(timeMs: Millis): readonly Condition[] {
    const key = `${this.#state.lastIndex} ${Math.floor(timeMs / 60_000)} ${this.#crowded.size}`;
    if (this.#together?.key !== key)
      this.#together = { key, found: togetherConditions(this.#state, this.#crowded, timeMs) };
    return this.#together.found;
  }

  /** These depend on the firewalls of all nodes, so they are not kept with their job. */
  #ofPorts(): readonly Condition[] {
    const state = this.#state;
    const key = `${state.jobChanges.count} ${state.nodeChanges}`;
    if (this.#ports?.key !== key)
      this.#ports = { key, found: portConditions(filteredExposures(state, state.jobs.values())) };
    return this.#ports.found;
  }

  all(context: QueryContext): readonly Condition[] {
    for (const job of this.outdated(context.timeMs)) this.ofJob(job, context.timeMs);
    return this.known(context);
  }

  /** Like `all`, but it judges no job again. */
  known(context: QueryContext): readonly Condition[] {
    const ofJobs = [...this.#ofJobs.keys()]
      .toSorted()
      .flatMap((job) => this.#ofJobs.get(job) ?? []);
    return worstFirst([...this.ofMachines(context), ...ofJobs]);
  }

  #dated(
    now: readonly Condition[],
    before: readonly Condition[],
    timeMs: Millis,
  ): readonly Condition[] {
    if (!this.#isWatching) return now;
    const known = new Map(before.map((each) => [keyOf(each), each.since]));
    const date = dateOf(timeMs, this.#state);
    return now.map((each) => ({ ...each, since: known.get(keyOf(each)) ?? each.since ?? date }));
  }
}

function keyOf({ subject, code }: Condition): string {
  return `${subject.kind} ${subject.name} ${code}`;
}
