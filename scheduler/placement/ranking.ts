import { present } from "../../lib/assert.ts";
import type { ChangeReader } from "../../lib/change-log.ts";
import type { NodeId } from "../../state/ids.ts";
import type { Decision } from "../../state/tasks/reason.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { excludedBy } from "./decision.ts";
import { type NoNodeFits, type Rules, rulesOf } from "./filter.ts";
import type { NodeDraft } from "./node-draft.ts";
import type { RecordCache } from "./record-cache.ts";
import { Replicas } from "./replicas.ts";
import { type ServiceTerm, termsOf } from "./score.ts";
import { type SpreadOrder, spreadOrder } from "./spread.ts";
import { Tournament } from "./tournament.ts";

/** The nodes that a ranking follows. */
export interface RankedNodes {
  readonly drafts: readonly NodeDraft[];
  readonly draftOf: (node: NodeId) => NodeDraft | undefined;
  readonly records: RecordCache;
  /** The indexes of the drafts that have changed. */
  readonly changes: ChangeReader<number>;
}

/**
 * The cells of a node's row: how many rules it passes before one excludes it, its two counts of
 * `Replicas`, and then its terms, where lower is better. The draft's index comes last, for ties.
 */
const PASSED = 0;
const LIVE = 1;
const STAYING = 2;
const COSTS = 3;

/**
 * All nodes, filtered and ordered for one class of services. It always gives the same result as a
 * look at every node, but it looks only at the nodes that have changed since its last use.
 */
export class Ranking {
  readonly service: ServiceSpec;
  /** The names of the figures that `figuresOf` returns. */
  readonly termNames: readonly string[];
  readonly #nodes: RankedNodes;
  readonly #rules: Rules;
  readonly #terms: readonly ServiceTerm[];
  readonly #levels: SpreadOrder["levels"];
  readonly #tournament: Tournament;
  /** The position of each draft in the tournament. Null if it is the draft's index. */
  readonly #positions: Int32Array | null;
  /** One row for each position. It is in one piece, because reading memory is slow. */
  readonly #cells: Int32Array;
  readonly #width: number;
  /** See `Eligibility`. It is much smaller than the rows, and so faster to read. */
  readonly #firstPassed: Int16Array;
  /** How many nodes each rule excludes. The last number counts the nodes that fit. */
  readonly #tally: number[];
  #replicas = new Replicas([]);
  #seenReplicaChanges = 0;
  #seenChanges: number;
  #noFit: NoNodeFits | null = null;
  #excluded: Decision["excluded"] | null = null;

  constructor(nodes: RankedNodes, service: ServiceSpec) {
    const { spread = [] } = service;
    const { drafts, levels } = spreadOrder(nodes.drafts, spread);
    const size = drafts.length;
    this.service = service;
    this.#nodes = nodes;
    this.#seenChanges = nodes.changes.count;
    this.#rules = rulesOf(service);
    this.#terms = termsOf(service);
    this.termNames = [...spread, ...this.#terms.map(({ name }) => name)];
    this.#levels = levels;
    const width = COSTS + this.#terms.length + 1;
    this.#width = width;
    this.#positions = levels.length === 0 ? null : new Int32Array(size);
    this.#cells = new Int32Array(size * width);
    this.#tally = [0, ...this.#rules.all.map(() => 0)];
    this.#tournament = new Tournament(size, refereeOf(levels, this.#cells, width));
    this.#firstPassed = nodes.records.eligibilityOf(service).passed;
    for (let at = 0; at < size; at++) {
      const index = this.#positions === null ? at : (drafts[at]?.index ?? 0);
      if (this.#positions !== null) this.#positions[index] = at;
      const passed = this.#firstPassed[index] ?? 0;
      this.#cells[at * width + PASSED] = passed;
      this.#cells[at * width + width - 1] = index;
      this.#tally[passed] = (this.#tally[passed] ?? 0) + 1;
      this.#measure(at);
    }
    this.#tournament.replayAll();
  }

  /** Brings the ranking up to date for the service that has these replicas. */
  update(replicas: Replicas): void {
    const before = this.#replicas;
    if (before !== replicas) {
      this.#replicas = replicas;
      this.#seenReplicaChanges = 0;
      for (const node of before.live.keys()) if (!replicas.live.has(node)) this.#recount(node);
      for (const node of replicas.live.keys()) this.#recount(node);
    } else for (const node of replicas.changes.slice(this.#seenReplicaChanges)) this.#recount(node);
    this.#seenReplicaChanges = replicas.changes.length;
    // This comes last, so that a node with a new replica plays its matches only once.
    if (this.#seenChanges !== this.#nodes.changes.count) this.#followNodes();
  }

  /** The best node. Undefined if none fits. */
  get best(): NodeDraft | undefined {
    return this.#nodes.drafts[this.#cells[(this.#tournament.winner + 1) * this.#width - 1] ?? -1];
  }

  /** Calls `visit` with each node that fits, the best one first, for as long as it returns true. */
  inOrder(visit: (draft: NodeDraft) => boolean): void {
    this.#tournament.inOrder((at) => visit(this.#draftAt(at)));
  }

  /** The figures by which a node that fits is compared. */
  figuresOf({ index }: NodeDraft): readonly number[] {
    const at = this.#positionOf(index);
    const depth = this.#levels.length;
    const first = at * this.#width + COSTS - depth;
    // Each task keeps these lists. With `push`, they would have unused room.
    return this.termNames.map((_, i) =>
      i < depth
        ? (this.#levels[i]?.[at]?.replicas ?? 0)
        : Math.imul(this.#terms[i - depth]?.sign ?? 0, this.#cells[first + i] ?? 0),
    );
  }

  /** Describes the choice of the first of these nodes. */
  decision(best: readonly NodeDraft[]): Decision {
    this.#excluded ??= excludedBy(this.#rules, this.#tally);
    return {
      nodes: this.#nodes.drafts.length,
      fitting: this.#tally.at(-1) ?? 0,
      excluded: this.#excluded,
      terms: this.termNames,
      best: best.map((draft) => [draft.name, this.figuresOf(draft)]),
    };
  }

  /** Says how many nodes each rule excludes, in the order of the rules. */
  explainNoFit(): NoNodeFits {
    if (this.#noFit !== null) return this.#noFit;
    const { drafts } = this.#nodes;
    const byRule = this.#rules.all.map((): NodeDraft[] => []);
    for (const draft of drafts)
      byRule[this.#cells[this.#positionOf(draft.index) * this.#width + PASSED] ?? 0]?.push(draft);
    const excluded = this.#rules.all.flatMap((rule, i) => {
      const failed = byRule[i] ?? [];
      return failed.length === 0 ? [] : rule.exclusion(failed);
    });
    this.#noFit = { code: "no-node-fits", nodes: drafts.length, excluded };
    return this.#noFit;
  }

  #followNodes(): void {
    const changes = this.#nodes.changes.since(this.#seenChanges);
    this.#seenChanges = this.#nodes.changes.count;
    if (changes === null) {
      for (let at = 0; at < this.#nodes.drafts.length; at++) this.#measure(at);
      this.#tournament.replayAll();
      return;
    }
    for (const index of changes) {
      if ((this.#firstPassed[index] ?? 0) < this.#rules.ofNode) continue;
      const at = this.#positionOf(index);
      if (this.#measure(at)) this.#tournament.replayOnly(at);
    }
  }

  #recount(node: NodeId): void {
    const draft = this.#nodes.draftOf(node);
    if (draft === undefined) return;
    const at = this.#positionOf(draft.index);
    const live = this.#replicas.live.get(node) ?? 0;
    const staying = this.#replicas.staying.get(node) ?? 0;
    const added = staying - (this.#cells[at * this.#width + STAYING] ?? 0);
    if (added === 0 && live === this.#cells[at * this.#width + LIVE]) return;
    this.#cells[at * this.#width + LIVE] = live;
    this.#cells[at * this.#width + STAYING] = staying;
    if (this.#measure(at)) this.#tournament.replayOnly(at);
    for (const groups of this.#levels) {
      const group = present(groups[at], "each node has a spread group");
      group.replicas += added;
      // The order within the group stays. Each match with another group is above one of its ends.
      this.#tournament.replay(group.first);
      this.#tournament.replay(group.last);
    }
  }

  /** Fills a node's row. Returns whether its place in the order may have changed. */
  #measure(at: number): boolean {
    if ((this.#cells[at * this.#width + PASSED] ?? 0) < this.#rules.ofNode) return false;
    const draft = this.#draftAt(at);
    const rules = this.#rules.all;
    const live = this.#cells[at * this.#width + LIVE] ?? 0;
    let passed = this.#rules.ofNode;
    while (passed < rules.length && rules[passed]?.passes(draft, live) === true) passed += 1;
    const before = this.#cells[at * this.#width + PASSED] ?? 0;
    if (passed !== before) {
      this.#tally[before] = (this.#tally[before] ?? 0) - 1;
      this.#tally[passed] = (this.#tally[passed] ?? 0) + 1;
      this.#cells[at * this.#width + PASSED] = passed;
      this.#excluded = null;
      this.#tournament.enter(at, passed === rules.length);
    }
    this.#noFit = null;
    let hasChanged = passed !== before;
    if (passed < rules.length) return hasChanged;
    const staying = this.#cells[at * this.#width + STAYING] ?? 0;
    let cell = at * this.#width + COSTS;
    for (const { sign, measure } of this.#terms) {
      const cost = Math.imul(sign, measure(draft, staying));
      hasChanged ||= cost !== this.#cells[cell];
      this.#cells[cell++] = cost;
    }
    return hasChanged;
  }

  #positionOf(index: number): number {
    return this.#positions?.[index] ?? index;
  }

  #draftAt(at: number): NodeDraft {
    return present(
      this.#nodes.drafts[this.#cells[(at + 1) * this.#width - 1] ?? 0],
      "each position has a node",
    );
  }
}

/** Returns the function that says whether the node at one position is better than another. */
function refereeOf(
  levels: SpreadOrder["levels"],
  costs: Int32Array,
  width: number,
): (a: number, b: number) => boolean {
  const depth = levels.length;
  return (a, b) => {
    for (let i = 0; i < depth; i++) {
      const order = (levels[i]?.[a]?.replicas ?? 0) - (levels[i]?.[b]?.replicas ?? 0);
      if (order !== 0) return order < 0;
    }
    for (let i = COSTS; i < width; i++) {
      const order = (costs[a * width + i] ?? 0) - (costs[b * width + i] ?? 0);
      if (order !== 0) return order < 0;
    }
    return false;
  };
}
