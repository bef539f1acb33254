import { nodeOfVolume } from "../indexes.ts";
import { dataMounts, engineVolumeName, hostPath } from "../tasks/volume.ts";
import { hasFilesOf } from "./path-users.ts";
import { isHostFolder, usesOf, wantsBackup } from "./protection.ts";
import type { DataState } from "./records.ts";
import { isDenied, isVerification } from "./clones.ts";

/** Data of a job that is in no backup. `reason` completes "because". */
export interface Uncovered {
  readonly name: string;
  readonly reason: string;
}

export function uncoveredBy(state: DataState, target: string): readonly Uncovered[] {
  const reasons = new Map<string, string>();
  for (const record of state.volumes.values()) {
    if (!record.isUsed || wantsBackup(state, record, target)) continue;
    if (isVerification(state, record.job)) continue;
    const others = record.name.includes(":/") ? state.volumes.where(nodeOfVolume, record.node) : [];
    if (others.some((each) => hasFilesOf(each, record) && wantsBackup(state, each, target)))
      continue;
    if (usesOf(state, record).length === 0) reasons.set(record.name, "no job mounts it");
    else if (isDenied(state, record.job, "backups"))
      reasons.set(record.name, "its job is isolated");
    else if (isHostFolder(state, record))
      reasons.set(record.name, "it is a folder of the machine without `x-orch: {backup: true}`");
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
