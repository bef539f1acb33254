import { present } from "../../lib/assert.ts";
import type { NodeId } from "../../state/ids.ts";
import type { Decision } from "../../state/tasks/reason.ts";
import type { Resources, ServiceSpec } from "../../state/spec.ts";
import { type Amounts, costOf, type Search } from "./amounts.ts";
import { DECISION_NODES, excludedBy } from "./decision.ts";
import { type Rules, rulesOf } from "./filter.ts";
import type { NodeDraft } from "./node-draft.ts";
import type { RankedNodes } from "./ranking.ts";
import type { Replicas } from "./replicas.ts";
import { busy, room, termsOf } from "./score.ts";

/** The terms that a scan knows, in the order in which it compares them. */
const KNOWN_TERMS = /^(?:affinity )?replicas busy room tasks$/;

/** Whether a scan knows all terms of the service, and need not try its rules on each node. */
export function canScan(service: ServiceSpec): boolean {
  const names = termsOf(service).map(({ name }) => name);
  return rulesOf(service).sparePlain && KNOWN_TERMS.test(names.join(" "));
}

/** A spread preference, or a term before `busy`. Its figure times `sign` is lower if better. */
interface Column {
  readonly sign: 1 | -1;
  /** By the group of a node, or by its index if there are no groups. */
  readonly figures: Int32Array;
  readonly groups: Int32Array | null;
}

/** A node that fits, with its `costOf`. */
interface Candidate {
  readonly index: number;
  readonly cost: number;
}

/**
 * The best nodes for one task, found by one quick look at each eligible node. It gives the same
 * result as the service's `Ranking`, but does not follow changes.
 */
export class Scan {
  /** The names of the figures that `figuresOf` returns. */
  readonly termNames: readonly string[];
  readonly #nodes: RankedNodes;
  readonly #rules: Rules;
  readonly #ask: Resources;
  readonly #columns: Column[];
  /** The columns in which nodes may differ. For the first task of a service there is often none. */
  readonly #deciding: readonly Column[];
  /** How many nodes each rule excludes. The last number counts the nodes that fit. */
  readonly #tally: number[];
  /** The best one comes first. */
  readonly #top: Candidate[] = [];

  constructor(nodes: RankedNodes, amounts: Amounts, service: ServiceSpec, replicas: Replicas) {
    const { records } = nodes;
    this.termNames = [...(service.spread ?? []), ...termsOf(service).map(({ name }) => name)];
    this.#nodes = nodes;
    this.#rules = rulesOf(service);
    this.#ask = service.reservations;
    this.#columns = [];
    for (const groups of records.groupsOf(service))
      this.#columns.push({ sign: 1, figures: this.#count(replicas.staying, groups), groups });
    if (service.affinity !== undefined)
      this.#columns.push({ sign: -1, figures: records.affinitiesOf(service), groups: null });
    this.#columns.push({ sign: 1, figures: this.#count(replicas.staying, null), groups: null });
    this.#deciding = this.#columns.filter(({ figures }) => figures !== records.zeros);
    const { tally, indexes } = records.eligibilityOf(service);
    this.#tally = [...this.#rules.all.map((_, i) => tally[i] ?? 0), 0];
    const live = replicas.live.size === 0 ? null : this.#count(replicas.live, null);
    this.#lookAt(amounts, { ask: this.#ask, indexes, live, limit: Infinity, lacking: [0, 0, 0] });
  }

  /** The best node. Undefined if none fits. */
  get best(): NodeDraft | undefined {
    const [first] = this.#top;
    return first && this.#draftAt(first.index);
  }

  /** The figures by which a node that fits is compared. */
  figuresOf(draft: NodeDraft): readonly number[] {
    const first = this.#columns.map((column) => figureOf(column, draft.index));
    // Each task keeps these lists. With `...`, they would have unused room.
    return first.concat(busy(draft), room(draft, this.#ask), draft.tasks);
  }

  /** Describes the choice of the best node. */
  decision(): Decision {
    const best = this.#top.map(({ index }) => this.#draftAt(index));
    return {
      nodes: this.#nodes.drafts.length,
      fitting: this.#tally.at(-1) ?? 0,
      excluded: excludedBy(this.#rules, this.#tally),
      terms: this.termNames,
      best: best.map((draft) => [draft.name, this.figuresOf(draft)]),
    };
  }

  #lookAt(amounts: Amounts, search: Search): void {
    const { all } = this.#rules;
    const { indexes, live, lacking } = search;
    const tally = this.#tally;
    for (let at = amounts.next(search, 0); at < indexes.length; at = amounts.next(search, at + 1)) {
      const draft = this.#draftAt(indexes[at] ?? 0);
      const replicas = live?.[draft.index] ?? 0;
      let passed = this.#rules.ofNode;
      while (all[passed]?.passes(draft, replicas) === true) passed += 1;
      if (passed < all.length) tally[passed] = (tally[passed] ?? 0) + 1;
      else search.limit = this.#enter({ index: draft.index, cost: costOf(draft, this.#ask) });
    }
    const cpuRule = all.findIndex(({ name }) => name === "cpu");
    for (const [i, nodes] of lacking.entries())
      tally[cpuRule + i] = (tally[cpuRule + i] ?? 0) + nodes;
    tally[all.length] = tally.reduce((rest, nodes) => rest - nodes, this.#nodes.drafts.length);
  }

  /**
   * Puts a node among the best, if it belongs there. Of equal nodes, the earlier one wins. Returns
   * the cost below which a later node belongs there.
   */
  #enter(node: Candidate): Search["limit"] {
    const deciding = this.#deciding;
    const isAhead = ({ index, cost }: Candidate): boolean =>
      (compare(deciding, index, node.index) || cost - node.cost) <= 0;
    this.#top.splice(this.#top.findLastIndex(isAhead) + 1, 0, node);
    if (this.#top.length > DECISION_NODES) this.#top.pop();
    const last = this.#top[DECISION_NODES - 1];
    if (last === undefined || deciding.length === 0) return last?.cost ?? Infinity;
    return (index) => {
      const order = compare(deciding, index, last.index);
      return order === 0 ? last.cost : -order * Infinity;
    };
  }

  /** Adds up tasks by the group of their node, or by its index. */
  #count(tasks: ReadonlyMap<NodeId, number>, groups: Int32Array | null): Int32Array {
    if (tasks.size === 0) return this.#nodes.records.zeros;
    const counts = new Int32Array(this.#nodes.drafts.length);
    for (const [node, count] of tasks) {
      const index = this.#nodes.draftOf(node)?.index;
      if (index === undefined) continue;
      const at = groups?.[index] ?? index;
      counts[at] = (counts[at] ?? 0) + count;
    }
    return counts;
  }

  #draftAt(index: number): NodeDraft {
    return present(this.#nodes.drafts[index], "each index has a node");
  }
}

/** Negative if the node with index `a` is better by these columns, and positive if `b` is. */
function compare(columns: readonly Column[], a: number, b: number): number {
  for (const column of columns) {
    const order = figureOf(column, a) - figureOf(column, b);
    if (order !== 0) return column.sign * order;
  }
  return 0;
}

function figureOf({ figures, groups }: Column, index: number): number {
  return figures[groups?.[index] ?? index] ?? 0;
}
