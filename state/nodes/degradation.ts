import { backoffMs } from "../../lib/backoff.ts";
import { listInWords } from "../../lib/words.ts";
import type { NodeId } from "../ids.ts";
import type { DataOf } from "../schemas/data-of.ts";
import type {
  degradationSchema,
  evidenceSchema,
  symptomsSchema,
} from "../schemas/nodes/degradation.ts";
import type { NodeRecord } from "./node-record.ts";

/** A task that has fled a node stays for this long, because it may be what makes nodes sick. */
export const FLIGHT_PAUSE_MS = 3_600_000;
/** How long a node must be well before it returns. The time doubles with each relapse. */
export const CALM_MS = { first: 60_000, longest: 3_600_000 } as const;

export interface Degradation extends DataOf<typeof degradationSchema> {}
export interface Evidence extends DataOf<typeof evidenceSchema> {}
export type Symptom = DataOf<typeof symptomsSchema>[number];
export type LinkSymptom = Extract<Symptom, { readonly peer: NodeId; readonly value: number }>;
export type OwnSymptom = Exclude<Symptom, { readonly peer: NodeId }>;

type Recorded = Pick<NodeRecord, "degradation">;

export function isDegraded({ degradation }: Recorded): boolean {
  return degradation !== undefined && degradation.phase !== "over";
}

/** Whether the node is degraded, and gets only what no other node can take. */
export function isAvoided({ degradation }: Recorded): boolean {
  return degradation?.phase === "avoided" || degradation?.phase === "evacuated";
}

export function calmTimeMs({ relapses }: Degradation): number {
  return backoffMs(CALM_MS.first, relapses, CALM_MS.longest);
}

export function isReadOnly(evidence: readonly Evidence[]): boolean {
  return evidence.some(({ kind }) => kind === "read-only");
}

const SENTENCES: Readonly<
  Record<Evidence["kind"], (node: string, value: number, observers: string) => string>
> = {
  stall: (node, value) => `the process of orch on ${node} cannot run for ${value} % of the time`,
  steal: (node, value) => `the hypervisor of ${node} withholds ${value} % of its processor time`,
  memory: (node, value) => `all processes on ${node} wait for memory for ${value} % of the time`,
  flush: (node, value) => `a small write to a disk of ${node} takes ${(value / 1000).toFixed(1)} s`,
  "read-only": (node) => `a disk of ${node} has stopped taking writes`,
  loss: (node, value, observers) =>
    `the link from ${observers} to ${node} loses ${value} % of its packets`,
  delay: (node, value, observers) =>
    `round trips from ${observers} to ${node} take ${value} ms longer than usual`,
  outages: (node, _, observers) => `the link from ${observers} to ${node} comes and goes`,
};

/** Returns one clause for each kind of symptom. */
export function describeEvidence(
  node: string,
  evidence: readonly Evidence[],
  nodes: ReadonlyMap<NodeId, Pick<NodeRecord, "name">>,
): readonly string[] {
  return Array.from(
    Map.groupBy(evidence, ({ kind }) => kind),
    ([kind, some]) => {
      const observers = some.map(({ by }) => nodes.get(by)?.name ?? by).toSorted();
      const mean = some.reduce((sum, { value }) => sum + value, 0) / some.length;
      return SENTENCES[kind](node, Math.round(mean), listInWords(observers));
    },
  );
}
