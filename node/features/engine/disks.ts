import { statfs } from "node:fs/promises";
import type { Engines } from "../../../runtime/engines.ts";
import { rest } from "../../../runtime/pulse.ts";
import { describePressure, type DiskPressure } from "../../../state/nodes/node-record.ts";
import type { Inbox } from "../../local-node.ts";
import { type DiskFigures, diskPressure } from "../../machine/disk-pressure.ts";
import type { NodeSettings } from "../../machine/settings/settings.ts";
import type { FullDisks } from "../output/full-disks.ts";
import type { DiskProbe } from "../../machine/disk-probe.ts";

/** How often the disks are measured. */
const MEASURE_MS = 5_000;
/** How often the engine is asked for its folder. The query is expensive on Podman. */
const ASK_MS = 60_000;

/** With less than this, a write may fail at any moment. */
const FULL_BYTES = 1024 * 1024;

interface Parts {
  readonly fullDisks: Pick<FullDisks, "note">;
  readonly engines: Pick<Engines, "storage">;
  readonly diskProbe: Pick<DiskProbe, "folders">;
  readonly loop: Inbox;
  readonly log: (line: string) => void;
}

/**
 * Tells the core when disk pressure begins or ends, and removes unused images. Returns a function
 * that ends this.
 */
export function followDisks(
  settings: NodeSettings,
  { engines, loop, log, fullDisks, diskProbe }: Parts,
): () => void {
  const stop = new AbortController();
  const { signal } = stop;
  let pressure: DiskPressure | null = null;
  let engineFolders: readonly string[] = [];
  let askedAtMs = -Infinity;
  const look = async (): Promise<void> => {
    const { storage } = engines;
    if (storage !== undefined && performance.now() - askedAtMs >= ASK_MS) {
      askedAtMs = performance.now();
      // If the engine does not answer, measure its last known folder, because a full disk may be
      // the cause.
      engineFolders = await storage.folders().catch(() => engineFolders);
    }
    diskProbe.folders = [settings.dataDir, ...engineFolders];
    const disks = [
      ...(await Promise.all(engineFolders.map((folder) => measure("engine", folder)))).flat(),
      ...(await measure("data", settings.dataDir)),
    ];
    if (signal.aborted) return;
    const next = diskPressure(disks, pressure, settings.minFreeDiskMib);
    if (next !== pressure) {
      pressure = next;
      log(describePressure("This node", pressure));
      loop.deliver({ kind: "new-facts", facts: { diskPressure: pressure } });
    }
    await fullDisks.note(disks.some(isFull), Date.now());
    // If the engine does not answer, docker-follower.ts says so.
    const removed = await storage?.removeImages(pressure !== null, Date.now()).catch(() => []);
    for (const image of removed ?? []) log(`Removed the unused image ${image}`);
  };
  void (async () => {
    while (!signal.aborted) {
      await look();
      await rest(MEASURE_MS, signal);
    }
  })();
  return () => stop.abort();
}

function isFull({ bsize, blocks, bavail, files, ffree }: DiskFigures): boolean {
  return (blocks > 0 && bavail * bsize < FULL_BYTES) || (files > 0 && ffree === 0);
}

/** Returns an empty list if the folder cannot be measured. */
async function measure(disk: DiskFigures["disk"], folder: string): Promise<DiskFigures[]> {
  const found = await statfs(folder).catch(() => null);
  if (found === null) return [];
  const { bsize, blocks, bavail, files, ffree } = found;
  return [{ disk, bsize, blocks, bavail, files, ffree }];
}
