import {
  existsSync,
  fstatSync,
  mkdtempSync,
  openSync,
  readFileSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";

/** A file that stays available when a package manager replaces or removes it. */
export class KeptFile {
  readonly #original: string;
  readonly #descriptor: number;
  #copy: string | null = null;

  constructor(path: string) {
    this.#original = path;
    this.#descriptor = openSync(path, "r");
  }

  /** A path with the content that was opened: the original one, or that of a private copy. */
  path(): string {
    const kept = fstatSync(this.#descriptor);
    const found = statSync(this.#original, { throwIfNoEntry: false });
    if (found?.ino === kept.ino && found.dev === kept.dev) return this.#original;
    if (this.#copy !== null && existsSync(this.#copy)) return this.#copy;
    const copy = join(mkdtempSync(join(tmpdir(), "orch-kept-")), basename(this.#original));
    writeFileSync(copy, readFileSync(`/proc/self/fd/${this.#descriptor}`));
    this.#copy = copy;
    return copy;
  }
}
