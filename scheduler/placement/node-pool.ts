import { portKey } from "../../state/allocation.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { NodeId } from "../../state/ids.ts";
import type { NodeRecord } from "../../state/node-record.ts";
import { ingressPorts } from "../../state/overlay/membership.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { same } from "../../state/equal.ts";
import type { GpuShape } from "../../state/gpu-mix.ts";
import { type BusyNodes, NO_LOAD } from "../busy-nodes.ts";
import { classOf, needsPortChoice } from "./filter.ts";
import { type DraftOwner, NodeDraft } from "./node-draft.ts";
import { type RankedNodes, Ranking } from "./ranking.ts";

/** All rankings together hold at most this many nodes, which takes about 50 MB. */
const RANKED_NODES_MAX = 1_000_000;
const RANKINGS_MAX = 1000;

/**
 * The drafts of all nodes, and their rankings. A pool can serve many passes, until the record of a
 * node changes.
 */
export class NodePool implements RankedNodes, DraftOwner {
  gpuMix: readonly GpuShape[];
  readonly #state: ClusterState;
  readonly #drafts: NodeDraft[];
  readonly #indexes = new Map<NodeId, number>();
  /** By class, the oldest first. */
  readonly #rankings = new Map<string, Ranking>();
  #changes: number[] = [];
  #changeCount = 0;
  #ingress: ReadonlySet<string> | null = null;

  constructor(state: ClusterState, busy: BusyNodes) {
    this.#state = state;
    this.gpuMix = state.gpuMix;
    const records = [...state.nodes.values()].toSorted((a, b) => (a.id < b.id ? -1 : 1));
    this.#drafts = records.map((record, index) => this.#draft(record, index, busy));
    for (const { record, index } of this.#drafts) this.#indexes.set(record.id, index);
  }

  /** Sorted by id. */
  get drafts(): readonly NodeDraft[] {
    return this.#drafts;
  }

  get changeCount(): number {
    return this.#changeCount;
  }

  /** Prepares for another pass: drops what the last one has planned, and follows the state. */
  reset(busy: BusyNodes): void {
    for (const draft of this.#drafts) {
      const { record, index } = draft;
      if (draft.shows(this.#state.allocated(record.id), busy.get(record.id) ?? NO_LOAD)) continue;
      this.#drafts[index] = this.#draft(record, index, busy);
      this.changed(index);
    }
    if (!same(this.gpuMix, this.#state.gpuMix)) {
      for (const [key, { service }] of this.#rankings)
        if (service.strategy === "pack") this.#rankings.delete(key);
    }
    this.gpuMix = this.#state.gpuMix;
    // Any job may have published a port, which no node can then choose.
    this.#ingress = null;
    for (const [key, { service }] of this.#rankings)
      if (needsPortChoice(service)) this.#rankings.delete(key);
  }

  draftOf(node: NodeId | null): NodeDraft | undefined {
    const index = node === null ? undefined : this.#indexes.get(node);
    return index === undefined ? undefined : this.#drafts[index];
  }

  /** Returns the ranking for the service's class. Call its `update` before each use. */
  rankingOf(service: ServiceSpec): Ranking {
    const key = classOf(service);
    const known = this.#rankings.get(key);
    if (known !== undefined) return known;
    const [oldest = ""] = this.#rankings.keys();
    if (this.#rankings.size >= Math.min(RANKINGS_MAX, RANKED_NODES_MAX / this.#drafts.length))
      this.#rankings.delete(oldest);
    const ranking = new Ranking(this, service);
    this.#rankings.set(key, ranking);
    return ranking;
  }

  changed(index: number): void {
    const { length } = this.#drafts;
    if (this.#changes.length > 2 * length) this.#changes = this.#changes.slice(-length);
    this.#changes.push(index);
    this.#changeCount += 1;
  }

  changesSince(count: number): readonly number[] | null {
    const missed = this.#changeCount - count;
    if (missed > this.#drafts.length / 2) return null;
    return this.#changes.slice(this.#changes.length - missed);
  }

  isIngress(key: string): boolean {
    if (this.#ingress === null) {
      const services = [...this.#state.jobs.values()].flatMap(({ spec }) => spec.services);
      this.#ingress = new Set(services.flatMap(ingressPorts).map(portKey));
    }
    return this.#ingress.has(key);
  }

  #draft(record: NodeRecord, index: number, busy: BusyNodes): NodeDraft {
    const load = busy.get(record.id) ?? NO_LOAD;
    return new NodeDraft(record, this.#state.allocated(record.id), { owner: this, index, load });
  }
}
