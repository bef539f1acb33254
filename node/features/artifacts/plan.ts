import type { Manifest } from "../../../contract/artifacts.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import { COPIES, idOf } from "./manifest.ts";
import type { Want, Wants } from "./wants.ts";

/* Decides which node gets or loses which artifact. See decision 0080. */

/** How long an artifact from a client stays although no job names it. */
export const UNUSED_MS: number = 7 * 24 * 3_600_000;

/** If so many nodes cannot save a pulled image, the hundreds that also run it need not try. */
const MAX_FAILURES = 3;

/** An artifact, and the nodes that have it. The manifest is that of the latest push. */
export interface Held {
  readonly manifest: Manifest;
  readonly nodes: readonly NodeId[];
}

export type Order = Pick<Manifest, "key" | "architecture"> & { readonly node: NodeId } & (
    | { readonly kind: "take"; readonly held: Held }
    | { readonly kind: "drop"; readonly held: Held }
    /** The node copies the image from its engine. */
    | { readonly kind: "export"; readonly service: ServiceSpec }
  );

export interface Situation {
  readonly wants: Wants;
  readonly held: readonly Held[];
  /** The nodes that may hold artifacts and have answered, in the order in which they are chosen. */
  readonly holders: readonly NodeId[];
  /** The nodes whose budget is 0. They have an image only to pass it on. */
  readonly unwilling: readonly NodeId[];
  /** How many nodes have just failed at this key. */
  readonly failures: (key: string) => number;
  /** False if the node is down, or has just failed at this key. */
  readonly mayTry: (node: NodeId, key: string) => boolean;
  /** For how long the manager has known this push. */
  readonly ageMsOf: (manifest: Manifest) => number;
}

/** Joins what each node has. */
export function heldOf(lists: Iterable<readonly [NodeId, readonly Manifest[]]>): readonly Held[] {
  const held = new Map<string, Held>();
  for (const [node, manifests] of lists)
    for (const own of manifests) {
      const { manifest = own, nodes = [] } = held.get(idOf(own)) ?? {};
      const latest = own.addedAtMs > manifest.addedAtMs ? own : manifest;
      held.set(idOf(own), { manifest: latest, nodes: [...nodes, node] });
    }
  return [...held.values()];
}

/** The orders, with those for the user's own images first. */
export function plan(situation: Situation): readonly Order[] {
  const { wants, held } = situation;
  const byKey = Map.groupBy(held, ({ manifest }) => manifest.key);
  const rank = ({ key }: Order): number => Number(wants.get(key)?.isPulled ?? false);
  return [
    ...held.flatMap((each) => copyOrders(each, situation)),
    ...wants.values().flatMap((want) => imageExports(want, byKey.get(want.key) ?? [], situation)),
  ].toSorted((a, b) => rank(a) - rank(b));
}

function copyOrders(held: Held, situation: Situation): readonly Order[] {
  const { wants, holders, unwilling, mayTry, ageMsOf } = situation;
  const { manifest, nodes } = held;
  const { key, architecture, origin } = manifest;
  const want = wants.get(key);
  const isKept = want !== undefined && (want.isNeeded || !want.isPulled);
  const drop = (node: NodeId): Order => ({ kind: "drop", node, key, architecture, held });
  if (!isKept && !(origin !== "engine" && ageMsOf(manifest) < UNUSED_MS)) return nodes.map(drop);
  const having = holders.filter((node) => nodes.includes(node)).slice(0, COPIES);
  // A copy is surplus only beside a full set, and not because some holders are away.
  if (having.length === COPIES) return nodes.filter((node) => !having.includes(node)).map(drop);
  if (having.length > 0 && having.length === holders.length)
    return nodes.filter((node) => unwilling.includes(node)).map(drop);
  if (want?.isNeeded !== true) return [];
  return holders
    .filter((node) => !nodes.includes(node) && mayTry(node, key))
    .slice(0, COPIES - having.length)
    .map((node) => ({ kind: "take", node, key, architecture, held }));
}

function imageExports(want: Want, held: readonly Held[], situation: Situation): readonly Order[] {
  const { key, service, isNeeded, isPulled, nodes } = want;
  const { holders, mayTry, failures } = situation;
  if (service === null || !isNeeded || holders.length === 0) return [];
  if (isPulled && failures(key) >= MAX_FAILURES) return [];
  return [...nodes].flatMap(([architecture, having]) => {
    if (held.some(({ manifest }) => manifest.architecture === architecture)) return [];
    // A holder saves one transfer.
    const candidates = [...holders.filter((id) => having.has(id)), ...having];
    const node = candidates.find((id) => mayTry(id, key));
    return node === undefined
      ? []
      : [{ kind: "export", node, key, architecture, service } as const];
  });
}
