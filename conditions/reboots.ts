import type { Condition } from "../contract/conditions.ts";
import type { Millis } from "../lib/millis.ts";
import { spanInWords } from "../lib/data-words.ts";
import type { ClusterState } from "../state/cluster.ts";
import type { CommandOf } from "../state/command.ts";
import type { NodeRecord } from "../state/nodes/node-record.ts";
import { type RebootingNode, whyNoReboot } from "../state/nodes/reboots.ts";
import { MAX_KNOWN_TROUBLES } from "../state/schemas/nodes/reboot-limits.ts";
import { isLive, isTerminal, isUp } from "../state/tasks/task.ts";
import { holdOn, holdText, isReplicaSet } from "../state/data/disruption.ts";
import { writesData } from "../state/jobs/update-order.ts";
import { isInFirstStart } from "../state/jobs/first-start.ts";
import { someInWords } from "../lib/words.ts";
import { runsToItsEnd } from "../state/jobs/steps.ts";

/* Decides the steps of `orch node reboot`. All reasons are ends of sentences. */

/** How long a node may take to obey the order, before its machine visibly shuts down. */
const OBEY_MS = 120_000;
/** These say nothing about whether services work now, and may take hours to pass. */
const IGNORED: ReadonlySet<Condition["code"]> = new Set([
  "copy-late",
  "backup-late",
  "run-failed",
  "receiver-failing",
  "git-failing",
]);
/** A reboot would disturb this work, which ends by itself. */
const BUSY: ReadonlySet<Condition["code"]> = new Set(["updating", "data-moving"]);
const OF_MIRRORS: ReadonlySet<Condition["code"]> = new Set([
  "one-disk",
  "mirror-unmounted",
  "mirror-pending",
]);

export interface RebootFacts {
  readonly state: ClusterState;
  readonly conditions: readonly Condition[];
  /** The raft ids of the voters. */
  readonly voters: ReadonlySet<number>;
  readonly manager: string | null;
  /** Whether the node does not answer, although it may not be declared down yet. */
  readonly isSilent: (node: NodeRecord) => boolean;
  readonly now: Millis;
}

export type RebootStep = CommandOf<"reboot-step">;
export interface RebootWait {
  readonly kind: "wait";
  readonly node: NodeRecord["id"];
  readonly reason: string;
}

/** Returns the next step of the node whose turn it is, or what it waits for. */
export function nextRebootStep(facts: RebootFacts, node: RebootingNode): RebootStep | RebootWait {
  const { index, phase, known, limitMs, isForced } = node.reboot;
  const enter = (
    step: Partial<RebootStep["step"]> & Pick<RebootStep["step"], "phase">,
  ): RebootStep => ({
    kind: "reboot-step",
    node: node.id,
    index,
    step: { cause: "", known: [], ...step },
  });
  const waitFor = (reason: string, sinceMs: Millis, forMs = limitMs): RebootStep | RebootWait =>
    facts.now < sinceMs + forMs
      ? { kind: "wait", node: node.id, reason }
      : enter({ phase: "failed", cause: `after ${spanInWords(forMs)}, ${reason}` });
  if (phase === "waiting") {
    const reason = rebootObstacle(facts, node, isForced)?.reason ?? whyNotNow(facts, node);
    const [turnAtMs, runs] = [
      lastStepMs(facts.state, index),
      someInWords(runsOn(facts.state, node)),
    ];
    // The wait for runs must not use up the time for a short obstacle.
    if (reason !== null) return waitFor(reason, turnAtMs, runs === "" ? limitMs : 2 * limitMs);
    if (node.reboot.bootId !== "" && node.reboot.bootId !== node.lastBootId) {
      // Its tasks may still be starting, and the next machine must wait for them.
      const older = troublesOf(facts).filter(({ severity }) => severity !== "progress");
      return enter({
        phase: "rebooting",
        known: keysOf(older),
        cause: "it has rebooted by itself",
      });
    }
    if (runs !== "" && facts.now < turnAtMs + limitMs)
      return waitFor(`${runs} may take up to ${spanInWords(limitMs)} to finish`, turnAtMs);
    const keys = keysOf(troublesOf(facts));
    return enter({ phase: "rebooting", known: keys, cause: runs && `it interrupts ${runs}` });
  }
  const { sinceMs, bootId } = node.reboot;
  if (phase === "booted") {
    const reason = ailment(facts, node);
    return reason === null ? enter({ phase: "done" }) : waitFor(reason, sinceMs);
  }
  if (node.lastBootId !== bootId) return enter({ phase: "booted", known });
  if (isAway(facts, node)) return waitFor("its machine is not back", sinceMs);
  if (node.shutdown !== undefined) return waitFor("it hands over its tasks", sinceMs);
  // A node tells its boot id only when it has learned the cluster's feature level.
  if (node.bootId === undefined) return waitFor("it has not told its boot id", sinceMs);
  return waitFor("its machine has not begun to shut down", sinceMs, Math.min(limitMs, OBEY_MS));
}

/** The batch services and steps that are at work on the node. */
export function runsOn(state: ClusterState, node: NodeRecord): readonly string[] {
  const tasks = state
    .tasksOfNode(node.id)
    .filter((task) => isLive(task) && task.released !== null)
    .filter((task) => runsToItsEnd(state.jobs.get(task.job), task));
  return [...new Set(tasks.map(({ job, service }) => `${job}.${service}`))];
}

/** Why a request to reboot this node is refused. Null if nothing speaks against it. */
export function rebootObstacle(
  facts: RebootFacts,
  node: NodeRecord,
  isForced: boolean,
): { readonly reason: string; readonly yieldsToForce: boolean } | null {
  const reason = whyNoReboot(node) ?? quorumObstacle(facts, node);
  if (reason !== null) return { reason, yieldsToForce: false };
  if (isForced) return null;
  if (facts.voters.size === 1 && facts.voters.has(node.raftId))
    return {
      reason: "it is the only voter, so the cluster would have no quorum",
      yieldsToForce: true,
    };
  const doubled = doubledService(facts.state, node);
  if (doubled !== undefined)
    return { reason: `two replicas of ${doubled} have their data there`, yieldsToForce: true };
  const critical = troublesOf(facts).find(({ severity }) => severity === "critical");
  if (critical === undefined) return null;
  return { reason: `the cluster is not healthy (${critical.summary})`, yieldsToForce: true };
}

/** Returns a service that may lose only one replica at a time, and would lose two. */
function doubledService(state: ClusterState, node: NodeRecord): string | undefined {
  const services = state
    .tasksOfNode(node.id)
    .filter((task) => isUp(task) && isReplicaSet(task.spec) && writesData(task.spec))
    .map(({ job, service }) => `${job}.${service}`);
  return services.find((name, at) => services.indexOf(name) !== at);
}

function quorumObstacle(facts: RebootFacts, node: NodeRecord): string | null {
  const { state, voters } = facts;
  if (voters.size === 1 || !voters.has(node.raftId)) return null;
  const others = [...state.nodes.values()].filter(
    (each) => each !== node && voters.has(each.raftId) && !isAway(facts, each) && !each.shutdown,
  );
  const needed = Math.floor(voters.size / 2) + 1;
  if (others.length >= needed) return null;
  return `the quorum needs ${needed} of ${voters.size} voters, and only ${others.length} would be left`;
}

function isAway({ isSilent }: RebootFacts, node: NodeRecord): boolean {
  return node.liveness === "down" || isSilent(node);
}

/** What makes this a bad moment, and passes by itself. */
export function whyNotNow(facts: RebootFacts, node: NodeRecord): string | null {
  if (isAway(facts, node)) return "it does not answer";
  const closing = [...facts.state.nodes.values()].find(
    ({ shutdown, liveness }) => shutdown !== undefined && liveness === "ready",
  );
  if (closing !== undefined) return `the machine of ${closing.name} shuts down`;
  for (const task of facts.state.tasksOfNode(node.id)) {
    const hold = holdOn(facts.state, task, () => false);
    if (hold !== null) return `it waits for ${holdText(task, hold)}`;
    if (isInFirstStart(task)) return `${task.job}.${task.service} may still be preparing its data`;
  }
  const rebuilt = facts.state.mirrorSets.values().find(({ mirror }) => mirror?.isCurrent === false);
  if (rebuilt !== undefined) return `the mirror of ${rebuilt.job} is catching up`;
  const busy = facts.conditions.find(
    ({ code, severity }) => BUSY.has(code) || (severity === "progress" && OF_MIRRORS.has(code)),
  );
  return busy === undefined ? null : `other work is under way (${busy.summary})`;
}

/** Why health has not returned since the node has booted. Null if it has. */
function ailment(facts: RebootFacts, node: RebootingNode): string | null {
  if (isAway(facts, node)) return "it does not answer";
  const trouble = troublesOf(facts).find((each) => !node.reboot.known.includes(keyOf(each)));
  if (trouble !== undefined) return `health has not returned (${trouble.summary})`;
  const isSpreading = [...facts.state.tasks.values()].some(
    ({ moving, state }) =>
      moving?.code === "moves" && moving.cause === "rebalance" && !isTerminal(state),
  );
  return isSpreading ? "replicas are being spread again" : null;
}

function troublesOf({ conditions }: RebootFacts): readonly Condition[] {
  return conditions.filter(({ code, severity }) => severity !== "info" && !IGNORED.has(code));
}

function keysOf(troubles: readonly Condition[]): readonly string[] {
  return troubles.map(keyOf).slice(0, MAX_KNOWN_TROUBLES);
}

function keyOf({ subject, code, severity }: Condition): string {
  return `${subject.name} ${code} ${severity}`;
}

function lastStepMs(state: ClusterState, index: number): Millis {
  const times = [...state.nodes.values()].map(({ reboot }) =>
    reboot?.index === index ? reboot.sinceMs : 0,
  );
  return Math.max(...times);
}
