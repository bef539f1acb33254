import type { CommandOf } from "../../command.ts";
import { same } from "../../equal.ts";
import {
  type Degradation,
  describeEvidence,
  FLIGHT_PAUSE_MS,
  isAvoided,
  isDegraded,
} from "../../nodes/degradation.ts";
import type { NodeRecord } from "../../nodes/node-record.ts";
import { CHANGED, type Outcome, UNCHANGED } from "../../outcome.ts";
import type { Change, Tables } from "../../tables/tables.ts";

/** If a user ends the treatment of a node that is still sick, it begins again within this time. */
const DOUBT_MS = 15_000;

const EVENTS: Readonly<Record<Exclude<Degradation["phase"], "over">, string>> = {
  reported: "is degraded",
  avoided: "is degraded, so other nodes take its visitors",
  evacuated: "is still degraded, so its tasks without data move",
};

export function applyDegradation(
  tables: Tables,
  { node: id, degradation }: CommandOf<"node-degradation">,
  change: Change,
): Outcome {
  const old = tables.nodes.rows.get(id);
  if (old === undefined || same(old.degradation, degradation)) return UNCHANGED;
  const { phase, evidence } = degradation;
  const why = describeEvidence(old.name, evidence, tables.nodes.rows).join("; ");
  const message = phase === "over" ? "is no longer degraded" : `${EVENTS[phase]}: ${why}`;
  const pauseMs = old.degradation?.phase === "evacuated" ? FLIGHT_PAUSE_MS : 0;
  // Replicas are spread again, as after a reboot.
  const spread = phase === "over" && isAvoided(old) && { spreadFromMs: change.timeMs + pauseMs };
  const node = { ...old, ...spread, degradation };
  tables.putNode({ ...node, modifiedIndex: change.index }, change, `${old.name} ${message}`);
  return CHANGED;
}

/** A user has mended the node, so its relapses are forgotten too. False if nothing was to end. */
export function endDegradation(tables: Tables, old: NodeRecord, change: Change): boolean {
  const { degradation, ...node } = old;
  const spreadFromMs = change.timeMs + DOUBT_MS;
  const isPaused = degradation !== undefined && (old.spreadFromMs ?? 0) > spreadFromMs;
  if (!isDegraded(old) && !isPaused) return false;
  const spread = (isAvoided(old) || isPaused) && { spreadFromMs };
  const message = `${old.name} is no longer degraded, because a user says so`;
  tables.putNode({ ...node, ...spread, modifiedIndex: change.index }, change, message);
  return true;
}

export function applyDegradedPolicy(
  tables: Tables,
  { policy }: CommandOf<"degraded-policy">,
  change: Change,
): Outcome {
  if (policy === (tables.cluster.degradedPolicy ?? "treat")) return UNCHANGED;
  tables.putDegradedPolicy(policy, change);
  return CHANGED;
}
