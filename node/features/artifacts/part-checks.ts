import { BlobCheck, type Checked } from "../../../runtime/blob-check.ts";

/** An unpacker holds megabytes, so only the latest parts keep theirs. */
const OPEN_CHECKS = 4;
/** A shorter first piece is the whole blob, or too short to tell its compression. */
const MIN_CHECKED_BYTES = 1 << 10;

/** Hashes each part of a store for as long as it only grows at its end. */
export class PartChecks {
  readonly #checks = new Map<string, BlobCheck>();
  readonly #turns = new Map<string, Promise<unknown>>();

  get parts(): Iterable<string> {
    return this.#checks.keys();
  }

  /** Runs the changes of a part one by one, so that its check sees what the disk has. */
  inTurn<T>(part: string, change: () => Promise<T>): Promise<T> {
    const done = (this.#turns.get(part) ?? Promise.resolve()).then(change);
    const leave = (): unknown => this.#turns.get(part) === turn && this.#turns.delete(part);
    const turn: Promise<unknown> = done.then(leave, leave);
    this.#turns.set(part, turn);
    return done;
  }

  /** Takes the chunks that go to `offset` of a file that has `fileBytes`. See `BlobCheck.add`. */
  async add(
    part: string,
    { offset, fileBytes }: Readonly<Record<"offset" | "fileBytes", number>>,
    chunks: readonly Uint8Array[],
  ): Promise<void> {
    if (offset !== fileBytes || offset !== this.#checks.get(part)?.storedBytes) void this.end(part);
    const [first] = chunks;
    if (offset + fileBytes === 0 && first !== undefined && first.length >= MIN_CHECKED_BYTES) {
      for (const older of [...this.#checks.values()].slice(0, 1 - OPEN_CHECKS)) void older.end();
      // A copy from another node has its blob's name. That node has unpacked it already.
      this.#checks.set(part, new BlobCheck(part.startsWith("sha256:") ? null : first));
    }
    await this.#checks.get(part)?.add(chunks);
  }

  /** Returns what the part has been found to be, and forgets it. */
  async end(part: string): Promise<Checked | null> {
    const check = this.#checks.get(part);
    this.#checks.delete(part);
    return check?.end() ?? null;
  }
}
