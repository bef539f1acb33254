import type { BackupTargetView } from "../../../../contract/data/backups.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { uncoveredBy } from "../../../../state/data/coverage.ts";
import { backupGap } from "../../../../state/data/gaps.ts";
import { globalPaths } from "../../../../state/data/global-paths.ts";
import { wantsBackup } from "../../../../state/data/protection.ts";
import { placeOf, shortNameFor } from "./names.ts";
import { dateOrNull } from "../date.ts";
import { proofsOf } from "./clones.ts";

export function listBackupTargets(state: ClusterState): readonly BackupTargetView[] {
  return [...state.backupTargets.values()].map((row) => {
    const { name, repository, everyMs, keep, onNode, damage, rounds } = row;
    const volumes = [...state.volumes.values()]
      .filter((record) => wantsBackup(state, record, name) || backupGap(state, record, name))
      .map((record) => {
        const { name: volume, slot } = record;
        const backups = wantsBackup(state, record, name) ? record.backups : [];
        const atMs = backups?.find(({ target }) => target === name)?.atMs ?? null;
        return { volume, slot, savedAt: dateOrNull(atMs, state) };
      });
    const unsaved = [...state.jobs.values()]
      .flatMap((job) => globalPaths(state, job, "backup"))
      .map((path) => ({ volume: path.name, slot: path.slot, savedAt: null }));
    return {
      name,
      repository,
      everyMs,
      keep,
      isRestoring: Boolean(row.restoring),
      savedAt: dateOrNull(row.savedAtMs, state),
      volumes: [...volumes, ...unsaved],
      uncovered: uncoveredBy(state, name).map((each) => ({
        name: shortNameFor(state, each.name),
        reason: each.reason,
      })),
      ...(onNode !== undefined && { onNode: placeOf(state, onNode).nodeName }),
      ...(damage !== undefined && { damage }),
      verifyEveryMs: row.verifyEveryMs ?? null,
      proofs: proofsOf(state, name),
      hasForeign: Boolean(rounds?.foreign.length),
    };
  });
}
