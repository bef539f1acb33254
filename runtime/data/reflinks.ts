import { randomUUID } from "node:crypto";
import { constants, copyFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Command } from "../daemon/launch.ts";
import { mountOf, mountPoints } from "./paths.ts";
import type { Place } from "./places.ts";

/** Whether a copy in the store, which must exist, can share its blocks with the live data. */
export async function hasReflinks({ live, store }: Place): Promise<boolean> {
  const points = await mountPoints();
  if (mountOf(live, points) !== mountOf(store, points)) return false;
  // A plan may ask while a capture does.
  const probe = join(store, `probe-${randomUUID()}`);
  const files = [probe, `${probe}-clone`] as const;
  try {
    await writeFile(files[0], "probe");
    const [{ status }] = await Promise.allSettled([
      copyFile(...files, constants.COPYFILE_FICLONE_FORCE),
    ]);
    return status === "fulfilled";
  } finally {
    for (const file of files) await rm(file, { force: true });
  }
}

/** Makes an exact copy at a new path, with reflinks for all files that allow them. */
export function cloneCommand(from: string, to: string): Command {
  return ["cp", "-aT", "--reflink=auto", "--", from, to];
}
