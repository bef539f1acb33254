import { noticesOf } from "../../../conditions/changed-defaults/all.ts";
import type { ClusterView, EventView, MassFailureHoldView } from "../../../contract/cluster.ts";
import { countHeld, massFailureHold } from "../../../scheduler/mass-failure.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import type { StateEvent } from "../../../state/outcome.ts";
import { inOrder, type QueryContext, type ViewContext } from "./answer.ts";
import { type ClusterDate, dateOf } from "./date.ts";
import { messageText } from "./reason.ts";

export function clusterView(state: ClusterState, context: QueryContext): ClusterView {
  const nodes = [...state.nodes.values()].toSorted((a, b) => (a.name < b.name ? -1 : 1));
  const withId = (ids: ReadonlySet<number>): string[] =>
    nodes.filter((node) => ids.has(node.raftId)).map((node) => node.id);
  return {
    id: state.clusterId,
    manager: context.manager,
    term: context.term,
    commitIndex: context.commitIndex,
    voters: withId(context.voters),
    standbys: withId(context.learners),
    nodes: nodes.length,
    nodesReady: nodes.filter((node) => node.liveness === "ready").length,
    jobs: state.jobs.size,
    tasksRunning: state.taskCount("running"),
    tasksPending: state.taskCount("pending"),
    quorum: context.quorum,
    massFailureHold: massFailureHoldView(state, context),
    ...(state.degradedPolicy === "report" && { degradedPolicy: "report" }),
    log: context.log,
    version: context.orchVersion,
    upgrade: context.upgrade,
    ...(context.upgrade && {
      notices: inOrder(state.jobs.values()).flatMap((job) => noticesOf(job, state)),
    }),
  };
}

function massFailureHoldView(
  state: ClusterState,
  { massFailurePercent, timeMs }: ViewContext,
): MassFailureHoldView | null {
  const hold = massFailureHold(state, massFailurePercent, timeMs);
  if (hold === null) return null;
  return {
    down: hold.down.size,
    nodes: hold.nodes,
    held: countHeld(state, hold),
    since: dateOf(hold.sinceMs, state),
    until: dateOf(hold.untilMs, state),
  };
}

export function eventView(event: StateEvent, source: ClusterDate): EventView {
  const { timeMs, message, swarm: _forDocker, isSwarmOnly: _flag, ...rest } = event;
  return { ...rest, time: dateOf(timeMs, source), message: messageText(message, source) };
}
