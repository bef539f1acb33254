import { isInRange } from "../../lib/net/ip-range.ts";
import type { NodeRecord } from "../nodes/node-record.ts";
import type { Constraint, ServiceSpec } from "../spec.ts";
import { swarmNodeId } from "../swarm/ids.ts";
import { isGlobal } from "./slots.ts";

export type SwarmRole = "manager" | "worker";

const ON_FULL_MEMBERS: Constraint = { attribute: "node.role", operator: "==", value: "manager" };
/** Before feature level 3, only the spelling of a service from the Docker API kept its role. */
const SPELLED_ROLE = /"\s*node\.role\s*(?:==\s*manager|!=\s*worker)\s*"/i;

/** All that a node must meet to get a task of the service. */
export function constraintsOf(service: ServiceSpec): readonly Constraint[] {
  const { constraints, architectures, dockerApi, spelling = "" } = service;
  const needsFullMember =
    service.workers === "excluded" ||
    service.workers === "denied" ||
    (dockerApi !== undefined && !isGlobal(service)) ||
    SPELLED_ROLE.test(spelling);
  const all =
    needsFullMember && !constraints.some(isOfRole)
      ? [...constraints, ON_FULL_MEMBERS]
      : constraints;
  if (architectures === undefined) return all;
  return [
    ...all,
    { attribute: "node.platform.arch", operator: "in", value: architectures.join(",") },
  ];
}

export function isOfRole({ attribute }: Constraint): boolean {
  return attribute === "node.role";
}

export function swarmRoleOf({ role }: NodeRecord): SwarmRole {
  return role === undefined ? "manager" : "worker";
}

/**
 * The roles that a new constraint can demand. Without workers, files that keep a service off
 * Swarm's managers must still run.
 */
export function demandableRoles(hasWorkers: boolean): readonly SwarmRole[] {
  return hasWorkers ? ["manager", "worker"] : ["manager"];
}

/** Writes a constraint as a Compose file may have it: `node.labels.zone==eu`. */
export function constraintText({ attribute, operator, value }: Constraint): string {
  return takesList(operator) ? `${attribute} ${operator} ${value}` : attribute + operator + value;
}

/** Whether the value after this operator is a list with commas. */
export function takesList(operator: Constraint["operator"]): operator is "in" | "not in" {
  return operator === "in" || operator === "not in";
}

/**
 * Whether a node meets a constraint. A node without the attribute meets only `!=` and `not in`. As
 * in Docker Swarm, the case of letters does not matter.
 */
export function holds({ attribute, operator, value }: Constraint, node: NodeRecord): boolean {
  if (operator === "==" || operator === "!=")
    return isEqual(node, attribute, value) === (operator === "==");
  if (takesList(operator))
    return value.split(",").some((each) => isEqual(node, attribute, each)) === (operator === "in");
  const order = compare(attributeOf(node, attribute) ?? "", value);
  if (order === null) return false;
  return order === 0 ? operator.endsWith("=") : order < 0 === operator.startsWith("<");
}

const NEGATIVE = /^-\d+(?:\.\d+)?$/;
const VERSION = /^v?(\d+(?:\.\d+)*)(?:[-+].*)?$/i;

/** Whether `<` and `>` can compare with this value, because it is a number or a version. */
export function isOrdered(value: string): boolean {
  return NEGATIVE.test(value) || VERSION.test(value);
}

/**
 * Compares two versions, so 6.10 is above 6.9. A whole number is a version with one part, and a
 * negative number is below all versions. Returns null for other texts.
 */
function compare(a: string, b: string): number | null {
  if (NEGATIVE.test(a) || NEGATIVE.test(b))
    return isOrdered(a) && isOrdered(b) ? belowZero(a) - belowZero(b) : null;
  const [left, right] = [a, b].map((text) => VERSION.exec(text)?.[1]?.split(".").map(Number));
  if (left === undefined || right === undefined) return null;
  for (let i = 0; i < Math.max(left.length, right.length); i++) {
    const order = (left[i] ?? 0) - (right[i] ?? 0);
    if (order !== 0) return order;
  }
  return 0;
}

function belowZero(text: string): number {
  return NEGATIVE.test(text) ? Number(text) : 0;
}

function isEqual(node: NodeRecord, attribute: string, value: string): boolean {
  if (attribute === "node.ip") return hasAddress(node, value);
  if (attribute === "node.id" && isAlike(swarmNodeId(node.id), value)) return true;
  return isAlike(attributeOf(node, attribute), value);
}

function isAlike(a: string | null, b: string): boolean {
  if (a === b) return true;
  return a !== null && a.length === b.length && a.toLowerCase() === b.toLowerCase();
}

/** Whether a node has an address that is equal to `range` or lies in it. */
function hasAddress(node: NodeRecord, range: string): boolean {
  const { publishAddress, addresses } = node.trustedAddresses ?? node;
  return (
    isInRange(publishAddress, range) ||
    addresses.some((address) => isInRange(/^\/ip[46]\/([^/]+)/.exec(address)?.[1] ?? "", range))
  );
}

const LABEL = "node.labels.";

/** The value of an attribute, such as `node.labels.zone`. Null if the node does not have it. */
export function attributeOf(node: NodeRecord, name: string): string | null {
  switch (name) {
    case "node.id":
      return node.id;
    case "node.ip":
      return (node.trustedAddresses ?? node).publishAddress;
    case "node.role":
      return swarmRoleOf(node);
    case "node.name":
      return node.name;
    case "node.datacenter":
      return node.datacenter;
    case "node.platform.os":
      return node.os;
    case "node.platform.arch":
      return node.arch;
    default:
      return name.startsWith(LABEL) ? labelOf(node, name.slice(LABEL.length)) : null;
  }
}

/** Like `attributeOf`, but faster for many nodes. */
export function attributeReader(name: string): (node: NodeRecord) => string | null {
  if (!name.startsWith(LABEL)) return (node) => attributeOf(node, name);
  const label = name.slice(LABEL.length);
  return (node) => labelOf(node, label);
}

function labelOf({ labels }: NodeRecord, label: string): string | null {
  return Object.hasOwn(labels, label) ? (labels[label] ?? null) : null;
}
