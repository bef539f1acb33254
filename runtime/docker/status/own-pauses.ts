import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { orNull } from "../../../lib/errors.ts";

/** In the node's runtime folder. It has a note for each pause that orch makes for a copy. */
export const PAUSE_NOTES = "paused";

/** Some file systems keep only whole seconds. */
const COARSE_MS = 1_000;

/** Whether orch may have had a container paused at any time since this date. */
export function mayHavePaused(runtimeFolder: string | undefined, sinceMs: number): boolean {
  if (runtimeFolder === undefined) return true;
  const notes = join(runtimeFolder, PAUSE_NOTES);
  const isInUse = (): boolean =>
    readdirSync(notes).length > 0 || statSync(notes).mtimeMs >= sinceMs - COARSE_MS;
  return orNull(isInUse) ?? false;
}
