import { RollingHash } from "../../lib/bytes/rolling-hash.ts";
import { hasSameField, same } from "../equal.ts";
import type { ServiceSpec, VolumeSpec } from "../spec.ts";
import { isOfRole } from "./constraint.ts";

/** The fields of a service whose change restarts nothing, because containers do not have them. */
const RESTARTS_NOTHING: ReadonlySet<string> = new Set<keyof ServiceSpec>([
  // How many tasks there are.
  "replicas",
  "maxConcurrent",
  // Only later tasks get it.
  "deadlineMs",
  // Only their editions count.
  "seeds",
  // Only the manager reads them.
  "protection",
  "startsEmptyAfterMs",
  "verify",
  // How tasks compete for room.
  "priority",
  "strategy",
  // Where new tasks prefer to run.
  "spread",
  "affinity",
  // Only the tasks on a node with the wrong role move.
  "workers",
  // How tasks are replaced.
  "update",
  "rollback",
  "progressDeadlineMs",
  "canary",
  // When tasks move to other nodes.
  "replaceAfterMs",
  "rebalance",
  "isUntied",
  // Only the ingress reads them.
  "routes",
  // Metadata for other programs.
  "labels",
  "spelling",
  // It changes only when a client changes the label of the stack.
  "swarmName",
  // Clients send it only when they have asked a registry.
  "architectures",
]);

/** Whether a task of one service can stay when the service becomes the other. */
export function hasSameTasks(a: ServiceSpec, b: ServiceSpec): boolean {
  if (a === b) return true;
  if (editionsOf(a) !== editionsOf(b)) return false;
  const keys = taskFields(a);
  const isSame = (key: string): boolean =>
    hasSameField(a, b, key) ||
    (key === "volumes" && hasSameMounts(a.volumes, b.volumes)) ||
    (key === "overlay" && same(withoutMorePorts(a), withoutMorePorts(b))) ||
    (key === "constraints" && same(withoutRoles(a), withoutRoles(b)));
  return keys.length === taskFields(b).length && keys.every(isSame);
}

/** A program reads its settings when it starts, so an edit of its files replaces its tasks. */
function editionsOf({ seeds = [] }: ServiceSpec): string {
  return seeds
    .flatMap(({ edition }) => edition ?? [])
    .toSorted()
    .join();
}

/** Changes with all that the service's tasks get, for when the earlier service is not kept. */
export function digestOfTasks(service: ServiceSpec): string {
  const hash = new RollingHash();
  const fields = Object.entries(service).filter(([key]) => !RESTARTS_NOTHING.has(key));
  hash.add(JSON.stringify(Object.fromEntries(fields), inKeyOrder) + editionsOf(service));
  return hash.digest();
}

/** Nodes may hold the same object with its keys in another order. */
function inKeyOrder(_key: string, value: unknown): unknown {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
  return Object.fromEntries(Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1)));
}

/** Older releases dropped `node.role`. Only the tasks on a node with the wrong role move. */
function withoutRoles({ constraints }: ServiceSpec): ServiceSpec["constraints"] {
  return constraints.filter((each) => !isOfRole(each));
}

function hasSameMounts(a: readonly VolumeSpec[], b: readonly VolumeSpec[]): boolean {
  return a.length === b.length && a.every((mount, i) => isSameMount(mount, b[i]));
}

/**
 * Only a choice that parts the replicas or brings them together needs new tasks. Sharing is implied
 * only if their data is on one node already.
 */
function isSameMount(a: VolumeSpec, b: VolumeSpec | undefined): boolean {
  if (!("shared" in a) || b === undefined || !("shared" in b)) return same(a, b);
  const [{ replicas: first, ...restOfA }, { replicas: second, ...restOfB }] = [a, b];
  const choices = new Set([first, second]);
  const isChanged = choices.has("share")
    ? choices.has("own") || choices.has(undefined)
    : choices.has("own") && choices.has("implied");
  return !isChanged && same(restOfA, restOfB);
}

/** The overlay answers these ports, so no container has them. */
function withoutMorePorts({ overlay }: ServiceSpec): ServiceSpec["overlay"] {
  return overlay && { address: overlay.address, ports: overlay.ports };
}

function taskFields(service: ServiceSpec): readonly string[] {
  return Object.keys(service).filter((key) => !RESTARTS_NOTHING.has(key));
}
