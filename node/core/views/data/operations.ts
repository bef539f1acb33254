import type { OperationView } from "../../../../contract/data/volume-data.ts";
import { sum } from "../../../../lib/collections.ts";
import { volumesInWords } from "../../../../lib/data-words.ts";
import { listInWords } from "../../../../lib/words.ts";
import { nextStep } from "../../../../scheduler/data/steps.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { datasetsOf } from "../../../../state/data/dataset.ts";
import { awaited, orderId, recordsOf } from "../../../../state/data/orders.ts";
import {
  type DataOperation,
  type DataProgress,
  indexOfOperation,
  isOpen,
  type Phase,
} from "../../../../state/data/records.ts";
import { withoutPhantoms } from "../../../../state/data/scaled-away.ts";
import { isReady } from "../../../../state/data/verdict.ts";
import type { NodeId } from "../../../../state/ids.ts";
import type { QueryContext } from "../answer.ts";
import { namesOf, placeOf, serviceNames } from "./names.ts";
import { stayingUsers } from "./staying-users.ts";
import { dateOf } from "../date.ts";
import { causeOf } from "../reason.ts";
import { switchedSet } from "../../../../state/data/mirror-sets.ts";

export type DataContext = Pick<QueryContext, "manager" | "timeMs" | "dataReports">;

/** Lists the operations of one request, or all if `index` is null. */
export function listOperations(
  state: ClusterState,
  index: number | null,
  context: DataContext,
): readonly OperationView[] {
  const { dataOperations: all } = state;
  const chosen = index === null ? [...all.values()] : all.where(indexOfOperation, String(index));
  return chosen.map((each) => operationView(state, each, context));
}

/** Returns a function that builds each view once, because all volumes of an operation show it. */
export function operationViews(
  state: ClusterState,
  context: DataContext,
): (operation: DataOperation) => OperationView {
  const views = new Map<string, OperationView>();
  return (operation) => {
    const view = views.get(operation.id) ?? operationView(state, operation, context);
    views.set(operation.id, view);
    return view;
  };
}

function operationView(
  state: ClusterState,
  operation: DataOperation,
  context: DataContext,
): OperationView {
  const { id, index, request, isScheduled, source, phase, failure } = operation;
  const datasets = [...datasetsOf(state, recordsOf(state, operation))];
  const services = [...new Set(datasets.flatMap(([, each]) => serviceNames(each)))].toSorted();
  const volumes = withoutPhantoms(state, operation.volumes).map((each) =>
    Object.assign(namesOf(state, each), { isCovered: each.isCovered }),
  );
  const targets = operation.targets.map((node) => placeOf(state, node));
  const changed = volumes.filter(({ isCovered }) => isCovered || targets[0]?.node !== source);
  const backupTarget = "target" in request ? request.target : null;
  const waitsFor = isOpen(operation) ? waitOf(state, operation, context) : null;
  const reports = awaited(operation).flatMap(
    (node) => progressOn(context, node, orderId(operation)) ?? [],
  );
  const nodes = listInWords(targets.map(({ nodeName }) => nodeName));
  const mirror = mirrorKind(operation);
  const ofMirror = mirror && mirrorPhaseText(mirror, phase, nodes);
  return {
    id,
    index,
    kind: request.kind,
    isScheduled,
    ...(mirror && { mirror }),
    subject:
      request.kind === "delete" ? request.name : volumesInWords(changed) || "the cluster's state",
    volumes,
    ...(datasets.length > 1 && {
      datasets: datasets.map(([, { records }]) => records.map(({ name }) => name)),
    }),
    services,
    ...stayingUsers(state, operation, services),
    source: source === null ? null : placeOf(state, source),
    targets,
    backupTarget,
    phase,
    message:
      waitsFor === null
        ? (ofMirror ??
          phaseText(
            request.kind === "snapshot" && phase === "precopy" ? "capture" : phase,
            nodes,
            backupTarget,
          ))
        : `waiting for ${waitsFor}`,
    waitsFor,
    progress: totalOf(reports),
    trouble: reports.find(({ trouble }) => trouble)?.trouble ?? null,
    failure,
    createdAt: dateOf(operation.createdAtMs, state),
    finishedAt: isOpen(operation) ? null : dateOf(operation.phaseAtMs, state),
  };
}

export function progressOn(
  { dataReports }: DataContext,
  node: NodeId,
  order: string,
): DataProgress | undefined {
  return dataReports?.(node).find((each) => each.order === order)?.progress;
}

function waitOf(
  state: ClusterState,
  operation: DataOperation,
  { manager, timeMs: now }: DataContext,
): string | null {
  const nodes = awaited(operation);
  if (nodes[0] !== undefined && !nodes.some((node) => isReady(state, node)))
    return `${placeOf(state, nodes[0]).nodeName}, which is down`;
  if (manager === null) return null;
  const step = nextStep({ state, now, manager, describe: causeOf }, operation);
  return step.kind === "wait" ? step.reason : null;
}

function totalOf(reports: readonly DataProgress[]): OperationView["progress"] {
  if (reports.length === 0) return null;
  const totals = reports.flatMap(({ totalBytes }) => totalBytes ?? []);
  const times = reports.flatMap(({ leftMs }) => leftMs ?? []);
  return {
    doneBytes: sum(reports.map(({ doneBytes }) => doneBytes)),
    totalBytes: totals.length < reports.length ? null : sum(totals),
    leftMs: times.length < reports.length ? null : Math.max(...times),
  };
}

function mirrorKind(operation: DataOperation): OperationView["mirror"] {
  const { request } = operation;
  if (switchedSet(operation) !== undefined) return "switch";
  if (request.kind !== "move" || request.isMirrored === undefined) return undefined;
  return request.isMirrored ? "into" : "out-of";
}

function mirrorPhaseText(
  kind: NonNullable<OperationView["mirror"]>,
  phase: Phase,
  node: string,
): string | undefined {
  const way = `${kind === "into" ? "into" : "out of"} the mirror`;
  const texts: Partial<Record<Phase, string>> =
    kind === "switch"
      ? {
          precopy: `preparing the switch to the mirror on ${node}`,
          final: "writing the last changes to both disks",
          install: `switching to the mirror on ${node}`,
        }
      : {
          precopy: `copying ${way} while the services run`,
          final: `copying the last changes ${way}`,
        };
  return texts[phase];
}

function phaseText(phase: Phase, nodes: string, target: string | null): string {
  return {
    queued: "about to begin",
    precopy: `copying to ${nodes} while the services run`,
    capture: "capturing the data",
    send: `sending to ${nodes}`,
    upload: `uploading to ${target}`,
    stage: `preparing the data on ${nodes}`,
    download: `downloading from ${target} to ${nodes}`,
    stop: "stopping the services",
    final: `sending the last changes to ${nodes}`,
    install: `putting the data in place on ${nodes}`,
    remove: "deleting the data",
    done: "done",
    failed: "failed",
    cancelled: "cancelled",
  }[phase];
}
