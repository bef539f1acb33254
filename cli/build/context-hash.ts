import { createHash } from "node:crypto";
import { join, posix } from "node:path";
import { hashOfFile } from "../../runtime/blobs.ts";
import type { FolderEntry } from "../../runtime/folder-archive.ts";
import { listEntries } from "../folders/listing.ts";
import { type IgnoreRule, isIgnored, mayHaveException } from "./dockerignore.ts";

/** The two usual umasks, 022 and 002, differ in this bit. */
const GROUP_WRITE = 0o020;

/** A file is left out if each of these lists ignores it. There is at least one. */
type Ignores = readonly (readonly IgnoreRule[])[];

/**
 * Hashes the names, contents and modes of what `paths` select in a context, but no times or owners.
 * Throws if the files cannot be read, or are too many.
 */
export async function hashOfContext(
  root: string,
  paths: readonly string[],
  ignores: Ignores,
): Promise<string> {
  const hash = createHash("sha256");
  hash.update(JSON.stringify(ignores, ["isException", "pattern"]));
  for (const { path, type, mode, linkname } of entriesOf(root, paths, ignores)) {
    const content = type === "file" ? await hashOfFile(join(root, path)) : linkname;
    hash.update(JSON.stringify([path, type, mode & ~GROUP_WRITE, content]));
  }
  return hash.digest("hex");
}

export function entriesOf(root: string, paths: readonly string[], ignores: Ignores): FolderEntry[] {
  const sources = paths.map(namesOf);
  const listing = listEntries(
    root,
    undefined,
    (path) =>
      sources.some((source) => leadsTo(source, path)) &&
      ignores.some((rules) => !isIgnored(rules, path) || mayHaveException(rules, path)),
  );
  if (listing.kind === "obstacle") throw new Error(`its context is ${root}, and ${listing.reason}`);
  const counted = new Set<string>();
  for (const { path, type } of listing.entries.slice(1)) {
    if (ignores.every((rules) => isIgnored(rules, path))) continue;
    const depth = path.split("/").length;
    const leading = sources.filter((source) => leadsTo(source, path));
    // The builder follows a link that is a source, or is on the way to one.
    const isFollowed = type === "symlink" && leading.some(({ length }) => depth <= length);
    if (isFollowed) return entriesOf(root, [""], ignores);
    if (leading.every(({ length }) => depth < length)) continue;
    for (let at = path; at !== "."; at = posix.dirname(at)) counted.add(at);
  }
  return listing.entries.filter(({ path }) => counted.has(path));
}

/** Whether the path is a source, is within it, or is a folder above it. */
function leadsTo(source: readonly RegExp[], path: string): boolean {
  return path.split("/").every((name, depth) => source[depth]?.test(name) ?? true);
}

/** One expression for each level of a source. They ignore case, as a Mac does. */
function namesOf(source: string): readonly RegExp[] {
  const names = source.split("/");
  // A source that is not simple stands for the whole context.
  if (!/^[\w./*?@+-]+$/.test(source) || source.includes("**")) return [];
  return names.map((name) => {
    const text = name.replaceAll(/[.+]/g, String.raw`\$&`).replaceAll(/[*?]/g, ".*");
    return new RegExp(`^${text}$`, "is");
  });
}
