/** The part of `Map` that the tables use. */
export interface WritableMap<Key, Value> extends ReadonlyMap<Key, Value> {
  set(key: Key, value: Value): this;
  delete(key: Key): boolean;
}

/**
 * Behaves like a copy of another map, but stores only its own changes. So it costs nothing to make
 * one. It is valid only until the other map changes. No value may be undefined.
 */
export class DraftMap<Key, Value> implements WritableMap<Key, Value> {
  readonly #base: ReadonlyMap<Key, Value>;
  /** The keys of the base whose values were replaced or removed. */
  protected readonly hidden: Set<Key> = new Set();
  /** These keep their place in the order of the base. */
  protected readonly replaced: Map<Key, Value> = new Map();
  /** These come after all keys of the base. */
  protected readonly added: Map<Key, Value> = new Map();

  constructor(base: ReadonlyMap<Key, Value>) {
    this.#base = base;
  }

  get size(): number {
    return this.#base.size - this.hidden.size + this.replaced.size + this.added.size;
  }

  get(key: Key): Value | undefined {
    return this.added.get(key) ?? this.inPlace(key);
  }

  has(key: Key): boolean {
    return this.get(key) !== undefined;
  }

  set(key: Key, value: Value): this {
    if (this.inPlace(key) === undefined) this.added.set(key, value);
    else {
      this.hidden.add(key);
      this.replaced.set(key, value);
    }
    return this;
  }

  delete(key: Key): boolean {
    if (this.inPlace(key) === undefined) return this.added.delete(key);
    this.hidden.add(key);
    this.replaced.delete(key);
    return true;
  }

  *entries(): MapIterator<[Key, Value]> {
    for (const key of this.#base.keys()) {
      const value = this.inPlace(key);
      if (value !== undefined) yield [key, value];
    }
    yield* this.added;
  }

  *keys(): MapIterator<Key> {
    for (const [key] of this) yield key;
  }

  *values(): MapIterator<Value> {
    for (const [, value] of this) yield value;
  }

  [Symbol.iterator](): MapIterator<[Key, Value]> {
    return this.entries();
  }

  forEach(visit: (value: Value, key: Key, map: ReadonlyMap<Key, Value>) => void): void {
    for (const [key, value] of this) visit(value, key, this);
  }

  /** The value of a key that still has its place in the base. */
  protected inPlace(key: Key): Value | undefined {
    return this.hidden.has(key) ? this.replaced.get(key) : this.#base.get(key);
  }
}
