import { stat } from "node:fs/promises";
import { readFileText } from "../../io/files.ts";
import { runProgram } from "../../io/programs.ts";
import { flush } from "../data/tools.ts";
import { linkOf, type SetFolders } from "./folders.ts";
import { imageOf, writeNote } from "./image.ts";

/*
 * After a switch, the old owner's image equals the one that the new owner mounts, unless a write
 * has come between. The old owner then takes the mirror's checkpoint, and needs only later changes.
 */

/** Any write to the image replaces this time of its last change. */
const EQUAL_AT_S = 1;
/**
 * A frozen file system has no write on its way. The shell thaws it even if the node dies, so no
 * argument may name the folder of the helpers, which `closeMount` kills.
 */
const MARK = `cd "$0" && fsfreeze -f . && { sync ../path/fuse/nbd && touch -md @${EQUAL_AT_S} "$1"; fsfreeze -u .; }`;

/** Puts all that the stopped tasks have written on both disks, and marks the images as equal. */
export async function flushForHandover(folders: SetFolders, signal: AbortSignal): Promise<void> {
  const top = `${folders.run}/files/`;
  await flush(top, signal);
  // Without the mark, the old owner merely gets all blocks.
  await runProgram("sh", ["-c", MARK, top, imageOf(folders)]);
}

/** Call it when the daemon has ended. The new owner records changes under that name. */
export async function takeCheckpoint(folders: SetFolders): Promise<void> {
  const checkpoint = readFileText(`${linkOf(folders)}/checkpoint`);
  const image = checkpoint ? await stat(imageOf(folders)).catch(() => null) : null;
  if (image?.mtimeMs === 1_000 * EQUAL_AT_S) await writeNote(folders, { checkpoint });
}
