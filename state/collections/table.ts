import type { RollingHash } from "../../lib/bytes/rolling-hash.ts";
import { IndexedMap, type Rows, type WritableRows } from "./indexed-map.ts";
import type { SchemaOf } from "../schemas/data-of.ts";
import { accept, check } from "./snapshot-error.ts";
import type { ServiceNumbers, SharedParts } from "./shared-parts.ts";

/**
 * Describes one replicated table. The class `Table` uses this to store the rows, to add them to the
 * hash of the state, and to write them into snapshots.
 */
export interface TableDescriptor<Key, Row> {
  /** Names the table in the hash of the state and in snapshots. */
  readonly name: string;
  readonly keyOf: (row: Row) => Key;
  readonly format: RowFormat<Row>;
  /**
   * Returns the text that stands for a row in the hash of the state. All versions of orch must
   * return the same text, so it leaves out everything whose wording may change.
   */
  readonly hashedText: (row: Row) => string;
}

/** Converts the rows of a table for snapshots, and back. */
export interface RowFormat<Row> {
  /** Returns the row as a value that can be written as JSON. */
  readonly write: (row: Row, services: ServiceNumbers) => unknown;
  /** Throws SnapshotError if the value is not a valid row. */
  readonly read: (value: unknown, shared: SharedParts) => Row;
}

/** The format for rows that a snapshot contains without any conversion. */
export function plainRows<Row>(schema: SchemaOf<Row>): RowFormat<Row> {
  return {
    write: (row) => row,
    read: (value) => {
      accept(schema, value);
      return value;
    },
  };
}

/**
 * A part of a snapshot that contains rows of one kind. Most tables have one section, but the table
 * of tasks has several.
 */
export interface Section {
  readonly name: string;
  freeze(): FrozenSection;
  /**
   * Adds a row from a snapshot. Rows must be added in the order in which they were written. Throws
   * SnapshotError if the row is not valid.
   */
  restore(value: unknown, shared: SharedParts): void;
}

/** The rows of a section at one moment. Later changes of the state do not affect them. */
export interface FrozenSection {
  readonly name: string;
  readonly rows: readonly unknown[];
  /** Returns the rows as JSON. Each row is converted only when the caller asks for it. */
  readonly texts: (services: ServiceNumbers) => Iterable<string>;
}

export function freezeRows<Row>(
  name: string,
  rows: readonly Row[],
  write: RowFormat<Row>["write"],
): FrozenSection {
  function* texts(services: ServiceNumbers): Iterable<string> {
    for (const row of rows) yield JSON.stringify(write(row, services));
  }
  return { name, rows, texts };
}

/** A replicated table. Its rows are in the order in which their keys were first added. */
export class Table<Key, Row> implements Section {
  readonly #descriptor: TableDescriptor<Key, Row>;
  readonly #hash: RollingHash;
  #rows: WritableRows<Key, Row> = new IndexedMap();
  #changes = 0;

  /** `hash` is the hash of the whole state. The table adds each of its changes to it. */
  constructor(descriptor: TableDescriptor<Key, Row>, hash: RollingHash) {
    this.#descriptor = descriptor;
    this.#hash = hash;
  }

  get name(): string {
    return this.#descriptor.name;
  }

  get rows(): Rows<Key, Row> {
    return this.#rows;
  }

  /** How often the table has changed in this process. */
  get changes(): number {
    return this.#changes;
  }

  /** Adds a row, or replaces the one with the same key. `hashed` stands for it in the hash. */
  put(row: Row, hashed: string = this.#descriptor.hashedText(row)): void {
    const { name, keyOf } = this.#descriptor;
    this.#rows.set(keyOf(row), row);
    this.#changes += 1;
    this.#hash.add(`${name} ${hashed}`);
  }

  remove(key: Key): void {
    this.#rows.delete(key);
    this.#changes += 1;
    this.#hash.add(`${this.name} without ${String(key)}`);
  }

  /** Makes this table a draft of another one (see `DraftMap`). This does not change the hash. */
  copyFrom(other: Table<Key, Row>): void {
    this.#rows = other.#rows.draft();
  }

  freeze(): FrozenSection {
    return freezeRows(this.name, [...this.#rows.values()], this.#descriptor.format.write);
  }

  restore(value: unknown, shared: SharedParts): void {
    const { keyOf, format } = this.#descriptor;
    const row = format.read(value, shared);
    const key = keyOf(row);
    check(!this.#rows.has(key), `${String(key)} comes twice`);
    this.#rows.set(key, row);
  }
}
