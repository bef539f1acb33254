import { stat } from "node:fs/promises";
import { readFileText } from "../../io/files.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { someInWords } from "../../lib/words.ts";
import { type Change, forEachLive, look, shownPath } from "./merge.ts";
import { isWithin } from "./paths.ts";
import type { Place } from "./places.ts";
import { runTool } from "./tools.ts";
import { containersUsing } from "./users.ts";
import type { DataHost } from "./work.ts";

const LOOK_MS = 60_000;
/** A container has other paths for a file, so only its inode tells. A process may end meanwhile. */
const FIND_OPEN = String.raw`cd /proc && exec find -L [0-9]*/fd [0-9]*/map_files -maxdepth 1 -type f -printf '%D:%i %H\n'`;

/** Throws OrchError `conflict` if somebody would go on using a file after it was replaced. */
export async function requireClosed(
  host: DataHost,
  place: Place,
  changes: readonly Change[],
  signal: AbortSignal,
): Promise<void> {
  signal.throwIfAborted();
  const replaced = changes.filter(({ action }) => action === "replace");
  if (replaced.length === 0) return;
  const users = await usersByInode(host, place, signal);
  const reasons: string[] = [];
  await forEachLive(place, replaced, async ({ path }, live) => {
    const stats = await look(live);
    const user = stats && users.get(`${stats.dev}:${stats.ino}`);
    if (user) reasons.push(`${shownPath(path)} (${user()})`);
  });
  if (reasons.length === 0) return;
  const message = `Nothing was changed, because files are in use: ${someInWords(reasons)}`;
  const hint =
    "Stop the job first, or get the files with --to DIR. Restore a database as a whole volume.";
  throw new OrchError(fault("conflict", message, hint));
}

async function usersByInode(
  host: DataHost,
  place: Place,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, () => string>> {
  const users = new Map<string, () => string>();
  const limit = AbortSignal.any([signal, AbortSignal.timeout(LOOK_MS)]);
  const found = await runTool(["sh", "-c", FIND_OPEN], limit, [0, 1]);
  for (const [, inode = "", pid] of found.matchAll(/^(\S+) (\d+)/gmu))
    users.set(inode, () => `open in ${readFileText(`/proc/${pid}/comm`)?.trim()}, pid ${pid}`);
  // A container keeps the old file if it mounts that, and loses a mount that lies on top of it.
  for (const { name, mounts } of await containersUsing(host, [place], "any"))
    for (const path of mounts.flatMap(({ source, target }) =>
      mounts.flatMap((inner) =>
        isWithin(inner.target, target) ? source + inner.target.slice(target.length) : [],
      ),
    )) {
      const stats = await stat(path, { bigint: true }).catch(() => null);
      if (stats !== null) users.set(`${stats.dev}:${stats.ino}`, () => `mounted in ${name}`);
    }
  return users;
}
