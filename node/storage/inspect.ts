import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { DiskImage } from "../core/ports/disk.ts";
import { readLog } from "./disk.ts";
import { trying } from "./errors.ts";
import { LOG_ID_FILE } from "./layout.ts";
import { LogKey } from "./log-key.ts";
import { SnapshotFolder } from "./snapshots.ts";

export interface Inspected {
  readonly image: DiskImage;
  /** The content of the snapshot that the image names. Empty if it names none. */
  readonly chunks: readonly Uint8Array[];
}

/**
 * Reads the log and the snapshot of a locked data folder. Unlike `openDisk`, it changes no file, so
 * an older orch finds the folder as it has left it. Throws OrchError, as `openDisk` does.
 */
export async function inspectFolder(path: string): Promise<Inspected> {
  const logId = trying(path, `cannot read ${LOG_ID_FILE}`, () =>
    readFileSync(join(path, LOG_ID_FILE), "utf8"),
  ).trim();
  const key = new LogKey(path);
  const { image, state } = readLog({ path, logId }, key);
  const chunks =
    state.marker === null ? [] : await SnapshotFolder.chunksOf(path, state.marker, key);
  return { image, chunks };
}
