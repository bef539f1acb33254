import type { ClusterState } from "../../../../state/cluster.ts";
import { slotName } from "../../../../state/ids.ts";
import type { Decision, Tie } from "../../../../state/tasks/reason.ts";
import type { Task } from "../../../../state/tasks/task.ts";
import { explainsEmptySlot } from "./empty-slot.ts";
import { outcomeText, shownState } from "./one-start.ts";
import { causeOf, messageText } from "../reason.ts";
import { awaitedRecord } from "../data/forget.ts";
import { taskMessage } from "./message.ts";
import type { ScoreView, WhyView } from "../../../../contract/tasks.ts";

export const TIES: Readonly<Record<Tie, string>> = {
  data: "its data is there",
  primary: "it uses the container of a service that runs there",
  network: "the other services of its network with `ipam` run there",
  earlier: "its slot ran there before, and may need its anonymous volumes or that machine",
  together: "the single services of a job that have data prefer one node",
  global: "its service has one task for each node",
};

/** What the better node has, for each term of the score. */
const ADVANTAGES: Readonly<Record<string, string>> = {
  affinity: "a higher affinity",
  "gpu-sharing": "a GPU that no other task uses",
  "gpu-waste": "fewer useless leftovers of GPUs",
  replicas: "fewer replicas of the service",
  busy: "less load",
  room: "more room",
  tasks: "fewer tasks",
};

/** Explains where a task is or why it is pending, and how it has ended if its slot is empty now. */
export function whyView(state: ClusterState, task: Task): WhyView {
  const view = placementView(state, task);
  const isExplained = explainsEmptySlot(state, task) || outcomeText(state, task) !== null;
  if (task.node === null || !isExplained) return view;
  const why = messageText(taskMessage(state, task), state);
  const end = `It is ${shownState(state, task)} now${why === "" ? "" : `: ${why.replace(/\.$/u, "")}`}`;
  return { ...view, message: `${view.message}. ${end}` };
}

/** Explains the placement from what was committed with the decision. */
function placementView(state: ClusterState, task: Task): WhyView {
  const { decision, message, node } = task;
  const nodeName = node === null ? null : (state.nodes.get(node)?.name ?? node);
  const slot = slotName(task.job, task.service, task.slot);
  const view = { task: task.id, slot, nodeName, considered: null, excluded: [], scores: [] };
  const placed = `${slot} was placed on ${nodeName}`;
  if (decision === "data")
    return { ...view, message: `${placed}, because ${TIES.data}; \`orch volume move\` moves both` };
  if (typeof decision === "string")
    return { ...view, message: `${placed}, because ${TIES[decision]}` };
  if (decision !== undefined) {
    return {
      ...view,
      message: `${placed}, ${grounds(decision)}`,
      considered: { nodes: decision.nodes, fitting: decision.fitting },
      excluded: excludedOf(decision),
      scores: scoresOf(decision),
    };
  }
  const text =
    node === null
      ? `${slot} is ${task.state}: ${messageText(awaitedRecord(state, task) ? taskMessage(state, task) : message, state)}`
      : placed;
  if (typeof message === "string" || message.code !== "no-node-fits")
    return { ...view, message: text };
  return {
    ...view,
    message: `${slot} is ${task.state}, because no node fits`,
    considered: { nodes: message.nodes, fitting: 0 },
    excluded: message.excluded.map((each) => ({ rule: causeOf(each), nodes: each.nodes })),
  };
}

function excludedOf({ nodes: all, fitting, excluded }: Decision): WhyView["excluded"] {
  const named = excluded.map(([rule, nodes]) => ({ rule, nodes }));
  const others = named.reduce((left, { nodes }) => left - nodes, all - fitting);
  return others === 0 ? named : [...named, { rule: "other rules", nodes: others }];
}

function grounds(decision: Decision): string {
  const [chosen, next] = scoresOf(decision);
  if (decision.avoided !== undefined)
    return "because the nodes with a better score were avoided; `orch why-not` explains each";
  if (chosen === undefined || next === undefined) return "the only node that fitted";
  return `which had ${advantage(chosen, next)}`;
}

export function scoresOf({ terms, best }: Decision): readonly ScoreView[] {
  return best.map(([nodeName, figures]) => ({
    nodeName,
    terms: terms.map((term, i) => ({ term, value: figures[i] ?? 0 })),
  }));
}

/** Completes "The better node has" with the first term in which two nodes differ. */
export function advantage(better: ScoreView, { nodeName, terms }: ScoreView): string {
  const term = better.terms.find(({ value }, i) => value !== terms[i]?.value)?.term;
  if (term === undefined) return `the same score as ${nodeName}, and the lower id`;
  const other = term.startsWith("node.") ? `fewer replicas in its ${term}` : `a better ${term}`;
  return `${ADVANTAGES[term] ?? other} than ${nodeName}`;
}

/** Turns `<job>.<service>` into its first pending slot, or else its first. Other names stay. */
export function slotOf(state: ClusterState, name: string): string {
  const [job = "", ...rest] = name.split(".");
  const slots = [...(state.slotsOfJob(job).get(rest.join(".")) ?? [])];
  const [slot] = slots.find(([, tasks]) => tasks.at(-1)?.state === "pending") ?? slots[0] ?? [];
  return slot === undefined ? name : `${name}.${slot}`;
}
