import { reportCode } from "../../../../state/tasks/report-code.ts";
import { hasLooped, STEADY_MS } from "../../../../conditions/tasks.ts";
import type { JobSpecView, JobView, ServiceView } from "../../../../contract/jobs/jobs.ts";
import type { Millis } from "../../../../lib/millis.ts";
import { listInWords } from "../../../../lib/words.ts";
import { mayStillRun } from "../../../../scheduler/replacement-delay.ts";
import { firstSlots, type SlotSet, wantedSlots } from "../../../../scheduler/slots.ts";
import { firstWait, waitReason } from "../../../../scheduler/start-order.ts";
import { presentData } from "../../../../state/apply/configs/pins.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import type { Job } from "../../../../state/jobs/job.ts";
import type { NodeRecord } from "../../../../state/nodes/node-record.ts";
import { configKey } from "../../../../state/configs/config.ts";
import { isBatch } from "../../../../state/services/slots.ts";
import type { ServiceSpec } from "../../../../state/spec.ts";
import { isUnknown } from "../../../../state/tasks/engine.ts";
import { isTerminal, type Task } from "../../../../state/tasks/task.ts";
import { dateOf } from "../date.ts";
import { endedText, hasEndedService } from "../tasks/ended.ts";
import { lossRules } from "./loss-rules.ts";
import { outcomeText, shownState } from "../tasks/one-start.ts";
import { messageText } from "../reason.ts";
import { rolloutField } from "./rollout.ts";
import { hasFailedRun, withKind, workOf } from "./schedule.ts";
import { taskMessage } from "../tasks/message.ts";

/** The state of a service's slots. Each slot counts once, by its newest task. */
interface Tally {
  running: number;
  healthy: number;
  complete: number;
  /** Those complete tasks that nobody has asked to complete. */
  ended: Task[];
  /** Running tasks whose previous attempt has failed. */
  restarted: Task[];
  /** Slots that still run an earlier version of the service. */
  outdated: number;
  /** Slots whose task has failed and is not replaced, or waits for a service that has failed. */
  failed: number;
  /** Slots whose batch work may have begun on a node that is away. */
  unknown: number;
  /** Slots whose first task is starting. */
  starting: number;
  /** Slots that don't run and whose newest or previous task was replaced, or keeps failing. */
  troubled: number;
  /** Tasks that have not ended yet although the service no longer wants their slots. */
  stopping: number;
  /** Lost tasks that may still run on a node that is down. */
  unobserved: Task[];
  /**
   * Describes the first slot that is not running or not healthy although it should be. Empty if
   * there is no such slot.
   */
  trouble: string;
}

type Slots = ReadonlyMap<number, readonly Task[]>;

/** `timeMs`: the time by the cluster clock. */
export function jobView(state: ClusterState, job: Job, timeMs: Millis = state.timeMs): JobView {
  const slots = state.slotsOfJob(job.name);
  const lossRule = lossRules(state, job);
  const stopped = new Set(job.stopped);
  const total = { desired: 0, healthy: 0, complete: 0, failed: 0, starting: 0, troubled: 0 };
  const services: ServiceView[] = [];
  let hasGap = false;
  for (const service of job.spec.services) {
    const wanted = stopped.has(service.name) ? firstSlots(0) : wantedSlots(state, job, service);
    const desired = wanted.size;
    const version = job.serviceVersions[service.name] ?? job.version;
    const tasks = slots.get(service.name) ?? NO_SLOTS;
    const tally = tallyOf(state, service, tasks, { job, wanted, version });
    const wait = tally.outdated === 0 ? null : firstWait(state, job, service);
    const unsteady = tally.restarted.find((task) => keepsFailing(task, timeMs));
    if (unsteady !== undefined)
      tally.trouble ||= `slot ${unsteady.slot} was ${messageText(unsteady.message, state)}`;
    if (wait !== null && tally.trouble === "") tally.trouble = messageText(waitReason(wait), state);
    const view = withKind(state, job, service, {
      ...serviceView(state, service, tally, desired, stopped.has(service.name)),
      whenLost: lossRule(service),
    });
    services.push({ ...view, ...rolloutField(state, job, service) });
    if (view.schedule !== undefined) {
      // A schedule counts as one slot, whether it has a run now or not.
      total.desired += 1;
      total[hasFailedRun(view) ? "troubled" : "healthy"] += 1;
      continue;
    }
    total.desired += desired;
    total.healthy += tally.healthy;
    total.complete += tally.complete;
    total.failed += tally.failed;
    total.starting += tally.starting;
    total.troubled += tally.troubled + tally.unknown;
    // The condition `none` says that the service is meant to run only once.
    hasGap ||= tally.ended.length > 0 && service.restart.condition !== "none";
    hasGap ||= unsteady !== undefined;
  }
  const oneOff = job.spec.services[0]?.oneOff;
  return {
    name: job.name,
    origin: job.origin,
    version: job.version,
    status: job.removing
      ? "removing"
      : stopped.size === job.spec.services.length
        ? "stopped"
        : statusOf(total, hasGap),
    services,
    ...(oneOff && { oneOff }),
    ...deploymentField(state, job),
    createdAt: dateOf(job.createdAtMs, state),
    ...(job.createdIndex !== undefined && { createdIndex: job.createdIndex }),
    updatedAt: dateOf(job.updatedAtMs, state),
  };
}

const NO_SLOTS: Slots = new Map();

function deploymentField(state: ClusterState, job: Job): Pick<JobView, "deployment"> {
  const deployment = state.deploymentOf(job.name);
  if (deployment === undefined) return {};
  const { version, firstVersion, startedAtMs, end } = deployment;
  const outcome = end === null ? "in-progress" : end.failure === null ? "succeeded" : "failed";
  const times = {
    startedAt: dateOf(startedAtMs, state),
    finishedAt: end && dateOf(end.atMs, state),
  };
  return { deployment: { version, firstVersion, outcome, ...times, failure: end && end.failure } };
}

function keepsFailing(task: Task, timeMs: Millis): boolean {
  return hasLooped(task) && timeMs - (task.startedAtMs ?? 0) < STEADY_MS;
}

function isLooping(task: Task | undefined): boolean {
  return task?.pause === "restart" && hasLooped(task) && task.exitCode !== 0;
}

function statusOf(
  total: {
    readonly desired: number;
    readonly healthy: number;
    readonly complete: number;
    readonly failed: number;
    readonly starting: number;
    readonly troubled: number;
  },
  hasGap: boolean,
): JobView["status"] {
  if (total.complete === total.desired && total.desired > 0) return "complete";
  if (total.healthy + total.complete === total.desired) return hasGap ? "degraded" : "running";
  if (total.failed + total.complete === total.desired) return "failed";
  if (total.healthy + total.complete + total.starting === total.desired) return "pending";
  return total.healthy + total.failed + total.troubled > 0 ? "degraded" : "pending";
}

function tallyOf(
  state: ClusterState,
  service: ServiceSpec,
  slots: Slots,
  {
    job,
    wanted,
    version,
  }: { readonly job: Job; readonly wanted: SlotSet; readonly version: number },
): Tally {
  const tally: Tally = {
    running: 0,
    healthy: 0,
    complete: 0,
    ended: [],
    restarted: [],
    outdated: 0,
    failed: 0,
    unknown: 0,
    starting: 0,
    troubled: 0,
    stopping: 0,
    unobserved: [],
    trouble: "",
  };
  for (const slot of wanted) {
    const tasks = slots.get(slot) ?? [];
    const { task, result } = workOf(state, job, service, tasks);
    const isLost = task !== undefined && isUnknown(task, nodeOf(state, task));
    const isSeen = task?.state === "running" && task.pause === null && !isLost;
    if (isSeen && task.version < version) tally.outdated += 1;
    if (isSeen) tally.running += 1;
    if (isSeen && reportCode(task) === "restarted") tally.restarted.push(task);
    if (task !== undefined && hasEndedService(state, task)) tally.ended.push(task);
    if (isSeen && task.healthy !== false) tally.healthy += 1;
    else if (task?.state === "complete" && service.restart.condition !== "any") tally.complete += 1;
    else {
      if (result === "unknown") tally.unknown += 1;
      else if (result === "failed" || isBlocked(state, task)) tally.failed += 1;
      else if (task !== undefined && isFirstStart(task)) tally.starting += 1;
      else if (tasks.slice(-2).some(wasReplaced) || isLost || isLooping(task)) tally.troubled += 1;
      if (tally.trouble === "") tally.trouble = troubleOf(state, slot, task);
    }
  }
  for (const [slot, tasks] of slots) {
    tally.unobserved.push(...tasks.filter((task) => mayStillRun(state, task)));
    if (!wanted.has(slot)) tally.stopping += tasks.filter((task) => !isTerminal(task.state)).length;
  }
  return tally;
}

/** Whether the task waits for a service that will not become ready without intervention. */
function isBlocked(state: ClusterState, task: Task | undefined): boolean {
  const message = task === undefined ? "" : taskMessage(state, task);
  return typeof message !== "string" && message.code === "waits-for" && message.trouble !== "";
}

function wasReplaced(task: Task): boolean {
  return task.state === "rejected" || task.state === "lost" || task.state === "orphaned";
}

function isFirstStart(task: Task): boolean {
  const comingUp =
    task.state === "assigned" || task.state === "preparing" || task.state === "starting";
  return comingUp && task.previous === null && task.attempts <= 1;
}

function nodeOf(state: ClusterState, { node }: Task): NodeRecord | undefined {
  return node === null ? undefined : state.nodes.get(node);
}

function troubleOf(state: ClusterState, slot: number, task: Task | undefined): string {
  if (task === undefined) return `slot ${slot} is waiting for the scheduler`;
  const node = nodeOf(state, task);
  const outcome = outcomeText(state, task);
  if (outcome !== null) return `slot ${slot} is ${shownState(state, task)}: ${outcome}`;
  if (isUnknown(task, node))
    return `slot ${slot} is unknown: the Docker engine of ${node?.name ?? "its node"} has stopped answering`;
  const message = messageText(taskMessage(state, task), state);
  const why = message === "" ? "" : `: ${message}`;
  if (task.pause === "restart" && message !== "") return `slot ${slot} is ${message}`;
  const word = task.pause === null ? "unhealthy" : PAUSES[task.pause];
  return `slot ${slot} is ${task.state === "running" ? word : task.state}${why}`;
}

const PAUSES = { restart: "restarting", order: "waiting", unseen: "unknown" } as const;

function serviceView(
  state: ClusterState,
  service: ServiceSpec,
  tally: Tally,
  desired: number,
  stopped: boolean,
): Omit<ServiceView, "whenLost"> {
  return {
    name: service.name,
    type: service.type,
    image: service.image,
    partition: service.partition,
    ...(service.routes && { routes: service.routes }),
    replicas: service.replicas,
    running: tally.running,
    healthy: tally.healthy,
    complete: tally.complete,
    ...(tally.ended.length > 0 && { ended: tally.ended.length }),
    ...(tally.ended.length > 0 && service.restart.condition === "none" && { runsOnce: true }),
    ...(isBatch(service) ? { failed: tally.failed } : {}),
    ...(tally.unknown > 0 && { unknown: tally.unknown }),
    outdated: tally.outdated,
    desired,
    message: [messageOf(tally, desired, stopped), unobservedText(state, tally.unobserved)]
      .filter((text) => text !== "")
      .join("; "),
  };
}

const UNOBSERVED_NAMED = 3;

function unobservedText(state: ClusterState, unobserved: readonly Task[]): string {
  if (unobserved.length === 0) return "";
  const named = unobserved
    .slice(0, UNOBSERVED_NAMED)
    .map(({ id, node }) => `${id} on ${(node && state.nodes.get(node)?.name) ?? "?"}`);
  const more = unobserved.length - named.length;
  const who = listInWords(more === 0 ? named : [...named, `${more} more`]);
  return `may still run on nodes that are down: ${who}`;
}

function messageOf(tally: Tally, desired: number, stopped: boolean): string {
  if (stopped) return tally.stopping === 0 ? "stopped" : `stopping: ${tally.stopping} left`;
  const missing = desired - tally.healthy;
  const old = tally.outdated;
  const update = old === 0 ? "" : `${old} of ${desired} not updated yet`;
  if (missing === 0) return [update, tally.trouble].filter((text) => text !== "").join("; ");
  const [ended] = tally.ended;
  if (missing === tally.complete && ended !== undefined)
    return `${tally.ended.length} of ${desired} ${endedText(ended)}`;
  if (missing === tally.complete) return `${missing} of ${desired} complete`;
  if (tally.unknown > 0) return `${tally.unknown} of ${desired} unknown; ${tally.trouble}`;
  const idle = desired - tally.running - tally.complete;
  if (idle > 0) return `${idle} of ${desired} not running; ${tally.trouble}`;
  return `${missing - tally.complete} of ${desired} not healthy; ${tally.trouble}`;
}

/**
 * The limit on config content in one view. It keeps the exported Compose file small enough to be
 * read.
 */
const MAX_CONTENT_CHARACTERS = 100_000;

/** Returns a job with everything that was submitted, except the contents of secrets. */
export function jobSpecView(state: ClusterState, job: Job, timeMs?: Millis): JobSpecView {
  const { spec, stopped } = job;
  const own = spec.services
    .flatMap(({ files }) => files)
    .filter(({ kind, external }) => kind === "config" && !external);
  const configs: { name: string; data: string }[] = [];
  let left = MAX_CONTENT_CHARACTERS;
  for (const name of new Set(own.map((file) => file.name))) {
    const config = state.configs.get(configKey(job.name, name));
    const data = config === undefined ? null : presentData(spec, "config", config);
    if (data === null || data.length > left) continue;
    left -= data.length;
    configs.push({ name, data });
  }
  return { ...jobView(state, job, timeMs), stopped, spec, configs };
}
