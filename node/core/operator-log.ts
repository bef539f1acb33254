import type { Millis } from "../../lib/millis.ts";
import { type MassFailureHold, massFailureHold } from "../../scheduler/mass-failure.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { Index } from "../../state/ids.ts";
import type { NodeRecord } from "../../state/nodes/node-record.ts";
import { dateOf } from "./views/date.ts";

/*
 * The lines that a node writes to its operator's log about the cluster. Those about voters are in
 * consensus/autopilot/reason.ts.
 */

/** The line for a node that has lost its lease, or that has a lease again. */
export function leaseNote(lacksLease: boolean): string {
  return lacksLease
    ? "this node has no lease, because it has no contact with a manager that has a quorum: its tasks with `partition: at-most-one` are stopped"
    : "this node has a lease again: its tasks with `partition: at-most-one` can run";
}

/**
 * The line for a node that is back but does not become ready yet, because it went down too often.
 */
export function flapNote({ name, downs }: NodeRecord, holdMs: number): string {
  return `${name} is back, but went down ${downs} times lately: it gets no tasks until it has been up for ${holdMs / 1_000} s, and its previous tasks are dropped`;
}

/**
 * Returns a function that a manager calls regularly. It writes a line when the mass-failure hold
 * begins and when it ends. Each new manager needs its own function, so that it reports a hold that
 * is already on.
 */
export function massFailureNotes(
  note: (text: string) => void,
): (state: ClusterState, massFailurePercent: number, now: Millis) => void {
  let before: MassFailureHold | null = null;
  let releasedIndex: Index = 0;
  return (state, massFailurePercent, now) => {
    const hold = massFailureHold(state, massFailurePercent, now);
    if (before === null && hold !== null) {
      const { down, nodes, untilMs } = hold;
      note(
        `the mass-failure hold is on: ${down.size} of ${nodes} nodes went down within a minute; their tasks are not replaced before ${dateOf(untilMs, state)}, unless \`orch cluster release\` is run or enough of the nodes are back`,
      );
    } else if (before !== null && hold === null) {
      const isReleased = state.holdReleasedIndex > releasedIndex;
      const isOver = now >= before.untilMs;
      const why = isReleased
        ? "it was released"
        : isOver
          ? "its time is over"
          : "enough nodes are back";
      note(`the mass-failure hold is off: ${why}`);
    }
    before = hold;
    releasedIndex = state.holdReleasedIndex;
  };
}
