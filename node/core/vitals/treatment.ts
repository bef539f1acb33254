import type { Millis } from "../../../lib/millis.ts";
import type { CommandOf } from "../../../state/command.ts";
import type { NodeId } from "../../../state/ids.ts";
import {
  CALM_MS,
  calmTimeMs,
  type Degradation,
  isAvoided,
  isDegraded,
  isReadOnly,
} from "../../../state/nodes/degradation.ts";
import type { NodeRecord } from "../../../state/nodes/node-record.ts";
import type { Finding } from "./diagnosis.ts";

/* Decides what is done about sick nodes, and when that ends. See decision 0135. */

/** The tasks of a node move if it is still sick after this time. */
export const EVACUATE_AFTER_MS = 120_000;
/** A node that has been well for this long has no relapses any more. */
const RELAPSE_MS: number = 2 * CALM_MS.longest;

type Node = Pick<NodeRecord, "id" | "liveness" | "degradation">;

export interface TreatmentFacts {
  readonly nodes: readonly Node[];
  readonly sick: ReadonlyMap<NodeId, Finding>;
  /** Whether most nodes have been slow for a while. */
  readonly isOverloaded: boolean;
  /** For how long a degraded node has been ready, and without a symptom. */
  readonly calmMs: (node: NodeId) => number;
  readonly mayTreat: boolean;
  readonly timeMs: Millis;
}

export function treatments(facts: TreatmentFacts): readonly CommandOf<"node-degradation">[] {
  const { nodes, sick, timeMs } = facts;
  const patients = nodes.filter((node) => sick.has(node.id) || isDegraded(node));
  const healthy = nodes.filter((node) => node.liveness === "ready" && !patients.includes(node));
  let places = Math.min(Math.floor((nodes.length - 1) / 2), healthy.length);
  return patients
    .toSorted((a, b) => rank(a, facts) - rank(b, facts))
    .flatMap((node) => {
      const [old, finding] = [node.degradation, sick.get(node.id)];
      const base = old !== undefined && isDegraded(node) ? old : begun(old, timeMs);
      const calmMs = calmTimeMs(base);
      const isOver =
        finding === undefined && (facts.isOverloaded || facts.calmMs(node.id) >= calmMs);
      const degradation: Degradation = isOver
        ? { phase: "over", sinceMs: timeMs, relapses: base.relapses, evidence: [] }
        : treated(base, finding, places > 0, facts);
      places -= Number(isAvoided({ degradation }));
      return isNews(old, degradation)
        ? { kind: "node-degradation", node: node.id, degradation }
        : [];
    });
}

/** A node keeps its place, so that the treatment does not wander, unless it is well or down. */
function rank(node: Node, { sick, calmMs }: TreatmentFacts): number {
  const isWell = !sick.has(node.id) && calmMs(node.id) >= CALM_MS.first;
  return isWell || node.liveness === "down" ? 2 : Number(!isAvoided(node));
}

function begun(old: Degradation | undefined, timeMs: Millis): Degradation {
  const relapses = old !== undefined && timeMs - old.sinceMs < RELAPSE_MS ? old.relapses + 1 : 0;
  return { phase: "reported", restraint: "worker", sinceMs: timeMs, relapses, evidence: [] };
}

function treated(
  old: Degradation,
  finding: Finding | undefined,
  hasPlace: boolean,
  { mayTreat, timeMs }: TreatmentFacts,
): Degradation {
  const next = {
    sinceMs: old.sinceMs,
    relapses: old.relapses,
    evidence: (finding ?? old).evidence,
  };
  if (old.restraint === "worker" && finding?.isCredible !== true)
    return { ...next, phase: "reported", restraint: "worker" };
  if (!mayTreat || !hasPlace)
    return { ...next, phase: "reported", restraint: mayTreat ? "no-majority" : "setting" };
  const hasLasted = finding?.isCredible === true && timeMs - old.sinceMs >= EVACUATE_AFTER_MS;
  return { ...next, phase: hasLasted || old.phase === "evacuated" ? "evacuated" : "avoided" };
}

/** The figures change all the time, and are not worth a log entry. */
function isNews(old: Degradation | undefined, next: Degradation): boolean {
  if (old?.phase !== next.phase || old.restraint !== next.restraint) return true;
  return isReadOnly(next.evidence) && !isReadOnly(old.evidence);
}
