import type { Fault } from "../../../lib/errors.ts";
import { fault } from "../../../lib/errors.ts";
import { unreachable } from "../../../lib/assert.ts";
import type { Millis } from "../../../lib/millis.ts";
import { isPassedCheck } from "../../../state/tasks/check-task.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { type Config, type ConfigKind, contentBytes } from "../../../state/services/config.ts";
import type { NodeId } from "../../../state/ids.ts";
import { isUnknown } from "../../../state/tasks/engine.ts";
import { mayHaveBegun } from "../../../state/tasks/one-start.ts";
import { slotName, taskId } from "../../../state/ids.ts";
import type { NodeRecord } from "../../../state/nodes/node-record.ts";
import type { StateEvent } from "../../../state/outcome.ts";
import { ingressHost } from "../../../state/overlay/membership.ts";
import type { Resources } from "../../../state/spec.ts";
import { didYouMean } from "../../../lib/suggest.ts";
import type { Task } from "../../../state/tasks/task.ts";
import { eligibleNodes } from "./eligible-nodes.ts";
import { countGpus, deviceViews, grantViews } from "./devices.ts";
import { isTerminal } from "../../../state/tasks/task.ts";
import type { Suspicion } from "../failure-detector/alerts.ts";
import type { Measured } from "../membership/gossip.ts";
import type { Query } from "../request.ts";
import { clusterView } from "./cluster.ts";
import { type ClusterDate, dateOf, dateOrNull } from "./date.ts";
import { explainsEmptySlot } from "./empty-slot.ts";
import { answerHistory } from "./history.ts";
import { jobView } from "./job.ts";
import { jobSpecView } from "./job-spec.ts";
import { listNetworks, listProxied, listServices, newPorts, nodeOverlayView } from "./overlay.ts";
import { drainView, rebalanceView } from "./maintenance.ts";
import { findPath } from "./path.ts";
import { pathSearch } from "./host-paths.ts";
import { answerPlan } from "./plan.ts";
import { messageText, reasonView } from "./reason.ts";
import { shownState } from "./one-start.ts";
import { taskMessage } from "./task-message.ts";
import { whyNotView } from "./why-not.ts";
import { slotOf, whyView } from "./why.ts";
import { listVolumes } from "./volumes.ts";
import type { ClusterView, EventView, LogView } from "../../../contract/cluster.ts";
import type { ConfigContentView, ConfigView } from "../../../contract/configs.ts";
import type { NodeView, ResourcesView, SuspicionView, UsageView } from "../../../contract/nodes.ts";
import type { TaskView } from "../../../contract/tasks.ts";

/** What the views need besides the replicated state. */
export interface ViewContext {
  readonly manager: NodeId | null;
  /** The raft ids of the voters. */
  readonly voters: ReadonlySet<number>;
  /** The raft ids of the standbys. */
  readonly learners: ReadonlySet<number>;
  readonly usage: (node: NodeId) => Measured | null;
  /** The observers that can't reach a node, according to their last alerts. */
  readonly suspectedBy: (node: NodeId) => readonly Suspicion[];
  /** Whether other nodes can't connect to a node, as far as the answering node can tell. */
  readonly isUndialable: (node: NodeId) => boolean;
  /** The smoothed round trip time to a node; null if the answering node does not observe it. */
  readonly rttMs: (node: NodeId) => number | null;
  /** The time by the answering node's own clock. */
  readonly nowMs: Millis;
  /** The time by the cluster clock. */
  readonly timeMs: Millis;
  /** See `massFailureHold`. */
  readonly massFailurePercent: number;
}

export interface QueryContext extends ViewContext {
  readonly term: number;
  readonly commitIndex: number;
  readonly quorum: boolean;
  readonly log: LogView;
  readonly orchVersion: string;
  /** Only the manager knows it. */
  readonly upgrade?: ClusterView["upgrade"];
}

export type QueryResult =
  | { readonly kind: "ok"; readonly body: unknown }
  | { readonly kind: "refused"; readonly fault: Fault };

/** Answers a query from this node's state. Lists are sorted by name, and tasks by slot and age. */
export function answerQuery(
  state: ClusterState,
  query: Exclude<Query, { kind: "token" }>,
  context: QueryContext,
): QueryResult {
  switch (query.kind) {
    case "nodes":
      return ok(inOrder(state.nodes.values()).map((node) => nodeView(state, node, context)));
    case "node":
    case "drain": {
      const node = state.findNode(query.node);
      if (node === undefined) return noSuchNode(state, query.node);
      return ok(query.kind === "node" ? nodeView(state, node, context) : drainView(state, node));
    }
    case "rebalance":
      if (query.job !== null && !state.jobs.has(query.job)) return noSuchJob(state, query.job);
      return ok(rebalanceView(state, query.job, context.timeMs));
    case "jobs":
      return ok(inOrder(state.jobs.values()).map((job) => jobView(state, job, context.timeMs)));
    case "job":
    case "job-spec": {
      const view = query.kind === "job" ? jobView : jobSpecView;
      const job = state.jobs.get(query.job);
      return job === undefined ? noSuchJob(state, query.job) : ok(view(state, job, context.timeMs));
    }
    case "present-spec":
      return ok({ spec: state.jobs.get(query.job)?.spec });
    case "job-history":
    case "job-versions":
      return state.jobs.has(query.job) ? answerHistory(state, query) : noSuchJob(state, query.job);
    case "job-plan":
      return answerPlan(state, query.command, context);
    case "tasks":
      return listTasks(state, query);
    case "task": {
      const task = state.tasks.get(taskId(query.task)) ?? newestOfSlot(state, query.task);
      return task === undefined ? noSuchTask(query.task) : ok(taskView(state, task));
    }
    case "why":
      return explain(state, query, context);
    case "volumes":
      return listVolumes(state, query.volume);
    case "services":
      return ok(listServices(state));
    case "networks":
      return listNetworks(state, query.network);
    case "path":
      return findPath(state, query);
    case "proxied":
      return listProxied(state, query.task);
    case "new-ports":
      return ok(newPorts(state, query.spec));
    case "eligible-nodes":
      return ok(eligibleNodes(state, query.service));
    case "path-search":
      return ok(pathSearch(state, query.spec));
    case "configs":
      return listConfigs("config", state);
    case "config":
      return showConfig("config", state, query.config);
    case "secrets":
      return listConfigs("secret", state);
    case "secret":
      return showConfig("secret", state, query.secret);
    case "cluster":
      return ok(clusterView(state, context));
    default:
      return unreachable(query);
  }
}

function inOrder<Row extends { readonly name: string }>(rows: Iterable<Row>): readonly Row[] {
  return [...rows].toSorted(byName);
}

function explain(
  state: ClusterState,
  query: Extract<Query, { kind: "why" }>,
  context: ViewContext,
): QueryResult {
  const task =
    state.tasks.get(taskId(query.task)) ??
    newestOfSlot(state, query.task) ??
    newestOfSlot(state, slotOf(state, query.task));
  if (task === undefined) return noSuchTask(query.task);
  if (query.node === null) return ok(whyView(state, task));
  const node = state.findNode(query.node);
  return node ? ok(whyNotView(state, task, node, context)) : noSuchNode(state, query.node);
}

export function nodeView(state: ClusterState, node: NodeRecord, context: ViewContext): NodeView {
  const allocated = state.allocated(node.id);
  const devices = deviceViews(node, allocated.devices);
  const suspectedBy = suspicionsOf(state, node, context);
  const role = roleOf(node, context);
  return {
    id: node.id,
    name: node.name,
    status: statusOf(node, allocated.tasks, suspectedBy.length > 0, role),
    role,
    holdsLog: role !== "member",
    manager: context.manager === node.id,
    undialable: context.isUndialable(node.id),
    datacenter: node.datacenter,
    labels: node.labels,
    addresses: node.addresses,
    publishAddress: node.publishAddress,
    resources: resourcesView(node.resources, countGpus(devices, "units")),
    allocated: resourcesView(allocated.resources, countGpus(devices, "allocated")),
    devices,
    usage: usageView(context.usage(node.id), context.nowMs),
    rttMs: roundedRtt(context.rttMs(node.id)),
    suspectedBy: suspectedBy.map((suspicion) =>
      suspicionView(suspicion, state.nodes.get(suspicion.observer)?.name ?? "", context.nowMs),
    ),
    tasks: allocated.tasks,
    version: node.orchVersion,
    driver: node.drivers.join(","),
    diskPressure: node.diskPressure,
    engineId: node.engineId,
    engineLostAt: dateOrNull(node.engineLostAtMs, state),
    overlay: nodeOverlayView(state, node),
    joinedAt: dateOf(node.joinedAtMs, state),
  };
}

/**
 * Returns the alerts about a node, except those of observers that are down. Such an observer may
 * have lost every other node before it failed.
 */
function suspicionsOf(state: ClusterState, node: NodeRecord, context: ViewContext): Suspicion[] {
  return context
    .suspectedBy(node.id)
    .filter(({ observer }) => state.nodes.get(observer)?.liveness === "ready");
}

function roleOf({ raftId }: NodeRecord, { voters, learners }: ViewContext): Role {
  if (voters.has(raftId)) return "voter";
  return learners.has(raftId) ? "standby" : "member";
}

type Role = NonNullable<NodeView["role"]>;

export function suspicionView(
  { observer, how, sinceMs }: Suspicion,
  name: string,
  nowMs: Millis,
): SuspicionView {
  return { node: observer, name, how, forMs: Math.max(0, nowMs - sinceMs) };
}

/**
 * Rounds to a tenth of a millisecond. The time was measured in whole milliseconds and then
 * smoothed, so more digits would mean nothing.
 */
export function roundedRtt(rttMs: number | null): number | null {
  return rttMs === null ? null : Math.round(rttMs * 10) / 10;
}

export function usageView(measured: Measured | null, nowMs: Millis): UsageView | null {
  if (measured === null) return null;
  const { usage, atMs } = measured;
  return {
    cpuMilli: usage.cpuMilli,
    memoryMib: usage.memoryMib,
    diskMib: usage.diskMib,
    load1: usage.load1Milli / 1000,
    networkRxBytesPerS: usage.networkRxBytesPerS,
    networkTxBytesPerS: usage.networkTxBytesPerS,
    ageMs: Math.max(0, nowMs - atMs),
  };
}

/** A leaving node is `left` once it has no tasks and holds no log. It is removed a moment later. */
function statusOf(
  node: NodeRecord,
  tasks: number,
  isMissed: boolean,
  role: Role,
): NodeView["status"] {
  if (node.liveness === "down") return "down";
  if (isMissed) return "suspect";
  if (!node.leaving) return node.availability ?? "ready";
  return tasks > 0 || role !== "member" ? "draining" : "left";
}

/**
 * The address at which users reach a node's published ports: the publish address, or the node's own
 * address if the ports listen on all addresses.
 */
function publishedAt({ publishAddress, addresses }: NodeRecord): string {
  if (publishAddress !== "0.0.0.0" && publishAddress !== "::") return publishAddress;
  const known = addresses.flatMap(
    (address) => /^\/(?:ip4|ip6|dns)\/([^/]+)\//.exec(address)?.[1] ?? [],
  );
  return known[0] ?? publishAddress;
}

export function taskView(state: ClusterState, task: Task): TaskView {
  const node = task.node === null ? undefined : state.nodes.get(task.node);
  const address = node === undefined ? "" : publishedAt(node);
  const message = taskMessage(state, task);
  return {
    id: task.id,
    job: task.job,
    service: task.service,
    slot: slotName(task.job, task.service, task.slot),
    node: task.node,
    nodeName: node?.name ?? null,
    state: shownState(state, task),
    desired: task.desired,
    healthy: isUnknown(task, node) ? null : task.healthy,
    pause: task.pause,
    attempts: task.attempts,
    image: task.spec.image,
    address: task.address,
    ports: task.ports.map((port, i) => ({
      ...port,
      address: task.spec.ports[i]?.address ?? address,
      mode: ingressHost(task.spec, i) === null ? "host" : "ingress",
    })),
    devices: grantViews(task),
    exitCode: task.exitCode,
    message:
      isUnknown(task, node) && !mayHaveBegun(task)
        ? `the Docker engine of ${node?.name ?? "its node"} has stopped answering`
        : messageText(message, state),
    reason: reasonView(message, state),
    previous: task.previous,
    version: task.version,
    createdAt: dateOf(task.createdAtMs, state),
    startedAt: dateOrNull(task.startedAtMs, state),
    finishedAt: dateOrNull(task.finishedAtMs, state),
  };
}

function showConfig(kind: ConfigKind, state: ClusterState, name: string): QueryResult {
  const config = state[`${kind}s`].get(name);
  if (config === undefined || config.isRemoved === true)
    return noSuchConfig(kind, configsOf(kind, state), name);
  const view = configView(kind, config, state);
  return ok(
    kind === "secret" ? view : ({ ...view, data: config.data } satisfies ConfigContentView),
  );
}

function listConfigs(kind: ConfigKind, state: ClusterState): QueryResult {
  const sorted = [...configsOf(kind, state).values()].toSorted(byName);
  return ok(sorted.map((config) => configView(kind, config, state)));
}

function configsOf(kind: ConfigKind, state: ClusterState): ReadonlyMap<string, Config> {
  return new Map([...state[`${kind}s`]].filter(([, { isRemoved }]) => isRemoved !== true));
}

function configView(kind: ConfigKind, config: Config, source: ClusterDate): ConfigView {
  return {
    name: config.name,
    job: config.job,
    version: config.version,
    sizeBytes: contentBytes(kind, config.data),
    createdAt: dateOf(config.createdAtMs, source),
    updatedAt: dateOf(config.updatedAtMs, source),
    modifiedIndex: config.modifiedIndex,
  };
}

export function eventView(event: StateEvent, source: ClusterDate): EventView {
  const { timeMs, message, swarm: _forDocker, isSwarmOnly: _flag, ...rest } = event;
  return { ...rest, time: dateOf(timeMs, source), message: messageText(message, source) };
}

function listTasks(state: ClusterState, query: Extract<Query, { kind: "tasks" }>): QueryResult {
  const { job, service, all } = query;
  if (job !== null && !state.jobs.has(job)) return noSuchJob(state, job);
  const node = query.node === null ? null : state.findNode(query.node);
  if (node === undefined) return noSuchNode(state, query.node ?? "");
  // Search the shortest list that holds all matching tasks.
  const source =
    job !== null
      ? state.tasksOfJob(job)
      : node !== null
        ? state.tasksOfNode(node.id)
        : state.tasks.values();
  const wanted: Task[] = [];
  for (const task of source) {
    if (isPassedCheck(task) || (service !== null && task.service !== service)) continue;
    if (node !== null && task.node !== node.id) continue;
    if (all || !isTerminal(task.state) || explainsEmptySlot(state, task)) wanted.push(task);
  }
  if (service !== null && wanted.length === 0) {
    const refusal = unknownService(state, job, service);
    if (refusal !== null) return refusal;
  }
  // Sorting is stable, so the tasks of a slot stay in the order of their creation.
  return ok(wanted.toSorted(bySlot).map((task) => taskView(state, task)));
}

function bySlot(a: Task, b: Task): number {
  return compare(a.job, b.job) || compare(a.service, b.service) || a.slot - b.slot;
}

function byName(a: { readonly name: string }, b: { readonly name: string }): number {
  return compare(a.name, b.name);
}

/** Compares code units, so that the order does not depend on the machine's language. */
function compare(a: string, b: string): number {
  if (a === b) return 0;
  return a < b ? -1 : 1;
}

/** The newest task of a slot, whose name is `<job>.<service>.<n>`. */
function newestOfSlot(state: ClusterState, name: string): Task | undefined {
  const parts = /^([^.]+)\.(.+)\.(\d{1,6})$/.exec(name);
  if (parts === null) return undefined;
  const [, job = "", service = "", slot = ""] = parts;
  return state.tasksOfSlot(job, service, Number(slot)).at(-1);
}

function resourcesView(resources: Resources, gpus: number): ResourcesView {
  const { cpuMilli, memoryMib, diskMib } = resources;
  return { cpuMilli, memoryMib, diskMib, gpus };
}

function ok(body: unknown): QueryResult {
  return { kind: "ok", body };
}

function noSuchNode(state: ClusterState, node: string): QueryResult {
  return unknownNode(
    [...state.nodes.values()].map((record) => record.name),
    node,
  );
}

export function unknownNode(
  names: readonly string[],
  node: string,
): Extract<QueryResult, { kind: "refused" }> {
  const hint = didYouMean(node, names, "orch node ls");
  return {
    kind: "refused",
    fault: fault("not-found", `There is no node "${node}"`, hint, { node }),
  };
}

function noSuchJob(state: ClusterState, job: string): QueryResult {
  const hint = didYouMean(job, state.jobs.keys(), "orch job ls");
  return { kind: "refused", fault: fault("not-found", `There is no job "${job}"`, hint, { job }) };
}

function noSuchConfig(
  kind: ConfigKind,
  configs: ReadonlyMap<string, Config>,
  name: string,
): QueryResult {
  const hint = didYouMean(name, configs.keys(), `orch ${kind} ls`);
  const message = `There is no ${kind} "${name}"`;
  return { kind: "refused", fault: fault("not-found", message, hint, { [kind]: name }) };
}

function noSuchTask(task: string): QueryResult {
  const message = `There is no task or slot "${task}"`;
  return { kind: "refused", fault: fault("not-found", message, "See `orch ps --all`.", { task }) };
}

/**
 * Refuses the name of a service that does not exist. Returns null if the service exists but has no
 * matching tasks.
 */
function unknownService(
  state: ClusterState,
  job: string | null,
  service: string,
): QueryResult | null {
  const jobs = job === null ? [...state.jobs.values()] : [state.jobs.get(job)];
  const names = new Set(
    jobs.flatMap((known) => known?.spec.services.map(({ name }) => name) ?? []),
  );
  if (names.has(service)) return null;
  const where = job === null ? "in any job" : `in job "${job}"`;
  const hint = didYouMean(service, names, job === null ? "orch job ls" : `orch job status ${job}`);
  return {
    kind: "refused",
    fault: fault("not-found", `There is no service "${service}" ${where}`, hint, { job, service }),
  };
}
