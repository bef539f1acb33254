import type { MirrorFacts } from "../../../../conditions/mirrors.ts";
import type { MirrorView } from "../../../../contract/data/volumes.ts";
import { volumesInWords } from "../../../../lib/data-words.ts";
import { sentences, someInWords } from "../../../../lib/words.ts";
import { datasetIn } from "../../../../scheduler/data/mirrors.ts";
import { otherMachines, suits } from "../../../../scheduler/data/targets.ts";
import { possibleMirrors } from "../../../../scheduler/maintenance/switches.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { mirrorOrders } from "../../../../state/data/mirror-orders.ts";
import { hasBreak, isMirrored, recordsIn, setOf } from "../../../../state/data/mirror-sets.ts";
import { mirrorChange } from "../../../../state/data/protection.ts";
import type { DataProgress, MirrorSet } from "../../../../state/data/records.ts";
import { isReady } from "../../../../state/data/verdict.ts";
import type { NodeId } from "../../../../state/ids.ts";
import { isEmptying, type NodeRecord } from "../../../../state/nodes/node-record.ts";
import { engineKey, type VolumeRecord } from "../../../../state/tasks/volume.ts";
import type { QueryContext } from "../answer.ts";
import { namesOf, placeOf } from "./names.ts";

/* Says how a mirror set stands. */

type Reports = Pick<QueryContext, "dataReports">;
type Standing = Pick<MirrorFacts, "state" | "message" | "isStuck">;

export function mirrorView(state: ClusterState, set: MirrorSet, context: Reports): MirrorView {
  const { isStuck: _isStuck, ...standing } = standingOf(state, set);
  const report = standing.state === "catching-up" ? reportOf(state, set, context) : undefined;
  const share = report?.totalBytes ? Math.min(1, report.doneBytes / report.totalBytes) : null;
  return {
    ...standing,
    nodeName: set.mirror && placeOf(state, set.mirror.node).nodeName,
    percent: share === null ? null : Math.floor(100 * share),
  };
}

export function mirrorFacts(
  state: ClusterState,
  set: MirrorSet,
  context: Reports & Pick<QueryContext, "voters">,
): MirrorFacts {
  const records = recordsIn(state, set.id);
  return {
    ...mirrorView(state, set, context),
    title: titleOf(state, records),
    isStuck: standingOf(state, set).isStuck,
    trouble: troubleText(state, set),
    growthFault: reportOf(state, set, context)?.trouble ?? null,
    voters: context.voters.size,
    isEnding: records.every((record) => mirrorChange(state, record) === false),
  };
}

export function titleOf(state: ClusterState, records: readonly VolumeRecord[]): string {
  return volumesInWords(records.map((record) => namesOf(state, record)));
}

export function troubleText(state: ClusterState, { trouble }: MirrorSet): string | null {
  if (trouble === undefined) return null;
  const { nodeName } = placeOf(state, trouble.node);
  return sentences(
    `The last try on ${nodeName} has failed: ${trouble.fault.message}`,
    trouble.fault.hint,
  );
}

function reportOf(
  state: ClusterState,
  { id, owner }: MirrorSet,
  { dataReports }: Reports,
): DataProgress | undefined {
  const reports = (isReady(state, owner) && dataReports?.(owner)) || [];
  if (reports.length === 0) return undefined;
  const own = mirrorOrders(state, owner).find(({ operation }) => operation === id);
  return reports.find(({ order }) => order === own?.id)?.progress;
}

/** Returns the member that has every confirmed write of the record besides its owner. */
export function currentMirror(state: ClusterState, record: VolumeRecord): NodeRecord | undefined {
  const mirror = setOf(state, record)?.mirror;
  return mirror?.isCurrent ? state.nodes.get(mirror.node) : undefined;
}

/** Says how a record that is out of reach returns without a loss. Null if its mirror is no help. */
export function failoverOf(
  state: ClusterState,
  record: VolumeRecord,
): { readonly text: string; readonly isPassing: boolean } | null {
  const set = setOf(state, record);
  if (set === undefined || isServing(state, set)) return null;
  const { message: text, isStuck } = standingOf(state, set);
  return isStuck && currentMirror(state, record) === undefined
    ? null
    : { text, isPassing: !isStuck };
}

function isServing(state: ClusterState, { isMounted, owner }: MirrorSet): boolean {
  return isMounted && isReady(state, owner);
}

function standingOf(state: ClusterState, set: MirrorSet): Standing {
  if (!isServing(state, set)) return { state: "unmounted", ...whyUnmounted(state, set) };
  const { mirror } = set;
  if (mirror !== null && !mirror.isDismissed && isReady(state, mirror.node)) {
    const own = `The mirror on ${placeOf(state, mirror.node).nodeName}`;
    return isMirrored(set)
      ? { state: "current", message: `${own} has every confirmed write`, isStuck: false }
      : { state: "catching-up", message: `${own} is catching up`, isStuck: false };
  }
  const [next] = possibleMirrors(state, set);
  if (next === undefined) return { state: "none", message: whyNoMirror(state, set), isStuck: true };
  if (
    hasBreak(state, set) &&
    possibleMirrors(state, set).every(({ id }) => set.former.includes(id))
  ) {
    const message = `The image on ${next.name} may be newer than the owner's, so it stays until you accept or replace the data`;
    return { state: "none", message, isStuck: true };
  }
  return { state: "none", message: "A new mirror is about to begin", isStuck: false };
}

function whyUnmounted(state: ClusterState, set: MirrorSet): Omit<Standing, "state"> {
  const { owner, mirror, trouble } = set;
  const { nodeName, nodeStatus } = placeOf(state, owner);
  const isUp = isReady(state, owner);
  if (isUp && trouble?.node !== owner)
    return { message: `The data is being mounted on ${nodeName}`, isStuck: false };
  const fate = isUp ? "cannot mount it" : nodeStatus === "removed" ? "was removed" : "is down";
  const lost = `Its node ${nodeName} ${fate}`;
  const heir = mirror?.isCurrent ? state.nodes.get(mirror.node) : undefined;
  if (heir?.liveness === "ready") {
    const message = `${lost}, so the mirror on ${heir.name} takes over with every confirmed write`;
    return { message, isStuck: false };
  }
  const message = heir
    ? `${lost}, and its mirror ${heir.name} is down. Bring one of them back, and no write is lost. Only if both are gone for good, use \`orch volume recover\` or \`restore\``
    : `${lost}, and no mirror has all writes. ${isUp ? "The node keeps trying" : "Bring that node back"}`;
  return { message, isStuck: true };
}

/** The members on other machines that take tasks, also those that are away or drained. */
export function otherMembers(state: ClusterState, id: NodeId): readonly NodeRecord[] {
  const own = state.nodes.get(id);
  const isBeside = (node: NodeRecord): boolean =>
    node === own || (typeof own?.engineId === "string" && engineKey(node) === engineKey(own));
  return [...state.nodes.values()].filter((node) => node.mayWork && !isBeside(node));
}

function whyNoMirror(state: ClusterState, set: MirrorSet): string {
  const [dataset, able] = [datasetIn(state, set), otherMachines(state, { node: set.owner })];
  const reasons = otherMembers(state, set.owner).map((node) => {
    if (node.liveness !== "ready") return `${node.name} is down`;
    if (isEmptying(node)) return `${node.name} is ${node.leaving ? "leaving" : "drained"}`;
    if (node.shutdown !== undefined) return `${node.name} shuts down`;
    if (!able.includes(node)) return `${node.name} has no Docker engine`;
    return `${node.name} ${suits(state, dataset, node) ? "is a worker" : "may not run the services"}`;
  });
  return reasons.length === 0
    ? "The cluster has no second machine. Add one with `orch node add`, and the mirror begins by itself"
    : `No node can be the mirror: ${someInWords(reasons)}. Change that, or add a machine with \`orch node add\``;
}
