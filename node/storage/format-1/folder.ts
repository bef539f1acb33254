import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { replaceFile } from "../../../io/files.ts";
import { snapshotChunks } from "../../../state/snapshot/snapshot.ts";
import { openDisk } from "../disk.ts";
import { inspectFolder } from "../inspect.ts";
import type { DataDir } from "../layout.ts";
import { convertLog } from "./convert.ts";

/**
 * Fills the new log of `draft` with the content of the folder `old`, which the older orch can still
 * use afterwards. Format 1 has the same segments and snapshot files, with other content. Returns
 * lines about the values that it has changed. Throws OrchError, and the system's errors.
 */
export async function convertFolder(old: DataDir, draft: DataDir): Promise<readonly string[]> {
  const { image, chunks } = await inspectFolder(old.path);
  const { write, state, changes } = convertLog(image, chunks);
  const { disk } = await openDisk(draft);
  try {
    if (write.compaction !== null)
      await disk.saveSnapshot(write.compaction.meta, snapshotChunks(state.freeze()));
    await disk.write(write);
  } finally {
    await disk.close();
  }
  for (const { task, container } of write.worker?.assignments ?? []) {
    const { ports, stopGraceMs } = container;
    const file = join(old.path, "runtime", "tasks", task, "spec.json");
    await addFields(file, { ports, stopGraceMs, health: null, account: null });
  }
  return changes;
}

/** Completes the file with which a process is restarted. The older orch ignores the new fields. */
async function addFields(file: string, fields: object): Promise<void> {
  // A container has no such file, and the driver replaces a task whose file is damaged.
  const stored = await readFile(file, "utf8")
    .then((text): unknown => JSON.parse(text))
    .catch(() => null);
  if (typeof stored === "object" && stored !== null)
    await replaceFile(file, JSON.stringify({ ...stored, ...fields }));
}
