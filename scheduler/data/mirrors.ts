import type { Millis } from "../../lib/millis.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { CommandOf } from "../../state/command.ts";
import { type Dataset, datasetOf } from "../../state/data/dataset.ts";
import {
  hasBreak,
  isUnused,
  mayPair,
  recordsIn,
  setsOn,
  switchOf,
} from "../../state/data/mirror-sets.ts";
import type { MirrorSet } from "../../state/data/records.ts";
import { isReady } from "../../state/data/verdict.ts";
import type { NodeId } from "../../state/ids.ts";
import { isAvoided } from "../../state/nodes/degradation.ts";
import { isEmptying, type NodeRecord } from "../../state/nodes/node-record.ts";
import { hasRoom, mayHoldCopy, otherMachines, suits } from "./targets.ts";

/* Decides when a mirror takes over, and which node is the mirror. See decision 0151. */

/** A node that has failed to become the mirror is left out at first, and then comes last. */
const TROUBLE_MS = { rest: 10_000, last: 120_000 } as const;

/** A restart or an upgrade of Docker takes less time. */
const ENGINE_MS = 120_000;
/** Within this time after a mount, the owner reports data that has gone back in time. */
const LINEAGE_MS = 10_000;
/** A mirror that could not run the services makes way for another at most this often. */
const RELOCATION_MS = 300_000;

type Step = CommandOf<"mirror-step">["step"];

export function* dueMirrorSteps(
  state: ClusterState,
  now: Millis,
): Iterable<CommandOf<"mirror-step">> {
  for (const set of state.mirrorSets.values()) {
    const step = nextMirrorStep(state, set, now);
    if (step !== null) yield { kind: "mirror-step", set: set.id, epoch: set.epoch, step };
  }
}

function nextMirrorStep(state: ClusterState, set: MirrorSet, now: Millis): Step | null {
  const { owner, mirror, isMounted, trouble, isRetired, former } = set;
  if (isRetired) return former.some((node) => state.nodes.has(node)) ? null : { kind: "retire" };
  if (isUnused(state, set)) return { kind: "retire" };
  const hasFailed = !isReady(state, owner) || (!isMounted && trouble?.node === owner);
  const canPromote =
    mirror?.isCurrent && isReady(state, mirror.node) && mayPair(state, owner, mirror.node);
  if (hasFailed) return canPromote ? { kind: "promote" } : null;
  // Without its engine, the owner cannot stop the tasks for a switch.
  const isRested = isMounted && now >= set.changedAtMs + ENGINE_MS;
  const isEngineGone = canPromote && isRested && lacksEngine(state.nodes.get(owner), now);
  if (isEngineGone && state.nodes.get(mirror.node)?.engineLostAtMs === null)
    return { kind: "promote" };
  if (!isMounted || mirror?.isDismissed) return null;
  if (mirror !== null) return mustGo(state, set, mirror, now) ? { kind: "dismiss" } : null;
  const [best] = recruits(state, set, now);
  return best === undefined ? null : { kind: "recruit", node: best.id };
}

/** A former holder's image would be overwritten, and may be the only one with the latest writes. */
function recruits(state: ClusterState, set: MirrorSet, now: Millis): readonly NodeRecord[] {
  const [all, isBroken] = [mirrorCandidates(state, set, now), hasBreak(state, set)];
  const [best] = all;
  if (isBroken) return all.filter(({ id }) => !set.former.includes(id));
  const isUnproven = set.lastMirror === undefined && now < set.changedAtMs + LINEAGE_MS;
  return isUnproven && best !== undefined && set.former.includes(best.id) ? [] : all;
}

function lacksEngine(node: NodeRecord | undefined, now: Millis): boolean {
  return now >= (node?.engineLostAtMs ?? Infinity) + ENGINE_MS;
}

/** A current mirror goes only for a lasting reason, because the data has one disk meanwhile. */
function mustGo(
  state: ClusterState,
  set: MirrorSet,
  { node: id, isCurrent }: NonNullable<MirrorSet["mirror"]>,
  now: Millis,
): boolean {
  const [node, target] = [state.nodes.get(id), switchTarget(state, set)];
  if (node?.liveness !== "ready" || node.shutdown !== undefined) return true;
  if (!mayPair(state, set.owner, id)) return true;
  if (target !== undefined) return target !== id;
  const dataset = datasetIn(state, set);
  const isUnfit = isEmptying(node) || !suits(state, dataset, node);
  const isCramped = (each: NodeRecord): boolean =>
    each.diskPressure !== null || !hasRoom(state, dataset, each.id);
  const isBlocked = node.engineLostAtMs === null ? isCramped(node) : lacksEngine(node, now);
  if (isCurrent && !isUnfit && !isBlocked) return false;
  const [best] = recruits(state, set, now);
  if (best === undefined || best.id === id) return false;
  if (isUnfit || (!isCurrent && best.id === set.lastMirror)) return true;
  // The other node may fail, and each try leaves the data with one disk.
  return isBlocked && !isCramped(best) && now >= set.changedAtMs + RELOCATION_MS;
}

/** The node to which a move that has begun hands the set over. */
function switchTarget(state: ClusterState, set: MirrorSet): NodeId | undefined {
  return switchOf(state, set)?.targets.find((node) => node !== set.owner);
}

export function datasetIn(state: ClusterState, set: MirrorSet): Dataset {
  const [first] = recordsIn(state, set.id);
  return first === undefined ? { records: [], services: [], tasks: [] } : datasetOf(state, first);
}

/** Returns the nodes that could be the mirror and run the services, the best first. */
export function mirrorCandidates(
  state: ClusterState,
  set: MirrorSet,
  now: Millis,
): readonly NodeRecord[] {
  const [dataset, owner] = [datasetIn(state, set), state.nodes.get(set.owner)];
  const target = switchTarget(state, set);
  const isTroubled = ({ id }: NodeRecord, forMs: number): boolean =>
    set.trouble?.node === id && now < set.trouble.atMs + forMs;
  const flaws = (node: NodeRecord): readonly boolean[] => [
    isTroubled(node, TROUBLE_MS.last),
    isAvoided(node) || node.diskPressure !== null || node.availability !== undefined,
    !hasRoom(state, dataset, node.id),
    node.id !== set.lastMirror,
    // Each commit waits for the mirror, so a near one is worth more than a spread.
    node.datacenter !== owner?.datacenter,
    node.labels["zone"] !== undefined && node.labels["zone"] === owner?.labels["zone"],
  ];
  const rank = (node: NodeRecord): number =>
    flaws(node).reduce((sum, isFlawed) => 2 * sum + Number(isFlawed), 0);
  const load = ({ id }: NodeRecord): number =>
    setsOn(state, id).filter((each) => each !== set).length;
  return otherMachines(state, { node: set.owner })
    .filter((node) => mayPair(state, set.owner, node.id))
    .filter((node) => node.shutdown === undefined && !isTroubled(node, TROUBLE_MS.rest))
    .filter((node) =>
      target === undefined
        ? suits(state, dataset, node) && mayHoldCopy(state, dataset, node)
        : node.id === target,
    )
    .toSorted((a, b) => rank(a) - rank(b) || load(a) - load(b));
}
