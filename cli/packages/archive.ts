import { createWriteStream, readdirSync, readFileSync, statSync } from "node:fs";
import { join, posix } from "node:path";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { createGzip } from "node:zlib";
import { pack } from "tar-stream";

/** By paths in a tar file: a file or folder of this machine, a text, or a symbolic link. */
export type Parts = Readonly<Record<string, string | { text: string } | { link: string }>>;

/** Modes come from here, because a checkout may be private, and Windows has none. */
const PROGRAM = /\/(bin\/orch|libexec\/node|postinst|prerm|postrm)$/;

/** Packs the parts with the folders above them. Links on this machine are followed. */
export function packTar(parts: Parts): { readonly tar: Readable; readonly sizeBytes: number } {
  const tar = pack();
  const folders = new Set<string>();
  let sizeBytes = 0;
  const addFolder = (name: string): void => {
    if (name === "." || folders.has(name)) return;
    folders.add(name);
    addFolder(posix.dirname(name));
    tar.entry({ name: `${name}/`, type: "directory", mode: 0o755 });
  };
  const addFile = (name: string, content: Buffer): void => {
    sizeBytes += content.length;
    tar.entry({ name, mode: PROGRAM.test(name) ? 0o755 : 0o644 }, content);
  };
  const add = (name: string, part: Parts[string]): void => {
    addFolder(posix.dirname(name));
    if (typeof part !== "string") {
      if ("text" in part) addFile(name, Buffer.from(part.text));
      else tar.entry({ name, type: "symlink", linkname: part.link, mode: 0o777 });
    } else if (statSync(part).isDirectory())
      for (const child of readdirSync(part).toSorted()) add(`${name}/${child}`, join(part, child));
    else addFile(name, readFileSync(part));
  };
  for (const [name, part] of Object.entries(parts)) add(name, part);
  tar.finalize();
  return { tar: Readable.from(tar), sizeBytes };
}

/** Moves all parts into a folder. */
export function under(folder: string, parts: Parts): Parts {
  return Object.fromEntries(
    Object.entries(parts).map(([name, part]) => [`${folder}/${name}`, part]),
  );
}

/** Writes the .tar.gz `file`, with gzip's `level`. */
export async function writeArchive(file: string, parts: Parts, level: number): Promise<void> {
  const gzip = createGzip({ level, chunkSize: 2 ** 20 });
  await pipeline(packTar(parts).tar, gzip, createWriteStream(file));
}
