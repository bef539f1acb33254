import type { DataReport } from "../../../state/data/records.ts";
import type { ClusterView, LogView } from "../../../contract/cluster.ts";
import { type Fault, fault } from "../../../lib/errors.ts";
import type { Millis } from "../../../lib/millis.ts";
import { didYouMean } from "../../../lib/suggest.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { Suspicion } from "../failure-detector/suspicions.ts";
import type { Measured } from "../membership/gossip.ts";
import { missingJob } from "../../../state/jobs/missing-job.ts";

/** What the views need besides the replicated state. */
export interface ViewContext {
  readonly manager: NodeId | null;
  /** The raft ids of the voters. */
  readonly voters: ReadonlySet<number>;
  /** The raft ids of the standbys. */
  readonly learners: ReadonlySet<number>;
  readonly usage: (node: NodeId) => Measured | null;
  /** The observers that can't reach a node, according to their last suspicions. */
  readonly suspectedBy: (node: NodeId) => readonly Suspicion[];
  /** Whether other nodes can't connect to a node, as far as the answering node can tell. */
  readonly isUndialable: (node: NodeId) => boolean;
  /** Whether a node takes itself for a worker. Only the manager knows this. */
  readonly actsAsWorker?: (node: NodeId) => boolean;
  /** The smoothed round trip time to a node; null if the answering node does not observe it. */
  readonly rttMs: (node: NodeId) => number | null;
  /** The time by the answering node's own clock. */
  readonly nowMs: Millis;
  /** The time by the cluster clock. */
  readonly timeMs: Millis;
  /** See `massFailureHold`. */
  readonly massFailurePercent: number;
}

export interface QueryContext extends ViewContext {
  readonly term: number;
  readonly commitIndex: number;
  readonly quorum: boolean;
  readonly log: LogView;
  readonly orchVersion: string;
  /** Only the manager knows these four. */
  readonly dateOffsetMs?: number | undefined;
  readonly isHeard?: (node: NodeId) => boolean;
  readonly dataReports?: (node: NodeId) => readonly DataReport[];
  readonly upgrade?: ClusterView["upgrade"];
}

export type QueryResult =
  | { readonly kind: "ok"; readonly body: unknown }
  | { readonly kind: "refused"; readonly fault: Fault };

export function ok(body: unknown): QueryResult {
  return { kind: "ok", body };
}

/** The cluster's date. The state's own offset is corrected only by the next log entry. */
export function dateMsOf(state: ClusterState, { timeMs, dateOffsetMs }: QueryContext): number {
  return timeMs + (dateOffsetMs ?? state.dateOffsetMs);
}

export function inOrder<Row extends { readonly name: string }>(
  rows: Iterable<Row>,
): readonly Row[] {
  return [...rows].toSorted((a, b) => compare(a.name, b.name));
}

/** Compares code units, so that the order does not depend on the machine's language. */
export function compare(a: string, b: string): number {
  if (a === b) return 0;
  return a < b ? -1 : 1;
}

export function noSuchNode(state: ClusterState, node: string): QueryResult {
  return unknownNode(
    [...state.nodes.values()].map((record) => record.name),
    node,
  );
}

export function unknownNode(
  names: readonly string[],
  node: string,
): Extract<QueryResult, { kind: "refused" }> {
  const hint = didYouMean(node, names, "orch node ls");
  return {
    kind: "refused",
    fault: fault("not-found", `There is no node "${node}"`, hint, { node }),
  };
}

export function noSuchJob(state: ClusterState, job: string): QueryResult {
  return { kind: "refused", fault: missingJob(job, state.jobs) };
}

export function noSuchTask(task: string): QueryResult {
  const message = `There is no task or slot "${task}"`;
  return { kind: "refused", fault: fault("not-found", message, "See `orch ps --all`.", { task }) };
}
