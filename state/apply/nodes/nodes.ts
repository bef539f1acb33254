import { describeOomKill } from "../../nodes/oom-kill.ts";
import { assert } from "../../../lib/assert.ts";
import { type Fault, fault } from "../../../lib/errors.ts";
import { listInWords } from "../../../lib/words.ts";
import type { CommandOf } from "../../command.ts";
import { same } from "../../equal.ts";
import {
  edited,
  EMPTYING_MS,
  removalMark,
  userSettings,
  withoutDeadline,
} from "../../tasks/maintenance.ts";
import { describePressure, type NodeFacts, type NodeRecord } from "../../nodes/node-record.ts";
import { CHANGED, type Outcome, refused, UNCHANGED } from "../../outcome.ts";
import { whyNoOverlay } from "../../overlay/membership.ts";
import {
  asWorker,
  credited,
  hasOtherKeeper,
  isWorker,
  roleFields,
  workerFacts,
} from "../../nodes/role.ts";
import { inheritance } from "../../nodes/reinstall.ts";
import { nodeFactsSchema, nodeRecordSchema } from "../../schemas/nodes/node.ts";
import { slotOfNode } from "../../services/slots.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { isTerminal, type Task } from "../../tasks/task.ts";
import { withSubnet } from "../overlay/addresses.ts";
import { knownVolumes } from "../data/found-volumes.ts";
import { stopTask } from "../stop-task.ts";
import { naming, rename } from "./names.ts";
import { awaitOutcome, isIrreplaceable } from "../tasks/one-start.ts";
import { reinstate } from "../tasks/reinstate.ts";
import { noteTwoWriters } from "../data/two-writers.ts";
import { adoptData, releaseEngineId, updateData } from "../data/volumes.ts";
import { withoutCode } from "../../tasks/report-code.ts";
import { withActivity } from "../../tasks/active.ts";
import { describeBoot, shutdownFields } from "./shutdowns.ts";
import { noSuchNode } from "../missing-node.ts";
import { predates } from "../../replay-rules.ts";
import { dropAdmittedPorts } from "../overlay/kept-ports.ts";

/**
 * Admits a new member, or a member that lost its log and needs a new raft id. A new member that
 * replaces a node gets its name and what users have set for it, but nothing else.
 */
export function applyAdmit(
  tables: Tables,
  command: CommandOf<"node-admit">,
  change: Change,
): Outcome {
  const old = tables.nodes.rows.get(command.node);
  const said = bareFacts(tables, command.facts);
  const isConfined = old === undefined ? command.role === "worker" : isWorker(old);
  const facts = isConfined ? workerFacts(old, said) : said;
  if (command.joinSecret !== tables.cluster.joinSecret) return refused(secretFault());
  const problem = checkFacts(tables, facts);
  if (problem !== null) return refused(problem);
  if (command.role === "worker" && old !== undefined && !isConfined) return refused(roleFault(old));
  // This admission request is out of date. Perhaps an earlier process of the same node sent it.
  // Applying it would invalidate the raft id that the node has received since.
  if (old !== undefined && change.since !== null && change.since < old.admittedIndex) {
    return refused(staleAdmissionFault(old));
  }
  // Otherwise a hostile node could join again and again, and so would never be removed.
  if (old?.leaving === true && old.removing) return refused(removalFault(old));
  const replaced = old === undefined && !isConfined ? replacedNode(tables, command) : undefined;
  if (replaced !== undefined) removeNode(tables, replaced, change);
  const earlier = replaced === undefined ? old : inheritance(replaced, facts);
  const node: NodeRecord = {
    ...withSubnet(tables, old, isConfined ? withOwnKey(tables, old, facts) : facts),
    ...knownVolumes(old, facts, change),
    ...userSettings(earlier?.leaving === true ? withoutDeadline(earlier) : earlier, facts),
    // The node may join again while its engine is away. It is still the same engine.
    engineId: facts.engineId ?? old?.engineId ?? null,
    ...naming(tables, command.node, earlier, facts.name),
    ...(command.guessed === undefined ? {} : { guessed: command.guessed }),
    id: command.node,
    raftId: tables.nextRaftId(),
    ...(old === undefined ? {} : { firstRaftId: slotOfNode(old), ...roleFields(old) }),
    ...(old === undefined && isConfined && asWorker(facts)),
    ...since("ready", change),
    downs: old?.downs ?? 0,
    leaving: false,
    removing: false,
    ...engineLoss(old, facts, change),
    joinedAtMs: old?.joinedAtMs ?? change.timeMs,
    admittedIndex: change.index,
    modifiedIndex: change.index,
  };
  const message =
    old === undefined ? "joined" : `joined again under a new raft id (it was ${old.raftId})`;
  const place = replaced === undefined ? "" : " in place of the node that its machine was before";
  tables.putNode(node, change, `${node.name} ${message}${place}`);
  // The node no longer knows which tasks it has started.
  for (const task of tables.tasks.ofNode(node.id).filter((each) => isIrreplaceable(tables, each)))
    endUnobserved(tables, task, "orphaned", `its node ${node.name} has joined again`, change);
  adoptData(tables, node, change);
  return CHANGED;
}

/** Facts keep fields that this version does not know, so a node could fill in its own record. */
function bareFacts(tables: Tables, facts: NodeFacts): NodeFacts {
  if (predates(tables.cluster.featureLevel, "bare-facts")) return facts;
  const bare = { ...facts };
  for (const key of Object.keys(nodeRecordSchema.shape))
    if (!Object.hasOwn(nodeFactsSchema.shape, key)) Reflect.deleteProperty(bare, key);
  return bare;
}

/** WireGuard knows a peer by its key, so a worker with another node's key would cut that off. */
function withOwnKey(tables: Tables, old: NodeRecord | undefined, facts: NodeFacts): NodeFacts {
  const key = tunnelKeyOf(facts);
  if (key === null || (old !== undefined && key === tunnelKeyOf(old))) return facts;
  const owner = tables.nodes.rows.values().find((node) => tunnelKeyOf(node) === key);
  if (owner === undefined) return facts;
  const reason = `node ${owner.name} has the same tunnel key`;
  const hint = "Delete the file tunnel.key below its data folder, and restart the node.";
  return { ...facts, overlay: { kind: "off", reason, hint } };
}

function tunnelKeyOf({ overlay }: NodeFacts): string | null {
  return overlay?.kind === "on" ? overlay.publicKey : null;
}

/** Returns the node that an admission replaces, if it is still down and may be removed. */
function replacedNode(
  tables: Tables,
  { replaces }: CommandOf<"node-admit">,
): NodeRecord | undefined {
  const node = replaces === undefined ? undefined : tables.nodes.rows.get(replaces);
  if (node?.liveness !== "down") return undefined;
  // No lease ends such a task, so its slot waits until a user removes the node.
  const mayRunTwice = ({ state, spec, job, service }: Task): boolean =>
    (state === "lost" || !isTerminal(state)) &&
    (spec.partition !== "at-most-one" || node.engineLostAtMs !== null) &&
    tables.jobs.rows
      .get(job)
      ?.spec.services.some(
        ({ name, partition }) => name === service && partition === "at-most-one",
      ) === true;
  return tables.tasks.ofNode(node.id).some(mayRunTwice) ? undefined : node;
}

export function applyRename(
  tables: Tables,
  command: CommandOf<"node-rename">,
  change: Change,
): Outcome {
  const old = tables.nodes.rows.get(command.node);
  return old === undefined ? noSuchNode(command.node) : rename(tables, old, command, change);
}

/**
 * The fault for a node that proved the old join secret just before the secret was replaced. Perhaps
 * it was replaced to exclude this very node.
 */
function secretFault(): Fault {
  const message = "The join token was replaced while this node was joining";
  const hint = "Copy the current token from `orch node token`.";
  return fault("token-refused", message, hint);
}

function staleAdmissionFault({ id, name }: NodeRecord): Fault {
  const message = `Node ${name} was admitted by another request in the meantime`;
  const hint = "If the node is not running now, join again.";
  return fault("conflict", message, hint, { node: id });
}

function roleFault({ id, name }: NodeRecord): Fault {
  const message = `Node ${name} is a full member, but this token is for workers`;
  const hint = `Use the token of \`orch node token\`, or first run \`orch node demote ${name}\`.`;
  return fault("token-refused", message, hint, { node: id });
}

function removalFault({ id, name }: NodeRecord): Fault {
  const message = `Node ${name} is being removed from the cluster`;
  const hint = "To use this machine again, join with an empty folder as --data-dir.";
  return fault("conflict", message, hint, { node: id });
}

/** Returns why the cluster cannot accept a node's description of itself, or null if it can. */
function checkFacts(tables: Tables, facts: NodeFacts): Fault | null {
  const level = tables.cluster.featureLevel;
  const { name, orchVersion, featureLevel } = facts;
  if (featureLevel >= level) return null;
  const message = `Node ${name} runs orch ${orchVersion}, which supports feature level ${featureLevel}, but the cluster is at level ${level}`;
  const hint = "Install the version of orch that the other nodes run, then join again.";
  return fault("too-old", message, hint, {
    node: name,
    orchVersion,
    nodeLevel: featureLevel,
    level,
  });
}

export function applyFacts(
  tables: Tables,
  command: CommandOf<"node-facts">,
  change: Change,
): Outcome {
  const old = tables.nodes.rows.get(command.node);
  if (old === undefined) return noSuchNode(command.node);
  const problem = checkFacts(tables, command.facts);
  if (problem !== null) return refused(problem);
  const { id, raftId, liveness, livenessAtMs, livenessIndex, downs } = old;
  const { leaving, removing, joinedAtMs, admittedIndex, modifiedIndex } = old;
  const bare = credited(old, bareFacts(tables, command.facts));
  const said = isWorker(old) ? withOwnKey(tables, old, bare) : bare;
  const names = naming(tables, id, old, said.name);
  // While its engine does not answer, a node cannot report the engine's id. Keep the old id, which
  // is still valid.
  const engineId = said.engineId ?? old.engineId;
  const projects = old.composeProjects && { composeProjects: old.composeProjects };
  const { firewall, engineBindings } = old;
  const read = {
    ...projects,
    ...(firewall && { firewall }),
    ...(engineBindings && { engineBindings }),
  };
  const facts = withSubnet(tables, old, { ...read, ...said, ...names, engineId });
  const first = old.firstRaftId === undefined ? {} : { firstRaftId: old.firstRaftId };
  const lives = { ...first, liveness, livenessAtMs, livenessIndex, downs };
  const departure = { leaving, removing };
  const times = { ...engineLoss(old, facts, change), joinedAtMs, admittedIndex, modifiedIndex };
  const guessed = old.guessed === undefined ? {} : { guessed: old.guessed };
  const kept = { ...knownVolumes(old, facts, change), ...userSettings(old, facts), ...guessed };
  const health = old.degradation && { degradation: old.degradation };
  const own = { id, raftId, ...health, ...lives, ...departure, ...times, ...roleFields(old) };
  const next: NodeRecord = { ...facts, ...kept, ...own, ...shutdownFields(old, facts, change) };
  if (same(old, next)) return UNCHANGED;
  const message =
    describeBoot(old, next) ?? describeOverlay(tables, old, next) ?? describeChange(old, next);
  const node = same(old.labels, next.labels)
    ? { ...next, modifiedIndex: change.index }
    : edited(next, change);
  tables.putNode(node, change, message);
  if (firewall === undefined && node.firewall !== undefined)
    dropAdmittedPorts(tables, node, change);
  adoptData(tables, node, change);
  noteTwoWriters(tables, old, node, change);
  return CHANGED;
}

type EngineLoss = Pick<NodeRecord, "engineLostAtMs" | "engineLostIndex">;

function engineLoss(
  old: NodeRecord | undefined,
  facts: NodeFacts,
  { timeMs, index }: Change,
): EngineLoss {
  if (old === undefined || facts.drivers.includes("docker"))
    return { engineLostAtMs: null, engineLostIndex: 0 };
  if (old.drivers.includes("docker")) return { engineLostAtMs: timeMs, engineLostIndex: index };
  const { engineLostAtMs, engineLostIndex } = old;
  return { engineLostAtMs, engineLostIndex };
}

/** Null if the node's part in the overlay has not changed. */
function describeOverlay(tables: Tables, old: NodeRecord, next: NodeRecord): string | null {
  const { name, overlay } = next;
  if (same(old.overlay, overlay)) return null;
  const reason = whyNoOverlay(next);
  if (reason !== null || overlay?.kind !== "on") return `${name} has no overlay, because ${reason}`;
  if (overlay.unreachable.length === 0) return `the tunnel of ${name} reports no problem`;
  const others = overlay.unreachable.slice(0, 5).map((id) => tables.nodes.rows.get(id)?.name ?? id);
  return `the tunnel of ${name} has no direct path to ${listInWords(others)}: a firewall or NAT may drop UDP port ${overlay.port}`;
}

/** Returns the message of the event about a node's new facts. */
function describeChange(old: NodeRecord, next: NodeRecord): string {
  const { name, drivers, engineLostAtMs, diskPressure, oomKill } = next;
  if (engineLostAtMs !== null && old.engineLostAtMs === null)
    return `the Docker engine of ${name} stopped answering, so nobody knows whether its containers run`;
  if (drivers.includes("docker") && !old.drivers.includes("docker"))
    return `the Docker engine of ${name} answers`;
  if (!same(diskPressure, old.diskPressure)) return describePressure(name, diskPressure);
  if (oomKill !== undefined && !same(oomKill, old.oomKill))
    return `the kernel of ${name} ${describeOomKill(oomKill)}`;
  const renamed = old.name === name ? "" : ` (it was named ${old.name})`;
  if (old.orchVersion !== next.orchVersion)
    return `${name} runs orch ${next.orchVersion} instead of ${old.orchVersion}${renamed}`;
  return `${name} updated its node description${renamed}`;
}

/** After a node has been ready for this long, its earlier failures no longer count. */
const FLAP_RESET_MS = 600_000;

/**
 * Marks a node as ready or down. When a node goes down, all its tasks that have not ended become
 * lost, because nobody can see whether they still run. Irreplaceable tasks wait for it instead.
 */
export function applyLiveness(
  tables: Tables,
  command: CommandOf<"node-liveness">,
  change: Change,
): Outcome {
  const old = tables.nodes.rows.get(command.node);
  if (old === undefined) return noSuchNode(command.node);
  if (old.liveness === command.liveness) return UNCHANGED;
  const isDown = command.liveness === "down";
  const isAgain = old.downs > 0 && change.timeMs - old.livenessAtMs < FLAP_RESET_MS;
  const isFailure = isDown && old.shutdown === undefined;
  const downs = isFailure ? (isAgain ? old.downs + 1 : 1) : old.downs;
  const liveness = since(command.liveness, change);
  const node: NodeRecord = { ...old, ...liveness, downs, modifiedIndex: change.index };
  const reason = isFailure ? command.reason : "its machine has shut down";
  const message = isDown ? `is down: ${reason}` : "is back";
  tables.putNode(node, change, `${node.name} ${message}`);
  if (!isDown) {
    reinstate(tables, node, command, change);
    return CHANGED;
  }
  for (const task of tables.tasks.ofNode(node.id)) {
    if (isTerminal(task.state)) continue;
    if (isIrreplaceable(tables, task)) {
      awaitOutcome(tables, task, node, change);
      continue;
    }
    const stopping = task.desired === "stopped" ? " before it had confirmed the stop" : "";
    endUnobserved(tables, task, "lost", `its node ${node.name} went down${stopping}`, change);
  }
  return CHANGED;
}

function since(
  liveness: NodeRecord["liveness"],
  { timeMs, index }: Change,
): Pick<NodeRecord, "liveness" | "livenessAtMs" | "livenessIndex"> {
  return { liveness, livenessAtMs: timeMs, livenessIndex: index };
}

/** Marks a task as lost or orphaned, because its worker can no longer report about it. */
function endUnobserved(
  tables: Tables,
  task: Task,
  state: "lost" | "orphaned",
  message: string,
  change: Change,
): void {
  const ended: Task = {
    // If the node returns, another replica may have taken over meanwhile.
    ...withActivity(task, false, change.timeMs),
    state,
    healthy: null,
    pause: null,
    message,
    finishedAtMs: change.timeMs,
    modifiedIndex: change.index,
  };
  tables.putTask(withoutCode(ended), change, message);
  updateData(tables, ended, change);
}

/**
 * Tells a node to leave. From now on it gets no new tasks. The scheduler moves its tasks as in a
 * forced drain. With `force`, they are told to stop at once, even if the node is already leaving.
 */
export function applyLeave(
  tables: Tables,
  command: CommandOf<"node-leave">,
  change: Change,
): Outcome {
  const old = tables.nodes.rows.get(command.node);
  if (old === undefined) return noSuchNode(command.node);
  if (old.leaving && (old.removing || !command.force)) return UNCHANGED;
  if (!hasOtherKeeper(tables.nodes.rows, old.id)) {
    const message = `Node ${old.name} cannot leave, because no other node could keep the cluster's log`;
    const hint =
      "Join another machine first. To end the cluster, run `orch node uninstall` on its machines.";
    return refused(fault("conflict", message, hint, { node: old.id }));
  }
  const emptyByMs = change.timeMs + EMPTYING_MS;
  const departure = { leaving: true, removing: command.force, emptyByMs };
  const node: NodeRecord = { ...old, ...departure, modifiedIndex: change.index };
  const message = `${node.name} leaves the cluster`;
  const suffix = command.force ? " without delay, because a user removed it" : "";
  tables.putNode(node, change, `${message}${suffix}`);
  if (!command.force) return CHANGED;
  for (const task of tables.tasks.ofNode(node.id)) {
    const moving = !predates(tables.cluster.featureLevel, "removal-marks")
      ? removalMark(node, task)
      : null;
    stopTask(tables, { ...task, ...(moving && { moving }) }, `its node ${message}`, change);
  }
  return CHANGED;
}

export function applyRemove(
  tables: Tables,
  command: CommandOf<"node-remove">,
  change: Change,
): Outcome {
  const node = tables.nodes.rows.get(command.node);
  if (node === undefined) return noSuchNode(command.node);
  const refusal = refuseRemoval(node, command.force);
  if (refusal !== null) return refused(refusal);
  assert(change.joinSecret !== null, "a removal comes with a new join secret");
  const message = `the join token was replaced, because ${node.name} knows the old one`;
  tables.identify(tables.cluster.clusterId, change.joinSecret, change, message);
  removeNode(tables, node, change);
  return CHANGED;
}

/** Returns why a node may not be removed now, or null if it may. */
export function refuseRemoval(node: NodeRecord | undefined, force: boolean): Fault | null {
  if (node === undefined || force || node.liveness === "down" || node.leaving) return null;
  const message = `Node ${node.name} is up: if it is removed now, its tasks can keep running outside the cluster`;
  const hint = `Let the node leave with \`orch node leave ${node.name}\`. To remove it anyway, add --force.`;
  return fault("conflict", message, hint, { node: node.id });
}

const REMOVED_NODES_KEPT = 500;

/** Removes a node from the cluster. Tasks that still run on it become orphaned. */
export function removeNode(tables: Tables, node: NodeRecord, change: Change): void {
  const { cluster } = tables;
  if (!predates(cluster.featureLevel, "removed-nodes"))
    cluster.removedNodes = [...(cluster.removedNodes ?? []), node.id].slice(-REMOVED_NODES_KEPT);
  releaseEngineId(tables, node, change);
  tables.removeNode(node, change, `${node.name} ${node.leaving ? "left" : "was removed"}`);
  for (const task of tables.tasks.ofNode(node.id)) {
    if (isTerminal(task.state)) continue;
    endUnobserved(tables, task, "orphaned", `its node ${node.name} was removed`, change);
  }
}
