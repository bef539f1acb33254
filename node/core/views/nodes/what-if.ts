import {
  findingsOf,
  type Found,
  newMachine,
  SAFE_VOTERS,
  worstFindingsFirst,
} from "../../../../conditions/what-if.ts";
import type { NodeLossView } from "../../../../contract/what-if.ts";
import { spanInWords } from "../../../../lib/data-words.ts";
import { fault } from "../../../../lib/errors.ts";
import { counted, sentences, someInWords } from "../../../../lib/words.ts";
import { busyNodes } from "../../../../scheduler/busy-nodes.ts";
import {
  type Casualty,
  isAtWork,
  type NodeLoss,
  rehearseLoss,
} from "../../../../scheduler/node-loss.ts";
import { firstWait, isWaiting, waitReason } from "../../../../scheduler/start-order.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { mayHoldLog } from "../../../../state/nodes/role.ts";
import { isReplicaSet, otherReplicas } from "../../../../state/data/disruption.ts";
import type { Job } from "../../../../state/jobs/job.ts";
import { isStep, reachedFrom } from "../../../../state/jobs/steps.ts";
import type { NodeRecord } from "../../../../state/nodes/node-record.ts";
import { isBatch, isGlobal } from "../../../../state/services/slots.ts";
import type { ServiceSpec } from "../../../../state/spec.ts";
import { isFaltering, isUp, type Task } from "../../../../state/tasks/task.ts";
import { ok, type QueryResult, type ViewContext } from "../answer.ts";
import { causeOf, messageText, reasonView } from "../reason.ts";
import { DataAtStake } from "./what-if-data.ts";
import { RoomAdvice, twinMachine } from "./what-if-room.ts";
import { SpareRoom } from "./what-if-spare.ts";
import { freeingLine, tiesInWords } from "../../../../state/data/ties.ts";
import { serviceEdit } from "./what-if-constraints.ts";
import { lostPorts } from "../../../../conditions/ports.ts";
import { exposuresOf } from "../../../../state/ports/exposure.ts";
import { setsOfTask } from "../../../../state/data/mirror-sets.ts";

/** A service that loses tasks. */
interface Hit {
  readonly job: Job;
  readonly service: ServiceSpec;
  readonly casualties: readonly Casualty[];
  /** How many a replica set should have. 0 for other services. */
  readonly replicas: number;
  /** How many of its tasks serve all the time. */
  readonly survivors: number;
  /** Whether it loses all tasks that pass its active check. */
  readonly losesActive: boolean;
}

interface Judging {
  readonly loss: NodeLoss;
  readonly data: DataAtStake;
  readonly room: RoomAdvice;
}

/** Says what would follow if the node died now. The ingress is judged outside the core. */
export function answerWhatIf(
  state: ClusterState,
  node: NodeRecord,
  context: ViewContext,
): QueryResult {
  const { id, name } = node;
  if (node.liveness === "down") {
    const hint = "`orch status` says what has stopped.";
    return { kind: "refused", fault: fault("conflict", `Node ${name} is down already`, hint) };
  }
  const { timeMs, massFailurePercent } = context;
  const busy = busyNodes(state.nodes.values(), (each) => context.usage(each)?.usage ?? null);
  const quorum = lostQuorum(state, node, context.voters);
  const loss =
    quorum === null
      ? rehearseLoss(state, id, timeMs, { busyNodes: busy, massFailurePercent, describe: causeOf })
      : withoutManager(state, node);
  // Services that stop for good have the first claim on the spare room.
  const hits = hitsOf(state, loss.casualties).toSorted(
    (a, b) => Number(staysDown(b)) - Number(staysDown(a)),
  );
  const spare = new SpareRoom(loss.after);
  const data = new DataAtStake(state, loss.after, node, timeMs, spare);
  const room = new RoomAdvice(state, loss.after, node, busy, timeMs, spare);
  const judging = { loss, data, room };
  const ofServices = hits.flatMap((hit) => [
    ...(quorum === null ? fateOf(hit, judging) : fateWithoutManager(hit)),
    ...minorityOf(hit),
    ...preemptionOf(hit, state),
  ]);
  const found = [
    ...(quorum === null ? [] : [quorum]),
    ...ofServices,
    ...closedPorts(state, loss.after, node),
    ...data.losses(),
    ...data.lastCopies(),
  ];
  const view: NodeLossView = {
    node: id,
    name,
    findings: worstFindingsFirst(findingsOf(found)),
    continuing: hits
      .filter((hit) => hit.survivors > 0 && !hit.losesActive && !isBatch(hit.service))
      .filter((hit) => minorityOf(hit).length === 0)
      .map(fullName)
      .toSorted(),
  };
  return ok(view);
}

function closedPorts(state: ClusterState, after: ClusterState, dead: NodeRecord): readonly Found[] {
  const others = [...state.nodes.values()].filter((it) => it !== dead && it.liveness === "ready");
  if (others.every(({ firewall }) => firewall?.barriers[0] === undefined)) return [];
  return [...state.jobs.values()].flatMap((job) =>
    lostPorts(exposuresOf(state, job, [dead]), exposuresOf(after, job, others)),
  );
}

function lostQuorum(
  state: ClusterState,
  dead: NodeRecord,
  voters: ReadonlySet<number>,
): Found | null {
  const others = [...state.nodes.values()].filter((node) => node !== dead);
  const voting = others.filter(({ raftId }) => voters.has(raftId));
  const away = voting.flatMap(({ name, liveness }) => (liveness === "down" ? name : []));
  if (voting.length - away.length > voters.size / 2) return null;
  const cause = sentences(
    `The cluster has ${counted(voters.size, "voter")}, and needs a majority`,
    away.length > 0 ? `Down already: ${someInWords(away)}` : null,
    "Nothing is replaced or changed until it is back, or until `orch cluster recover`",
  );
  const able = 1 + others.filter((node) => mayHoldLog(node) && node.liveness === "ready").length;
  const lacking = Math.max(1, SAFE_VOTERS - able);
  const purpose =
    away.length > 0 ? `Bring back ${someInWords(away)}, or add a machine` : "Have three voters";
  return { code: "quorum-lost", cause, prevention: newMachine(purpose, lacking) };
}

/** No task is replaced, no lease is renewed, and no mirror is dropped. */
function withoutManager(state: ClusterState, node: NodeRecord): NodeLoss {
  const waitsForMirror = (task: Task): boolean =>
    setsOfTask(task).some((id) => state.mirrorSets.get(id)?.mirror?.node === node.id);
  const casualties = [...state.tasks.values()]
    .filter((task) => isAtWork(task))
    .filter(
      (task) =>
        task.node === node.id || task.spec.partition === "at-most-one" || waitsForMirror(task),
    )
    .map((task) => ({ task, preemptedBy: null, waitMs: null }));
  return { after: state, casualties, isCut: false };
}

function hitsOf(state: ClusterState, all: readonly Casualty[]): readonly Hit[] {
  const ended = new Set(all.map(({ task }) => task));
  const groups = Map.groupBy(all, ({ task }) => `${task.job}.${task.service}`);
  return [...groups.values()].flatMap((casualties) => {
    const task = casualties[0]?.task;
    const job = task && state.jobs.get(task.job);
    const service = job?.spec.services.find(({ name }) => name === task?.service);
    if (job === undefined || service === undefined || service.oneOff !== undefined) return [];
    const slots = [...(state.slotsOfJob(job.name).get(service.name)?.values() ?? [])];
    const serves = (each: Task): boolean =>
      isUp(each) && !ended.has(each) && !(isReplicaSet(service) && isFaltering(each));
    const serving = slots.flatMap((tasks) => tasks.find(serves) ?? []);
    const losesActive =
      casualties.some((each) => each.task.isActive) && !serving.some(({ isActive }) => isActive);
    const replicas = isReplicaSet(service) ? otherReplicas(state, job, service, -1).length : 0;
    return { job, service, casualties, replicas, survivors: serving.length, losesActive };
  });
}

function staysDown({ survivors, casualties }: Hit): boolean {
  return survivors === 0 && casualties.every(({ waitMs }) => waitMs === null);
}

function fullName({ job, service }: Pick<Hit, "job" | "service">): string {
  return `${job.name}.${service.name}`;
}

/** The parts of a finding about a service that stops. */
function outage({ job, service }: Hit): Pick<Found, "services" | "dependents"> {
  const dependents = job.spec.services
    .filter((other) => !isBatch(other) && !job.stopped.includes(other.name))
    .filter((other) => reachedFrom(job.spec, other, needs).has(service.name))
    .filter((other) => !isStep(job.spec, other.name))
    .map((other) => fullName({ job, service: other }));
  return { services: [fullName({ job, service })], dependents };
}

function needs({ dependsOn }: ServiceSpec): readonly string[] {
  return dependsOn.map(({ service }) => service);
}

function fateWithoutManager(hit: Hit): readonly Found[] {
  const { service, survivors } = hit;
  const cause =
    service.partition === "at-most-one"
      ? "Without a quorum, `at-most-one` tasks stop on all nodes"
      : hit.casualties.some(({ task }) => task.mirrored)
        ? "Without a quorum, no mirror takes over, and writes wait for a lost mirror"
        : "Without a quorum, no task is replaced";
  if (isBatch(service)) return [{ code: "work-stops", cause, services: [fullName(hit)] }];
  if (survivors === 0) return [{ code: "service-stops", cause, ...outage(hit) }];
  if (hit.losesActive) {
    const stuck = "Without a quorum, its name keeps leading to the dead replica";
    return [{ code: "service-stops", cause: stuck, ...outage(hit) }];
  }
  return isGlobal(service) ? [] : [{ code: "replicas-missing", cause, services: [fullName(hit)] }];
}

function fateOf(hit: Hit, judging: Judging): readonly Found[] {
  const { service, casualties, survivors } = hit;
  const services = [fullName(hit)];
  const [first] = casualties
    .filter(({ waitMs }) => waitMs !== null)
    .toSorted((a, b) => (a.waitMs ?? 0) - (b.waitMs ?? 0));
  // The slot of a global service goes with its node.
  const isNeeded = ({ preemptedBy }: Casualty): boolean =>
    !isGlobal(service) || preemptedBy !== null || (survivors === 0 && !isBatch(service));
  const empty = casualties.filter((each) => each.waitMs === null && isNeeded(each));
  const found = survivors === 0 && first && !isBatch(service) ? [pauseOf(hit, first, judging)] : [];
  if (survivors > 0 && hit.losesActive) {
    const cause = "The active replica is on this machine. The program itself must choose another";
    found.push({ code: "service-fails-over", cause, ...outage(hit) });
  }
  if (empty.length === 0) return found;
  if (judging.loss.isCut) {
    const cause = "There are too many tasks to work out whether they all find room";
    return [...found, { code: "undecided", cause, services }];
  }
  const obstacle = obstacleOf(hit, empty, judging);
  if (isBatch(service)) return [{ code: "work-stops", services, ...obstacle }];
  if (survivors === 0 && first === undefined)
    return [{ code: "service-stops", ...outage(hit), ...obstacle }];
  const cause = sentences(`${counted(empty.length, "task")} cannot be replaced`, obstacle.cause);
  return [...found, { code: "replicas-missing", services, ...obstacle, cause }];
}

function pauseOf(hit: Hit, { task, waitMs }: Casualty, { data, room }: Judging): Found {
  const after = waitMs ? `after ${spanInWords(waitMs + 999)}` : "at once";
  const mirror = data.mirrorOf(task);
  if (mirror !== undefined) {
    const cause = `Its mirror on ${mirror.name} takes over with every confirmed write, and a new task starts there ${after}`;
    return { code: "service-pauses", cause, waitMs, ...outage(hit) };
  }
  if (data.holds(task)) {
    const cause = `The recovery from a copy begins ${after}`;
    return { code: "service-recovers", cause, waitMs, ...outage(hit) };
  }
  const cause = `No other replica serves. A new task starts elsewhere ${after}`;
  const prevention = room.forSecondNode(hit.job, hit.service);
  return { code: "service-pauses", cause, waitMs, prevention, ...outage(hit) };
}

/** Why slots stay empty, and what would prevent that. */
function obstacleOf(
  { job, service }: Hit,
  empty: readonly Casualty[],
  { loss: { after }, data, room }: Judging,
): Pick<Found, "cause" | "reason" | "prevention"> {
  const tasks = empty.map(({ task }) => task);
  const next = tasks.flatMap(({ slot }) =>
    after.tasksOfSlot(job.name, service.name, slot).slice(-1),
  );
  const wait = next.some(isWaiting) ? firstWait(after, job, service) : null;
  const message = wait ? waitReason(wait) : next.find((task) => task.state === "pending")?.message;
  const reason = message === undefined ? null : reasonView(message, after);
  const tied = tasks.find((task) => data.holds(task));
  const ofData = tied && data.obstacleFor(tied);
  if (ofData !== undefined) return { reason, ...ofData };
  if (reason?.code === "tied") {
    const edits = [serviceEdit(job, service, freeingLine(reason.ties))];
    const prevention = { purpose: "If any machine will do, free it", edits, arguments: null };
    const cause = `It is tied to this machine by ${tiesInWords(reason.ties)}`;
    return { cause, reason, prevention };
  }
  if (message === undefined && isGlobal(service))
    return {
      cause: "No other node runs this global service",
      prevention: room.forRoom(job, service, []),
    };
  if (message === undefined) return { cause: "Work without retries is not started again" };
  const slots = tasks.map(({ slot }) => slot);
  const prevention = reason?.code === "no-node-fits" ? room.forRoom(job, service, slots) : null;
  const text = messageText(message, after);
  const cause = reason?.code === "no-node-fits" ? text : `The next task does not start: ${text}`;
  return { cause, reason, prevention };
}

/** orch does not know how many replicas the program needs, but most need a majority. */
function minorityOf(hit: Hit): readonly Found[] {
  const { survivors, replicas } = hit;
  if (replicas < SAFE_VOTERS || survivors === 0 || survivors > replicas / 2) return [];
  const cause = `It keeps ${survivors} of ${replicas} replicas, and may need a majority`;
  return [{ code: "undecided", cause, ...outage(hit) }];
}

function preemptionOf(hit: Hit, state: ClusterState): readonly Found[] {
  const slots = hit.casualties.flatMap(({ preemptedBy }) => preemptedBy ?? []);
  if (slots.length === 0) return [];
  const cause = `A higher priority gives its room to ${someInWords([...new Set(slots)])}`;
  return [{ code: "preempted", cause, services: [fullName(hit)], prevention: twinMachine(state) }];
}
