import type { NodeId, TaskId } from "../../../state/ids.ts";
import type { Changed, Directory } from "../../../state/overlay/directory.ts";
import type {
  EndpointRow,
  OverlayChange,
  PeerRow,
  ServiceRow,
} from "../../../state/overlay/rows.ts";

interface Change<Key, Row> {
  readonly upsert: readonly Row[];
  readonly remove: readonly Key[];
}

/** Merges the updates that arrive while the kernel is busy, so that they cost one call together. */
export class PendingRows {
  /** In these maps, null means that the row is to be removed. */
  readonly #peers: Map<NodeId, PeerRow | null> = new Map();
  readonly #services: Map<string, ServiceRow | null> = new Map();
  readonly #endpoints: Map<TaskId, EndpointRow | null> = new Map();
  #range: string | null = null;
  #isFull = false;

  add(change: OverlayChange, full: boolean): void {
    if (full) for (const rows of [this.#peers, this.#services, this.#endpoints]) rows.clear();
    this.#isFull ||= full;
    this.#range = change.range;
    merge(this.#peers, change.peers, ({ node }) => node);
    merge(this.#services, change.services, ({ key }) => key);
    merge(this.#endpoints, change.endpoints, ({ task }) => task);
  }

  /** Applies everything that was added since the last call. */
  moveTo(directory: Directory): Changed {
    if (this.#range === null) return { peers: [], services: [], endpoints: [] };
    const change = {
      range: this.#range,
      peers: take(this.#peers),
      services: take(this.#services),
      endpoints: take(this.#endpoints),
    };
    const changed = directory.apply(change, this.#isFull);
    this.#isFull = false;
    return changed;
  }
}

function merge<Key, Row>(
  rows: Map<Key, Row | null>,
  { upsert, remove }: Change<Key, Row>,
  keyOf: (row: Row) => Key,
): void {
  for (const key of remove) rows.set(key, null);
  for (const row of upsert) rows.set(keyOf(row), row);
}

function take<Key, Row>(rows: Map<Key, Row | null>): Change<Key, Row> {
  const upsert = [...rows.values()].filter((row) => row !== null);
  const remove = [...rows.keys()].filter((key) => rows.get(key) === null);
  rows.clear();
  return { upsert, remove };
}
