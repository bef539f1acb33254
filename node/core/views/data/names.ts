import type { MomentView, PlaceView, VolumeNames } from "../../../../contract/data/volume-data.ts";
import type { RecoveryPoint } from "../../../../scheduler/data/recovery.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import type { Dataset } from "../../../../state/data/dataset.ts";
import { doubtAbout } from "../../../../state/data/doubt.ts";
import { nameOfKept } from "../../../../state/data/kept.ts";
import { pathOf, usesOf } from "../../../../state/data/protection.ts";
import { type KeptData, keyOf } from "../../../../state/data/records.ts";
import type { NodeId } from "../../../../state/ids.ts";
import { nameOfVolume } from "../../../../state/indexes.ts";
import { dataHome, isInHome } from "../../../../state/tasks/volume.ts";
import { dateOf } from "../date.ts";

/* How the views name data, and the nodes that have it. */

type Named = Omit<VolumeNames, "shortName">;

export function namesOf(state: ClusterState, volume: Named): VolumeNames {
  const { name, slot, job } = volume;
  return { name, slot, job, shortName: shortNameOf(state, volume) };
}

function shortNameOf(state: ClusterState, volume: Named): string {
  const [{ name, job }, path] = [volume, pathOf(volume)];
  if (path === null) return name.replace(/:anonymous$/, "");
  const record = state.volumes.get(keyOf(volume));
  const [relative] = (record ? usesOf(state, record) : []).flatMap(
    ({ mount }) => (mount?.kind === "bind" && mount.relative) || [],
  );
  if (relative !== undefined) return `${job}:${withDot(relative)}`;
  return isInHome(job, name) ? `${job}:.${path.slice(dataHome(job).length)}` : name;
}

/** For data that may have no record. The name of a path begins with its job. */
export function shortNameFor(state: ClusterState, name: string, slot: number = 1): string {
  return shortNameOf(state, { name, slot, job: name.replace(/:\/.*/s, "") });
}

function withDot(path: string): string {
  return (/^(?:\.{0,2}|~)(?:\/|$)/.test(path) ? path : `./${path}`).replace(/\/$/, "");
}

/** Returns the name of the data that a user means by a name or a short name. */
export function fullNameOf(state: ClusterState, text: string): string | undefined {
  const { volumes, keptData } = state;
  if (volumes.hasAny(nameOfVolume, text) || keptData.hasAny(nameOfKept, text)) return text;
  const wanted = text.replace(/(?<=:).+/s, withDot);
  return [...volumes.values(), ...keptData.values()].find(
    (each) => each.name === wanted || shortNameOf(state, each) === wanted,
  )?.name;
}

/** The words that name one replica's data in a command. */
export function volumeWords(state: ClusterState, volume: Named): readonly string[] {
  const hasOthers = state.volumes
    .where(nameOfVolume, volume.name)
    .some(({ slot }) => slot !== volume.slot);
  return [shortNameOf(state, volume), ...(hasOthers ? ["--slot", String(volume.slot)] : [])];
}

export function placeOf(
  state: ClusterState,
  id: NodeId,
  lastName: string = "a removed node",
): PlaceView {
  const node = state.nodes.get(id);
  const nodeStatus = node === undefined ? "removed" : node.leaving ? "leaving" : node.liveness;
  return { node: id, nodeName: node?.name ?? lastName, nodeStatus };
}

export function momentOf(state: ClusterState, row: KeptData | RecoveryPoint): MomentView {
  const { node, kind, generation, atMs } = row;
  const doubt = "doubt" in row ? row.doubt : doubtAbout(state, row);
  const nodeName = "nodeName" in row ? row.nodeName : undefined;
  const at = atMs === 0 ? null : dateOf(atMs, state);
  const { hasWorked, version = null } = row.provenance ?? {};
  return {
    ...placeOf(state, node, nodeName),
    kind,
    generation,
    at,
    ...(doubt && { doubt }),
    ...(hasWorked !== undefined && { hasWorked }),
    ...(version !== null && { version }),
  };
}

export function serviceNames({ services }: Dataset): readonly string[] {
  return services.map(({ job, service }) => `${job.name}.${service.name}`).toSorted();
}
