/** Remembers the keys of the latest changes, so that a cache can find out what it has missed. */
export class ChangeLog<Key> {
  readonly #kept: number;
  #keys: Key[] = [];
  #count = 0;

  /** `kept`: how many changes a reader may miss. */
  constructor(kept: number) {
    this.#kept = kept;
  }

  /** How many changes there have been. */
  get count(): number {
    return this.#count;
  }

  add(key: Key): void {
    if (this.#keys.length > 2 * this.#kept) this.#keys = this.#keys.slice(this.#kept + 1);
    this.#keys.push(key);
    this.#count += 1;
  }

  /** The key of each change after the first `count` ones. Null if there were too many. */
  since(count: number): readonly Key[] | null {
    const missed = this.#count - count;
    return missed > this.#kept ? null : this.#keys.slice(this.#keys.length - missed);
  }
}

export type ChangeReader<Key> = Pick<ChangeLog<Key>, "count" | "since">;
