import type { Command } from "../../../../runtime/daemon/launch.ts";
import type { DataKind } from "../../../../runtime/data/places.ts";
import { RSYNC_FLAGS, rsyncSource } from "../../../../runtime/data/rsync.ts";
import type { Abilities, Pass } from "./request.ts";

/* Over ssh, the reader chooses the arguments of both ends. Here each end builds its own. */

const PASSES: Readonly<Record<Pass, readonly string[]>> = {
  /** Settles names, links and attributes. It takes files with the same size and mtime as equal. */
  tree: ["--delete"],
  /** Writes each file anew. Only blocks that the reader lacks travel. */
  all: ["--delete", "--ignore-times"],
  /** Reads all files at both ends, and writes those that differ. */
  compare: ["--delete", "--checksum"],
  /** Writes the changed files anew, except for those of `large`. */
  changed: ["--force", "--ignore-times"],
  /** The changed files that are large and have no holes. The reader may update them in place. */
  large: ["--force", "--ignore-times", "--no-sparse"],
};

/** What the reader's rsync can do, in the letters that it would send. Version 3.1.3 has these. */
const ABILITIES = "-e.iLsfxC";
/** Holes would otherwise travel as zeros. The older zlib is slower than most networks. */
const ZSTD = ["--compress", "--compress-choice=zstd", "--compress-level=1"];
/** This stands in for ssh, and joins rsync to descriptor 4. */
const SHELL = "sh -c 'exec 5<&0; cat <&5 >&4 & exec cat <&4'";

export interface Reading {
  readonly pass: Pass;
  readonly kind: DataKind;
  /** The data at this end. */
  readonly path: string;
}

export function senderCommand(reading: Reading, list: string, shared: Abilities): Command {
  const server = ["--server", "--sender", `${ABILITIES}${shared.negotiates ? "v" : ""}`];
  // With this flag, the sender refers to no block that the reader may have overwritten.
  const inPlace = reading.pass === "large" ? ["--inplace"] : [];
  const source = rsyncSource(reading.path, reading.kind);
  return ["rsync", ...server, ...sharedFlags(reading, list, shared), ...inPlace, ".", source];
}

/** `flags` are those that concern only the reader. */
export function readerCommand(
  reading: Reading,
  flags: readonly string[],
  shared: Abilities,
): Command {
  const client = ["--rsh", SHELL, "--blocking-io", "--info=progress2", "--no-human-readable"];
  // The sender never sees these names, but rsync refuses files that do not match them.
  const source = reading.kind === "folder" ? "source:data/" : "source:*";
  const into = rsyncSource(reading.path, reading.kind);
  return ["rsync", ...sharedFlags(reading, ":list", shared), ...client, ...flags, source, into];
}

function sharedFlags(
  { pass, kind }: Reading,
  list: string,
  { hasZstd }: Abilities,
): readonly string[] {
  const isListed = kind === "folder" && (pass === "changed" || pass === "large");
  const listed = isListed ? [`--files-from=${list}`, "--from0", "--ignore-missing-args"] : [];
  return [...RSYNC_FLAGS, ...PASSES[pass], ...listed, ...(hasZstd ? ZSTD : [])];
}
