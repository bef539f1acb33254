/**
 * Describes an index: returns the terms under which a row is found. The terms must follow from the
 * row alone. The function itself identifies the index, so it must be a constant of a module.
 */
export type IndexOf<Row> = (row: Row) => readonly string[];

/** The rows of a table by their keys, in the order in which the keys were added. */
export interface Rows<Key, Row> extends ReadonlyMap<Key, Row> {
  /** Returns the rows that have one of these terms, in the order of the table. */
  where(index: IndexOf<Row>, ...terms: readonly string[]): readonly Row[];
  /** Whether any row has the term. */
  hasAny(index: IndexOf<Row>, term: string): boolean;
  /** Returns the rows with these keys in the order of the table. Unknown keys are left out. */
  inOrder(keys: Iterable<Key>): readonly Row[];
  /**
   * Returns the terms of all rows that were added, replaced or removed since the previous call. The
   * first call returns all terms. An index can have only one such reader.
   */
  takeChanged(index: IndexOf<Row>): readonly string[];
}

interface Index<Key> {
  readonly keys: Map<string, Set<Key>>;
  /** Null until somebody calls `takeChanged`. */
  changed: Set<string> | null;
}

/**
 * A map with secondary indexes. An index is built by its first look-up, and then follows each
 * change. No result depends on when that was, so a node that started from a snapshot gets the same
 * results as all others.
 */
export class IndexedMap<Key, Row> extends Map<Key, Row> implements Rows<Key, Row> {
  readonly #indexes = new Map<IndexOf<Row>, Index<Key>>();
  /** Ascending in the order of the map. Empty while there is no index. */
  readonly #positions = new Map<Key, number>();
  #nextPosition = 0;

  override set(key: Key, row: Row): this {
    if (this.#indexes.size > 0) this.#follow(key, row);
    return super.set(key, row);
  }

  override delete(key: Key): boolean {
    if (this.#indexes.size > 0) this.#follow(key, undefined);
    return super.delete(key);
  }

  where(index: IndexOf<Row>, ...terms: readonly string[]): readonly Row[] {
    const { keys } = this.#index(index);
    return this.inOrder(new Set(terms.flatMap((term) => [...(keys.get(term) ?? [])])));
  }

  hasAny(index: IndexOf<Row>, term: string): boolean {
    return this.#index(index).keys.has(term);
  }

  inOrder(keys: Iterable<Key>): readonly Row[] {
    this.#index(noTerms);
    const position = (key: Key): number => this.#positions.get(key) ?? 0;
    const sorted = [...keys].toSorted((a, b) => position(a) - position(b));
    return sorted.map((key) => this.get(key)).filter((row) => row !== undefined);
  }

  takeChanged(of: IndexOf<Row>): readonly string[] {
    const index = this.#index(of);
    const terms = [...(index.changed ?? index.keys.keys())];
    index.changed = new Set();
    return terms;
  }

  #index(termsOf: IndexOf<Row>): Index<Key> {
    let index = this.#indexes.get(termsOf);
    if (index !== undefined) return index;
    index = { keys: new Map(), changed: null };
    this.#indexes.set(termsOf, index);
    for (const [key, row] of this) {
      this.#number(key);
      enter(index, termsOf(row), key);
    }
    return index;
  }

  #follow(key: Key, row: Row | undefined): void {
    const old = this.get(key);
    if (row === undefined) this.#positions.delete(key);
    else if (old === undefined) this.#number(key);
    for (const [termsOf, index] of this.#indexes) {
      if (old !== undefined) leave(index, termsOf(old), key);
      if (row !== undefined) enter(index, termsOf(row), key);
    }
  }

  #number(key: Key): void {
    if (!this.#positions.has(key)) this.#positions.set(key, this.#nextPosition++);
  }
}

function noTerms(): readonly string[] {
  return [];
}

function enter<Key>({ keys, changed }: Index<Key>, terms: readonly string[], key: Key): void {
  for (const term of terms) {
    keys.set(term, (keys.get(term) ?? new Set<Key>()).add(key));
    changed?.add(term);
  }
}

function leave<Key>({ keys, changed }: Index<Key>, terms: readonly string[], key: Key): void {
  for (const term of terms) {
    const others = keys.get(term);
    others?.delete(key);
    if (others?.size === 0) keys.delete(term);
    changed?.add(term);
  }
}
