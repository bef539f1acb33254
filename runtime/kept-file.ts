import { closeSync, copyFileSync, fstatSync, mkdtempSync, openSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";

/** A file that stays available when a package manager replaces or removes it. */
export class KeptFile {
  #path: string;
  #descriptor: number;

  constructor(path: string) {
    this.#path = path;
    this.#descriptor = openSync(path, "r");
  }

  /**
   * A path with the content that was opened: the original one, or that of a private copy. A copy is
   * checked like the original, because anybody can take its name after a clean-up of /tmp.
   */
  path(): string {
    const kept = fstatSync(this.#descriptor);
    const found = statSync(this.#path, { throwIfNoEntry: false });
    if (found?.ino === kept.ino && found.dev === kept.dev) return this.#path;
    const copy = join(mkdtempSync(join(tmpdir(), "orch-kept-")), basename(this.#path));
    copyFileSync(`/proc/self/fd/${this.#descriptor}`, copy);
    const descriptor = openSync(copy, "r");
    closeSync(this.#descriptor);
    this.#descriptor = descriptor;
    this.#path = copy;
    return copy;
  }
}
