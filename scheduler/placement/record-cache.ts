import { attributeReader } from "../../state/services/constraint.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { commonClassOf, nodeClassOf, rulesOf } from "./filter.ts";
import type { NodeDraft, Rule } from "./node-draft.ts";
import { affinityOf } from "./score.ts";
import { spreadOrder } from "./spread.ts";

/** The result of the rules that read only the record of a node. */
export interface Eligibility {
  /** For each node, how many of these rules it passes before one excludes it. */
  readonly passed: Int16Array;
  /** How many nodes each of them excludes. */
  readonly tally: readonly number[];
  /** The nodes that pass all of them, in rising order. */
  readonly indexes: Int32Array;
}

/** Each kind of result is forgotten when there are this many. */
const RESULTS_MAX = 250;

/**
 * Keeps what follows from the records of a pool's nodes alone, so that services of different
 * classes share the work. Nodes are named by the index of their draft.
 */
export class RecordCache {
  /** A 0 for each node. Do not change it. */
  readonly zeros: Int32Array;
  readonly #drafts: readonly NodeDraft[];
  readonly #common = new Map<string, Eligibility>();
  readonly #eligible = new Map<string, Eligibility>();
  readonly #alike = new Map<string, Int32Array>();
  readonly #affinities = new Map<string, Int32Array>();
  readonly #groups = new Map<string, readonly Int32Array[]>();

  constructor(drafts: readonly NodeDraft[]) {
    this.#drafts = drafts;
    this.zeros = new Int32Array(drafts.length);
  }

  eligibilityOf(service: ServiceSpec): Eligibility {
    return kept(this.#eligible, nodeClassOf(service), () => {
      const { all, ofCommon, ofNode } = rulesOf(service);
      const common = kept(this.#common, commonClassOf(service), () => {
        const indexes = new Int32Array(this.#drafts.map(({ index }) => index));
        const passed = new Int16Array(indexes.length);
        return this.#narrow({ passed, tally: [], indexes }, all.slice(0, ofCommon));
      });
      return this.#narrow(common, all.slice(ofCommon, ofNode));
    });
  }

  /** The term `affinity` of each node. */
  affinitiesOf(service: ServiceSpec): Int32Array {
    return kept(this.#affinities, JSON.stringify(service.affinity), () => {
      const measure = affinityOf(service);
      return new Int32Array(this.#drafts.map((draft) => measure?.(draft, 0) ?? 0));
    });
  }

  /** For each spread preference, the group of each node. Its number is below that of the nodes. */
  groupsOf({ spread = [] }: ServiceSpec): readonly Int32Array[] {
    return kept(this.#groups, JSON.stringify(spread), () => {
      const { drafts, levels } = spreadOrder(this.#drafts, spread);
      return levels.map((level) => {
        const groups = new Int32Array(drafts.length);
        for (const [at, { index }] of drafts.entries()) groups[index] = level[at]?.first ?? 0;
        return groups;
      });
    });
  }

  /** Applies further rules to the nodes that have passed the earlier ones. */
  #narrow(earlier: Eligibility, rules: readonly Rule[]): Eligibility {
    const passed = earlier.passed.slice();
    const tally = [...earlier.tally];
    const indexes = earlier.indexes.slice();
    let count = indexes.length;
    for (const { passes, attribute } of rules) {
      const alike = attribute === undefined ? null : this.#alikeIn(attribute);
      // 1 if a node passes, -1 if it does not, and 0 until it is known.
      const verdicts = new Int8Array(passed.length);
      const before = count;
      count = 0;
      for (let i = 0; i < before; i++) {
        const index = indexes[i] ?? 0;
        const asked = alike?.[index] ?? index;
        const draft = verdicts[asked] === 0 ? this.#drafts[asked] : undefined;
        if (draft !== undefined) verdicts[asked] = passes(draft, 0) ? 1 : -1;
        if (verdicts[asked] !== 1) continue;
        indexes[count++] = index;
        passed[index] = tally.length + 1;
      }
      tally.push(before - count);
    }
    return { passed, tally, indexes: indexes.slice(0, count) };
  }

  /** For each node, the first one that has the same value of the attribute. */
  #alikeIn(attribute: string): Int32Array {
    return kept(this.#alike, attribute, () => {
      const read = attributeReader(attribute);
      const firsts = new Map<string | null, number>();
      const firstLike = ({ record, index }: NodeDraft): number => {
        const value = read(record);
        const first = firsts.get(value);
        if (first === undefined) firsts.set(value, index);
        return first ?? index;
      };
      return new Int32Array(this.#drafts.map(firstLike));
    });
  }
}

function kept<T>(results: Map<string, T>, key: string, compute: () => T): T {
  const known = results.get(key);
  if (known !== undefined) return known;
  const result = compute();
  if (results.size >= RESULTS_MAX) results.clear();
  results.set(key, result);
  return result;
}
