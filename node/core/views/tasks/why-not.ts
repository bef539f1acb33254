import { present } from "../../../../lib/assert.ts";
import { busyNodes } from "../../../../scheduler/busy-nodes.ts";
import { expectedArrivals } from "../../../../scheduler/data/arrivals.ts";
import { crowdsOut } from "../../../../scheduler/placement/arrival.ts";
import { failedNodes } from "../../../../scheduler/failed-nodes.ts";
import { NodeChoice } from "../../../../scheduler/placement/choice.ts";
import { DataPlaces } from "../../../../scheduler/placement/data-places.ts";
import { rulesOf } from "../../../../scheduler/placement/filter.ts";
import type { NodeDraft } from "../../../../scheduler/placement/node-draft.ts";
import { NodePool } from "../../../../scheduler/placement/node-pool.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { isGlobal, slotOfNode } from "../../../../state/services/slots.ts";
import { slotName } from "../../../../state/ids.ts";
import type { NodeRecord } from "../../../../state/nodes/node-record.ts";
import type { Task } from "../../../../state/tasks/task.ts";
import { recordsOfTask } from "../../../../state/tasks/volume.ts";
import type { Measured } from "../../membership/gossip.ts";
import { causeOf, messageText } from "../reason.ts";
import type { WhyNotView } from "../../../../contract/tasks.ts";
import { advantage, scoresOf, TIES } from "./why.ts";
import { tiesInWords } from "../../../../state/data/ties.ts";

interface Now {
  readonly timeMs: number;
  readonly usage: (node: NodeRecord["id"]) => Measured | null;
}

/**
 * Explains why a task is not on a node. The rules are checked against the node as it is now,
 * because a decision does not list every node.
 */
export function whyNotView(
  state: ClusterState,
  task: Task,
  node: NodeRecord,
  now: Now,
): WhyNotView {
  const slot = slotName(task.job, task.service, task.slot);
  const { id, name } = node;
  const view = { task: task.id, slot, nodeName: name, causes: [], scores: [] };
  if (task.node === id)
    return { ...view, verdict: "placed", message: `${slot} was placed on ${name}` };
  const busy = busyNodes(state.nodes.values(), (each) => now.usage(each)?.usage ?? null);
  const pool = new NodePool(state, busy);
  const draft = present(pool.draftOf(id), "each node has a draft");
  const slots = [...(state.slotsOfJob(task.job).get(task.service)?.values() ?? [])];
  const choice = new NodeChoice(pool, task.spec, slots);
  choice.replicas.countSlot(state.tasksOfSlot(task.job, task.service, task.slot), -1);
  const causes = rulesOf(task.spec)
    .all.filter((rule) => !rule.passes(draft, choice.replicas.live.get(id) ?? 0))
    .map((rule) => causeOf(rule.exclusion([draft])));
  causes.push(...tieCauses(state, task, node));
  if (causes.length > 0)
    return { ...view, verdict: "excluded", message: `${name} cannot take ${slot} now`, causes };
  const failed = failedNodes(slots, task.version, now.timeMs).get(id);
  if (failed !== undefined) causes.push(`could not run ${failed.id} within the last hour`);
  if (draft.load.lacks === "memory") causes.push("has almost no free memory");
  const isTied = recordsOfTask((key) => state.volumes.get(key), task).some((it) => it.node === id);
  if (!isTied && crowdsOut(draft, task.spec.reservations, expectedArrivals(state, now.timeMs)(id)))
    causes.push("needs its room for a move or a recovery of data");
  const message = `${name} gets ${slot} only if no other node fits`;
  if (causes.length > 0) return { ...view, verdict: "avoided", message, causes };
  return { ...view, ...compare(state, task, draft, choice) };
}

/** What ties the slot to another node. */
function tieCauses(state: ClusterState, task: Task, record: NodeRecord): readonly string[] {
  const { id } = record;
  const { decision, spec, slot } = task;
  if (isGlobal(spec) && slot !== slotOfNode(record))
    return ["has its own slot of this global service"];
  if (decision === "primary" || decision === "network")
    return [causeOf({ filter: decision, nodes: 1 })];
  const job = state.jobs.get(task.job);
  const data = job === undefined ? null : new DataPlaces(state).of(job, spec);
  const tie = data?.tieOf(slot);
  if (tie && tie.node.id !== id)
    return [`is not ${tie.node.name}, to which the task is tied by ${tiesInWords(tie.ties)}`];
  const places = data?.placesOf(slot) ?? [];
  if (places.length === 0 && data?.isTakenOn(id) === true)
    return [causeOf({ filter: "other-replica", nodes: 1 })];
  return places
    .filter(({ node }) => node !== id)
    .map(({ volume, nodeName }) => `lacks the volume ${volume}, which is on ${nodeName}`);
}

/** Explains why a node that fits does not have the task. */
function compare(
  state: ClusterState,
  { decision, node, message: reason }: Task,
  draft: NodeDraft,
  { ranking }: NodeChoice,
): Pick<WhyNotView, "verdict" | "message" | "scores"> {
  const { name } = draft.record;
  const possible = (but: string): ReturnType<typeof compare> => ({
    verdict: "possible",
    message: `${name} fits now, but ${but}`,
    scores: [],
  });
  if (node === null) return possible(`the task has no node: ${messageText(reason, state)}`);
  if (typeof decision === "string")
    return possible(
      `the task went to ${state.nodes.get(node)?.name ?? node}, because ${TIES[decision]}`,
    );
  const [chosen, ...others] = decision === undefined ? [] : scoresOf(decision);
  const then = others.slice(decision?.avoided).find(({ nodeName }) => nodeName === name);
  if (chosen !== undefined && then !== undefined) {
    const message = `When the task was placed, ${chosen.nodeName} had ${advantage(chosen, then)}`;
    return { verdict: "outscored", message, scores: [chosen, then] };
  }
  const scores = scoresOf(ranking.decision([ranking.best ?? draft, draft]));
  const [best, own] = scores;
  if (best === undefined || own === undefined || best.nodeName === name)
    return possible("it was not the best node when the task was placed; see `orch rebalance`");
  const message = `${name} fits now, but ${best.nodeName} has ${advantage(best, own)}`;
  return { verdict: "outscored", message, scores };
}
