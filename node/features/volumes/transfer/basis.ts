import { readdir } from "node:fs/promises";
import { dirname } from "node:path";
import type { DataKind, Place } from "../../../../runtime/data/places.ts";
import { generationFolder } from "../../../../runtime/data/store.ts";
import { runTool, statOrNull } from "../../../../runtime/data/tools.ts";

/* A basis is older data on the reader's disk. Blocks that it has need not travel. */

export async function newestGeneration(place: Place): Promise<string | null> {
  const found: { name: string; atMs: number }[] = [];
  for (const name of await readdir(generationFolder(place, "")).catch(() => []))
    found.push({ name, atMs: (await statOrNull(generationFolder(place, name)))?.ctimeMs ?? 0 });
  return found.toSorted((a, b) => b.atMs - a.atMs)[0]?.name ?? null;
}

/** The folder in which rsync finds the data at `path`. Null if there is no data of this kind. */
export async function basisAt(path: string, kind: DataKind): Promise<string | null> {
  const stats = await statOrNull(path);
  if (kind === "folder") return stats?.isDirectory() === true ? path : null;
  return stats?.isFile() === true ? dirname(path) : null;
}

/**
 * The source may have separated two names of one file. rsync separates them here only if it writes
 * them anew, so such data is neither compared nor updated in place.
 */
export async function hasHardLinks(path: string, signal: AbortSignal): Promise<boolean> {
  return (
    (await runTool(["find", path, "-type", "f", "-links", "+1", "-print", "-quit"], signal)) !== ""
  );
}
