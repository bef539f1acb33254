import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { readFileText } from "../../../io/files.ts";
import { type Fault, fault, OrchError } from "../../../lib/errors.ts";

/**
 * This file marks a data folder as a copy: either an old copy of its node's data, or a copy of a
 * node that runs elsewhere. Other nodes detect such copies (see node/core/disk-guard.ts).
 */
const NOTE_FILE = "old-copy";

export type CopyReason = "old-copy" | "copy";

/**
 * Returns a handler that calls `fatal`. If the node ends because its folder is a copy, the handler
 * first notes this in the folder, and adds the folder to the hint.
 */
export function recordingCopy(
  dataDir: string,
  fatal: (reason: Fault) => void,
): (reason: Fault) => void {
  return (reason) => {
    const why = reason.details["reason"];
    if (why !== "old-copy" && why !== "copy") {
      fatal(reason);
      return;
    }
    try {
      writeFileSync(join(dataDir, NOTE_FILE), `${why}: ${reason.message}\n`, { mode: 0o600 });
    } catch {
      // Ignore the error. Without the note, the other nodes notice the copy again.
    }
    fatal({ ...reason, hint: rejoinHint(dataDir) });
  };
}

/** What was noted about the folder; null if nothing was. */
export function copyNoteOf(dataDir: string): { reason: CopyReason; message: string } | null {
  const line = readFileText(join(dataDir, NOTE_FILE))?.trim();
  if (line === undefined) return null;
  const [reason = "", ...message] = line.split(": ");
  return { reason: reason === "copy" ? "copy" : "old-copy", message: message.join(": ") };
}

/**
 * Throws OrchError data-damaged if the folder was found to be a copy. A copy must not start even if
 * the original is off: the original may only be rebooting, and would then be locked out.
 */
export function refuseCopy(dataDir: string): void {
  const note = copyNoteOf(dataDir);
  if (note === null) return;
  const details = { dir: dataDir, reason: note.reason };
  throw new OrchError(fault("data-damaged", note.message, rejoinHint(dataDir), details));
}

export function clearCopyNote(dataDir: string): void {
  rmSync(join(dataDir, NOTE_FILE), { force: true });
}

function rejoinHint(dataDir: string): string {
  return `Run \`orch node rejoin --data-dir ${dataDir}\` to make this machine a fresh member, which gets its data from the others.`;
}
