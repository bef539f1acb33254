import type {
  DeviceView,
  NodeView,
  ResourcesView,
  SuspicionView,
  UsageView,
} from "../../../../contract/nodes.ts";
import type { Millis } from "../../../../lib/millis.ts";
import { isEligible } from "../../../../scheduler/placement/filter.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import type { NodeRecord } from "../../../../state/nodes/node-record.ts";
import { WHOLE_MILLI } from "../../../../state/schemas/services/device.ts";
import {
  deviceKey,
  type DeviceUse,
  GPU,
  type NodeDevices,
} from "../../../../state/services/devices.ts";
import type { Resources, ServiceSpec } from "../../../../state/spec.ts";
import type { Suspicion } from "../../failure-detector/suspicions.ts";
import type { Measured } from "../../membership/gossip.ts";
import type { ViewContext } from "../answer.ts";
import { dateOf, dateOrNull } from "../date.ts";
import { nodeOverlayView } from "../overlay/overlay.ts";
import { isWorker } from "../../../../state/nodes/role.ts";
import { describeEvidence, isDegraded } from "../../../../state/nodes/degradation.ts";

export function nodeView(state: ClusterState, node: NodeRecord, context: ViewContext): NodeView {
  const allocated = state.allocated(node.id);
  const devices = deviceViews(node, allocated.devices);
  const suspectedBy = suspicionsOf(state, node, context);
  const role = roleOf(node, context);
  const isBehind = node.liveness === "ready" && context.actsAsWorker?.(node.id) === true;
  return {
    id: node.id,
    name: node.name,
    status: statusOf(node, allocated.tasks, suspectedBy.length > 0, role),
    role,
    holdsLog: role !== "member",
    ...(isBehind && { worker: "promoting" }),
    ...(node.role && { worker: node.role === "worker" ? "confined" : "demoting" }),
    architecture: node.arch,
    manager: context.manager === node.id,
    undialable: context.isUndialable(node.id),
    datacenter: node.datacenter,
    labels: node.labels,
    addresses: node.addresses,
    publishAddress: node.publishAddress,
    resources: resourcesView(node.resources, countGpus(devices, "units")),
    allocated: resourcesView(allocated.resources, countGpus(devices, "allocated")),
    devices,
    usage: usageView(context.usage(node.id), context.nowMs),
    rttMs: roundedRtt(context.rttMs(node.id)),
    suspectedBy: suspectedBy.map((suspicion) =>
      suspicionView(suspicion, state.nodes.get(suspicion.observer)?.name ?? "", context.nowMs),
    ),
    tasks: allocated.tasks,
    version: node.orchVersion,
    driver: node.drivers.join(","),
    diskPressure: node.diskPressure,
    engineId: node.engineId,
    engineLostAt: dateOrNull(node.engineLostAtMs, state),
    overlay: nodeOverlayView(state, node),
    joinedAt: dateOf(node.joinedAtMs, state),
    ...(isDegraded(node) && {
      degradedSince: dateOf(node.degradation?.sinceMs ?? 0, state),
      degradedBecause: describeEvidence(node.name, node.degradation?.evidence ?? [], state.nodes),
    }),
    ...(node.liveness === "down" && { downSince: dateOf(node.livenessAtMs, state) }),
  };
}

/**
 * Returns the suspicions about a node, except those of observers that are down. Such an observer
 * may have lost every other node before it failed.
 */
function suspicionsOf(state: ClusterState, node: NodeRecord, context: ViewContext): Suspicion[] {
  return context
    .suspectedBy(node.id)
    .filter(({ observer }) => state.nodes.get(observer)?.liveness === "ready");
}

function roleOf({ raftId }: NodeRecord, { voters, learners }: ViewContext): Role {
  if (voters.has(raftId)) return "voter";
  return learners.has(raftId) ? "standby" : "member";
}

type Role = NonNullable<NodeView["role"]>;

export function suspicionView(
  { observer, how, sinceMs }: Suspicion,
  name: string,
  nowMs: Millis,
): SuspicionView {
  return { node: observer, name, how, forMs: Math.max(0, nowMs - sinceMs) };
}

/**
 * Rounds to a tenth of a millisecond. The time was measured in whole milliseconds and then
 * smoothed, so more digits would mean nothing.
 */
export function roundedRtt(rttMs: number | null): number | null {
  return rttMs === null ? null : Math.round(rttMs * 10) / 10;
}

export function usageView(measured: Measured | null, nowMs: Millis): UsageView | null {
  if (measured === null) return null;
  const { usage, atMs } = measured;
  return {
    cpuMilli: usage.cpuMilli,
    memoryMib: usage.memoryMib,
    diskMib: usage.diskMib,
    load1: usage.load1Milli / 1000,
    networkRxBytesPerS: usage.networkRxBytesPerS,
    networkTxBytesPerS: usage.networkTxBytesPerS,
    ageMs: Math.max(0, nowMs - atMs),
  };
}

/** A leaving node is `left` once it has no tasks and holds no log. It is removed a moment later. */
function statusOf(
  node: NodeRecord,
  tasks: number,
  isMissed: boolean,
  role: Role,
): NodeView["status"] {
  if (node.liveness === "down") return "down";
  if (isMissed) return "suspect";
  if (!node.leaving) return node.availability ?? "ready";
  return tasks > 0 || role !== "member" ? "draining" : "left";
}

function resourcesView(resources: Resources, gpus: number): ResourcesView {
  const { cpuMilli, memoryMib, diskMib } = resources;
  return { cpuMilli, memoryMib, diskMib, gpus };
}

function deviceViews({ devices = [] }: NodeDevices, use: DeviceUse): readonly DeviceView[] {
  return devices.map((device) => ({
    ...device,
    allocated: (use.get(deviceKey(device)) ?? 0) / WHOLE_MILLI,
  }));
}

/** Adds up how many GPUs there are, or how many are allocated. */
function countGpus(devices: readonly DeviceView[], field: "units" | "allocated"): number {
  const sum = devices.reduce((total, each) => total + (each.kind === GPU ? each[field] : 0), 0);
  return Math.round(sum * WHOLE_MILLI) / WHOLE_MILLI;
}

/** The full members that are up and may run the service. Their images may run on other nodes. */
export function eligibleNodes(
  state: ClusterState,
  service: ServiceSpec,
): readonly Pick<NodeRecord, "id" | "name">[] {
  return [...state.nodes.values()]
    .filter((node) => node.liveness === "ready" && !isWorker(node) && isEligible(node, service))
    .map(({ id, name }) => ({ id, name }));
}

/** Nodes that are down count too, because they will need the service's image when they return. */
export function architecturesFor(state: ClusterState, service: ServiceSpec): readonly string[] {
  const nodes = [...state.nodes.values()].filter((node) => isEligible(node, service));
  return [...new Set(nodes.map(({ arch }) => arch))].toSorted();
}
