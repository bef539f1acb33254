import { createHash } from "node:crypto";
import { fault, OrchError } from "../../lib/errors.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { type BackupHead, BackupReader } from "../../state/snapshot/backup.ts";
import { SnapshotError } from "../../state/collections/snapshot-error.ts";
import { isRecord, parseAnswer } from "../boundary.ts";
import { parseFault } from "../client/faults.ts";

export interface Backup {
  readonly head: BackupHead;
  readonly state: ClusterState;
  /** The hash of all lines except the last, in hexadecimal. It identifies the backup. */
  readonly sha256: string;
  /** Whether the backup is one of data format 1. */
  readonly isOld: boolean;
}

/**
 * Reads and checks a whole backup. Calls `each` with every line, and waits for it before the next
 * line is read. Error messages call the backup `name`. Throws OrchError `data-damaged` or
 * `data-newer`, or the node's fault if the node could not complete the backup.
 */
export async function readBackup(
  lines: AsyncIterable<string>,
  name: string,
  each: (line: string) => Promise<void>,
): Promise<Backup> {
  const reader = new BackupReader();
  const sum = createHash("sha256");
  let sha256 = "";
  try {
    for await (const line of lines) {
      if (line.startsWith('{"fault":')) throw brokenOff(line, name);
      const end = reader.add(line);
      if (end === null) {
        sum.update(`${line}\n`);
      } else {
        sha256 = sum.digest("hex");
        if (sha256 !== end.sha256)
          throw new SnapshotError("the hash at its end does not match its lines");
      }
      await each(line);
    }
    const old = reader.isOld ? await import("../../runtime/format-1/convert.ts") : null;
    return { ...reader.finish(old?.convertBackup), sha256, isOld: reader.isOld };
  } catch (error) {
    if (!(error instanceof SnapshotError)) throw error;
    const code = error.code === "data-newer" ? "data-newer" : "data-damaged";
    const hint =
      code === "data-newer"
        ? "Use the version of orch that made the backup, or a newer one."
        : "Nothing was restored. Use another backup.";
    throw new OrchError(fault(code, `${name}: ${error.message}`, hint), error);
  }
}

/** Returns the fault in the last line of a backup that the node could not complete. */
function brokenOff(line: string, name: string): OrchError {
  const value = parseAnswer<unknown>(line);
  const reason = isRecord(value) ? JSON.stringify(value["fault"]) : "";
  return new OrchError(parseFault(503, reason, { host: name }));
}
