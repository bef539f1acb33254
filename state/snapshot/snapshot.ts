import { assert } from "../../lib/assert.ts";
import { isObject } from "../../lib/json.ts";
import { RollingHash } from "../../lib/bytes/rolling-hash.ts";
import { ClusterState } from "../cluster.ts";
import { FEATURE_LEVEL } from "../feature-level.ts";
import { snapshotHeadSchema } from "../schemas/cluster.ts";
import type { FrozenSection } from "../collections/table.ts";
import { type FrozenState, Tables } from "../tables/tables.ts";
import { accept, check, SnapshotError } from "../collections/snapshot-error.ts";
import { ServiceNumbers, SharedParts } from "../collections/shared-parts.ts";

/*
 * A snapshot is a sequence of chunks. Each chunk is a JSON object in UTF-8:
 *
 *   {"orchSnapshot": 1, …}             the first chunk: the format, the cluster's record, the hash
 *   {"section": "tasks", "rows": […]}  rows of one section; an empty section has no chunk
 *   {"section": "jobs", "part": "…", "last": false}
 *                                      a part of the JSON of a row that is too long for one chunk
 *   {"chunks": 7, "hash": "…"}         the last chunk: how many came before it, and their hash
 */

/** The largest size of a chunk. */
export const MAX_CHUNK_BYTES: number = 1024 * 1024;
/**
 * How many characters of rows a chunk may contain. A character takes at most three bytes, so a
 * whole chunk is smaller than half of MAX_CHUNK_BYTES.
 */
const CHUNK_CHARACTERS = 128 * 1024;
/**
 * The length of the parts into which a long row is split. It is half of CHUNK_CHARACTERS, because
 * each part is written as a string in JSON, where a character may take twice the space.
 */
const PART_CHARACTERS = 64 * 1024;
/** The name of the section with the services that rows of other sections refer to. */
const SERVICES = "services";

const PARTS_MISSING = "the last parts of a row are missing before it";

/**
 * Writes a state in chunks of about 128 KiB. Each chunk is created only when the caller asks for
 * it, so that the caller can do other work in between. Equal states give equal bytes, even if one
 * of them was read from a snapshot. `format` is usually the feature level, so that an older version
 * does not take new fields for damage.
 */
export function* snapshotChunks(
  frozen: FrozenState,
  format: number = Math.min(Math.max(frozen.cluster.featureLevel, 1), FEATURE_LEVEL),
): Generator<Uint8Array> {
  const encoder = new TextEncoder();
  for (const text of withChecksum(chunkTexts(frozen, format))) yield encoder.encode(text);
}

/** Yields the chunks, and then the last chunk of their snapshot. */
function* withChecksum(texts: Iterable<string>): Iterable<string> {
  const sum = new RollingHash();
  let chunks = 0;
  for (const text of texts) {
    sum.add(text);
    chunks += 1;
    yield text;
  }
  yield JSON.stringify({ chunks, hash: sum.digest() });
}

function* chunkTexts({ cluster, hash, sections }: FrozenState, format: number): Iterable<string> {
  yield JSON.stringify({ orchSnapshot: format, ...cluster, hash });
  const services = new ServiceNumbers();
  for (const section of sections) yield* sectionTexts(section, services);
}

/** Yields the chunks of one section, each behind the services that its rows refer to. */
function* sectionTexts(
  { name, texts }: Pick<FrozenSection, "name" | "texts">,
  services: ServiceNumbers,
): Iterable<string> {
  let rows: string[] = [];
  let characters = 0;
  for (const row of texts(services)) {
    if (characters + services.unwrittenCharacters + row.length > CHUNK_CHARACTERS) {
      yield* serviceTexts(services);
      if (rows.length > 0) yield rowsText(name, rows);
      rows = [];
      characters = 0;
    }
    if (row.length > CHUNK_CHARACTERS) {
      yield* partTexts(name, row);
    } else {
      rows.push(row);
      characters += row.length + 1;
    }
  }
  yield* serviceTexts(services);
  if (rows.length > 0) yield rowsText(name, rows);
}

/** Writes the services that the next rows refer to. */
function* serviceTexts(services: ServiceNumbers): Iterable<string> {
  const unwritten = services.takeUnwritten();
  if (unwritten.length > 0) {
    yield* sectionTexts({ name: SERVICES, texts: () => unwritten }, services);
  }
}

function rowsText(section: string, rows: readonly string[]): string {
  return `{"section":${JSON.stringify(section)},"rows":[${rows.join(",")}]}`;
}

function* partTexts(section: string, row: string): Iterable<string> {
  for (let from = 0; from < row.length; from += PART_CHARACTERS) {
    const part = row.slice(from, from + PART_CHARACTERS);
    yield JSON.stringify({ section, part, last: from + PART_CHARACTERS >= row.length });
  }
}

/**
 * Reads a state from its chunks, in the order in which they were written. Each chunk takes a few
 * milliseconds. If the snapshot is damaged or incomplete, `add` or `finish` throws a SnapshotError.
 * After an error, the decoder accepts no more chunks.
 */
export class SnapshotDecoder {
  readonly #tables = new Tables();
  readonly #shared = new SharedParts();
  readonly #sum = new RollingHash();
  readonly #decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
  #chunks = 0;
  /** The beginning of a long row whose parts are being read. Null between rows. */
  #partial: { readonly section: string; readonly text: string } | null = null;
  #stage: "reading" | "complete" | "refused" | "finished" = "reading";

  add(chunk: Uint8Array): void {
    check(this.#stage === "reading", this.#closedReason());
    // The state is incomplete until this chunk was read. So if an error occurs, refuse all further
    // chunks.
    this.#stage = "refused";
    try {
      this.#read(chunk);
    } catch (error) {
      if (!(error instanceof SnapshotError)) throw error;
      throw new SnapshotError(`Snapshot, chunk ${this.#chunks + 1}: ${error.message}`, error.code);
    }
  }

  /**
   * Returns the state. Call this only once, because the state then belongs to the caller. Throws
   * SnapshotError if chunks are missing.
   */
  finish(): ClusterState {
    assert(this.#stage !== "finished", "a snapshot is finished once");
    if (this.#stage === "reading") {
      throw new SnapshotError(`Snapshot: it is cut off after ${this.#chunks} chunks`);
    }
    check(this.#stage === "complete", this.#closedReason());
    this.#stage = "finished";
    return new ClusterState(this.#tables);
  }

  #closedReason(): string {
    return this.#stage === "refused"
      ? "Snapshot: one of its chunks was refused"
      : "Snapshot: there is data after its last chunk";
  }

  #read(bytes: Uint8Array): void {
    check(bytes.length <= MAX_CHUNK_BYTES, `it has more than ${MAX_CHUNK_BYTES} bytes`);
    const text = this.#textOf(bytes);
    const chunk = parse(text);
    check(isObject(chunk), "it is not a JSON object");
    if (this.#chunks === 0) {
      this.#readHead(chunk);
    } else if (Object.hasOwn(chunk, "chunks")) {
      this.#readEnd(chunk);
      return;
    } else {
      this.#readRows(chunk);
    }
    this.#sum.add(text);
    this.#chunks += 1;
    this.#stage = "reading";
  }

  #textOf(bytes: Uint8Array): string {
    try {
      return this.#decoder.decode(bytes);
    } catch {
      throw new SnapshotError("it is not UTF-8");
    }
  }

  #readHead({ orchSnapshot, ...head }: Record<string, unknown>): void {
    check(typeof orchSnapshot === "number", "it is not the start of a snapshot of orch");
    if (orchSnapshot > FEATURE_LEVEL) {
      throw newer(
        `it has format ${orchSnapshot}, but this version of orch reads up to ${FEATURE_LEVEL}`,
      );
    }
    check(
      Number.isInteger(orchSnapshot) && orchSnapshot >= 1,
      `this version of orch cannot read format ${orchSnapshot}`,
    );
    accept(snapshotHeadSchema, head);
    const { hash, ...cluster } = head;
    this.#tables.restoreCluster(cluster, hash);
  }

  #readRows({ section, rows, part, last }: Record<string, unknown>): void {
    check(typeof section === "string", "it does not name its section");
    if (rows === undefined) {
      check(
        typeof part === "string" && typeof last === "boolean",
        "it has neither rows nor a part",
      );
      check(this.#partial === null || this.#partial.section === section, PARTS_MISSING);
      const text = (this.#partial?.text ?? "") + part;
      this.#partial = last ? null : { section, text };
      if (last) this.#restore(section, [parse(text)]);
      return;
    }
    check(Array.isArray(rows), "its rows are not a list");
    check(this.#partial === null, PARTS_MISSING);
    this.#restore(section, rows);
  }

  #restore(name: string, rows: readonly unknown[]): void {
    const section = this.#tables.section(name);
    if (section === undefined && name !== SERVICES) throw newer(`it has a section "${name}"`);
    for (const [i, row] of rows.entries()) {
      try {
        if (section === undefined) this.#shared.addService(row);
        else section.restore(row, this.#shared);
      } catch (error) {
        if (!(error instanceof SnapshotError)) throw error;
        throw new SnapshotError(`${name}, row ${i + 1}: ${error.message}`, error.code);
      }
    }
  }

  #readEnd({ chunks, hash }: Record<string, unknown>): void {
    check(
      chunks === this.#chunks,
      `there are ${this.#chunks} chunks before it instead of ${String(chunks)}`,
    );
    check(
      hash === this.#sum.digest(),
      "the chunks before it have another hash, so they were damaged or are in another order",
    );
    check(this.#partial === null, PARTS_MISSING);
    check(!this.#tables.tasks.hasEmptySlot(), "a slot has no task");
    this.#stage = "complete";
  }
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    throw new SnapshotError("it is not JSON");
  }
}

function newer(what: string): SnapshotError {
  return new SnapshotError(`${what}; a newer version of orch wrote it`, "data-newer");
}
