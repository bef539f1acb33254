import { DraftMap, type WritableMap } from "./draft-map.ts";

/**
 * Describes an index: returns the terms under which a row is found. The terms must follow from the
 * row alone. The function itself identifies the index, so it must be a constant of a module.
 */
export interface IndexOf<Row> {
  (row: Row): readonly string[];
  /** For large rows: returns the terms of both, but may leave out those of the parts that stay. */
  readonly change?: (old: Row, row: Row) => TermChange;
}

export type TermChange = readonly [before: readonly string[], after: readonly string[]];

/** The rows of a table by their keys, in the order in which the keys were added. */
export interface Rows<Key, Row> extends ReadonlyMap<Key, Row> {
  /** Returns the rows that have one of these terms, in the order of the table. */
  where(index: IndexOf<Row>, ...terms: readonly string[]): readonly Row[];
  /** Whether any row has the term. */
  hasAny(index: IndexOf<Row>, term: string): boolean;
  /** Returns all terms that some row has. Their order differs between nodes. */
  terms(index: IndexOf<Row>): readonly string[];
  /** Returns the rows with these keys in the order of the table. Unknown keys are left out. */
  inOrder(keys: ReadonlySet<Key>): readonly Row[];
  /**
   * Returns at least the terms that a row has gained or lost since the previous call. The first
   * call returns all terms. An index can have only one such reader.
   */
  takeChanged(index: IndexOf<Row>): readonly string[];
}

export interface WritableRows<Key, Row> extends Rows<Key, Row>, WritableMap<Key, Row> {
  /** Returns a copy that is valid until these rows change. See `DraftMap`. */
  draft(): WritableRows<Key, Row>;
}

interface Index<Key, Row> {
  /** How often each row has the term. */
  readonly keys: Map<string, Map<Key, number>>;
  /** The row that was set last, because the next change is often to the same one. */
  last: { readonly row: Row; readonly terms: readonly string[] } | null;
  /** Null until somebody calls `takeChanged`. */
  changed: Set<string> | null;
}

/**
 * A map with secondary indexes. An index is built by its first look-up, and then follows each
 * change. No result depends on when that was, so a node that started from a snapshot gets the same
 * results as all others.
 */
export class IndexedMap<Key, Row> extends Map<Key, Row> implements WritableRows<Key, Row> {
  readonly #indexes = new Map<IndexOf<Row>, Index<Key, Row>>();
  /** Ascending in the order of the map. Null until somebody needs that order. */
  #positions: Map<Key, number> | null = null;
  #nextPosition = 0;

  override set(key: Key, row: Row): this {
    if (this.#positions?.has(key) === false) this.#positions.set(key, this.#nextPosition++);
    if (this.#indexes.size > 0) this.#follow(key, row);
    return super.set(key, row);
  }

  override delete(key: Key): boolean {
    this.#positions?.delete(key);
    if (this.#indexes.size > 0) this.#follow(key, undefined);
    return super.delete(key);
  }

  where(index: IndexOf<Row>, ...terms: readonly string[]): readonly Row[] {
    const keys = new Set<Key>();
    for (const term of terms) for (const key of this.keysWith(index, term)) keys.add(key);
    return this.inOrder(keys);
  }

  hasAny(index: IndexOf<Row>, term: string): boolean {
    return this.#index(index).keys.has(term);
  }

  terms(index: IndexOf<Row>): readonly string[] {
    return [...this.#index(index).keys.keys()];
  }

  inOrder(keys: ReadonlySet<Key>): readonly Row[] {
    const ordered = keys.size > 1 ? this.sorted(keys) : [...keys];
    return ordered.map((key) => this.get(key)).filter((row) => row !== undefined);
  }

  takeChanged(of: IndexOf<Row>): readonly string[] {
    const index = this.#index(of);
    const terms = [...(index.changed ?? index.keys.keys())];
    index.changed = new Set();
    return terms;
  }

  draft(): WritableRows<Key, Row> {
    return new DraftRows(this);
  }

  /** The keys of the rows with this term, in no fixed order. */
  keysWith(index: IndexOf<Row>, term: string): Iterable<Key> {
    return this.#index(index).keys.get(term)?.keys() ?? [];
  }

  /** Sorts keys in the order of the map. */
  sorted(keys: Iterable<Key>): readonly Key[] {
    const positions = (this.#positions ??= new Map(
      [...this.keys()].map((key) => [key, this.#nextPosition++]),
    ));
    return [...keys].toSorted((a, b) => (positions.get(a) ?? 0) - (positions.get(b) ?? 0));
  }

  #index(termsOf: IndexOf<Row>): Index<Key, Row> {
    let index = this.#indexes.get(termsOf);
    if (index !== undefined) return index;
    index = { keys: new Map(), last: null, changed: null };
    this.#indexes.set(termsOf, index);
    for (const [key, row] of this) replaceTerms(index, [], termsOf(row), key);
    return index;
  }

  #follow(key: Key, row: Row | undefined): void {
    const old = this.get(key);
    for (const [termsOf, index] of this.#indexes) {
      if (termsOf.change !== undefined && old !== undefined && row !== undefined) {
        replaceTerms(index, ...termsOf.change(old, row), key);
        index.last = null;
        continue;
      }
      const { last } = index;
      const known = last !== null && last.row === old ? last.terms : null;
      const before = old === undefined ? [] : (known ?? termsOf(old));
      index.last = row === undefined ? null : { row, terms: termsOf(row) };
      replaceTerms(index, before, index.last?.terms ?? [], key);
    }
  }
}

/** A row may have many terms, so those at the start that stay are not touched. */
function replaceTerms<Key>(
  { keys, changed }: Pick<Index<Key, unknown>, "keys" | "changed">,
  before: readonly string[],
  after: readonly string[],
  key: Key,
): void {
  if (changed !== null) for (const term of [...before, ...after]) changed.add(term);
  let kept = 0;
  while (kept < before.length && before[kept] === after[kept]) kept++;
  for (const term of after.slice(kept)) {
    const counts = keys.get(term) ?? new Map<Key, number>();
    keys.set(term, counts.set(key, (counts.get(key) ?? 0) + 1));
  }
  for (const term of before.slice(kept)) {
    const counts = keys.get(term);
    const left = (counts?.get(key) ?? 0) - 1;
    if (left > 0) counts?.set(key, left);
    else counts?.delete(key);
    if (counts?.size === 0) keys.delete(term);
  }
}

function present<Row>(row: Row | undefined): Row[] {
  return row === undefined ? [] : [row];
}

/** Uses the indexes of its base, and corrects their answers by its own changes. */
class DraftRows<Key, Row> extends DraftMap<Key, Row> implements WritableRows<Key, Row> {
  protected override readonly replaced: IndexedMap<Key, Row> = new IndexedMap();
  protected override readonly added: IndexedMap<Key, Row> = new IndexedMap();
  readonly #base: IndexedMap<Key, Row>;

  constructor(base: IndexedMap<Key, Row>) {
    super(base);
    this.#base = base;
  }

  where(index: IndexOf<Row>, ...terms: readonly string[]): readonly Row[] {
    return this.inOrder(new Set(terms.flatMap((term) => [...this.#keysWith(index, term)])));
  }

  hasAny(index: IndexOf<Row>, term: string): boolean {
    return this.#keysWith(index, term).next().done !== true;
  }

  terms(index: IndexOf<Row>): readonly string[] {
    const all = [this.#base, this.replaced, this.added].flatMap((rows) => rows.terms(index));
    return [...new Set(all)].filter((term) => this.hasAny(index, term));
  }

  inOrder(keys: ReadonlySet<Key>): readonly Row[] {
    const inPlace = this.#base.sorted(keys).flatMap((key) => present(this.inPlace(key)));
    return [...inPlace, ...this.added.inOrder(keys)];
  }

  /** Leaves out what has changed in the base, and may repeat terms of earlier calls. */
  takeChanged(index: IndexOf<Row>): readonly string[] {
    const old = [...this.hidden].flatMap((key) => present(this.#base.get(key))).flatMap(index);
    return [...old, ...this.replaced.takeChanged(index), ...this.added.takeChanged(index)];
  }

  draft(): never {
    throw new Error("A draft cannot be the base of another one");
  }

  *#keysWith(index: IndexOf<Row>, term: string): Generator<Key> {
    for (const key of this.#base.keysWith(index, term)) if (!this.hidden.has(key)) yield key;
    yield* this.replaced.keysWith(index, term);
    yield* this.added.keysWith(index, term);
  }
}
