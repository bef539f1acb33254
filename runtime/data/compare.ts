import { join } from "node:path";
import type { DataResult, OrderOf } from "../../state/data/records.ts";
import { MAX_FILE_CHARACTERS } from "../../state/schemas/data/order.ts";
import { requireSource } from "./checks.ts";
import { type Place, placesOf } from "./places.ts";
import { confined, rsyncSource } from "./rsync.ts";
import { dataIn, generationFolder, requireData } from "./store.ts";
import { runTool, statOrNull } from "./tools.ts";
import type { DataHost, Work } from "./work.ts";

/* Tells a conversion of data from ordinary writes. docs/reference/updates.md states the rule. */

/** No program keeps its data in these. */
const INCIDENTAL =
  /(?:^|\/)(?:tmp|cache|sessions|__pycache__)\/|(?:^|[/.])(?:pid|lock|log)$|-shm$/u;
/** A database changes by adding to its journal, and a new version file announces a new format. */
const DECISIVE = /[-.](?:wal|journal|aof)$|(?:^|[/._])(?:format|version)$/iu;
/** Visitors and builds replace these, and every version of a program can serve them. */
const SERVED = /\.(?:css|js|map|html|jpe?g|png|gif|webp|svg|pdf)$/iu;
/** Lists the files and links that are new or gone, or have another size or time. */
const DRY_RUN = ["rsync", "-rln8", "--delete", "--modify-window=-1", "--out-format=%i %n"] as const;
/** The code for a file that has vanished meanwhile. */
const VANISHED_EXIT = 24;

type Changes = Pick<DataResult, "rewritten" | "added">;
/** Whether the sender of the release has changed the file at this path, and no task since. */
type IsEdited = (path: string) => Promise<boolean>;

/** Names a file whose content in the snapshot is gone, or else one that has only gained content. */
export async function compare(
  host: DataHost,
  { parts, operation }: OrderOf<"compare">,
  { signal }: Work,
  isEdited: IsEdited,
): Promise<Changes> {
  let found: Changes = {};
  for (const place of await placesOf(host, parts)) {
    await requireData(generationFolder(place, operation));
    const saved = dataIn(generationFolder(place, operation));
    found = { ...found, ...(await changesOf(place, saved, isEdited, signal)) };
    if (found.rewritten !== undefined) break;
  }
  return found;
}

async function changesOf(
  place: Place,
  saved: string,
  isEdited: IsEdited,
  signal: AbortSignal,
): Promise<Changes> {
  const kind = await requireSource(place);
  const command = await confined(place, [...DRY_RUN, rsyncSource(place.live, kind), saved]);
  const lines = await runTool(command, signal, [0, VANISHED_EXIT]);
  let found: Changes = {};
  for (const [, item = "", name = ""] of lines.matchAll(
    /^(\*deleting|>f\S+|cL\S+) +(.*[^/\n])$/gmu,
  )) {
    signal.throwIfAborted();
    if (INCIDENTAL.test(name)) continue;
    const { part } = place;
    if (part.kind === "path" && (await isEdited(join(part.path, kind === "file" ? "" : name))))
      continue;
    const file = name.slice(-MAX_FILE_CHARACTERS);
    const [before, after] =
      kind === "file" ? [saved, place.live] : [join(saved, name), join(place.live, name)];
    const isNew = item.endsWith("+") || (item.startsWith(">f") && SERVED.test(name));
    if (!isNew && !(item.startsWith(">f") && (await beginsWith(place, after, before, signal))))
      return { rewritten: file };
    const [old, now] = [await statOrNull(before), await statOrNull(after)];
    if (!isNew && now?.size === old?.size) continue;
    if (DECISIVE.test(name) && now?.size !== 0) return { rewritten: file };
    found = { added: file, ...found };
  }
  return found;
}

/** Whether the live file still has all of the saved one, and at most more at its end. */
async function beginsWith(
  place: Place,
  live: string,
  saved: string,
  signal: AbortSignal,
): Promise<boolean> {
  const size = (await statOrNull(saved))?.size;
  if (size === undefined) return false;
  const command = await confined(place, ["cmp", "-n", String(size), "--", saved, live]);
  // A file that cannot be read counts as changed, because that loses no data.
  return runTool(command, signal).then(
    () => true,
    () => false,
  );
}
