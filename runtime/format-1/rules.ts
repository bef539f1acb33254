import { isDeepStrictEqual as same } from "node:util";
import type { CommandOf, Envelope, Job, Node, Service } from "./shapes.ts";
import type { OldState } from "./state.ts";
import { applyPlan, applyReports, type Change, portKey, reinstate } from "./task-rules.ts";
import { stop, update } from "./task-rules.ts";

/*
 * What an entry of format 1 does to the state. Users were told the outcomes of these rules, so
 * today's rules must not replace them. A refused command changes nothing.
 */

const MAX_KEYS = 30_000;
const FLAP_RESET_MS = 600_000;
const MAX_SERVICE_CHARACTERS = 32 * 1024;
const MAX_CONFIGS = 10_000;
const MAX_CONFIG_BYTES = 500 * 1024;
const MAX_CONFIGS_BYTES = 64 * 1024 * 1024;
const NAME = /^[a-z0-9][a-z0-9_-]{0,62}$/;

export function applyEntry(state: OldState, index: number, envelope: Envelope): void {
  const { cluster, keys } = state;
  const { key, since, timeMs } = envelope;
  cluster.lastIndex = index;
  if (key !== null && keys.has(key)) return;
  if (since !== null && since < cluster.forgottenIndex) return;
  dispatch({ state, index, timeMs }, envelope);
  if (key !== null) keys.set(key, index);
  if (keys.size <= MAX_KEYS) return;
  const [oldest = ["", index]] = keys;
  keys.delete(oldest[0]);
  cluster.forgottenIndex = oldest[1];
}

function dispatch(change: Change, { command, since }: Envelope): void {
  const { cluster, nodes, tasks } = change.state;
  switch (command.kind) {
    case "cluster-init":
      if (cluster.clusterId !== "") return;
      cluster.featureLevel = command.featureLevel;
      return identify(change, command);
    case "cluster-recover":
      return recover(change, command);
    case "join-secret-put":
      if (command.joinSecret !== cluster.joinSecret) identify(change, { ...cluster, ...command });
      return;
    case "feature-level":
      if ([...nodes.values()].every(({ featureLevel }) => featureLevel >= command.level))
        cluster.featureLevel = Math.max(cluster.featureLevel, command.level);
      return;
    case "brake-release":
      return releaseBrake(change);
    case "node-admit":
      return admit(change, command, since);
    case "node-facts":
      return putFacts(change, command);
    case "node-liveness":
      return putLiveness(change, command);
    case "node-leave":
      return leave(change, command);
    case "node-remove": {
      const node = nodes.get(command.node);
      if (node && (command.force || node.liveness === "down" || node.leaving)) remove(change, node);
      return;
    }
    case "job-put":
      return putJob(change, command);
    case "job-restore":
      return restoreJob(change, command);
    case "job-stop":
      return stopJob(change, command);
    case "task-stop":
      return stop(change, tasks.get(command.task), "stopped by a user");
    case "config-put":
    case "config-restore":
      return putConfig(change, command);
    case "config-remove":
      return removeConfig(change, command);
    case "plan":
      return applyPlan(change, command);
    case "task-reports":
      return applyReports(change, command);
  }
}

function identify(
  { state, index }: Change,
  { clusterId, joinSecret }: { readonly clusterId: string; readonly joinSecret: string },
): void {
  Object.assign(state.cluster, { clusterId, joinSecret, membersIndex: index });
}

function recover(change: Change, command: CommandOf<"cluster-recover">): void {
  const node = change.state.nodes.get(command.node);
  if (node === undefined) return;
  identify(change, command);
  for (const other of change.state.nodes.values()) if (other !== node) remove(change, other);
  if (node.leaving) putNode(change, { ...node, leaving: false });
}

function releaseBrake({ state: { cluster, nodes }, index }: Change): void {
  const isHeld = ({ mayWork, leaving, liveness, livenessIndex }: Node): boolean =>
    mayWork && !leaving && liveness === "down" && livenessIndex > cluster.brakeReleasedIndex;
  if ([...nodes.values()].some(isHeld)) cluster.brakeReleasedIndex = index;
}

function putNode({ state, index }: Change, node: Node): void {
  state.nodes.set(node.id, { ...node, modifiedIndex: index });
  state.cluster.membersIndex = index;
}

function uniqueName({ nodes }: OldState, id: string, wanted: string): string {
  const taken = new Set([...nodes.values()].map((node) => (node.id === id ? null : node.name)));
  let name = wanted;
  for (let n = 2; taken.has(name); n++) name = `${wanted}-${n}`;
  return name;
}

function admit(change: Change, command: CommandOf<"node-admit">, since: number | null): void {
  const { state, index, timeMs } = change;
  const { node: id, facts } = command;
  const old = state.nodes.get(id);
  if (facts.featureLevel < state.cluster.featureLevel) return;
  if (old !== undefined && since !== null && since < old.admittedIndex) return;
  if (old !== undefined) state.retiredRaftIds.add(old.raftId);
  state.cluster.lastRaftId += 1;
  putNode(change, {
    ...facts,
    name: uniqueName(state, id, facts.name),
    id,
    raftId: state.cluster.lastRaftId,
    liveness: "ready",
    livenessAtMs: timeMs,
    livenessIndex: index,
    downs: old?.downs ?? 0,
    leaving: false,
    joinedAtMs: old?.joinedAtMs ?? timeMs,
    admittedIndex: index,
    modifiedIndex: index,
  });
}

function putFacts(change: Change, { node: id, facts }: CommandOf<"node-facts">): void {
  const { state } = change;
  const old = state.nodes.get(id);
  if (old === undefined || facts.featureLevel < state.cluster.featureLevel) return;
  const next = { ...old, ...facts, name: uniqueName(state, id, facts.name) };
  if (!same(old, next)) putNode(change, next);
}

function putLiveness(change: Change, command: CommandOf<"node-liveness">): void {
  const { state, index, timeMs } = change;
  const { liveness } = command;
  const old = state.nodes.get(command.node);
  if (old === undefined || old.liveness === liveness) return;
  const isAgain = timeMs - old.livenessAtMs < FLAP_RESET_MS;
  const downs = liveness === "ready" ? old.downs : isAgain ? old.downs + 1 : 1;
  putNode(change, { ...old, liveness, livenessAtMs: timeMs, livenessIndex: index, downs });
  if (liveness === "ready") {
    for (const task of command.claims) reinstate(change, old, task);
    return;
  }
  for (const task of state.liveOn(old.id)) {
    const stopping = task.desired === "stopped" ? " before it had confirmed the stop" : "";
    const message = `its node ${old.name} went down${stopping}`;
    update(change, task, { state: "lost", healthy: null, message, finishedAtMs: timeMs });
  }
}

function leave(change: Change, { node: id }: CommandOf<"node-leave">): void {
  const { state } = change;
  const old = state.nodes.get(id);
  const keepsLog = (node: Node): boolean =>
    node.id !== id && node.mayVote && !node.leaving && node.liveness === "ready";
  if (old === undefined || old.leaving || ![...state.nodes.values()].some(keepsLog)) return;
  putNode(change, { ...old, leaving: true });
  for (const task of state.liveOn(id))
    stop(change, task, `its node ${old.name} leaves the cluster`);
}

function remove(change: Change, { id, name, raftId }: Node): void {
  const { state, index, timeMs } = change;
  state.nodes.delete(id);
  state.retiredRaftIds.add(raftId);
  state.cluster.membersIndex = index;
  const message = `its node ${name} was removed`;
  for (const task of state.liveOn(id))
    update(change, task, { state: "orphaned", healthy: null, message, finishedAtMs: timeMs });
}

/** The API has checked everything else before a job entered the log. */
function isAccepted(service: Service): boolean {
  const ports = service.ports.filter(({ host }) => host !== null).map(portKey);
  return (
    JSON.stringify(service).length <= MAX_SERVICE_CHARACTERS && new Set(ports).size === ports.length
  );
}

function storeJob(
  { state, index, timeMs }: Change,
  job: Omit<Job, "createdAtMs" | "updatedAtMs" | "modifiedIndex">,
): void {
  const createdAtMs = state.jobs.get(job.name)?.createdAtMs ?? timeMs;
  state.jobs.set(job.name, { ...job, createdAtMs, updatedAtMs: timeMs, modifiedIndex: index });
}

function putJob(change: Change, { spec, ifVersion }: CommandOf<"job-put">): void {
  const old = change.state.jobs.get(spec.name);
  const version = (old?.version ?? 0) + 1;
  if (!spec.services.every(isAccepted) || (ifVersion ?? version - 1) !== version - 1) return;
  if (old?.stopped.length === 0 && same(old.services, spec.services)) return;
  const versionOf = (service: Service): number => {
    const before = old?.services.find(({ name }) => name === service.name);
    if (old === undefined || old.stopped.includes(service.name)) return version;
    const isSame = same({ ...before, replicas: service.replicas }, service);
    return isSame ? (old.serviceVersions[service.name] ?? version) : version;
  };
  const serviceVersions = Object.fromEntries(
    spec.services.map((one) => [one.name, versionOf(one)]),
  );
  storeJob(change, { ...spec, version, stopped: [], serviceVersions });
}

function restoreJob(change: Change, { spec, stopped, version }: CommandOf<"job-restore">): void {
  const names = spec.services.map(({ name }) => name);
  if (!spec.services.every(isAccepted) || change.state.jobs.has(spec.name)) return;
  if (!isVersion(version) || stopped.some((name) => !names.includes(name))) return;
  storeJob(change, {
    ...spec,
    version,
    stopped: names.filter((name) => stopped.includes(name)),
    serviceVersions: Object.fromEntries(names.map((name) => [name, version])),
  });
}

function isVersion(version: number): boolean {
  return Number.isSafeInteger(version) && version >= 1;
}

function stopJob(change: Change, { job: name, service }: CommandOf<"job-stop">): void {
  const job = change.state.jobs.get(name);
  if (job === undefined) return;
  const isMeant = (each: string): boolean => (service ?? each) === each;
  const stopped = job.services
    .map((each) => each.name)
    .filter((each) => isMeant(each) || job.stopped.includes(each));
  if (stopped.length === job.stopped.length) return;
  storeJob(change, { ...job, stopped });
  const message = `its ${service === null ? "job" : "service"} was stopped`;
  for (const task of change.state.tasks.values())
    if (task.job === name && isMeant(task.service)) stop(change, task, message);
}

function bytesOf({ data }: { readonly data: string }): number {
  return Math.floor((data.length * 3) / 4);
}

function putConfig(change: Change, command: CommandOf<"config-put" | "config-restore">): void {
  const { configs, cluster } = change.state;
  const { name, data } = command;
  const old = configs.get(name);
  if (!NAME.test(name) || bytesOf(command) > MAX_CONFIG_BYTES) return;
  if (data.length % 4 === 1 || !/^[\w-]*$/.test(data)) return;
  let bytes = bytesOf(command);
  for (const other of configs.values()) if (other !== old) bytes += bytesOf(other);
  if (bytes > MAX_CONFIGS_BYTES || (old === undefined && configs.size >= MAX_CONFIGS)) return;
  let version = (old?.version ?? cluster.configFloor) + 1;
  if (command.kind === "config-restore") {
    if (old !== undefined || !isVersion(command.version)) return;
    version = Math.max(version, command.version);
  } else if (command.ifVersion !== null && command.ifVersion !== (old?.version ?? 0)) return;
  const { timeMs, index } = change;
  const times = { createdAtMs: old?.createdAtMs ?? timeMs, updatedAtMs: timeMs };
  configs.set(name, { name, version, data, ...times, modifiedIndex: index });
}

function removeConfig({ state }: Change, { name, ifVersion }: CommandOf<"config-remove">): void {
  const version = state.configs.get(name)?.version;
  if (version === undefined || (ifVersion ?? version) !== version) return;
  state.configs.delete(name);
  state.cluster.configFloor = Math.max(state.cluster.configFloor, version);
}
