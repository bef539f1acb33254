import { mkdir, realpath } from "node:fs/promises";
import { dirname, join } from "node:path";
import { z } from "zod";
import type { FileEntry } from "../../../contract/data/volume-files.ts";
import { fault, OrchError, orNull } from "../../../lib/errors.ts";
import { parseJson } from "../../../lib/json.ts";
import { isWithin } from "../../../runtime/data/paths.ts";
import { placeOf } from "../../../runtime/data/places.ts";
import { hasReflinks } from "../../../runtime/data/reflinks.ts";
import { dataIn, generationFolder } from "../../../runtime/data/store.ts";
import { runTool, statOrNull, treeBytes } from "../../../runtime/data/tools.ts";
import type { DataHost } from "../../../runtime/data/work.ts";
import { restoreParts } from "../backups/data-snapshot.ts";
import { type Access, restic } from "../backups/restic.ts";
import type { FilesOrder } from "./requests.ts";

/* Reads a path in a backup, or in a node's store. No link on the way to it is followed. */

const MAX_ENTRIES = 100_000;
const TYPES: Readonly<Record<string, FileEntry["type"]>> = {
  file: "file",
  f: "file",
  dir: "folder",
  d: "folder",
  symlink: "link",
  l: "link",
};

/** Its methods throw OrchError `not-found` if it lacks the path. */
export interface Source {
  /** Returns the path's own entry, and then those in it. */
  list(): Promise<readonly FileEntry[]>;
  /** Returns the room that `copy` needs. */
  measure(): Promise<number>;
  /** Makes `top` a copy of the part that has only the path, and the folders above it. */
  copy(top: string, signal: AbortSignal): Promise<void>;
}

function lacks({ name, path }: FilesOrder): OrchError {
  const message = `There was no ${path || "data"} in ${name} at that time`;
  const hint = `\`orch backup files ${name}\` lists what there was. --at chooses an earlier time.`;
  return new OrchError(fault("not-found", message, hint));
}

function requireFew(count: number): void {
  const message = `The folder has more than ${MAX_ENTRIES} entries`;
  if (count > MAX_ENTRIES + 1)
    throw new OrchError(fault("too-large", message, "Name one of them, or restore with --to."));
}

/** Returns where the order's path is below `top`, which has no link in its own name. */
export async function requirePath(top: string, order: FilesOrder): Promise<string> {
  const path = join(top, order.path);
  const above = order.path === "" ? top : dirname(path);
  const isReal = (await realpath(above).catch(() => null)) === above;
  if (!isReal || (await statOrNull(path)) === null) throw lacks(order);
  return path;
}

/** The first line describes the snapshot, and has no `path`. */
const lineSchema = z.object({
  path: z.string().default(""),
  name: z.string().default(""),
  type: z.string().default(""),
  uid: z.number().default(0),
  gid: z.number().default(0),
  size: z.number().default(0),
  mtime: z.string().default(""),
});

export function backupSource(
  access: Access,
  order: FilesOrder,
  { snapshot, saved }: Extract<FilesOrder["from"], { kind: "backup" }>,
): Source {
  const path = join(saved.path, order.path);
  const walk = async (flags: readonly string[], see: (entry: FileEntry) => void): Promise<void> => {
    const seen = { count: 0 };
    const onLine = (line: string): boolean => {
      const node = lineSchema.safeParse(orNull(() => parseJson(line))).data;
      if (node === undefined || !isWithin(node.path, path)) return true;
      const { name, type, uid, gid, size: bytes, mtime: modifiedAt } = node;
      seen.count += 1;
      see({ name, type: TYPES[type] ?? "other", uid, gid, bytes, modifiedAt });
      return true;
    };
    await restic(access, ["ls", "--json", "--no-lock", ...flags, snapshot, path], { onLine });
    if (seen.count === 0) throw lacks(order);
  };
  return {
    list: async () => {
      const entries: FileEntry[] = [];
      await walk([], (entry) => entries.length <= MAX_ENTRIES + 1 && entries.push(entry));
      requireFew(entries.length);
      return entries;
    },
    measure: async () => {
      let total = 0;
      await walk(["--recursive"], ({ bytes }) => (total += bytes));
      // A sparse file is larger than the room that it needs.
      return saved.hasHoles ? Math.min(total, saved.bytes) : total;
    },
    copy: (top, signal) =>
      restoreParts(
        { ...access, signal },
        [{ saved: { ...saved, id: snapshot }, incoming: top }],
        () => {},
        order.path,
      ),
  };
}

export async function storeSource(
  host: DataHost,
  order: FilesOrder,
  from: Exclude<FilesOrder["from"], { kind: "backup" }>,
  signal: AbortSignal,
): Promise<Source> {
  const place = await placeOf(host, from.holder);
  const top = join(dataIn(generationFolder(place, from.generation)), from.inner);
  const path = await requirePath(top, order);
  return {
    list: async () => {
      const format = String.raw`%y/%U/%G/%s/%T@/%f\0`;
      const found = await runTool(["find", path, "-maxdepth", "1", "-printf", format], signal);
      const lines = found.split("\0").slice(0, -1);
      requireFew(lines.length);
      return lines.map(entryOf);
    },
    measure: async () => ((await hasReflinks(place)) ? 0 : treeBytes(path, signal)),
    copy: async (copy, limit) => {
      if (order.path !== "") await mkdir(copy);
      const words = order.path === "" ? ["-T", "--", top] : ["--parents", "--", order.path];
      const folder = order.path === "" ? "/" : top;
      await runTool(["env", "-C", folder, "cp", "-a", "--reflink=auto", ...words, copy], limit);
      // A snapshot loses its name before any file, so the copy is complete if the name is there.
      await requirePath(top, order);
    },
  };
}

function entryOf(line: string): FileEntry {
  const [type = "", uid, gid, bytes, seconds, name = ""] = line.split("/");
  return {
    name,
    type: TYPES[type] ?? "other",
    uid: Number(uid),
    gid: Number(gid),
    bytes: type === "f" ? Number(bytes) : 0,
    modifiedAt: new Date(Number(seconds) * 1000).toJSON() ?? "",
  };
}
