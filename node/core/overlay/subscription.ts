import type { ClusterState } from "../../../state/cluster.ts";
import type { NodeId, TaskId } from "../../../state/ids.ts";
import type {
  EndpointRow,
  OverlayUpdate,
  PeerRow,
  ServiceRow,
} from "../../../state/overlay/rows.ts";
import { OVERLAY_PAGE_CHARACTERS } from "../timing.ts";
import type { ClusterRows, News } from "./cluster-rows.ts";
import { NodeTopics } from "./node-topics.ts";
import type { ChangedRow, TopicIndex } from "./topics.ts";
import { same } from "../../../state/equal.ts";
import { topicsOfPeer } from "../../../state/overlay/topics.ts";

/** The rows of one kind that a node has, and those that it has yet to get. */
class SentRows<Key, Row> {
  /** The number of the update that last had each row. */
  readonly seqs: Map<Key, number> = new Map();
  readonly due: Set<Key> = new Set();
  /** The number of the update that took each row away, for rows that still exist. */
  readonly withdrawnSeqs: Map<Key, number> = new Map();
  readonly #index: TopicIndex<Key, Row>;
  readonly #follows: (topic: string) => boolean;

  constructor(index: TopicIndex<Key, Row>, follows: (topic: string) => boolean) {
    this.#index = index;
    this.#follows = follows;
  }

  note(changed: readonly ChangedRow<Key>[]): void {
    for (const { key, topics } of changed) {
      if (this.seqs.has(key) || topics.some(this.#follows)) this.due.add(key);
      else this.due.delete(key);
      if (!this.#index.rows.has(key)) this.withdrawnSeqs.delete(key);
    }
  }

  /** Call this when the node begins or ceases to follow a topic. */
  review(topic: string): void {
    for (const key of this.#index.keysOf(topic))
      if ((this.#needed(key) !== null) !== this.seqs.has(key)) this.due.add(key);
  }

  /** Takes rows that are due until the page is full. */
  take(page: { readonly seq: number; characters: number }): { upsert: Row[]; remove: Key[] } {
    const change: { upsert: Row[]; remove: Key[] } = { upsert: [], remove: [] };
    for (const key of this.due) {
      if (page.characters >= OVERLAY_PAGE_CHARACTERS) break;
      this.due.delete(key);
      const row = this.#needed(key);
      page.characters += JSON.stringify(row ?? key).length;
      if (row !== null) {
        change.upsert.push(row);
        this.seqs.set(key, page.seq);
      } else if (this.seqs.delete(key)) {
        change.remove.push(key);
        if (this.#index.rows.has(key)) this.withdrawnSeqs.set(key, page.seq);
      }
    }
    return change;
  }

  #needed(key: Key): Row | null {
    const row = this.#index.rows.get(key);
    return row !== undefined && this.#index.topicsOf(row).some(this.#follows) ? row : null;
  }
}

/** What one node was told about the overlay since its last full update, and has confirmed. */
export class Subscription {
  readonly #node: NodeId;
  readonly #peers: SentRows<NodeId, PeerRow>;
  readonly #services: SentRows<string, ServiceRow>;
  readonly #endpoints: SentRows<TaskId, EndpointRow>;
  readonly #topics = new NodeTopics();
  /** The topics that follow from the node's own row. */
  #standing: readonly string[] = [];
  #firstSeq = Infinity;
  #appliedSeq = 0;
  #hasMore = false;

  constructor(node: NodeId, all: ClusterRows) {
    const follows = (topic: string): boolean =>
      this.#topics.has(topic) || this.#standing.includes(topic);
    this.#node = node;
    this.#peers = new SentRows(all.peers, follows);
    this.#services = new SentRows(all.services, follows);
    this.#endpoints = new SentRows(all.endpoints, follows);
  }

  /** Whether the node waits for another page. */
  get hasMore(): boolean {
    return this.#hasMore;
  }

  get isDue(): boolean {
    return this.#hasMore || this.#hasRows();
  }

  #hasRows(): boolean {
    return this.#peers.due.size + this.#services.due.size + this.#endpoints.due.size > 0;
  }

  note({ peers, services, endpoints }: News): void {
    this.#peers.note(peers);
    this.#services.note(services);
    this.#endpoints.note(endpoints);
  }

  /** Returns the section for the update with the number `seq`, or null if there is no news. */
  take(state: ClusterState, own: PeerRow, seq: number, hasNewTasks: boolean): OverlayUpdate | null {
    const full = this.#firstSeq === Infinity;
    const [before, standing] = [this.#standing, topicsOfPeer(own)];
    this.#standing = standing;
    if (!same(before, standing)) this.#review([...before, ...standing]);
    if (full || hasNewTasks) this.#review(this.#topics.refresh(state, this.#node));
    if (!this.isDue) return null;
    if (full) this.#firstSeq = seq;
    const page = { seq, characters: 0 };
    const change = {
      range: state.overlayRange,
      peers: this.#peers.take(page),
      services: this.#services.take(page),
      endpoints: this.#endpoints.take(page),
    };
    this.#hasMore = this.#hasRows();
    return { full, hasMore: this.#hasMore, change };
  }

  #review(topics: readonly string[]): void {
    for (const topic of topics)
      for (const rows of [this.#peers, this.#services, this.#endpoints]) rows.review(topic);
  }

  confirm(seq: number): void {
    this.#appliedSeq = Math.max(this.#appliedSeq, seq);
    const { withdrawnSeqs } = this.#endpoints;
    for (const [task, sentSeq] of withdrawnSeqs) if (sentSeq <= seq) withdrawnSeqs.delete(task);
  }

  /** Whether the node's kernel may still have an older row of this task. */
  lags(task: TaskId): boolean {
    const { due, seqs, withdrawnSeqs } = this.#endpoints;
    const neededSeq = seqs.get(task) ?? withdrawnSeqs.get(task) ?? this.#firstSeq;
    return due.has(task) || neededSeq > this.#appliedSeq;
  }
}
