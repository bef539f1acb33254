import type { Replaced } from "./directory.ts";

/** Finds the rows of a directory by further keys. A row can have many keys, and a key many rows. */
export class RowIndex<Row> {
  readonly #rows: Map<string, Set<Row>> = new Map();
  readonly #keysOf: (row: Row) => readonly string[];

  constructor(keysOf: (row: Row) => readonly string[]) {
    this.#keysOf = keysOf;
  }

  get(key: string): readonly Row[] {
    return [...(this.#rows.get(key) ?? [])];
  }

  /** Call this with every change of the directory. */
  follow(changes: readonly Replaced<Row>[]): void {
    for (const { before, after } of changes) {
      if (before !== undefined) this.#remove(before);
      if (after === undefined) continue;
      for (const key of this.#keysOf(after))
        this.#rows.set(key, (this.#rows.get(key) ?? new Set<Row>()).add(after));
    }
  }

  #remove(row: Row): void {
    for (const key of this.#keysOf(row)) {
      const rows = this.#rows.get(key);
      rows?.delete(row);
      if (rows?.size === 0) this.#rows.delete(key);
    }
  }
}
