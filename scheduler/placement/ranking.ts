import { present } from "../../lib/assert.ts";
import type { ChangeReader } from "../../lib/change-log.ts";
import type { NodeId } from "../../state/ids.ts";
import type { Decision } from "../../state/reason.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { type NoNodeFits, type Rules, rulesOf } from "./filter.ts";
import type { NodeDraft } from "./node-draft.ts";
import { Replicas } from "./replicas.ts";
import { type ServiceTerm, termsOf } from "./score.ts";
import { type SpreadOrder, spreadOrder } from "./spread.ts";
import { Tournament } from "./tournament.ts";

/** The nodes that a ranking follows. */
export interface RankedNodes {
  readonly drafts: readonly NodeDraft[];
  readonly draftOf: (node: NodeId) => NodeDraft | undefined;
  /** For each draft, how many of the rules about its record it passes before one excludes it. */
  readonly firstRulesPassed: (service: ServiceSpec) => Int16Array;
  /** The indexes of the drafts that have changed. */
  readonly changes: ChangeReader<number>;
}

/** A decision goes into the log with each task, so it names only a few rules, and briefly. */
const DECISION_RULES = 8;
const RULE_CHARACTERS = 80;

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
  /** The position of each draft in the tournament. The arrays below are by position. */
  readonly #positions: Int32Array;
  readonly #indexes: Int32Array;
  /** How many rules each node passes before one excludes it. */
  readonly #passed: Int16Array;
  readonly #live: Int32Array;
  readonly #staying: Int32Array;
  /** The terms of all nodes, node after node. Lower is better. */
  readonly #costs: Int32Array;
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
    this.#positions = new Int32Array(size);
    this.#indexes = new Int32Array(size);
    this.#passed = new Int16Array(size);
    this.#live = new Int32Array(size);
    this.#staying = new Int32Array(size);
    this.#costs = new Int32Array(size * this.#terms.length);
    this.#tally = [0, ...this.#rules.all.map(() => 0)];
    this.#tournament = new Tournament(
      size,
      refereeOf(levels, this.#costs, this.#terms.length, this.#indexes),
    );
    const first = nodes.firstRulesPassed(service);
    let at = 0;
    for (const { index } of drafts) {
      this.#positions[index] = at;
      this.#indexes[at] = index;
      const passed = first[index] ?? 0;
      this.#passed[at] = passed;
      this.#tally[passed] = (this.#tally[passed] ?? 0) + 1;
      this.#measure(at++);
    }
    this.#tournament.replayAll();
  }

  /** Brings the ranking up to date for the service that has these replicas. */
  update(replicas: Replicas): void {
    if (this.#seenChanges !== this.#nodes.changes.count) this.#followNodes();
    const before = this.#replicas;
    if (before !== replicas) {
      this.#replicas = replicas;
      this.#seenReplicaChanges = 0;
      for (const node of before.live.keys()) this.#recount(node);
      for (const node of replicas.live.keys()) this.#recount(node);
    } else for (const node of replicas.changes.slice(this.#seenReplicaChanges)) this.#recount(node);
    this.#seenReplicaChanges = replicas.changes.length;
  }

  /** The best node. Undefined if none fits. */
  get best(): NodeDraft | undefined {
    return this.#nodes.drafts[this.#indexes[this.#tournament.winner] ?? -1];
  }

  /** Calls `visit` with each node that fits, the best one first, for as long as it returns true. */
  inOrder(visit: (draft: NodeDraft) => boolean): void {
    this.#tournament.inOrder((at) => visit(this.#draftAt(at)));
  }

  /** The figures by which a node that fits is compared. */
  figuresOf({ index }: NodeDraft): readonly number[] {
    const at = this.#positions[index] ?? 0;
    const figures = this.#levels.map((groups) => groups[at]?.replicas ?? 0);
    let cell = at * this.#terms.length;
    for (const { sign } of this.#terms) figures.push(Math.imul(sign, this.#costs[cell++] ?? 0));
    return figures;
  }

  /** Describes the choice of the first of these nodes. */
  decision(best: readonly NodeDraft[]): Decision {
    this.#excluded ??= this.#rules.all
      .map(({ name }, i) => [name.slice(0, RULE_CHARACTERS), this.#tally[i] ?? 0] as const)
      .filter(([, nodes]) => nodes > 0)
      .slice(0, DECISION_RULES);
    return {
      nodes: this.#passed.length,
      fitting: this.#tally.at(-1) ?? 0,
      excluded: this.#excluded,
      terms: this.termNames,
      best: best.map((draft) => [draft.record.name, this.figuresOf(draft)]),
    };
  }

  /** Says how many nodes each rule excludes, in the order of the rules. */
  explainNoFit(): NoNodeFits {
    if (this.#noFit !== null) return this.#noFit;
    const { drafts } = this.#nodes;
    const byRule = this.#rules.all.map((): NodeDraft[] => []);
    for (const draft of drafts)
      byRule[this.#passed[this.#positions[draft.index] ?? 0] ?? 0]?.push(draft);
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
      for (let at = 0; at < this.#passed.length; at++) this.#measure(at);
      this.#tournament.replayAll();
      return;
    }
    for (const index of changes) {
      const at = this.#positions[index] ?? 0;
      if (this.#measure(at)) this.#tournament.replayOnly(at);
    }
  }

  #recount(node: NodeId): void {
    const draft = this.#nodes.draftOf(node);
    if (draft === undefined) return;
    const at = this.#positions[draft.index] ?? 0;
    const live = this.#replicas.live.get(node) ?? 0;
    const staying = this.#replicas.staying.get(node) ?? 0;
    const added = staying - (this.#staying[at] ?? 0);
    if (added === 0 && live === this.#live[at]) return;
    this.#live[at] = live;
    this.#staying[at] = staying;
    if (this.#measure(at)) this.#tournament.replayOnly(at);
    for (const groups of this.#levels) {
      const group = present(groups[at], "each node has a spread group");
      group.replicas += added;
      // The order within the group stays. Each match with another group is above one of its ends.
      this.#tournament.replay(group.first);
      this.#tournament.replay(group.last);
    }
  }

  /** Returns false if the node's record excludes it, so that its tasks do not matter. */
  #measure(at: number): boolean {
    if ((this.#passed[at] ?? 0) < this.#rules.ofNode) return false;
    const draft = this.#draftAt(at);
    const rules = this.#rules.all;
    const live = this.#live[at] ?? 0;
    let passed = this.#rules.ofNode;
    while (passed < rules.length && rules[passed]?.passes(draft, live) === true) passed += 1;
    const before = this.#passed[at] ?? 0;
    if (passed !== before) {
      this.#tally[before] = (this.#tally[before] ?? 0) - 1;
      this.#tally[passed] = (this.#tally[passed] ?? 0) + 1;
      this.#passed[at] = passed;
      this.#excluded = null;
      this.#tournament.enter(at, passed === rules.length);
    }
    this.#noFit = null;
    if (passed < rules.length) return true;
    const staying = this.#staying[at] ?? 0;
    let cell = at * this.#terms.length;
    for (const { sign, measure } of this.#terms)
      this.#costs[cell++] = sign * measure(draft, staying);
    return true;
  }

  #draftAt(at: number): NodeDraft {
    return present(this.#nodes.drafts[this.#indexes[at] ?? 0], "each position has a node");
  }
}

/** Returns the function that says whether the node at one position is better than another. */
function refereeOf(
  levels: SpreadOrder["levels"],
  costs: Int32Array,
  width: number,
  indexes: Int32Array,
): (a: number, b: number) => boolean {
  const depth = levels.length;
  return (a, b) => {
    for (let i = 0; i < depth; i++) {
      const order = (levels[i]?.[a]?.replicas ?? 0) - (levels[i]?.[b]?.replicas ?? 0);
      if (order !== 0) return order < 0;
    }
    for (let i = 0; i < width; i++) {
      const order = (costs[a * width + i] ?? 0) - (costs[b * width + i] ?? 0);
      if (order !== 0) return order < 0;
    }
    return depth === 0 ? a < b : (indexes[a] ?? 0) < (indexes[b] ?? 0);
  };
}
