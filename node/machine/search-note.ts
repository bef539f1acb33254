import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";

/** The file through which a node tells the command that waits for it why it has no manager. */
const NOTE_FILE = "no-manager.json";

export interface SearchNote {
  /** A sentence, and then one line for each address or member. */
  readonly lines: readonly string[];
  readonly hint: string;
  /** Whether waiting is unlikely to help. */
  readonly isHopeless: boolean;
}

/** Runs in the node. Null removes the note. */
export function writeSearchNote(dataDir: string, note: SearchNote | null): void {
  const path = join(dataDir, NOTE_FILE);
  try {
    if (note === null) rmSync(path, { force: true });
    else writeFileSync(path, JSON.stringify({ ...note, pid: process.pid }), { mode: 0o600 });
  } catch {
    // The log says the same.
  }
}

/** Null unless the process `pid` has written a whole note. */
export function readSearchNote(dataDir: string, pid: number): SearchNote | null {
  try {
    const note = JSON.parse(readFileSync(join(dataDir, NOTE_FILE), "utf8"));
    return note.pid === pid ? note : null;
  } catch {
    return null;
  }
}
