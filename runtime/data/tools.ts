import type { Stats } from "node:fs";
import { lstat, readFile } from "node:fs/promises";
import type { ZodType } from "zod";
import { mapParallel } from "../../io/parallel.ts";
import type { Outcome } from "../../io/programs.ts";
import { runByShell } from "../../io/shells.ts";
import { codeOf, fault, OrchError, orNull } from "../../lib/errors.ts";
import type { Command } from "../daemon/launch.ts";

/* Programs walk the trees, so that the node's memory does not grow with the number of files. */

const MAX_REASON_CHARACTERS = 500;
const NOT_FOUND_EXIT = 127;
const PARTS_AT_ONCE = 4;

/**
 * Takes a step for several parts at a time, because small ones mostly wait for programs to start.
 * The first failure aborts `stop`, and is thrown when no step is still at work.
 */
export async function eachPart<Part, Result>(
  parts: readonly Part[],
  step: (part: Part) => Promise<Result>,
  stop: AbortController = new AbortController(),
): Promise<Result[]> {
  const results = await mapParallel(parts, PARTS_AT_ONCE, async (part) =>
    stop.signal.aborted
      ? null
      : step(part).then(
          (result) => ({ result }),
          (error: unknown) => stop.abort(error),
        ),
  );
  stop.signal.throwIfAborted();
  return results.flatMap((each) => (each ? [each.result] : []));
}

/** Returns a program's output. Throws the signal's reason, or OrchError for another exit code. */
export async function runTool(
  command: Command,
  signal: AbortSignal,
  goodExits: readonly (number | string)[] = [0],
): Promise<string> {
  return (await outcomeOf(command, signal, goodExits)).stdout;
}

/** Like `runTool`, for a caller that must know which of the good exit codes it was. */
export async function outcomeOf(
  [program, ...words]: Command,
  signal: AbortSignal,
  goodExits: readonly (number | string)[],
): Promise<Pick<Outcome, "stdout" | "end">> {
  signal.throwIfAborted();
  const env = { PATH: process.env["PATH"], LC_ALL: "C" };
  const { stdout, stderr, end } = await runByShell([program, ...words], env, signal);
  signal.throwIfAborted();
  if (goodExits.includes(end)) return { stdout, end };
  const reason = stderr.slice(0, MAX_REASON_CHARACTERS).trim().replaceAll("\n", "; ");
  const message = `Cannot work on the data: ${reason || `${program} ended with ${end}`}`;
  const hint =
    end === NOT_FOUND_EXIT ? `Install ${program} on that node.` : "Check that node's disk.";
  const isFull = /No space left on device|Disk quota exceeded/u.test(stderr);
  throw new OrchError(fault(isFull ? "too-large" : "data-unwritable", message, hint));
}

/** Describes the path itself, also if it is a link. Null if nothing is there. */
export async function statOrNull(path: string): Promise<Stats | null> {
  try {
    return await lstat(path);
  } catch (error) {
    if (codeOf(error) === "ENOENT" || codeOf(error) === "ENOTDIR") return null;
    throw error;
  }
}

/**
 * Null if the file cannot be read. A mirrored file system can hold a call until this process has
 * released it, so no call on the files of a job may block the main thread.
 */
export function textOrNull(path: string): Promise<string | null> {
  return readFile(path, "utf8").catch(() => null);
}

export async function jsonOrNull<T>(path: string, schema: ZodType<T>): Promise<T | null> {
  const text = await textOrNull(path);
  return orNull(() => schema.parse(JSON.parse(text ?? "")));
}

/** Deletes a tree or file, if it exists. It follows no link in the tree. */
export async function removeTree(
  path: string,
  signal: AbortSignal = new AbortController().signal,
): Promise<void> {
  if ((await statOrNull(path)) === null) return;
  await runTool(["rm", "-rf", "--one-file-system", "--", path], signal);
}

/** Writes all changes in the file system of `path` to its disk. */
export async function flush(path: string, signal: AbortSignal): Promise<void> {
  await runTool(["sync", "--file-system", "--", path], signal);
}

/** The space that a tree takes on the disk, or 0 if it is missing. Files may vanish meanwhile. */
export function treeBytes(path: string, signal: AbortSignal): Promise<number> {
  return du("-B1", path, signal);
}

/** What a copy of a tree takes on a disk. Reflinks spare it the bytes, but not the inodes. */
export interface TreeSize {
  readonly bytes: number;
  readonly inodes: number;
}

/** The number of files and folders in a tree, or 0 if it is missing. */
export function treeInodes(path: string, signal: AbortSignal): Promise<number> {
  return du("--inodes", path, signal);
}

async function du(unit: string, path: string, signal: AbortSignal): Promise<number> {
  if ((await statOrNull(path)) === null) return 0;
  return Number.parseInt(await runTool(["du", "-sx", unit, "--", path], signal, [0, 1]), 10) || 0;
}
