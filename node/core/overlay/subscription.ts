import type { ClusterState } from "../../../state/cluster.ts";
import type { NodeId, TaskId } from "../../../state/ids.ts";
import type { Changed, Directory, Replaced } from "../../../state/overlay/directory.ts";
import { networkKey, networksOf } from "../../../state/overlay/networks.ts";
import type {
  EndpointRow,
  OverlayUpdate,
  PeerRow,
  ServiceRow,
} from "../../../state/overlay/rows.ts";
import { isTerminal } from "../../../state/task.ts";

/** The rows of one kind that a node has, and those that it has yet to get. */
class SentRows<Key, Row> {
  /** The number of the update that last had each row. */
  readonly seqs: Map<Key, number> = new Map();
  readonly due: Set<Key> = new Set();
  readonly #rows: ReadonlyMap<Key, Row>;
  readonly #isNeeded: (row: Row) => boolean;

  constructor(rows: ReadonlyMap<Key, Row>, isNeeded: (row: Row) => boolean) {
    this.#rows = rows;
    this.#isNeeded = isNeeded;
  }

  note(replaced: readonly Replaced<Row>[], keyOf: (row: Row) => Key): void {
    for (const { before, after } of replaced) {
      if (before !== undefined && this.seqs.has(keyOf(before))) this.due.add(keyOf(before));
      else if (after !== undefined && this.#isNeeded(after)) this.due.add(keyOf(after));
    }
  }

  /** Call this when the node needs other rows than before. */
  review(): void {
    for (const [key, row] of this.#rows)
      if (this.#isNeeded(row) !== this.seqs.has(key)) this.due.add(key);
  }

  take(seq: number): { upsert: Row[]; remove: Key[] } {
    const change: { upsert: Row[]; remove: Key[] } = { upsert: [], remove: [] };
    for (const key of this.due) {
      const row = this.#rows.get(key);
      if (row !== undefined && this.#isNeeded(row)) {
        change.upsert.push(row);
        this.seqs.set(key, seq);
      } else if (this.seqs.delete(key)) change.remove.push(key);
    }
    this.due.clear();
    return change;
  }
}

/** What one node was told about the overlay since its last full update, and has confirmed. */
export class Subscription {
  readonly #node: NodeId;
  readonly #peers: SentRows<NodeId, PeerRow>;
  readonly #services: SentRows<string, ServiceRow>;
  readonly #endpoints: SentRows<TaskId, EndpointRow>;
  /** The networks of the node's tasks. */
  #networks: ReadonlySet<string> = new Set();
  #firstSeq = Infinity;
  #appliedSeq = 0;

  /** `all`: the rows of the whole cluster. */
  constructor(node: NodeId, all: Directory) {
    this.#node = node;
    this.#peers = new SentRows(all.peers, () => true);
    this.#services = new SentRows(
      all.services,
      (row) => row.ports.length > 0 || row.networks.some(({ key }) => this.#networks.has(key)),
    );
    this.#endpoints = new SentRows(
      all.endpoints,
      (row) => row.ports.length > 0 || row.networks.some((key) => this.#networks.has(key)),
    );
  }

  get isDue(): boolean {
    return this.#peers.due.size + this.#services.due.size + this.#endpoints.due.size > 0;
  }

  note({ peers, services, endpoints }: Changed): void {
    this.#peers.note(peers, ({ node }) => node);
    this.#services.note(services, ({ key }) => key);
    this.#endpoints.note(endpoints, ({ task }) => task);
  }

  /** Returns the section for the update with the number `seq`, or null if there is no news. */
  take(state: ClusterState, seq: number, hasNewTasks: boolean): OverlayUpdate | null {
    const full = this.#firstSeq === Infinity;
    const networks = full || hasNewTasks ? networksOn(this.#node, state) : this.#networks;
    const before = this.#networks;
    if (full || networks.size !== before.size || [...networks].some((key) => !before.has(key))) {
      this.#networks = networks;
      for (const rows of [this.#peers, this.#services, this.#endpoints]) rows.review();
    }
    if (!this.isDue) return null;
    if (full) this.#firstSeq = seq;
    const change = {
      range: state.overlayRange,
      peers: this.#peers.take(seq),
      services: this.#services.take(seq),
      endpoints: this.#endpoints.take(seq),
    };
    return { full, change };
  }

  confirm(seq: number): void {
    this.#appliedSeq = Math.max(this.#appliedSeq, seq);
  }

  /** Whether the node's kernel may still have an older row of this task. */
  lags(task: TaskId): boolean {
    const { due, seqs } = this.#endpoints;
    return due.has(task) || (seqs.get(task) ?? this.#firstSeq) > this.#appliedSeq;
  }
}

/** A process has no network of its own, and reaches all services of its job. */
function networksOn(node: NodeId, state: ClusterState): ReadonlySet<string> {
  const keys = new Set<string>();
  for (const { spec, job, address, state: taskState } of state.tasksOfNode(node)) {
    if (spec.overlay === undefined || isTerminal(taskState)) continue;
    const services = address === null ? (state.jobs.get(job)?.spec.services ?? []) : [spec];
    for (const network of services.flatMap(networksOf)) keys.add(networkKey(job, network));
  }
  return keys;
}
