import { randomUUID } from "node:crypto";
import { rename } from "node:fs/promises";
import { join } from "node:path";
import { isReliable, list, listRunning, thisMoment, writeChanges } from "./listing.ts";
import type { Place } from "./places.ts";
import { captureFolder, requireCapture } from "./store.ts";
import { removeTree, runTool, statOrNull } from "./tools.ts";

/*
 * rsync skips a file with the same size and mtime, although its content may differ. The functions
 * here return the path of a list of all regular files that may differ, new ones included. Each name
 * is relative to the data, and ends with NUL. If the data is a single file, its name is empty. Null
 * means that the changes are unknown, so all files must be compared by content.
 */

export function marksFolder({ store }: Place): string {
  return join(store, "marks");
}

/** The listing of the live data at the moment of a capture. */
export function listingOf(place: Place, generation: string): string {
  return join(captureFolder(place), "listings", generation);
}

/** Call this before live data is read. A mark with this name stays as it is, if there is one. */
export async function markLive(place: Place, mark: string, signal: AbortSignal): Promise<void> {
  const folder = join(marksFolder(place), mark);
  if ((await statOrNull(join(folder, "moment"))) === null) await listRunning(place, folder, signal);
}

/** Deletes all marks of the part. */
export function forgetMarks(place: Place): Promise<void> {
  return removeTree(marksFolder(place));
}

/** The live files that have changed since a mark. Nothing may write meanwhile. */
export async function changedSinceMark(
  place: Place,
  mark: string,
  signal: AbortSignal,
): Promise<string | null> {
  const older = join(marksFolder(place), mark);
  if (!(await isReliable(place, older))) return null;
  await list(place, join(older, "now"), thisMoment(), signal);
  return changedNames(older, join(older, "now"), signal);
}

/** The files that have changed between two marks. The data may be in use. */
export async function changedBetweenMarks(
  place: Place,
  [first, second]: readonly [string, string],
  signal: AbortSignal,
): Promise<string | null> {
  const older = join(marksFolder(place), first);
  if (!(await isReliable(place, older))) return null;
  return changedNames(older, join(marksFolder(place), second), signal);
}

/** The files of the capture that have changed since an earlier generation. */
export async function changedSinceGeneration(
  place: Place,
  generation: string,
  signal: AbortSignal,
): Promise<string | null> {
  const older = listingOf(place, generation);
  if (!(await isReliable(place, older))) return null;
  return changedNames(older, listingOf(place, await requireCapture(place)), signal);
}

async function changedNames(older: string, newer: string, signal: AbortSignal): Promise<string> {
  // Several peers may ask at the same time.
  const [draft, names] = [join(older, randomUUID()), join(older, "changed")];
  await writeChanges(older, newer, draft, signal);
  await runTool(["sed", "-zni", "s/^f [^ ]* [^ ]* //p", draft], signal);
  await rename(draft, names);
  return names;
}
