import { constraintsOf, constraintText, holds } from "../../state/services/constraint.ts";
import { hasDriver, neededDriver } from "../../state/tasks/engine.ts";
import type { NodeRecord } from "../../state/nodes/node-record.ts";
import { carries, ingressHost, overlayHasRoom } from "../../state/overlay/membership.ts";
import { isGlobal } from "../../state/services/slots.ts";
import { deviceFilter, hasDevices } from "./devices.ts";
import { claimRules } from "./claim-filter.ts";
import { asksOf } from "../../state/services/devices.ts";
import type { Exclusion, Reason } from "../../state/tasks/reason.ts";
import type { Resources, ServiceSpec } from "../../state/spec.ts";
import type { NodeDraft, Rule } from "./node-draft.ts";

/** Returns the rules of a service. It may read only those fields that `classOf` lists. */
type Filter = (service: ServiceSpec) => readonly Rule[];

function isClosing({ availability, shutdown }: NodeRecord): boolean {
  return availability === "draining" || shutdown !== undefined;
}

/** The filters that run first, in this order. They may read only what `commonClassOf` lists. */
const COMMON_FILTERS: readonly Filter[] = [
  (service) => [
    plain("down", ({ record }) => record.liveness === "ready"),
    plain("leaving", ({ record }) => !record.leaving),
    plain("draining", ({ record }) => !isClosing(record) || isGlobal(service)),
    {
      ...plain("cordoned", ({ record }) => record.availability !== "cordoned" || isGlobal(service)),
      isSoft: true,
    },
    plain("takes-no-tasks", ({ record }) => record.mayWork),
  ],
  driverRules,
];

/**
 * The other filters that read only the record of a node. They run next, in this order, and may read
 * only what `nodeClassOf` lists.
 */
const NODE_FILTERS: readonly Filter[] = [
  constraintRules,
  deviceFilter("device"),
  ({ overlay }) => (overlay ? [plain("overlay", ({ record }) => carries(record))] : []),
];

/** They run in this order, with no rule between them. `Amounts` repeats them. */
const RESOURCE_FILTERS: readonly Filter[] = [
  resourceFilter("cpu", "cpuMilli"),
  resourceFilter("memory", "memoryMib"),
  resourceFilter("disk", "diskMib"),
];

/** The filters that run again whenever the tasks of a node change, in this order. */
const ROOM_FILTERS: readonly Filter[] = [
  maxReplicasRules,
  addressRules,
  ...RESOURCE_FILTERS,
  deviceFilter("free-device"),
  hostPortRules,
  portRangeRules,
  claimRules,
  () => [
    {
      ...plain("disk-pressure", (draft) => !draft.hasDiskPressure),
      isSoft: true,
      sparesPlain: true,
    },
  ],
];

export function commonClassOf(service: ServiceSpec): string {
  return `${neededDriver(service)} ${isGlobal(service)}`;
}

export function nodeClassOf(service: ServiceSpec): string {
  const needs = [constraintsOf(service), asksOf(service), service.overlay !== undefined];
  return commonClassOf(service) + JSON.stringify(needs);
}

/**
 * Returns the class of a service: a text with all that filters and terms read from it. Services of
 * one class share a ranking of the nodes.
 */
export function classOf(service: ServiceSpec): string {
  return JSON.stringify([
    neededDriver(service),
    isGlobal(service),
    service.overlay && [service.overlay.address === null, service.overlay.ports],
    constraintsOf(service),
    service.reservations,
    asksOf(service),
    service.strategy,
    service.priority,
    service.type,
    service.ports,
    service.maxPerNode,
    service.spread,
    service.affinity,
  ]);
}

/** The filters whose exclusions have no figures of their own. */
type PlainFilter<Each = Exclusion> = Each extends Exclusion
  ? keyof Each extends "filter" | "nodes"
    ? Each["filter"]
    : never
  : never;

function plain(filter: PlainFilter, passes: Rule["passes"]): Rule {
  return { name: filter, passes, exclusion: ({ length }) => ({ filter, nodes: length }) };
}

function driverRules(service: ServiceSpec): readonly Rule[] {
  const driver = neededDriver(service);
  return [
    {
      name: "driver",
      passes: ({ record }) => record.drivers.includes(driver),
      exclusion: ({ length }) => ({ filter: "driver", nodes: length, driver }),
    },
  ];
}

function constraintRules(service: ServiceSpec): readonly Rule[] {
  return constraintsOf(service).map((each) => {
    const constraint = constraintText(each);
    return {
      name: constraint,
      // A node has several addresses, and `node.ip` looks at all of them.
      attribute: each.attribute === "node.ip" ? undefined : each.attribute,
      passes: ({ record }) => holds(each, record),
      exclusion: ({ length }) => ({ filter: "constraint", nodes: length, constraint }),
    };
  });
}

function maxReplicasRules({ maxPerNode }: ServiceSpec): readonly Rule[] {
  if (maxPerNode === undefined) return [];
  return [{ ...plain("max-replicas", (_, replicas) => replicas < maxPerNode), sparesPlain: true }];
}

function addressRules(service: ServiceSpec): readonly Rule[] {
  if (service.overlay === undefined) return [];
  const passes = ({ record, addresses }: NodeDraft): boolean =>
    !carries(record) || overlayHasRoom(record, addresses, service);
  return [{ ...plain("addresses", passes), sparesPlain: true }];
}

function freeOf(draft: NodeDraft, resource: keyof Resources): number {
  if (resource === "cpuMilli") return draft.freeCpuMilli;
  return resource === "memoryMib" ? draft.freeMemoryMib : draft.freeDiskMib;
}

function resourceFilter(name: string, resource: keyof Resources): Filter {
  return ({ reservations }) => {
    const needed = reservations[resource];
    const exclusion: Rule["exclusion"] = (drafts) => {
      const bestFree = drafts.reduce((most, draft) => Math.max(most, freeOf(draft, resource)), 0);
      return { filter: "resource", nodes: drafts.length, resource, needed, bestFree };
    };
    return [{ name, passes: (draft) => needed <= freeOf(draft, resource), exclusion }];
  };
}

function hostPortRules(service: ServiceSpec): readonly Rule[] {
  return service.ports.flatMap(({ host, protocol }, i): Rule | readonly Rule[] => {
    if (host === null || ingressHost(service, i) !== null) return [];
    return {
      name: `host-port ${host}/${protocol}`,
      passes: (draft) => !draft.hasPortTaken({ host, protocol }),
      exclusion: ({ length }) => ({ filter: "host-port", nodes: length, port: host, protocol }),
    };
  });
}

/** Whether the scheduler chooses a host port for each task of the service. */
export function needsPortChoice(service: ServiceSpec): boolean {
  return service.ports.some(({ host }, i) => host === null && ingressHost(service, i) === null);
}

function portRangeRules(service: ServiceSpec): readonly Rule[] {
  if (!needsPortChoice(service)) return [];
  return [plain("port-range", (draft) => draft.choosePorts(service) !== null)];
}

/** The rules of one service. */
export interface Rules {
  readonly all: readonly Rule[];
  /** How many of the first rules come from COMMON_FILTERS. */
  readonly ofCommon: number;
  /** How many of the first rules read only the record of a node. */
  readonly ofNode: number;
  /** Whether only the resources can exclude an eligible node that is plain. */
  readonly sparePlain: boolean;
}

const KNOWN_RULES = new WeakMap<ServiceSpec, Rules>();

/** Returns the rules of a service in the order in which they run. */
export function rulesOf(service: ServiceSpec): Rules {
  const known = KNOWN_RULES.get(service);
  if (known !== undefined) return known;
  const all: Rule[] = [];
  for (const filter of COMMON_FILTERS) all.push(...filter(service));
  const ofCommon = all.length;
  for (const filter of NODE_FILTERS) all.push(...filter(service));
  const ofNode = all.length;
  let sparePlain = true;
  for (const filter of ROOM_FILTERS) {
    for (const rule of filter(service)) {
      all.push(rule);
      sparePlain &&= rule.sparesPlain === true || RESOURCE_FILTERS.includes(filter);
    }
  }
  const rules = { all, ofCommon, ofNode, sparePlain };
  KNOWN_RULES.set(service, rules);
  return rules;
}

/** Whether the node can take a task of the service now, if it has `replicas` of them already. */
export function fits(draft: NodeDraft, service: ServiceSpec, replicas: number = 0): boolean {
  return rulesOf(service).all.every((rule) => rule.passes(draft, replicas));
}

/**
 * Whether the node may ever run the service. It may lack room now, or it or its engine may be down
 * for a while.
 */
export function isEligible(node: NodeRecord, service: ServiceSpec): boolean {
  if (node.leaving || !node.mayWork || !hasDriver(node, neededDriver(service))) return false;
  if (service.overlay !== undefined && !carries(node)) return false;
  return hasDevices(node, service) && constraintsOf(service).every((each) => holds(each, node));
}

/**
 * Returns why this node cannot take a task whose slot is tied to it, or null if it can. Soft rules
 * are ignored, because the slot would otherwise run nowhere.
 */
export function exclusionOf(
  draft: NodeDraft,
  service: ServiceSpec,
  replicas: number = 0,
  despiteDrain: boolean = false,
): Exclusion | null {
  const { all } = rulesOf(service);
  const failed = all.find(
    (rule) =>
      rule.isSoft !== true &&
      !(despiteDrain && rule.name === "draining") &&
      !rule.passes(draft, replicas),
  );
  return failed?.exclusion([draft]) ?? null;
}

export type NoNodeFits = Extract<Reason, { readonly code: "no-node-fits" }>;
