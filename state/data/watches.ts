import type { NodeId } from "../ids.ts";
import type { ServiceSpec } from "../spec.ts";
import { engineVolumeName, hostPath, type VolumeRecord } from "../tasks/volume.ts";
import { partsOf } from "./dataset.ts";
import type { Expectation } from "./lineage.ts";
import { isVerification } from "./clones.ts";
import { isOnNetwork } from "./path-survey.ts";
import { impliedSettings, isCopyable, isHostFolder, usesOf } from "./protection.ts";
import { type DataState, keyOf, type OrderOf, type Part } from "./records.ts";

export type Watch = OrderOf<"watch">;

/** Returns the record whose present watch has this id, if the node owns it. */
export function watchedBy(state: DataState, node: NodeId, id: string): VolumeRecord | undefined {
  return state.volumes.where(idOfWatch, id).find((record) => record.node === node);
}

function idOfWatch(record: VolumeRecord): readonly string[] {
  return [watchId(record, false), watchId(record, true)];
}

/** A node gets a watch again only if its id changes, as it must when a mount gets a setting. */
function watchId(record: VolumeRecord, isSurveyed: boolean): string {
  const kind = isSurveyed ? "survey" : "watch";
  return `${kind} ${record.createdAtMs}-${record.lineage?.index ?? 0} ${keyOf(record)}`;
}

/** Returns the standing order for the owner of a record that services write to. */
export function watchOf(state: DataState, record: VolumeRecord): Watch | null {
  if (!record.isUsed || record.isPartial) return null;
  const isCaptured = record.lineage?.capturedAtMs !== undefined || record.folders !== undefined;
  const isWritten = usesOf(state, record).some(({ mount }) =>
    mount === undefined ? false : isCopyable(mount) && "readOnly" in mount && !mount.readOnly,
  );
  // Anonymous volumes that nothing has saved are often caches.
  if (!isCaptured && !isWritten) return null;
  const isSurveyed = needsSurvey(state, record);
  return {
    kind: "watch",
    id: watchId(record, isSurveyed),
    operation: "watch",
    parts: partsOf(state, [record]).flatMap(({ parts }) => parts),
    expected: expectationOf([record]),
    mayMark: !isHostFolder(state, record),
    wasCaptured: isCaptured,
    isCramped: record.lineage?.isCramped === true,
    ...(state.featureLevel >= 5 && { shortageBytes: record.lineage?.shortageBytes ?? 0 }),
    ...(isSurveyed && { survey: record.survey ?? null }),
  };
}

function needsSurvey(state: DataState, record: VolumeRecord): boolean {
  const isWanted = impliedSettings(state, record).some((it) => it.snapshot || it.backup !== false);
  return isWanted && !isOnNetwork(record) && !isVerification(state, record.job);
}

/** An earlier release has noted only the folders of its last capture. */
export function expectationOf(records: readonly VolumeRecord[]): Expectation {
  const parts = records.flatMap(
    ({ lineage, folders = {} }): [string, Expectation["parts"][string]][] =>
      lineage === undefined
        ? Object.entries(folders).map(([id, folder]) => [id, { folder }])
        : Object.entries(lineage.parts),
  );
  const [found] = records.flatMap(({ lineage }) => lineage?.break ?? []);
  return { parts: Object.fromEntries(parts), ...(found && { break: found }) };
}

export function mountsPart(
  container: Pick<ServiceSpec, "volumes"> & {
    readonly job: string;
    readonly slot: string;
    readonly volumesSinceMs?: number | undefined;
  },
  part: Part,
): boolean {
  if (part.kind === "anonymous")
    return part.slot === container.slot && part.sinceMs === container.volumesSinceMs;
  return container.volumes.some((mount) =>
    part.kind === "volume"
      ? mount.kind === "named" && engineVolumeName(container.job, mount) === part.name
      : mount.kind === "bind" &&
        hostPath(mount.source) === part.path &&
        part.id.startsWith(`${container.job}:`),
  );
}
