import { asideOf, type NodeId } from "../ids.ts";
import { isWorker } from "../nodes/role.ts";
import { composeOrders } from "./take-overs.ts";
import type { VolumeRecord } from "../tasks/volume.ts";
import { datasetOf, datasetsOf } from "./dataset.ts";
import { nodeOfDropped } from "./kept.ts";
import { isHostFolder, protectionOf } from "./protection.ts";
import {
  type BackupTarget,
  type DataOperation,
  type DataOrder,
  type DataState,
  IN_PLACE,
  isInPlace,
  keptKey,
  replacesData,
  type KeptData,
  keyOf,
  openOperations,
  type OrderOf,
  WORK,
} from "./records.ts";
import { expectationOf } from "./watches.ts";
import { clonesAtWork } from "./clones.ts";
import { comparisonOrders } from "./comparisons.ts";
import { mirrorOrders } from "./mirror-orders.ts";
import { arriving, setsOfParts, switchedSet } from "./mirror-sets.ts";
import { suppliesOf } from "./supplies-of.ts";

/* A node's orders follow from the state alone, so every manager gives the same ones. */

export function ordersOf(state: DataState, node: NodeId): readonly DataOrder[] {
  return [
    ...state.keptData.where(nodeOfDropped, node).map(dropOrder),
    ...composeOrders(state, node),
    ...comparisonOrders(state, node),
    ...mirrorOrders(state, node),
    ...openOperations(state, node).flatMap((operation) => [
      ...serveOrders(state, operation, node),
      ...[orderOf(state, operation, node) ?? []].flat(),
    ]),
  ];
}

export function dropOrder(row: KeptData): DataOrder {
  const { generation, parts, dropped } = row;
  const what = isInPlace(generation) ? "left" : generation === WORK ? "work" : "generation";
  const operation = `${dropped?.atMs}-${dropped?.index}`;
  return {
    kind: "drop",
    id: `${operation} ${generation} ${keyOf(row)}`,
    operation,
    parts,
    what,
    generation,
  };
}

/** A snapshot may go through a phase again, once older ones have made room. */
export function orderId({ id, phase, request, phaseAtMs }: DataOperation): string {
  return request.kind === "snapshot" ? `${id} ${phase} ${phaseAtMs}` : `${id} ${phase}`;
}

/** Returns the nodes for whose results the present phase still waits. */
export function awaited(operation: DataOperation): readonly NodeId[] {
  const { phase, source, targets, results } = operation;
  const isSwitch = switchedSet(operation) !== undefined;
  if (phase === "queued" || phase === "stop" || (isSwitch && phase !== "final")) return [];
  const actors =
    source !== null && (phase === "capture" || isSwitch || targets.length === 0)
      ? [source]
      : targets;
  return actors.filter((actor) => !results.some(({ node }) => node === actor));
}

export function recordsOf(
  state: DataState,
  { volumes }: Pick<DataOperation, "volumes">,
): readonly VolumeRecord[] {
  return volumes.flatMap((volume) => state.volumes.get(keyOf(volume)) ?? []);
}

const READS = { precopy: "live", final: "stopped", send: "capture" } as const;

/** On the owner, an install follows the stop of the dataset. Elsewhere, it clears what it lacks. */
function aheadOfInstall(
  state: DataState,
  operation: DataOperation,
  node: NodeId,
): Pick<OrderOf<"stage">, "cleared" | "stopping"> {
  const records = replacesData(operation) ? recordsOf(state, operation) : [];
  if (node === operation.source && records[0] !== undefined) {
    const names = [...datasetsOf(state, records)].flatMap(([, { services, tasks }]) => [
      ...services.map(({ job, service }) => `${job.name}.${service.name}`),
      ...tasks.map(({ job, service }) => `${job}.${service}`),
    ]);
    return { cleared: [], stopping: [...new Set(names)] };
  }
  const own = new Set(records.filter((record) => !isHostFolder(state, record)).map(keyOf));
  const empty = operation.volumes.filter((each) => !each.isCovered && own.has(keyOf(each)));
  return { cleared: empty.flatMap((each) => arriving(each).parts), stopping: [] };
}

/** A full disk would delete them again at once, and a worker gets only those of its tasks. */
function mayKeepImages({ nodes }: DataState, id: NodeId): boolean {
  const node = nodes.get(id);
  return node !== undefined && node.diskPressure === null && !isWorker(node);
}

function readsOf({ phase }: DataOperation): OrderOf<"serve">["from"] | null {
  return phase === "precopy" || phase === "final" || phase === "send" ? READS[phase] : null;
}

/** The fields of an order that reads the data where it is now. */
function readingOf(
  state: DataState,
  operation: DataOperation,
): Omit<OrderOf<"serve">, "kind" | "from" | "to"> {
  return {
    id: orderId(operation),
    operation: operation.id,
    parts: operation.volumes.flatMap(({ isCovered, parts }) => (isCovered ? parts : [])),
    expected: expectationOf(recordsOf(state, operation)),
    ...(operation.isSpare && { isSpare: operation.isSpare }),
  };
}

/** The id of the `serve` order of a node that reads from itself, and so has two orders. */
export function selfServeId(order: string): string {
  return `${order} to itself`;
}

function serveOrders(state: DataState, operation: DataOperation, node: NodeId): DataOrder[] {
  const [from, { source, request, targets: to }] = [readsOf(operation), operation];
  if (from === null || node !== source || request.kind === "snapshot") return [];
  if (switchedSet(operation) !== undefined) return [];
  const reading = readingOf(state, operation);
  const id = to.includes(node) ? selfServeId(reading.id) : reading.id;
  return [{ ...reading, id, kind: "serve", from, to }];
}

function orderOf(state: DataState, operation: DataOperation, node: NodeId): DataOrder | null {
  if (!awaited(operation).includes(node)) return null;
  const { phase, request, source, targets, generation } = operation;
  const [from, reading] = [readsOf(operation), readingOf(state, operation)];
  const order = { id: reading.id, operation: operation.id, parts: reading.parts };
  if (switchedSet(operation) !== undefined) return { ...order, kind: "flush" };
  if (targets.includes(node))
    order.parts = operation.volumes.flatMap((it) => (it.isCovered ? arriving(it).parts : []));
  const records = recordsOf(state, operation);
  const { maxPauseMs, bytesPerSecond, recover } = protectionOf(state, records);
  if (request.kind === "snapshot") {
    const snapshot = phase === "precopy" ? "prepare" : "keep";
    const isForClone = clonesAtWork(state).some((each) => each.snapshot === operation.index);
    const modest = (operation.isScheduled || isForClone) && ({ isModest: true } as const);
    return { ...reading, kind: "capture", maxPauseMs, snapshot, ...modest };
  }
  if (phase === "capture") return { ...reading, kind: "capture", maxPauseMs };
  const { origins } = operation;
  const ahead = { ...aheadOfInstall(state, operation, node), ...(origins && { origins }) };
  if (from !== null && source !== null) {
    const isStandby =
      request.kind === "copy" && recover !== undefined && mayKeepImages(state, node);
    const needsImages = from === "live" || isStandby;
    const users = needsImages && records[0] ? datasetOf(state, records[0]).services : [];
    const services = users.map(({ job, service }) => suppliesOf(job.name, service));
    const limit = from === "capture" ? bytesPerSecond : null;
    return {
      ...order,
      ...ahead,
      kind: "fetch",
      from,
      source,
      generation,
      bytesPerSecond: limit,
      services,
    };
  }
  if (phase === "stage") return { ...order, ...ahead, ...stagingOf(state, operation, node) };
  if (phase === "install")
    return { ...order, kind: "install", cleared: ahead.cleared, aside: asideOf(operation) };
  if (request.kind === "delete") return { ...order, kind: "remove", name: request.name };
  const target = "target" in request ? state.backupTargets.get(request.target) : undefined;
  if (target === undefined) return null;
  if (request.kind === "restore")
    return { ...order, ...ahead, kind: "download", target, snapshot: request.snapshot };
  const extra = isExtra(operation, target) && { isExtra: true as const };
  return { ...order, ...uploadOf(state, operation, node), ...extra, kind: "upload", target };
}

/**
 * Kept data needs origins if it is not beside its destination: abandoned volumes have other names
 * than their slot's present ones, and only one of the two may be in a mirror set.
 */
function stagingOf(
  { keptData }: DataState,
  { volumes, generation, request, takesOrigins }: DataOperation,
  node: NodeId,
): Pick<OrderOf<"stage">, "kind" | "generation" | "origins" | "mayConsume" | "takesOrigins"> {
  const isAbandoned = generation !== IN_PLACE && isInPlace(generation);
  const origins = volumes.flatMap((each) => {
    const row = keptData.get(keptKey({ ...each, node, generation }));
    if (row === undefined || (!isAbandoned && setsOfParts(row)[0] === each.into)) return [];
    return row.parts.map((part) => ({ id: part.id, part }));
  });
  const mayConsume = request.kind === "recover" && request.snapshot && request.mayConsume;
  return {
    kind: "stage",
    generation: isInPlace(generation) ? null : generation,
    ...(origins.length > 0 ? { origins } : mayConsume && { mayConsume }),
    ...(takesOrigins && { takesOrigins }),
  };
}

/** A token can cause any number of these: backups of one job, and states after that of a round. */
function isExtra(
  { createdAtMs, source, isScheduled }: DataOperation,
  { roundAtMs, savedAtMs }: BackupTarget,
): boolean {
  if (createdAtMs === roundAtMs) return false;
  return source === null ? (savedAtMs ?? -1) >= (roundAtMs ?? 0) : !isScheduled;
}

function uploadOf(
  state: DataState,
  { volumes, dataAtMs, provenance, source, generation }: DataOperation,
  node: NodeId,
): Pick<OrderOf<"upload">, "volumes" | "dateMs" | "provenance" | "generation"> {
  return {
    volumes: volumes
      .filter(({ isCovered }) => isCovered)
      .map((volume) => {
        const each = node === source ? volume : arriving(volume);
        const record = state.volumes.get(keyOf(each));
        return Object.assign({ sinceMs: record?.lineage?.branchMs ?? record?.createdAtMs }, each);
      }),
    dateMs: dataAtMs + state.dateOffsetMs,
    ...(provenance && { provenance }),
    ...(source !== null && node !== source && { generation }),
  };
}
