import { mapParallel } from "../../../io/parallel.ts";
import { faultOf } from "../../../lib/errors.ts";
import type { NodeView } from "../../../contract/nodes.ts";
import type { Checkup } from "./checkup.ts";

/* Asks all nodes of a cluster for their checkups, within a limited time. */

/** Each node tries the paths to this many others, so its work is the same in any cluster. */
const PEERS = 8;
/** All questions may pass through one relay, which limits the streams of a peer. */
const PARALLEL_NODES = 64;
/** Longer than the checks of a node may take. */
const NODE_MS = 12_000;

/** Asks a node for its checkup. */
export type AskForCheckup = (
  node: NodeView,
  peers: string[],
  signal: AbortSignal,
) => Promise<Checkup>;

export type Outcome =
  /** The two times are dates of the asking machine. */
  | {
      readonly kind: "answered";
      readonly checkup: Checkup;
      readonly sentMs: number;
      readonly receivedMs: number;
    }
  | { readonly kind: "silent"; readonly reason: string }
  /** The time was up first. */
  | { readonly kind: "late" };

export interface Visit {
  readonly node: NodeView;
  readonly outcome: Outcome;
}

/** Returns a visit for each node, in their order. */
export async function visitAll(
  nodes: readonly NodeView[],
  ask: AskForCheckup,
  leftMs: number,
): Promise<Visit[]> {
  const endMs = performance.now() + leftMs;
  const visit = async (node: NodeView, at: number): Promise<Outcome> => {
    const limitMs = Math.min(NODE_MS, Math.floor(endMs - performance.now()));
    if (limitMs <= 0) return { kind: "late" };
    const peers = peersOf(at, nodes.length).flatMap((other) => nodes[other]?.id ?? []);
    const [signal, sentMs] = [AbortSignal.timeout(limitMs), Date.now()];
    try {
      const checkup = await ask(node, peers, signal);
      return { kind: "answered", checkup, sentMs, receivedMs: Date.now() };
    } catch (error) {
      return signal.aborted && limitMs < NODE_MS && node.status === "ready"
        ? { kind: "late" }
        : { kind: "silent", reason: faultOf(error).message };
    }
  };
  // Nodes that probably do not answer must not use up the time of the others.
  const queue = [...nodes.entries()].toSorted(
    ([, a], [, b]) => Number(b.status === "ready") - Number(a.status === "ready"),
  );
  const visits: Visit[] = [];
  await mapParallel(queue, PARALLEL_NODES, async ([at, node]) => {
    visits[at] = { node, outcome: await visit(node, at) };
  });
  return visits;
}

/** The places of a node's peers. They are spread, and all nodes are peers equally often. */
function peersOf(at: number, count: number): number[] {
  const length = Math.min(PEERS, count - 1);
  return Array.from(
    { length },
    (_, nth) => (at + 1 + Math.floor((nth * (count - 1)) / length)) % count,
  );
}
