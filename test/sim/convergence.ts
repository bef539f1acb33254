import { openDeployment } from "./deployments.ts";
import { isJoint } from "../../consensus/membership.ts";
import { present } from "../../lib/assert.ts";
import { membersOf } from "../../node/core/membership/connection-plan.ts";
import type { Member } from "../../node/core/message.ts";
import type { Replica } from "../../node/core/replica.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { type NodeId, slotName } from "../../state/ids.ts";
import { openRuns } from "../../state/services/timetable.ts";
import { lacksGpu } from "./devices.ts";
import { slotsToFill, unfinishedWork } from "./kinds.ts";
import { needlessWait } from "./release-check.ts";
import { type Job, retryVersion } from "../../state/jobs/job.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isLive, isUp, type Task } from "../../state/tasks/task.ts";
import type { SimHost } from "./host.ts";
import { PRIMARY_SLOT, primariesOf } from "../../state/schemas/services/sidecar.ts";
import { isReplicaSet } from "../../state/data/disruption.ts";
import { isOutdated, isStartedBy, openRollout } from "../../state/jobs/rollout.ts";

/** Says why a cluster has not converged after all faults ended; null if it has converged. */
export function convergence(hosts: ReadonlyMap<NodeId, SimHost>): string | null {
  const { state: newest } = newestReplica(hosts);
  // A node that was removed while it was down or cut off does not know that. Ignore what it does.
  const isMember = ({ disk }: SimHost): boolean => {
    const { identity } = disk.durable;
    return identity === null || !newest.isRetired(identity.raftId);
  };
  const all = [...hosts.values()].filter(isMember);
  const down = all.find(({ node }) => node === null);
  if (down !== undefined) return `${down.id} is not up`;
  const harmed = all.find(({ hasEngine, link }) => !hasEngine || link.lies.length > 0);
  if (harmed !== undefined) return `the engine of ${harmed.id} is still in trouble`;
  const managers = all.filter(({ node }) => node?.isManager === true);
  const [manager] = managers;
  if (manager?.node === undefined || manager.node === null || managers.length !== 1) {
    return `${managers.length} managers`;
  }
  const { replica } = manager.node;
  const { state, raft } = replica;
  if (state.nodes.size !== all.length) {
    return `${state.nodes.size} of ${all.length} nodes are members`;
  }
  const notReady = [...state.nodes.values()].find(({ liveness }) => liveness !== "ready");
  if (notReady !== undefined) return `${notReady.id} is ${notReady.liveness}`;
  const closed = [...state.nodes.values()].find(({ availability }) => availability !== undefined);
  if (closed !== undefined) return `${closed.id} is still ${closed.availability}`;
  const leaver = [...state.nodes.values()].find(({ leaving }) => leaving);
  if (leaver !== undefined && state.allocated(leaver.id).tasks > 0)
    return `${leaver.id} is leaving, but still has tasks`;
  const unsaid = all.find(
    ({ id, facts }) => state.nodes.get(id)?.publishAddress !== facts.publishAddress,
  );
  if (unsaid !== undefined) return `the cluster has outdated facts about ${unsaid.id}`;
  if (isJoint(replica.membership)) return "the configuration is still joint";
  const { voters } = replica.membership;
  const target = wantedVoters(all.length);
  if (voters.length !== target) return `${voters.length} of ${target} voters`;
  for (const { id, node } of all) {
    if (node === null || !node.holdsLog) continue;
    if (node.replica.raft.appliedIndex !== raft.appliedIndex) {
      return `${id} has applied ${node.replica.raft.appliedIndex} of ${raft.appliedIndex}`;
    }
    if (node.replica.state.hash() !== state.hash()) return `${id} has a different state`;
  }
  const members = listOf(membersOf(state, replica.membership));
  const misled = all.find(({ node }) => listOf(node?.memberList.members ?? []) !== members);
  if (misled !== undefined) return `the member list of ${misled.id} differs from the log`;
  const [difference = null] = all.flatMap(({ overlay }) => overlay?.difference(state) ?? []);
  return containers(all, manager) ?? difference;
}

function listOf(members: readonly Member[]): string {
  return JSON.stringify(members.toSorted((a, b) => a.raftId - b.raftId));
}

/**
 * How many voters a cluster should have: five tolerate two failures, and three tolerate one. This
 * repeats the autopilot's rule, so that the check does not depend on the code that it checks.
 */
function wantedVoters(nodes: number): number {
  if (nodes < 3) return 1;
  return nodes < 7 ? 3 : 5;
}

/** The replica that has applied the most entries. */
function newestReplica(hosts: ReadonlyMap<NodeId, SimHost>): Replica {
  const replicas = [...hosts.values()].flatMap(({ node }) => (node === null ? [] : [node.replica]));
  const [newest] = replicas.toSorted((a, b) => b.raft.appliedIndex - a.raft.appliedIndex);
  return present(newest, "a healed cluster has a node that runs");
}

/**
 * Whether the slot must wait, because the node with its data was removed, or because each node has
 * the data of another replica.
 */
function lacksData({ message }: Task): boolean {
  if (typeof message === "string") return false;
  if (message.code === "data-elsewhere") return message.exclusion === null;
  if (message.code !== "no-node-fits") return false;
  return message.excluded.some(({ filter }) => filter === "other-replica");
}

/**
 * Whether the simulator has ended the task as often as its restart policy allows, so that `failed`
 * is correct. An engine in trouble kills its containers, and may forget them.
 */
function hasGivenUp({ state, exitCode, attempts, spec }: Task): boolean {
  if (state !== "failed") return false;
  const isKilled = exitCode === 137 || exitCode === null;
  return exitCode === 1 || (isKilled && attempts > (spec.restart.maxAttempts ?? Infinity));
}

/** Whether the tasks of this spec never start, or end again and again. */
function cannotLast({ image, command, health }: ServiceSpec): boolean {
  return image === "missing" || command?.[0] === "exit" || health?.test?.[1] === "fail";
}

/** Whether the task waits for a service that is never healthy, or whose update is paused. */
function waitsInVain({ released, spec }: Task, job: Job): boolean {
  if (released !== null) return false;
  return spec.dependsOn.some(({ service: name }) => {
    const service = job.spec.services.find((candidate) => candidate.name === name);
    const isPaused = openRollout(job, name)?.state === "paused";
    return isPaused || service?.health?.test?.join(" ") === "CMD fail";
  });
}

/** The steps that the task waits for, unless a task of its version is known to have run. */
export function awaitedSteps(state: ClusterState, job: Job, task: Task): readonly Task[] {
  if (task.released !== null) return [];
  const hasRun = state
    .tasksOfJob(job.name)
    .some(
      (each) =>
        each.service === task.service && each.startedAtMs !== null && !isOutdated(job, each),
    );
  if (hasRun) return [];
  return task.spec.dependsOn.flatMap(({ service, condition }) =>
    condition === "completed" ? state.tasksOfSlot(job.name, service, 1).slice(-1) : [],
  );
}

/** Whether the task waits for a failed step that need not run again. */
function lacksStep(state: ClusterState, job: Job, task: Task): boolean {
  return awaitedSteps(state, job, task).some(
    (step) =>
      step.state === "failed" &&
      step.mustRestart !== true &&
      step.version >= retryVersion(job, step.service),
  );
}

/** Whether the slot's task stays down, and so keeps an old task that serves from stopping first. */
function holdsOthers(state: ClusterState, job: Job, service: ServiceSpec, task: Task): boolean {
  if (!cannotLast(task.spec) || !cannotLast(service) || isUp(task)) return false;
  const rollout = openRollout(job, service.name);
  // A running old task gets its turn, and one that the rollout has started fails it at once.
  const isJudged =
    (isOutdated(job, task) && task.state === "running") || isStartedBy(rollout, job, task);
  if (rollout?.failedSlots.includes(task.slot) ? !isReplicaSet(service) : isJudged) return false;
  return state
    .tasksOfJob(job.name)
    .some((each) => each.service === service.name && isOutdated(job, each) && isUp(each));
}

/** The end of a complaint about a rollout that may take until the default progress deadline. */
export const SLOW_ROLLOUT = "still runs, with the default deadline";

/** Whether a rollout waits for a user. */
export function mayStillRoll(state: ClusterState, job: Job, service: ServiceSpec): boolean {
  const mayBeHeld = isReplicaSet(service);
  const isBlocked = slotsToFill(state, job, service).some((slot) => {
    const tasks = state.tasksOfSlot(job.name, service.name, slot);
    return tasks
      .filter((task) => isLive(task) || task === tasks.at(-1))
      .some(
        (task) =>
          waitsInVain(task, job) ||
          (mayBeHeld && lacksData(task)) ||
          (mayBeHeld && task === tasks.at(-1) && holdsOthers(state, job, service, task)),
      );
  });
  const lacksDependency = service.dependsOn.some(({ service: name }) => {
    const task = state.tasksOfSlot(job.name, name, 1).at(-1);
    // A running rollout of that service needs an excuse of its own.
    const isAhead = openRollout(job, name)?.state === "running";
    return isAhead || job.stopped.includes(name) || (task !== undefined && hasGivenUp(task));
  });
  return isBlocked || lacksDependency;
}

/**
 * Checks that every wanted slot runs exactly once, on the node that the state names, and that
 * nothing else runs.
 */
function containers(all: readonly SimHost[], manager: SimHost): string | null {
  const state = manager.node?.replica.state;
  if (state === undefined) return "no manager";
  const running = new Map<string, string[]>();
  for (const host of all) {
    const forgotten = [...host.machine.containers.keys()].find((id) => !state.tasks.has(id));
    if (forgotten !== undefined) return `${host.id} has a container of ${forgotten}, which is gone`;
    for (const id of host.engine?.running() ?? []) {
      const task = state.tasks.get(id);
      if (task === undefined || task.node !== host.id)
        return `${host.id} runs ${id}, which is not assigned to it`;
      const slot = slotName(task.job, task.service, task.slot);
      const away = primariesOf(task.spec.options).find(
        (name) => state.tasksOfSlot(task.job, name, PRIMARY_SLOT).at(-1)?.node !== host.id,
      );
      if (away !== undefined) return `${slot} runs on ${host.id}, but its primary ${away} does not`;
      if (
        openRuns(state.timetable(task.job, task.service)).some(({ number }) => number === task.run)
      )
        continue;
      running.set(slot, [...(running.get(slot) ?? []), id]);
    }
  }
  for (const job of state.jobs.values()) {
    if (job.removing) return `${job.name} is still being removed`;
    const wait = needlessWait(state, job) ?? openDeployment(state, job);
    if (wait !== null) return wait;
    for (const service of job.spec.services) {
      const fails = cannotLast(service);
      const rollout = openRollout(job, service.name);
      const isRolling = rollout?.state === "running";
      if (isRolling && !job.stopped.includes(service.name) && !mayStillRoll(state, job, service))
        return `the rollout of ${job.name}.${service.name} ${service.progressDeadlineMs === undefined ? SLOW_ROLLOUT : "still runs"}`;
      for (const slot of slotsToFill(state, job, service)) {
        const name = slotName(job.name, service.name, slot);
        const count = running.get(name)?.length ?? 0;
        const newest = state.tasksOfSlot(job.name, service.name, slot).at(-1);
        if (newest !== undefined && hasGivenUp(newest)) continue;
        if (newest !== undefined && (lacksData(newest) || waitsInVain(newest, job))) continue;
        if (newest !== undefined && lacksStep(state, job, newest)) continue;
        if (lacksGpu(state, newest)) continue;
        const oldFails = rollout?.state === "paused" && newest && cannotLast(newest.spec);
        if (count !== 1 && !fails && !oldFails) return `${name} runs ${count} times`;
        if (count > 1) return `${name} runs ${count} times`;
        running.delete(name);
      }
    }
  }
  const [extra] = running.keys();
  return extra === undefined ? unfinishedWork(state) : `${extra} runs, but should not`;
}
