import type { ForgetOutlook } from "../../../../contract/data/volumes.ts";
import { fault } from "../../../../lib/errors.ts";
import { someInWords } from "../../../../lib/words.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { foundElsewhere } from "../../../../state/data/found.ts";
import { copiesOf, hasOutdated } from "../../../../state/data/kept.ts";
import { pathOf } from "../../../../state/data/protection.ts";
import { replicaOn } from "../../../../state/data/verdict.ts";
import type { NodeRecord } from "../../../../state/nodes/node-record.ts";
import { nameOfVolume } from "../../../../state/indexes.ts";
import { holdsVolume, lacksVolume, type VolumeRecord } from "../../../../state/tasks/volume.ts";
import type { Query, UserCommand } from "../../request.ts";
import { noSuchNode, ok, type QueryResult } from "../answer.ts";
import { folderUse } from "./home-folder.ts";
import { fullNameOf } from "./names.ts";
import { noSuchVolume } from "./volumes.ts";

/**
 * Returns the command that gives up a volume, and says with which data its service may then start.
 * Refuses if that would be outdated data which the user has not chosen.
 */
export function forgetPlan(
  state: ClusterState,
  { volume: given, slot, use, ignoreFound }: Extract<Query, { kind: "volume-forget-plan" }>,
): QueryResult {
  const volume = fullNameOf(state, given) ?? given;
  const records = state.volumes
    .where(nameOfVolume, volume)
    .filter((record) => slot === null || record.slot === slot);
  if (use !== null) return adoption(state, volume, records, use);
  const found = records.length === 0 ? [] : foundElsewhere(state, volume);
  const outdated = namesOf(found.filter((node) => node.outdatedVolumes?.includes(volume)));
  if (outdated.length > 0 && !ignoreFound) {
    const message = `The service would start with a volume ${volume} on ${someInWords(outdated)} that seems outdated: it was there already while the service used its present data`;
    const hint = `To start with the volume of a node, add \`--use NODE\`. It exists on ${someInWords(namesOf(found))}. To start without it, add \`--ignore-found\`.`;
    return { kind: "refused", fault: fault("conflict", message, hint, { volume, outdated }) };
  }
  const nodes = [...state.nodes.values()];
  const [first = { name: volume, slot: slot ?? 1 }] = records;
  const mayBeReused = (node: NodeRecord): boolean => {
    if (node.leaving || lacksVolume(node, volume) || hasOutdated(state, first, node.id))
      return false;
    if (records.length === 0 && holdsVolume(node, volume)) return true;
    return (
      records.some((each) => each.node === node.id && each.mirrorSet === undefined) ||
      (node.volumes?.includes(volume) === true && !holdsVolume(node, volume))
    );
  };
  const holders = new Set(records.flatMap((each) => copiesOf(state, each)).map(({ node }) => node));
  const outlook: ForgetOutlook = {
    foundOn: namesOf(found),
    staysOn: namesOf(nodes.filter(mayBeReused)),
    copiesOn: namesOf(nodes.filter(({ id }) => holders.has(id))),
    ...(pathOf(first) !== null && { folder: folderUse(state, volume) }),
  };
  const command: UserCommand = {
    kind: "volume-forget",
    volume,
    slot,
    ...(ignoreFound && { ignoreFound }),
  };
  return ok({ command, outlook });
}

function adoption(
  state: ClusterState,
  volume: string,
  records: readonly VolumeRecord[],
  name: string,
): QueryResult {
  const [node, [record, other]] = [state.findNode(name), records];
  if (node === undefined) return noSuchNode(state, name);
  if (record === undefined) return noSuchVolume(state, volume);
  if (record.mirrorSet !== undefined && record.node === node.id) {
    const message = `The volume ${volume} is mirrored, so that of the engine on ${node.name} has older data`;
    const hint = `\`orch volume recover ${volume} --from ${node.name}\` returns to data that the node keeps.`;
    return { kind: "refused", fault: fault("conflict", message, hint) };
  }
  const refusal =
    other !== undefined
      ? fault("conflict", `Several replicas have a volume ${volume}`, "Choose one with `--slot N`.")
      : lacksVolume(node, volume)
        ? fault(
            "conflict",
            `Node ${node.name} has not reported a volume ${volume}`,
            "Create and fill it there, and try again some seconds later.",
          )
        : replicaOn(state, records, node.id);
  if (refusal !== null) return { kind: "refused", fault: refusal };
  const command: UserCommand = {
    kind: "volume-adopt",
    volume,
    slot: record.slot,
    job: record.job,
    node: node.id,
  };
  return ok({ command, outlook: { foundOn: [node.name], staysOn: [], copiesOn: [] } });
}

function namesOf(nodes: readonly NodeRecord[]): readonly string[] {
  return nodes.map(({ name }) => name).toSorted();
}
