import { same } from "../equal.ts";
import type { NodeId, TaskId } from "../ids.ts";
import type { EndpointRow, OverlayChange, PeerRow, ServiceRow } from "./rows.ts";

/** A row before and after a change. Undefined means that it was added or removed. */
export interface Replaced<Row> {
  readonly before: Row | undefined;
  readonly after: Row | undefined;
}

/** The rows that an update has really changed. */
export interface Changed {
  readonly peers: readonly Replaced<PeerRow>[];
  readonly services: readonly Replaced<ServiceRow>[];
  readonly endpoints: readonly Replaced<EndpointRow>[];
}

/** What one node knows of the overlay. A change costs the same however many rows there are. */
export class Directory {
  readonly #peers: Map<NodeId, PeerRow> = new Map();
  readonly #services: Map<string, ServiceRow> = new Map();
  readonly #endpoints: Map<TaskId, EndpointRow> = new Map();
  readonly #byService: Groups = new Map();
  readonly #byNode: Groups = new Map();
  #range: string | null = null;

  /** Null before the first update. */
  get range(): string | null {
    return this.#range;
  }

  get peers(): ReadonlyMap<NodeId, PeerRow> {
    return this.#peers;
  }

  get services(): ReadonlyMap<string, ServiceRow> {
    return this.#services;
  }

  get endpoints(): ReadonlyMap<TaskId, EndpointRow> {
    return this.#endpoints;
  }

  /** The nodes that have at least one endpoint. */
  get nodesInUse(): readonly NodeId[] {
    return [...this.#peers.keys()].filter((node) => this.#byNode.has(node));
  }

  endpointsOf(service: string): readonly EndpointRow[] {
    return [...(this.#byService.get(service)?.values() ?? [])];
  }

  endpointsOn(node: NodeId): readonly EndpointRow[] {
    return [...(this.#byNode.get(node)?.values() ?? [])];
  }

  /** `upsert` wins over `remove`. `full`: all rows that are not in `change` are removed. */
  apply(change: OverlayChange, full: boolean): Changed {
    this.#range = change.range;
    const peers = replace(this.#peers, change.peers, full, ({ node }) => node);
    const services = replace(this.#services, change.services, full, ({ key }) => key);
    const endpoints = replace(this.#endpoints, change.endpoints, full, ({ task }) => task);
    for (const each of endpoints) {
      regroup(this.#byService, each, "service");
      regroup(this.#byNode, each, "node");
    }
    return { peers, services, endpoints };
  }

  /** All rows as a full update. Null before the first update. */
  whole(): OverlayChange | null {
    if (this.#range === null) return null;
    return {
      range: this.#range,
      peers: { upsert: [...this.#peers.values()], remove: [] },
      services: { upsert: [...this.#services.values()], remove: [] },
      endpoints: { upsert: [...this.#endpoints.values()], remove: [] },
    };
  }
}

type Groups = Map<string, Map<TaskId, EndpointRow>>;

function regroup(groups: Groups, row: Replaced<EndpointRow>, by: "service" | "node"): void {
  const { before, after } = row;
  if (before !== undefined) {
    const group = groups.get(before[by]);
    group?.delete(before.task);
    if (group?.size === 0) groups.delete(before[by]);
  }
  if (after === undefined) return;
  const group = groups.get(after[by]) ?? new Map<TaskId, EndpointRow>();
  groups.set(after[by], group.set(after.task, after));
}

function replace<Key, Row>(
  rows: Map<Key, Row>,
  { upsert, remove }: { readonly upsert: readonly Row[]; readonly remove: readonly Key[] },
  full: boolean,
  keyOf: (row: Row) => Key,
): readonly Replaced<Row>[] {
  const replaced: Replaced<Row>[] = [];
  const kept = new Set(upsert.map(keyOf));
  for (const key of full ? rows.keys() : remove) {
    const before = rows.get(key);
    if (!kept.has(key) && rows.delete(key)) replaced.push({ before, after: undefined });
  }
  for (const after of upsert) {
    const before = rows.get(keyOf(after));
    if (same(before, after)) continue;
    rows.set(keyOf(after), after);
    replaced.push({ before, after });
  }
  return replaced;
}
