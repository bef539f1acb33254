import { createWriteStream, readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import { createGzip } from "node:zlib";
import { pack } from "tar-stream";

/** Modes come from here, because a checkout may be private, and Windows has none. */
const PROGRAM = /^[^/]+\/(bin\/orch|libexec\/node)$/;

/**
 * Writes an installation as the .tar.gz `file`, with gzip's `level`. `parts` maps paths in the
 * archive to files or folders of this machine. Links are followed, and root owns everything.
 */
export async function writeArchive(
  file: string,
  parts: Readonly<Record<string, string>>,
  level: number,
): Promise<void> {
  const tar = pack();
  const add = (name: string, path: string): void => {
    const stats = statSync(path);
    const { mtime } = stats;
    if (stats.isDirectory()) {
      tar.entry({ name: `${name}/`, type: "directory", mode: 0o755, mtime });
      for (const child of readdirSync(path).toSorted()) add(`${name}/${child}`, join(path, child));
    } else tar.entry({ name, mode: PROGRAM.test(name) ? 0o755 : 0o644, mtime }, readFileSync(path));
  };
  for (const [name, path] of Object.entries(parts)) add(name, path);
  tar.finalize();
  await pipeline(tar, createGzip({ level, chunkSize: 2 ** 20 }), createWriteStream(file));
}
