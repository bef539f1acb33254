import type { Millis } from "../../../lib/millis.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import type { CommandOf } from "../../../state/command.ts";
import { findPredecessor } from "../../../state/nodes/reinstall.ts";
import type { NodeLiveness } from "./liveness.ts";

type Admit = CommandOf<"node-admit">;

/**
 * Returns the admission to propose, which names the node that a reinstalled machine replaces.
 * Returns null while it is open whether that node still runs. The join must then be asked again.
 */
export function admissionFor(
  { replaces: _claimed, ...plain }: Admit,
  state: ClusterState,
  liveness: Pick<NodeLiveness, "settle">,
  now: Millis,
): Admit | null {
  if (state.featureLevel < 2 || state.nodes.has(plain.node)) return plain;
  // A member that has just started may not know the feature level, and then marks no guesses.
  if (plain.guessed === undefined) return plain;
  const predecessor = findPredecessor(state.nodes, plain.facts, plain.guessed);
  if (predecessor === undefined) return plain;
  const verdict = liveness.settle(predecessor, now);
  if (verdict === "open") return null;
  return verdict === "down" ? { ...plain, replaces: predecessor.id } : plain;
}
