import { fault } from "../../../lib/errors.ts";
import { someInWords } from "../../../lib/words.ts";
import type { CommandOf } from "../../command.ts";
import type { NodeRecord } from "../../nodes/node-record.ts";
import { hasOpenReboot, type Reboot, type RebootingNode } from "../../nodes/reboots.ts";
import { CHANGED, type Outcome, refused, UNCHANGED } from "../../outcome.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { noSuchNode } from "../missing-node.ts";
import { predates } from "../../replay-rules.ts";

const EVENTS: Readonly<Record<Reboot["phase"], string>> = {
  waiting: "waits for its turn",
  rebooting: "begins",
  booted: "waits for the cluster's health",
  done: "is done",
  failed: "has failed",
  cancelled: "is cancelled",
};

const EARLIER: Readonly<Partial<Record<Reboot["phase"], Reboot["phase"]>>> = {
  rebooting: "waiting",
  booted: "rebooting",
  done: "booted",
};

/** Queues nodes for a reboot. The outcome's `version` is the `index` of their records. */
export function applyReboot(
  tables: Tables,
  { nodes: ids, limitMs, isForced }: CommandOf<"nodes-reboot">,
  change: Change,
): Outcome {
  const missing = ids.find((id) => !tables.nodes.rows.has(id));
  if (missing !== undefined) return noSuchNode(missing);
  const nodes = [...new Set(ids)].flatMap((id) => tables.nodes.rows.get(id) ?? []);
  const open = openReboots(tables);
  const index = open[0]?.reboot.index;
  if (index !== undefined) {
    const isPart = ({ reboot }: NodeRecord): boolean =>
      reboot?.index === index && reboot.limitMs === limitMs && reboot.isForced === isForced;
    // A request for nodes that have had their turn is a new one.
    if (nodes.every(isPart) && nodes.some(hasOpenReboot))
      return { kind: "done", changed: false, version: index };
    const message = `Another reboot is under way, of ${someInWords(open.map(({ name }) => name))}`;
    const hint = "Wait until it has ended, or run `orch node reboot --cancel`.";
    return refused(fault("conflict", message, hint));
  }
  const first = { limitMs, isForced, cause: "", known: [], index: change.index };
  for (const node of nodes) {
    const bootId = !predates(tables.cluster.featureLevel, "queued-boot") ? (node.bootId ?? "") : "";
    put(tables, node, { ...first, bootId, phase: "waiting" }, change);
  }
  return { kind: "done", changed: true, version: change.index };
}

/** An order cannot be called back, so its machine keeps other requests out until it is down. */
export function applyRebootCancel(tables: Tables, change: Change): Outcome {
  const nodes = openReboots(tables).filter(
    ({ reboot, liveness }) => reboot.phase !== "rebooting" || liveness === "down",
  );
  for (const node of nodes)
    put(tables, node, { ...node.reboot, phase: "cancelled", known: [] }, change);
  return nodes.length > 0 ? CHANGED : UNCHANGED;
}

/** The step may be old, so it must fit the record. Only one node at a time has its turn. */
export function applyRebootStep(
  tables: Tables,
  { node: id, index, step }: CommandOf<"reboot-step">,
  change: Change,
): Outcome {
  const open = openReboots(tables);
  const node = open.find((each) => each.id === id && each.reboot.index === index);
  if (node === undefined) return UNCHANGED;
  if (step.phase !== "failed" && EARLIER[step.phase] !== node.reboot.phase) return UNCHANGED;
  if (open.some((each) => each !== node && each.reboot.phase !== "waiting")) return UNCHANGED;
  const bootId =
    step.phase === "rebooting" ? node.reboot.bootId || node.bootId : node.reboot.bootId;
  if (bootId === undefined) return UNCHANGED;
  put(tables, node, { ...node.reboot, ...step, bootId }, change);
  if (step.phase === "failed") applyRebootCancel(tables, change);
  return CHANGED;
}

function openReboots(tables: Tables): readonly RebootingNode[] {
  return [...tables.nodes.rows.values()].filter(hasOpenReboot);
}

function put(
  tables: Tables,
  node: NodeRecord,
  next: Omit<Reboot, "sinceMs">,
  change: Change,
): void {
  const reboot = { ...next, sinceMs: change.timeMs };
  const why = next.cause === "" ? "" : `: ${next.cause}`;
  const message = `the reboot of ${node.name} ${EVENTS[next.phase]}${why}`;
  tables.putNode({ ...node, reboot, modifiedIndex: change.index }, change, message);
}
