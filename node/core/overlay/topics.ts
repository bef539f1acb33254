import type { Replaced } from "../../../state/overlay/directory.ts";

/** Finds the rows of a topic, so that a node's new network does not cost a look at all rows. */
export class TopicIndex<Key, Row> {
  readonly rows: ReadonlyMap<Key, Row>;
  readonly keyOf: (row: Row) => Key;
  readonly topicsOf: (row: Row) => readonly string[];
  readonly #keys: Map<string, Set<Key>> = new Map();

  constructor(
    rows: ReadonlyMap<Key, Row>,
    keyOf: (row: Row) => Key,
    topicsOf: (row: Row) => readonly string[],
  ) {
    this.rows = rows;
    this.keyOf = keyOf;
    this.topicsOf = topicsOf;
  }

  keysOf(topic: string): Iterable<Key> {
    return this.#keys.get(topic) ?? [];
  }

  /** Call this with each change of `rows`. Returns the changed rows. */
  update(replaced: readonly Replaced<Row>[]): readonly ChangedRow<Key>[] {
    return replaced.flatMap(({ before, after }) => {
      const row = after ?? before;
      if (row === undefined) return [];
      const key = this.keyOf(row);
      for (const topic of before === undefined ? [] : this.topicsOf(before)) {
        const keys = this.#keys.get(topic);
        keys?.delete(key);
        if (keys?.size === 0) this.#keys.delete(topic);
      }
      const topics = after === undefined ? [] : this.topicsOf(after);
      for (const topic of topics)
        this.#keys.set(topic, (this.#keys.get(topic) ?? new Set<Key>()).add(key));
      return { key, topics };
    });
  }
}

/** A row that was removed has no topics. */
export interface ChangedRow<Key> {
  readonly key: Key;
  readonly topics: readonly string[];
}
