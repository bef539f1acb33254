import { randomUUID } from "node:crypto";
import { readdirSync } from "node:fs";
import { mkdir, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { readFileText, replaceFile } from "../../../io/files.ts";
import { orNull } from "../../../lib/errors.ts";
import type { EngineAddress } from "../../docker/address.ts";
import { bootId } from "../../local/boot-id.ts";
import { engineOf } from "../engine.ts";
import { PAUSE_NOTES } from "../../docker/status/own-pauses.ts";

/* A note names the containers that orch may have paused. It resumes no others. */

interface Note {
  readonly boot: string;
  readonly docker: EngineAddress | null;
  readonly ids: readonly string[];
}

const RETRY_MS = 500;

/** Returns the path for a note in the node's runtime folder. */
export function newNote(folder: string): string {
  return join(folder, PAUSE_NOTES, randomUUID());
}

export async function writeNote(path: string, note: Omit<Note, "boot">): Promise<void> {
  await mkdir(dirname(path), { recursive: true, mode: 0o700 });
  // No pause outlasts a loss of power.
  await replaceFile(path, JSON.stringify({ ...note, boot: bootId() }), { sync: "nothing" });
}

/** Resumes the containers of a note, and deletes it. Tries as long as the note exists. */
export async function resumeNoted(path: string): Promise<void> {
  const resumed = new Set<string>();
  for (;;) {
    const note: Note | null = orNull(() => JSON.parse(readFileText(path) ?? ""));
    if (note?.boot !== bootId()) break;
    const resume = async (id: string): Promise<void> => {
      await (await engineOf({ docker: () => note.docker })).resume(id);
      resumed.add(id);
    };
    await Promise.allSettled(note.ids.filter((id) => !resumed.has(id)).map(resume));
    if (note.ids.every((id) => resumed.has(id))) break;
    await delay(RETRY_MS);
  }
  await rm(path).catch(() => undefined);
}

/** Resumes what an earlier process of the node has left paused. Never rejects. */
export async function resumeLeftPaused(folder: string): Promise<void> {
  const names = orNull(() => readdirSync(join(folder, PAUSE_NOTES))) ?? [];
  await Promise.all(names.map((name) => resumeNoted(join(folder, PAUSE_NOTES, name))));
}
