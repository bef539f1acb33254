import { fault } from "../../lib/errors.ts";
import { selfServeId } from "../../state/data/orders.ts";
import type { DataOrder, DataResult, OrderOf, Part } from "../../state/data/records.ts";
import type { NodeId } from "../../state/ids.ts";
import { placeOf } from "./data-content.ts";
import { type Files, liveKey, type Write } from "./mirror-ledger.ts";

/* Carries out the other orders about data, on parts that may be in a mirror set. */

const MISSING: DataResult = { failure: fault("not-found", "The data is missing", "") };
const UNMOUNTED: DataResult = { failure: fault("conflict", "The set is not mounted here", "") };

/** A machine as its orders see it. */
export interface OrderHost {
  readonly id: NodeId;
  readonly orders: readonly DataOrder[];
  /** Null if the set is not mounted. Without a set, these are the usual places. */
  filesOf(set: string | undefined): Files | null;
  put(set: string | undefined, key: string, write: Write | undefined): void;
  /** Whether a container has the live data of the part. */
  isInUse(part: Part): boolean;
  /** Null unless that node answers this one now. */
  reach(node: NodeId): OrderHost | null;
  nextBranch(): number;
}

function live(part: Part): string {
  return liveKey(placeOf(part));
}

function read(host: OrderHost, part: Part, key: string): Write | undefined {
  return host.filesOf(part.mirrorSet)?.get(key);
}

function sizes(parts: readonly Part[]): Record<string, number> {
  return Object.fromEntries(parts.map(({ id }) => [id, 1]));
}

/** Returns null if the order has to wait. The result counts only after a flush. */
export function carryOut(host: OrderHost, order: DataOrder): DataResult | null {
  const { parts, operation } = order;
  if (parts.some(({ mirrorSet }) => host.filesOf(mirrorSet) === null)) return UNMOUNTED;
  if (order.kind === "fetch") return fetch(host, order);
  if (order.kind === "install") return install(host, order);
  if (order.kind === "drop" || order.kind === "remove") return drop(host, order);
  if (order.kind === "stage")
    return receive(host, parts, "incoming", (part) => {
      const origin = order.origins?.find(({ id }) => id === part.id)?.part ?? part;
      const key = order.generation === null ? live(origin) : `${order.generation} ${origin.id}`;
      const before = read(host, origin, key);
      return before && { before, branch: host.nextBranch() };
    });
  if (order.kind !== "capture" || order.snapshot !== "keep") return {};
  const kept = receive(host, parts, operation, (part) => read(host, part, live(part)));
  return { ...kept, generation: operation, pauseMs: 0, bytes: sizes(parts) };
}

function receive(
  host: OrderHost,
  parts: readonly Part[],
  store: string,
  find: (part: Part) => Write | undefined,
): DataResult {
  const found = parts.map(find);
  if (found.includes(undefined)) return MISSING;
  for (const [at, { mirrorSet, id }] of parts.entries())
    host.put(mirrorSet, `${store} ${id}`, found[at]);
  return {};
}

function fetch(host: OrderHost, order: OrderOf<"fetch">): DataResult | null {
  const source = host.reach(order.source);
  const wanted = source === host ? selfServeId(order.id) : order.id;
  const served = source?.orders.find(({ id }) => id === wanted);
  if (source === null || served === undefined) return null;
  if (order.from === "stopped" && served.parts.some((part) => source.isInUse(part))) return null;
  return receive(host, order.parts, "incoming", ({ id }) => {
    const part = served.parts.find((each) => each.id === id);
    return part && read(source, part, live(part));
  });
}

/** It can be repeated, also by the next owner of a set. */
function install(host: OrderHost, order: OrderOf<"install">): DataResult | null {
  const { parts, cleared, aside, operation } = order;
  const all = [...parts, ...cleared];
  if (all.some((part) => host.isInUse(part))) return null;
  const open = all.filter((part) => !read(host, part, `installed ${operation} ${part.id}`));
  if (open.some((part) => parts.includes(part) && !read(host, part, `incoming ${part.id}`)))
    return MISSING;
  for (const part of open) {
    const [{ mirrorSet: set, id }, next] = [part, read(host, part, `incoming ${part.id}`)];
    host.put(set, `${aside} ${id}`, read(host, part, live(part)));
    host.put(set, live(part), next);
    host.put(set, `incoming ${id}`, undefined);
    host.put(set, `installed ${operation} ${id}`, { before: null, branch: 0 });
  }
  return { bytes: sizes(all.filter((part) => read(host, part, `${aside} ${part.id}`))) };
}

function drop(host: OrderHost, order: OrderOf<"drop" | "remove">): DataResult | null {
  const what = order.kind === "remove" ? "left" : order.what;
  if (what === "left" && order.parts.some((part) => host.isInUse(part))) return null;
  if (order.kind === "remove") host.put(undefined, liveKey(order.name), undefined);
  for (const part of order.parts) {
    const store = order.kind === "drop" && what === "generation" ? order.generation : "incoming";
    host.put(part.mirrorSet, what === "left" ? live(part) : `${store} ${part.id}`, undefined);
  }
  return {};
}
