import type { Work } from "../../../../runtime/data/work.ts";

const REPORT_MS = 250;

/** Turns the bytes of all passes of an order into its progress. */
export class Meter {
  readonly #report: Work["progress"];
  #doneBytes = 0;
  #totalBytes = 0;
  #begunMs: number | undefined;
  #reportedMs = -Infinity;

  constructor(report: Work["progress"]) {
    this.#report = report;
  }

  /** Announces passes over this many more bytes. */
  expect(bytes: number): void {
    this.#totalBytes += bytes;
    this.#tell();
  }

  /** Returns what takes the progress of a pass. rsync counts holes, which `bytes` omits. */
  pass(bytes: number): (doneBytes: number) => void {
    let countedBytes = 0;
    return (doneBytes) => {
      const moreBytes = Math.max(0, Math.min(bytes, doneBytes) - countedBytes);
      countedBytes += moreBytes;
      this.#doneBytes += moreBytes;
      if (doneBytes === bytes || performance.now() >= this.#reportedMs + REPORT_MS) this.#tell();
    };
  }

  #tell(): void {
    const [doneBytes, totalBytes] = [this.#doneBytes, this.#totalBytes];
    this.#reportedMs = performance.now();
    this.#begunMs ??= this.#reportedMs;
    const spentMs = this.#reportedMs - this.#begunMs;
    const leftMs =
      doneBytes === 0 ? null : Math.round((spentMs * (totalBytes - doneBytes)) / doneBytes);
    this.#report({ doneBytes, totalBytes, leftMs });
  }
}
