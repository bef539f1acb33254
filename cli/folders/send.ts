import { createHash } from "node:crypto";
import { createWriteStream } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import type { RelativeMount } from "../../compose/document/relative-mounts.ts";
import { fault, messageOf, OrchError } from "../../lib/errors.ts";
import { type FolderEntry, packEntries } from "../../runtime/folder-archive.ts";
import { findHeld, sendArtifact, sendFile } from "../artifacts/send.ts";
import type { Client } from "../client/client.ts";
import type { Progress } from "../output/progress.ts";
import { bytes } from "../output/stats-table.ts";
import { withTemporaryFolder } from "../temporary-folder.ts";

/** The longest name of an artifact. */
const MAX_NAME = 512;

/** Returns the hash of the entries' archive. Throws if a file cannot be read. */
export async function keyOf(root: string, entries: readonly FolderEntry[]): Promise<string> {
  const sum = createHash("sha256");
  for await (const chunk of packEntries(root, entries)) sum.update(chunk);
  return `sha256:${sum.digest("hex")}`;
}

/** Returns the key of a folder. With a client, the cluster has it afterwards. Throws OrchError. */
export async function sendFolder(
  client: Client | null,
  { path, written }: RelativeMount,
  entries: readonly FolderEntry[],
  progress: Progress,
  use = "only `orch run` updates it",
): Promise<string> {
  const name = written.slice(0, MAX_NAME);
  const unpackable = (error: unknown): never => {
    const hint = `Run this again when nothing writes to it, and ${tmpdir()} has room for a copy.`;
    throw new OrchError(fault("invalid", `Cannot pack ${name}: ${messageOf(error)}`, hint), error);
  };
  const key = await keyOf(path, entries).catch(unpackable);
  if (client === null) return key;
  if ((await findHeld(client, [], [key])).blobs.length > 0) {
    // This keeps the holders from deleting it before the job arrives.
    const about = {
      kind: "folder",
      name,
      key,
      architecture: null,
      createdMs: null,
      origin: "job",
    } as const;
    await sendArtifact(client, about, progress.set, async () => [key]);
    progress.finish(name);
    return key;
  }
  return withTemporaryFolder(async (folder) => {
    const archive = join(folder, "archive");
    await pipeline(packEntries(path, entries), createWriteStream(archive)).catch(unpackable);
    const sent = await sendFile(client, { kind: "folder", name, path: archive }, progress.set);
    const size = bytes(entries.reduce((all, entry) => all + entry.size, 0));
    progress.finish(name, `the cluster has a copy (${size}); ${use}`);
    const closed = entries.find(({ mode }) => (mode & 0o004) === 0);
    if (closed !== undefined)
      progress.note(
        `Warning: not everybody may read ${join(path, closed.path)}, but nodes keep its copy without encryption (Use \`secrets\` for keys and passwords.)`,
      );
    return sent;
  });
}
