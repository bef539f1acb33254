import { fault } from "../../../lib/errors.ts";
import type { CommandOf } from "../../command.ts";
import { datasetsOf } from "../../data/dataset.ts";
import { wantsBackup } from "../../data/protection.ts";
import { replacesData, operationsWith } from "../../data/records.ts";
import { CHANGED, type Outcome, refused, UNCHANGED } from "../../outcome.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { applyDataCancel, failGaps, noSuchTarget, queueOrFail, scopeAround } from "./requests.ts";
import { endOperation } from "./steps.ts";
import { BACKUP_PREFIX } from "../../names.ts";
import { applyConfigPut, applyConfigRemove } from "../configs/configs.ts";

const MAX_BACKUP_TARGETS = 10;

/** Queues a backup of each dataset, and then one of the state. */
export function applyBackupRound(
  tables: Tables,
  { target, isScheduled }: CommandOf<"backup-round">,
  change: Change,
): Outcome {
  const [state, row] = [tables.data, tables.backupTargets.rows.get(target)];
  if (row === undefined) return noSuchTarget(tables, target);
  if (row.restoring) {
    const message = `The restore from ${target} is not complete, so it gets no backups`;
    const hint = `Run \`orch cluster restore --from ${row.repository}\` again. To give up instead, remove the target and add it again.`;
    return refused(fault("conflict", message, hint));
  }
  const waiting = operationsWith(state, target).filter(
    (each) => each.phase === "queued" && !replacesData(each),
  );
  const asked = waiting.find((each) => !each.isScheduled);
  if (asked !== undefined)
    return refused(
      fault("conflict", `A backup to ${target} is in progress`, "Try again when it has ended.", {
        operation: asked.id,
      }),
    );
  for (const each of waiting) endOperation(tables, each, "cancelled", change);
  tables.backupTargets.put({ ...row, roundAtMs: change.timeMs });
  const all = { records: [...state.volumes.values()], jobs: [...state.jobs.values()] };
  if (!isScheduled) failGaps(tables, all, target, change);
  const wanted = [...state.volumes.values()].filter((each) => wantsBackup(state, each, target));
  for (const [record] of datasetsOf(state, wanted)) {
    const request = { kind: "backup", volume: record.name, slot: record.slot, target } as const;
    queueOrFail(
      tables,
      { request, isScheduled },
      scopeAround(state, request, record),
      null,
      change,
    );
  }
  queueOrFail(
    tables,
    { request: { kind: "state-backup", target }, isScheduled },
    { source: null, volumes: [] },
    null,
    change,
  );
  return { kind: "done", changed: true, version: change.index };
}

export function applyBackupTargetPut(
  tables: Tables,
  { target, sealed }: CommandOf<"backup-target-put">,
  change: Change,
): Outcome {
  const { rows } = tables.backupTargets;
  const old = rows.get(target.name);
  if (old !== undefined && old.repository !== target.repository)
    return refused(
      fault(
        "conflict",
        `The backup target ${old.name} has another repository`,
        "Choose another name, or remove it first.",
      ),
    );
  if (old === undefined && rows.size >= MAX_BACKUP_TARGETS)
    return refused(
      fault(
        "too-large",
        `A cluster has at most ${MAX_BACKUP_TARGETS} backup targets`,
        "Remove one first.",
      ),
    );
  if (sealed !== undefined) {
    const secret = { name: BACKUP_PREFIX + target.name, data: sealed, ifVersion: null };
    const outcome = applyConfigPut(tables, "secret", secret, change);
    if (outcome.kind === "refused") return outcome;
  }
  // What the uploads have found may be newer than the command.
  const { rounds: _rounds, damage: _damage, ...settings } = target;
  const { onNode: _onNode, ...before } = old ?? { ...target, onNode: undefined };
  tables.backupTargets.put({
    createdAtMs: change.timeMs,
    roundAtMs: null,
    savedAtMs: null,
    ...before,
    ...settings,
  });
  return CHANGED;
}

/** Accepts only what was reported, so a clone that goes on writing is reported again. */
export function applyBackupAccept(tables: Tables, { target }: CommandOf<"backup-accept">): Outcome {
  const row = tables.backupTargets.rows.get(target);
  if (row === undefined) return noSuchTarget(tables, target);
  if (!row.rounds?.foreign.length) return UNCHANGED;
  const { own, foreign, accepted } = row.rounds;
  tables.backupTargets.put({
    ...row,
    rounds: { own, foreign: [], accepted: [...accepted, ...foreign] },
  });
  return CHANGED;
}

export function applyBackupTargetRemove(
  tables: Tables,
  { target }: CommandOf<"backup-target-remove">,
  change: Change,
): Outcome {
  if (!tables.backupTargets.rows.has(target)) return noSuchTarget(tables, target);
  for (const { id } of operationsWith(tables.data, target))
    applyDataCancel(tables, { kind: "data-cancel", operation: id }, change);
  for (const record of tables.volumes.rows.values()) {
    const backups = record.backups?.filter((each) => each.target !== target);
    if (backups?.length !== record.backups?.length)
      tables.putVolume({ ...record, backups }, change, null);
  }
  applyConfigRemove(tables, "secret", { name: BACKUP_PREFIX + target, ifVersion: null }, change);
  tables.backupTargets.remove(target);
  return CHANGED;
}
