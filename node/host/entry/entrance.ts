import type { JoinTarget } from "./join-again.ts";
import type { RejoinTarget } from "./rejoin.ts";
import type { StartMode } from "./enter.ts";

/**
 * How a node gets into its cluster: one value for each of `orch node init|join|start|rejoin`, and
 * `join-again` for a `join` whose data folder already holds a member.
 */
export type Entrance =
  | StartMode
  | ({ readonly kind: "rejoin" } & RejoinTarget)
  | ({ readonly kind: "join-again" } & JoinTarget);

/** Whether the node has run before, so that its folder must exist and its stored settings count. */
export function isRestart({ kind }: Entrance): boolean {
  return kind !== "init" && kind !== "join";
}
