import { present } from "../../lib/assert.ts";
import { isInRange } from "../../lib/ip-range.ts";
import { hasDriver, neededDriver } from "../../state/engine.ts";
import type { NodeRecord } from "../../state/node-record.ts";
import { carries, ingressHost, overlayHasRoom } from "../../state/overlay/membership.ts";
import type { Exclusion, Reason } from "../../state/reason.ts";
import type { Constraint, ServiceSpec } from "../../state/spec.ts";
import type { NodeDraft } from "./node-draft.ts";

/**
 * The filters that can exclude a node, in the order in which they run. They are numbers, because
 * every pass checks thousands of nodes per service and numbers are fast. `explainNoFit` turns them
 * into the reason that users see. For a constraint or a host port, its position in the spec is
 * added to the number.
 */
const FITS = 0;
const DOWN = 1;
const LEAVING = 2;
const TAKES_NO_TASKS = 3;
const DRIVER = 4;
const CONSTRAINT = 1000;
const OVERLAY = 9_000;
const ADDRESSES = 9_001;
const CPU = 10_000;
const MEMORY = 10_001;
const DISK = 10_002;
const HOST_PORT = 20_000;
const PORT_RANGE = 30_000;
const DISK_PRESSURE = 30_001;

/** Whether the node can take a task of the service now. */
export function fits(draft: NodeDraft, service: ServiceSpec): boolean {
  return firstFailure(draft, service) === FITS;
}

/**
 * Whether the node may ever run the service. It may lack room now, or it or its engine may be down
 * for a while.
 */
export function isEligible(node: NodeRecord, service: ServiceSpec): boolean {
  if (node.leaving || !node.mayWork || !hasDriver(node, neededDriver(service))) return false;
  if (service.overlay !== undefined && !carries(node)) return false;
  return service.constraints.every((each) => holds(each, node));
}

/**
 * Returns why this node cannot take a task whose slot is tied to it, or null if it can. Disk
 * pressure is ignored, because the slot would otherwise run nowhere.
 */
export function exclusionOf(draft: NodeDraft, service: ServiceSpec): Exclusion | null {
  const failed = firstHardFailure(draft, service);
  return failed === FITS ? null : describe(failed, service, 1, Math.max(0, freeOf(draft, failed)));
}

/**
 * Returns the reason why no node can take a task of the service. It says how many nodes each filter
 * excluded, in the order of the filters.
 */
export function explainNoFit(
  drafts: readonly NodeDraft[],
  service: ServiceSpec,
): Extract<Reason, { readonly code: "no-node-fits" }> {
  const tally = new Map<number, { nodes: number; bestFree: number }>();
  for (const draft of drafts) {
    const failed = firstFailure(draft, service);
    const free = Math.max(0, freeOf(draft, failed));
    const entry = tally.get(failed);
    if (entry === undefined) tally.set(failed, { nodes: 1, bestFree: free });
    else {
      entry.nodes += 1;
      entry.bestFree = Math.max(entry.bestFree, free);
    }
  }
  const excluded = [...tally]
    .filter(([failed]) => failed !== FITS)
    .toSorted(([a], [b]) => a - b)
    .map(([failed, { nodes, bestFree }]) => describe(failed, service, nodes, bestFree));
  return { code: "no-node-fits", nodes: drafts.length, excluded };
}

/** Returns the first filter that excludes the node, or FITS if none does. */
function firstFailure(draft: NodeDraft, service: ServiceSpec): number {
  const failed = firstHardFailure(draft, service);
  return failed === FITS && draft.record.diskPressure !== null ? DISK_PRESSURE : failed;
}

/** Like `firstFailure`, but only for the filters that have no exception. */
function firstHardFailure(draft: NodeDraft, service: ServiceSpec): number {
  const node = draft.record;
  if (node.liveness !== "ready") return DOWN;
  if (node.leaving) return LEAVING;
  if (!node.mayWork) return TAKES_NO_TASKS;
  if (!node.drivers.includes(neededDriver(service))) return DRIVER;
  const constraint = service.constraints.findIndex((each) => !holds(each, node));
  if (constraint >= 0) return CONSTRAINT + constraint;
  if (!overlayHasRoom(node, draft.addresses, service)) return carries(node) ? ADDRESSES : OVERLAY;
  const need = service.reservations;
  if (need.cpuMilli > draft.free.cpuMilli) return CPU;
  if (need.memoryMib > draft.free.memoryMib) return MEMORY;
  if (need.diskMib > draft.free.diskMib) return DISK;
  if (service.ports.length === 0) return FITS;
  const taken = service.ports.findIndex(
    ({ host, protocol }, i) =>
      host !== null && ingressHost(service, i) === null && draft.hasPortTaken({ host, protocol }),
  );
  if (taken >= 0) return HOST_PORT + taken;
  return draft.choosePorts(service) === null ? PORT_RANGE : FITS;
}

function freeOf(draft: NodeDraft, failed: number): number {
  if (failed === CPU) return draft.free.cpuMilli;
  if (failed === MEMORY) return draft.free.memoryMib;
  return failed === DISK ? draft.free.diskMib : 0;
}

function describe(
  failed: number,
  service: ServiceSpec,
  nodes: number,
  bestFree: number,
): Exclusion {
  const shortOf = (resource: keyof ServiceSpec["reservations"]): Exclusion => {
    const needed = service.reservations[resource];
    return { filter: "resource", nodes, resource, needed, bestFree };
  };
  if (failed === DOWN) return { filter: "down", nodes };
  if (failed === LEAVING) return { filter: "leaving", nodes };
  if (failed === TAKES_NO_TASKS) return { filter: "takes-no-tasks", nodes };
  if (failed === DRIVER) return { filter: "driver", nodes, driver: neededDriver(service) };
  if (failed === OVERLAY) return { filter: "overlay", nodes };
  if (failed === ADDRESSES) return { filter: "addresses", nodes };
  if (failed === CPU) return shortOf("cpuMilli");
  if (failed === MEMORY) return shortOf("memoryMib");
  if (failed === DISK) return shortOf("diskMib");
  if (failed === DISK_PRESSURE) return { filter: "disk-pressure", nodes };
  if (failed === PORT_RANGE) return { filter: "port-range", nodes };
  const port = service.ports[failed - HOST_PORT];
  if (port !== undefined) {
    const { host, protocol } = port;
    return { filter: "host-port", nodes, port: present(host, "a taken host port"), protocol };
  }
  const { attribute, operator, value } = present(
    service.constraints[failed - CONSTRAINT],
    "a filter that a node failed",
  );
  return { filter: "constraint", nodes, constraint: `${attribute}${operator}${value}` };
}

/**
 * Whether a node meets a constraint. A node without the attribute meets `!=`, but never `==`. As in
 * Docker Swarm, the case of letters does not matter.
 */
function holds({ attribute, operator, value }: Constraint, node: NodeRecord): boolean {
  const isEqual =
    attribute === "node.ip"
      ? hasAddress(node, value)
      : isAlike(attributeOf(node, attribute), value);
  return isEqual === (operator === "==");
}

function isAlike(a: string | null, b: string): boolean {
  if (a === b) return true;
  return a !== null && a.length === b.length && a.toLowerCase() === b.toLowerCase();
}

/** Whether a node has an address that is equal to `range` or lies in it. */
function hasAddress({ publishAddress, addresses }: NodeRecord, range: string): boolean {
  return (
    isInRange(publishAddress, range) ||
    addresses.some((address) => isInRange(/^\/ip[46]\/([^/]+)/.exec(address)?.[1] ?? "", range))
  );
}

const LABEL = "node.labels.";

function attributeOf(node: NodeRecord, name: string): string | null {
  switch (name) {
    case "node.id":
      return node.id;
    case "node.name":
      return node.name;
    case "node.datacenter":
      return node.datacenter;
    case "node.platform.os":
      return node.os;
    case "node.platform.arch":
      return node.arch;
    default: {
      const label = name.startsWith(LABEL) ? name.slice(LABEL.length) : null;
      return label !== null && Object.hasOwn(node.labels, label)
        ? (node.labels[label] ?? null)
        : null;
    }
  }
}
