import { taskCounts } from "../output/ended.ts";
import { isAway } from "../../conditions/machines.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { NodeCard, TaskRow, View } from "../../contract/page.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { isOver } from "../boundary.ts";
import { nodeBadge, taskBadge, worstFirst } from "./badges.ts";
import type { Snapshot } from "./snapshot.ts";

/* Turns a snapshot into the cards and rows of the page. No I/O. */

/** With more nodes, the picture only counts the tasks. */
const MAX_DETAILED_NODES = 24;
const MAX_NAMED_TASKS = 30;
/** In a large cluster, a node gossips its usage only a few times a minute. */
const FRESH_MS = 60_000;

type Picture = Pick<Extract<View, { kind: "overview" }>, "nodes" | "waiting" | "counts">;

export function pictureOf({ cluster, nodes, jobs, tasks }: Snapshot, nowMs: number): Picture {
  const unended = [...tasks.values()].flat().filter((task) => !isOver(task));
  const byNode = Map.groupBy(rowsOf(unended, nodes, nowMs), ({ nodeName }) => nodeName);
  const hasNames = nodes.length <= MAX_DETAILED_NODES;
  const counts = taskCounts(jobs.flatMap((job) => job.services));
  return {
    nodes: nodes.map((node) => ({
      name: node.name,
      role: node.role,
      manager: node.manager,
      badge: nodeBadge(node),
      load: loadOf(node),
      ...tasksOf(byNode.get(node.name) ?? [], hasNames),
    })),
    waiting: tasksOf(byNode.get(null) ?? [], true),
    counts: cluster === null ? null : { jobs: jobs.length, ...counts },
  };
}

/** Tasks in trouble come first. */
export function rowsOf(
  tasks: readonly TaskView[],
  nodes: readonly NodeView[],
  nowMs: number,
): readonly TaskRow[] {
  const away = new Set<string | null>(nodes.filter(isAway).map(({ id }) => id));
  return tasks
    .map((task) => ({
      id: task.id,
      slot: task.slot,
      nodeName: task.nodeName,
      version: task.version,
      message: task.message,
      badge: taskBadge(task, away.has(task.node), nowMs),
      since: task.finishedAt ?? task.startedAt ?? task.createdAt,
    }))
    .toSorted((a, b) => worstFirst(a.badge.tone, b.badge.tone));
}

function tasksOf(rows: readonly TaskRow[], hasNames: boolean): Pick<NodeCard, "tones" | "tasks"> {
  const tones: NodeCard["tones"] = {};
  for (const { badge } of rows) tones[badge.tone] = (tones[badge.tone] ?? 0) + 1;
  const named = rows.slice(0, MAX_NAMED_TASKS).map(({ id, slot, badge }) => ({ id, slot, badge }));
  return { tones, tasks: hasNames ? named : null };
}

function loadOf(node: NodeView): NodeCard["load"] {
  const [usage, { resources }] = [usageOf(node), node];
  if (usage === null || resources === null) return null;
  const share = (of: "cpuMilli" | "memoryMib"): number =>
    Math.min(100, Math.round((100 * usage[of]) / Math.max(1, resources[of]))) / 100;
  return { cpu: share("cpuMilli"), memory: share("memoryMib") };
}

/** What the node uses now. Null if that is not known. */
export function usageOf(node: NodeView): NodeView["usage"] {
  return node.usage === null || node.usage.ageMs > FRESH_MS || isAway(node) ? null : node.usage;
}
