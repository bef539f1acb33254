import type { BackupTarget, DataOperation, DataResult } from "../../data/records.ts";
import type { NodeId } from "../../ids.ts";
import type { Tables } from "../../tables/tables.ts";
import { predates } from "../../replay-rules.ts";

/* Keeps a target's row in step with what uploads and downloads find in its repository. */

/** With so many, further uploads share the last round until the upkeep makes room. */
const MAX_ROUNDS = 2_000;
/** These stay without a snapshot, because a node that is cut off may still finish its upload. */
const RECENT_ROUNDS = 30;

type Rounds = NonNullable<BackupTarget["rounds"]>;
const NO_ROUNDS: Rounds = { own: [], foreign: [], accepted: [] };

function rowOf(tables: Tables, { request }: DataOperation): BackupTarget | undefined {
  if (predates(tables.cluster.featureLevel, "backup-findings") || !("target" in request))
    return undefined;
  return tables.backupTargets.rows.get(request.target);
}

/** Call this when the operation enters the phase `upload`. */
export function noteRound(tables: Tables, operation: DataOperation): void {
  const row = rowOf(tables, operation);
  const rounds = row?.rounds ?? NO_ROUNDS;
  const round = `${operation.createdAtMs.toString(36)}-${operation.index.toString(36)}`;
  if (row === undefined || rounds.own.includes(round) || rounds.own.length >= MAX_ROUNDS) return;
  tables.backupTargets.put({ ...row, rounds: { ...rounds, own: [...rounds.own, round] } });
}

/** Records what a result says about the repository. Returns the result that the operation keeps. */
export function noteFindings(
  tables: Tables,
  operation: DataOperation,
  node: NodeId,
  { findings, ...result }: DataResult,
): DataResult {
  const stored = rowOf(tables, operation);
  // Only full members work in these phases.
  if (stored === undefined || !["upload", "download"].includes(operation.phase)) return result;
  const { damage: oldDamage, onNode: oldNode, ...row } = stored;
  const { failure, ...success } = result;
  const found = failure?.details["damage"];
  const damage = typeof found === "string" ? found : findings?.isSound ? undefined : oldDamage;
  const isOthers = oldNode !== undefined && oldNode !== node && tables.nodes.rows.has(oldNode);
  const onNode = findings === undefined || isOthers ? oldNode : findings.isLocal ? node : undefined;
  tables.backupTargets.put({
    ...row,
    ...(damage !== undefined && { damage }),
    ...(onNode !== undefined && { onNode }),
    ...(findings?.rounds && { rounds: sorted(row.rounds ?? NO_ROUNDS, findings.rounds) }),
  });
  // A failure would be tried again every few minutes, although only a user can repair the damage.
  return operation.isScheduled && findings?.isSaved && found !== undefined ? success : result;
}

function sorted({ own, accepted }: Rounds, present: readonly string[]): Rounds {
  const [seen, known] = [new Set(present), new Set([...own, ...accepted])];
  return {
    own: own.filter((round, at) => seen.has(round) || at >= own.length - RECENT_ROUNDS),
    foreign: present.filter((round) => !known.has(round)).slice(0, MAX_ROUNDS),
    accepted: accepted.filter((round) => seen.has(round)),
  };
}
