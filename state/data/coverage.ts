import { nodeOfVolume } from "../indexes.ts";
import { dataMounts, engineVolumeName, hostPath, type VolumeRecord } from "../tasks/volume.ts";
import { hasFilesOf } from "./path-users.ts";
import { backupGap } from "./gaps.ts";
import { impliedSettings, isHostFolder, usesOf, wantsBackup } from "./protection.ts";
import type { DataState } from "./records.ts";
import { isDenied, isVerification } from "./clones.ts";

/** Data of a job that is in no backup. `reason` completes "because". */
export interface Uncovered {
  readonly name: string;
  readonly reason: string;
}

const UNTIL_FINALIZED =
  "absolute paths need `x-orch: {backup: true}` until `orch cluster finalize`";
const NOT_OF_JOB = "it belongs to the system, or to shared storage";

export function uncoveredBy(state: DataState, target: string): readonly Uncovered[] {
  const reasons = new Map<string, string>();
  for (const record of state.volumes.values()) {
    if (!record.isUsed || wantsBackup(state, record, target)) continue;
    if (isVerification(state, record.job)) continue;
    const others = record.name.includes(":/") ? state.volumes.where(nodeOfVolume, record.node) : [];
    const holds = (each: VolumeRecord): boolean =>
      hasFilesOf(each, record) || record.name.startsWith(`${each.name}/`);
    if (others.some((each) => holds(each) && wantsBackup(state, each, target))) continue;
    const gap = backupGap(state, record, target);
    if (gap !== null) reasons.set(record.name, gap);
    else if (usesOf(state, record).length === 0) reasons.set(record.name, "no job mounts it");
    else if (isDenied(state, record.job, "backups"))
      reasons.set(record.name, "its job is isolated");
    else if (record.survey?.kind === "none") reasons.set(record.name, "it is no file or folder");
    else if (isHostFolder(state, record) && impliedSettings(state, record).length === 0)
      reasons.set(record.name, state.featureLevel < 5 ? UNTIL_FINALIZED : NOT_OF_JOB);
    else reasons.set(record.name, "its setting `backup` leaves it out");
  }
  return [...Array.from(reasons, ([name, reason]) => ({ name, reason })), ...unrecordedData(state)];
}

/** Returns what tasks write to although no node owns it. */
export function unrecordedData(state: DataState): readonly Uncovered[] {
  const reasons = new Map<string, string>();
  for (const { name: job, spec } of state.jobs.values())
    for (const service of spec.services)
      for (const mount of service.volumes) {
        if ((mount.kind !== "named" && mount.kind !== "bind") || mount.readOnly) continue;
        const name = mount.kind === "named" ? engineVolumeName(job, mount) : hostPath(mount.source);
        if (name === null || dataMounts(job, { ...service, volumes: [mount] }).length > 0) continue;
        reasons.set(name, mount.shared ? "it is on shared storage" : "each node has its own");
      }
  return Array.from(reasons, ([name, reason]) => ({ name, reason }));
}
