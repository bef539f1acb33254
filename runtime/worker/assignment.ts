import { assert } from "../../lib/assert.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { slotName, type TaskId } from "../../state/ids.ts";
import type { NodeRecord } from "../../state/nodes/node-record.ts";
import { hasOneStart } from "../../state/tasks/one-start.ts";
import { withHostname } from "../../state/overlay/hostname.ts";
import { ingressHost, mainPort } from "../../state/overlay/membership.ts";
import { deviceVariables, withDeviceIds } from "./devices.ts";
import { containerPartSchema } from "../../state/schemas/tasks/task.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isLive, isSuccessor, isTerminal, type Task } from "../../state/tasks/task.ts";
import { dueSeeds, laterUsers } from "../../state/tasks/seeds.ts";
import { anonymousName, newMounts, volumeKey } from "../../state/tasks/volume.ts";
import type { Assignment } from "./checkpoint.ts";
import { fillTemplates } from "../../state/tasks/templates.ts";
import { swarmIdentity } from "../../state/tasks/swarm-identity.ts";
import { composeNetworks, withComposeIdentity } from "../../state/jobs/compose-identity.ts";
import { pinnedTo } from "../../state/jobs/other-image.ts";
import { confinementOf } from "../../state/jobs/home.ts";
import { ownerOf } from "../../state/services/owner.ts";
import { isolationOf } from "../../state/data/clones.ts";
import { settingOf } from "../../state/data/protection.ts";
import { mayBeSilent } from "../../state/jobs/overlap.ts";
import { isOutdated } from "../../state/jobs/rollout.ts";

/**
 * Whether the worker needs the assignment of this task. It also needs those of ended tasks, because
 * it keeps their output.
 */
function concernsWorker(task: Task): boolean {
  return task.state !== "lost" && task.state !== "orphaned" && task.state !== "rejected";
}

type Known = Pick<
  ClusterState,
  | "volumes"
  | "jobs"
  | "serviceRecord"
  | "tasksOfSlot"
  | "clones"
  | "takeOvers"
  | "versionsOf"
  | "featureLevel"
>;

/** Builds the assignment of a task, including the ORCH_* variables that its program can read. */
function assignmentOf(task: Task, node: NodeRecord, state: Known): Assignment {
  const { volumes, jobs } = state;
  const { spec } = task;
  const isProcess = spec.image === null;
  const slot = slotName(task.job, task.service, task.slot);
  const ports = task.ports.map(({ container, host }): [string, string] => [
    `ORCH_PORT_${container}`,
    // A process uses the machine's ports directly, while a container has ports of its own.
    String(isProcess ? host : container),
  ]);
  const owner = ownerOf(task.job, spec);
  const [job, takeOver] = [jobs.get(owner), state.takeOvers.get(owner)];
  const record = state.serviceRecord(task.job, task.service);
  const part = containerPartOf(spec);
  const filled = fillTemplates(
    { ...part, options: withDeviceIds(withHostname(task), task), usedVolumes: task.usedVolumes },
    { task, node, state },
  );
  return {
    task: task.id,
    desired: desiredOf(task),
    container: {
      task: task.id,
      swarm: swarmIdentity(task, node.id, state),
      slot,
      job: owner,
      service: task.service,
      ...part,
      ...filled,
      ...composeNetworks(spec, takeOver),
      options: job ? withComposeIdentity(job, task, filled.options, takeOver) : filled.options,
      ...pinnedTo(task.otherImage),
      environment: {
        ...(isProcess ? serviceVariables(job?.spec.services ?? []) : {}),
        ...filled.environment,
        ...deviceVariables(task),
        ...Object.fromEntries(ports),
        ORCH_JOB: owner,
        ORCH_SERVICE: task.service,
        ORCH_SLOT: slot,
        ORCH_TASK: task.id,
        ORCH_NODE: node.id,
        ORCH_NODE_NAME: node.name,
        ORCH_PUBLISH_ADDRESS: isProcess ? node.publishAddress : "0.0.0.0",
      },
      ...(record === undefined
        ? {}
        : { volumesSinceMs: task.volumesSinceMs ?? record.volumesSinceMs }),
      ...usedAnonymous(task, state),
      ...(task.mirrored && { mirrored: task.mirrored }),
      address: task.address ?? undefined,
      newMounts: newMounts(task, (key) => volumes.get(key)),
      ...seedsOf(task, state),
      ports: portsOf(task),
      publishAddress: node.publishAddress,
      ...(task.isCheck && { isCheck: true }),
      ...mountChecksOf(task, state),
    },
    restart: spec.restart,
    leased: spec.partition === "at-most-one",
    isOrdered: spec.dependsOn.length > 0 || spec.oneOff !== undefined || task.released === null,
    released: task.released,
    ...(hasOneStart(task) && { startsOnce: true }),
    ...(task.volumesSinceMs !== undefined && { hadAnonymous: true }),
    ...probeOf(task, state),
    ...deadlineOf(task, state),
    ...(spec.active && { active: spec.active }),
    ...(task.resumptions !== undefined && { resumptions: task.resumptions }),
  };
}

function portsOf({ ports, spec }: Task): Assignment["container"]["ports"] {
  return ports.map((port, i) => {
    if (ingressHost(spec, i) !== null) return { ...port, isIngress: true };
    const address = spec.ports[i]?.address;
    return address === undefined ? port : { ...port, address };
  });
}

/** A node that has no record of a path compares it with this many earlier contents. */
const MAX_EARLIER = 3;

function seedsOf(task: Task, state: Known): Pick<Assignment["container"], "seeds" | "edits"> {
  const { job, spec } = task;
  if (spec.seeds === undefined) return {};
  const seeds = dueSeeds(task, (key) => state.volumes.get(key));
  const due = seeds.length > 0 ? { seeds } : {};
  // A one-off task uses the files as they are.
  if (spec.oneOff !== undefined || state.featureLevel < 5) return due;
  const versions = state.versionsOf(job);
  const sent = versions
    .flatMap(({ services }) => services.find(({ name }) => name === spec.name)?.seeds ?? [])
    .toReversed();
  const edits = spec.seeds.map((seed) => {
    const others = sent.filter((s) => s.path === seed.path && s.fingerprint !== seed.fingerprint);
    const earlier = [...new Set(others.map(({ content }) => content))].slice(0, MAX_EARLIER);
    const later = laterUsers(spec.name, seed, versions);
    return Object.assign({ earlier }, later.length > 0 && { later }, seed);
  });
  return { ...due, edits };
}

/** Without this, the next copy or backup of an empty volume would replace the good ones. */
function usedAnonymous(
  task: Task,
  { volumes, jobs }: Known,
): Pick<Assignment["container"], "usedAnonymous"> {
  if ((task.volumesSinceMs ?? task.anonymous) === undefined || task.isCheck) return {};
  const record = volumes.get(volumeKey(anonymousName(task.job, task.service), task.slot));
  const service = jobs.get(task.job)?.spec.services.find(({ name }) => name === task.service);
  if (!service || !record?.anonymous || !record.isUsed || record.node !== task.node) return {};
  const { targets } = record.anonymous;
  const hasCopies = targets.some(
    (target) => settingOf({ service, mount: undefined, target })?.copies,
  );
  return hasCopies || record.backups?.[0] ? { usedAnonymous: targets } : {};
}

/** A service can get another deadline without new tasks. */
function deadlineOf(task: Task, state: Known): Pick<Assignment, "progressDeadlineMs"> {
  const job = state.jobs.get(task.job);
  const isCurrent = job !== undefined && !isOutdated(job, task);
  const service = isCurrent
    ? job.spec.services.find(({ name }) => name === task.service)
    : undefined;
  const { progressDeadlineMs } = service ?? task.spec;
  return progressDeadlineMs === undefined ? {} : { progressDeadlineMs };
}

/** A task on trial is probed until it has passed, and the task that it replaces once. */
function probeOf(task: Task, state: Known): Pick<Assignment, "probe"> {
  if (isTerminal(task.state) || task.isCheck) return {};
  if (task.trial !== undefined) return { probe: "often" };
  const hasSuccessor =
    task.currentIndex !== undefined &&
    state.tasksOfSlot(task.job, task.service, task.slot).some(isSuccessor);
  if (task.hasTurn === true || hasSuccessor) return { probe: "once" };
  // A deployment waits until a new replica has opened the published ports of the others.
  if (task.ports.length > 0) return { probe: "young" };
  const job = state.jobs.get(task.job);
  return job && task.slot === 1 && isLive(task) && mayBeSilent(job, task.spec)
    ? { probe: "young" }
    : {};
}

/** A process cannot use the name server, so it finds `db` through DB_HOST and DB_PORT. */
function serviceVariables(services: readonly ServiceSpec[]): Readonly<Record<string, string>> {
  const variables: Record<string, string> = {};
  for (const service of services) {
    const address = service.overlay?.address ?? null;
    if (address === null) continue;
    const name = service.name.toUpperCase().replaceAll(/[.-]/g, "_");
    const port = mainPort(service);
    variables[`${name}_HOST`] = address;
    if (port !== null) variables[`${name}_PORT`] = String(port);
  }
  return variables;
}

const CONTAINER_KEYS = containerPartSchema.keyof().options;
type ContainerPart = Pick<ServiceSpec, (typeof CONTAINER_KEYS)[number]>;
type Incomplete = { -readonly [Key in keyof ContainerPart]?: ContainerPart[Key] };

/**
 * Returns only the fields of a service that are needed to create its containers. The schema could
 * do this too, but it would validate them again for every task in the cluster whenever the manager
 * changes.
 */
function containerPartOf(spec: ServiceSpec): ContainerPart {
  const part: Incomplete = {};
  // oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- both sides have this key
  const copy = <Key extends keyof ContainerPart>(key: Key): void => {
    part[key] = spec[key];
  };
  for (const key of CONTAINER_KEYS) copy(key);
  assert(isComplete(part), "a service has all fields of its containers");
  return part;
}

function isComplete(part: Incomplete): part is ContainerPart {
  return CONTAINER_KEYS.every((key) => key in part);
}

function desiredOf(task: Task): "running" | "stopped" {
  return isTerminal(task.state) ? "stopped" : task.desired;
}

export interface AssignmentChange {
  readonly upsert: readonly Assignment[];
  readonly remove: readonly TaskId[];
}

/**
 * For each task, what was last sent in a session: its desired state, whether it was released, its
 * restart condition, its probe and its deadline. All else changes only when it is resumed.
 */
export type SentAssignments = Map<TaskId, string>;

/**
 * Returns how the assignments of a node have changed since the last call, and records this in
 * `lastSent`. Returns null if nothing has changed. If `tasks` are only some of the node's tasks,
 * `among` has the ids of these and of the removed ones.
 */
export function assignmentChange(
  lastSent: SentAssignments,
  node: NodeRecord,
  tasks: readonly Task[],
  state: Known,
  among: Iterable<TaskId> = lastSent.keys(),
): AssignmentChange | null {
  const upsert: Assignment[] = [];
  const current = new Set<TaskId>();
  for (const task of tasks) {
    if (!concernsWorker(task)) continue;
    current.add(task.id);
    const { probe } = probeOf(task, state);
    const { progressDeadlineMs } = deadlineOf(task, state);
    const sent = `${desiredOf(task)} ${task.released} ${task.resumptions} ${task.spec.restart.condition}${probe ? ` ${probe} ${task.currentIndex}` : ""}${progressDeadlineMs ? ` ${progressDeadlineMs}` : ""}`;
    if (lastSent.get(task.id) === sent) continue;
    lastSent.set(task.id, sent);
    upsert.push(assignmentOf(task, node, state));
  }
  const remove = [...among].filter((id) => lastSent.has(id) && !current.has(id));
  for (const id of remove) lastSent.delete(id);
  return upsert.length === 0 && remove.length === 0 ? null : { upsert, remove };
}

/** Returns what the node must check about the task's mounts before each start. */
function mountChecksOf(
  { job, spec }: Task,
  state: Known,
): Pick<Assignment["container"], "confinement" | "isOfClone"> {
  const confinement = confinementOf(state.jobs.get(job), spec);
  const purpose = isolationOf(state, ownerOf(job, spec))?.purpose;
  const isOfClone = state.featureLevel >= 5 && (purpose === "clone" || purpose === "verify");
  return { ...(confinement && { confinement }), ...(isOfClone && { isOfClone }) };
}
