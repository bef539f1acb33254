import { endEvacuation, evacuate } from "../data/requests.ts";
import { fault } from "../../../lib/errors.ts";
import type { CommandOf } from "../../command.ts";
import { same } from "../../equal.ts";
import {
  edited,
  editIndex,
  EMPTYING_MS,
  MAX_REBALANCE_MOVES,
  mayRebalance,
  withLabels,
  withoutDeadline,
} from "../../tasks/maintenance.ts";
import type { NodeRecord } from "../../nodes/node-record.ts";
import { CHANGED, type Outcome, refused, UNCHANGED } from "../../outcome.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { retryMoves } from "../tasks/moves.ts";
import { noSuchNode } from "../missing-node.ts";
import { markMoving } from "../plan.ts";
import { applyRole, refuseDemotion } from "./roles.ts";
import { endDegradation } from "./degradation.ts";

const MAX_LABELS = 200;

const EVENTS = {
  active: "takes new tasks again",
  cordoned: "is cordoned: it keeps its tasks, but takes no new ones",
  draining: "is drained: its tasks move to other nodes",
  forced: "is drained by force: its tasks move to other nodes, or stop if they cannot",
} as const;

/** Cordons or drains a node, or ends both. The scheduler moves the tasks. */
export function applyAvailability(
  tables: Tables,
  { node: id, availability: wanted, withData }: CommandOf<"node-availability">,
  change: Change,
): Outcome {
  const old = tables.nodes.rows.get(id);
  if (old === undefined) return noSuchNode(id);
  if (old.leaving) return isLeaving(old);
  if (wanted === "active" && endDegradation(tables, old, change)) {
    applyAvailability(
      tables,
      { kind: "node-availability", node: id, availability: wanted },
      change,
    );
    return CHANGED;
  }
  if (withData === true) {
    applyAvailability(
      tables,
      { kind: "node-availability", node: id, availability: wanted },
      change,
    );
    evacuate(tables, id, change);
    return { kind: "done", changed: true, version: change.index };
  }
  const { availability = "active", ...active } = withoutDeadline(old);
  const isRetry = (wanted === "draining" || wanted === "forced") && retryMoves(tables, id, change);
  if (wanted === (old.emptyByMs === undefined ? availability : "forced"))
    return isRetry ? CHANGED : UNCHANGED;
  const nodes: Readonly<Record<typeof wanted, NodeRecord>> = {
    active,
    cordoned: { ...active, availability: "cordoned" },
    draining: { ...active, availability: "draining" },
    forced: { ...active, availability: "draining", emptyByMs: change.timeMs + EMPTYING_MS },
  };
  const node = edited(nodes[wanted], change);
  tables.putNode(node, change, `${node.name} ${EVENTS[wanted]}`);
  if (node.availability !== "draining") endEvacuation(tables, id, change);
  return CHANGED;
}

function isLeaving({ id, name }: NodeRecord): Outcome {
  const hint = "When it has left, `orch node rejoin` on its machine brings it back.";
  return refused(fault("conflict", `Node ${name} is leaving the cluster`, hint, { node: id }));
}

/** Changes the labels, the availability and the role of a node. A refusal changes nothing. */
export function applyNodeUpdate(
  tables: Tables,
  { node, ifIndex, labels, availability, title, role }: CommandOf<"node-update">,
  change: Change,
): Outcome {
  const old = tables.nodes.rows.get(node);
  if (old === undefined) return noSuchNode(node);
  if (editIndex(old) !== ifIndex) {
    const message = `Node ${old.name} was changed in the meantime`;
    return refused(fault("version-mismatch", message, "Read the node again.", { node }));
  }
  if (old.leaving && availability !== null) return isLeaving(old);
  const refusal = role === "worker" ? refuseDemotion(tables, old, false) : null;
  if (refusal !== null) return refused(refusal);
  const outcome = applyLabels(
    tables,
    { kind: "node-labels", node, labels, datacenter: null },
    change,
  );
  if (outcome.kind === "refused") return outcome;
  if (availability !== null)
    applyAvailability(tables, { kind: "node-availability", node, availability }, change);
  if (role !== undefined) applyRole(tables, { kind: "node-role", node, role }, change);
  const now = tables.nodes.rows.get(node) ?? old;
  if (now === old || now.edit?.title !== title)
    tables.putNode(edited(now, change, title), change, `${old.name} was updated`);
  return CHANGED;
}

export function applyLabels(
  tables: Tables,
  command: CommandOf<"node-labels">,
  change: Change,
): Outcome {
  const old = tables.nodes.rows.get(command.node);
  if (old === undefined) return noSuchNode(command.node);
  const changes = Object.entries(command.labels);
  const labels = withLabels(old.labels, changes);
  const datacenter = command.datacenter ?? old.datacenter;
  const before = old.overridden ?? { labelKeys: [], hasDatacenter: false };
  const isSet = (key: string): boolean => Object.hasOwn(labels, key);
  const named = Object.keys(command.labels).filter(
    (key) => isSet(key) || Object.hasOwn(old.labels, key),
  );
  const keys = [...new Set([...before.labelKeys, ...named])];
  const overridden = {
    labelKeys: [...keys.filter((key) => !isSet(key)).slice(-MAX_LABELS), ...keys.filter(isSet)],
    hasDatacenter: before.hasDatacenter || command.datacenter !== null,
  };
  if (same(labels, old.labels) && datacenter === old.datacenter && same(overridden, before))
    return UNCHANGED;
  const count = Object.keys(labels).length;
  if (count > Math.max(MAX_LABELS, Object.keys(old.labels).length)) {
    const message = `Node ${old.name} would have ${count} labels, but at most ${MAX_LABELS} are allowed`;
    const hint = `Remove some with \`orch node label ${old.name} KEY-\`.`;
    return refused(fault("too-large", message, hint, { node: old.id }));
  }
  const declared = old.declared ?? { labels: old.labels, datacenter: old.datacenter };
  const words = changes.map(([key, value]) => (value === null ? `${key}-` : `${key}=${value}`));
  if (command.datacenter !== null) words.unshift(`datacenter ${datacenter}`);
  const node = edited({ ...old, labels, datacenter, declared, overridden }, change);
  tables.putNode(node, change, `${old.name} was labelled: ${words.join(", ").slice(0, 500)}`);
  return CHANGED;
}

/** Marks the tasks of a rebalance plan to move. The plan may be old, so each task is checked. */
export function applyRebalance(
  tables: Tables,
  { tasks }: CommandOf<"rebalance">,
  change: Change,
): Outcome {
  let changed = false;
  for (const id of tasks.slice(0, MAX_REBALANCE_MOVES)) {
    const task = tables.tasks.all.get(id);
    if (task === undefined || task.node === null || task.moving !== undefined) continue;
    if (task.hasVolumes === true) continue;
    const job = tables.jobs.rows.get(task.job)?.spec;
    const service = job?.services.find(({ name }) => name === task.service);
    if (job === undefined || service === undefined || !mayRebalance(job, service)) continue;
    const nodeName = tables.nodes.rows.get(task.node)?.name ?? "";
    const reason = { code: "moves", cause: "rebalance", nodeName } as const;
    changed = markMoving(tables, task, reason, change) || changed;
  }
  return changed ? CHANGED : UNCHANGED;
}
