import { mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

const PRELOAD = new URL("../fixtures/shifted-date.ts", import.meta.url).href;

/** Sets the date of each node as an offset from the machine's date. */
export class Dates {
  readonly #folder = mkdtempSync(join(tmpdir(), "orch-dates-"));

  constructor() {
    process.on("exit", () => rmSync(this.#folder, { recursive: true, force: true }));
  }

  /** The environment variables that the nodes need. */
  get environment(): Readonly<Record<string, string>> {
    return { NODE_OPTIONS: `--import=${PRELOAD}`, ORCH_TEST_DATES: this.#folder };
  }

  set(node: string, aheadMs: number): void {
    // The rename is atomic, so the node never reads half a number.
    writeFileSync(join(this.#folder, "next"), String(aheadMs));
    renameSync(join(this.#folder, "next"), join(this.#folder, node));
  }
}
