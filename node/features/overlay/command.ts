import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { messageOf } from "../../../lib/errors.ts";

const LIMIT_MS = 30_000;

/** The folders in which programs are looked for. A service manager may leave out those for root. */
export const PROGRAM_PATH = `${process.env["PATH"] ?? "/usr/bin:/bin"}:/usr/sbin:/sbin`;

/**
 * Node.js gives a child a socket as its input. nft 1.0.9 refuses that, and no program can open it
 * as /dev/stdin. So a shell puts a true pipe in between. A file would fail on a full disk.
 */
const THROUGH_PIPE = ["-c", 'cat | "$@"', "sh"];

/**
 * Runs a program such as `nft`, and returns its output. No shell interprets the words. If the
 * program fails, throws an Error with its own message.
 */
export async function run(
  program: string,
  words: readonly string[],
  input?: string,
): Promise<string> {
  const options = { env: { PATH: PROGRAM_PATH, LC_ALL: "C" }, detached: true };
  let limit: NodeJS.Timeout | undefined;
  try {
    const child =
      input === undefined
        ? spawn(program, words, options)
        : spawn("/bin/sh", [...THROUGH_PIPE, program, ...words], options);
    await once(child, "spawn");
    limit = setTimeout(() => killGroup(child), LIMIT_MS);
    // A program that ends without reading its input says why through its exit code.
    child.stdin.on("error", () => {}).end(input);
    const ended = once(child, "close");
    const [output, complaint] = await Promise.all([text(child.stdout), text(child.stderr), ended]);
    if (child.exitCode === 0) return output;
    throw new Error(complaint.trim() || `it ended with ${child.exitCode ?? child.signalCode}`);
  } catch (error) {
    const reason = messageOf(error).replaceAll(/\s+/g, " ").slice(0, 400);
    throw new Error(`${program} failed: ${reason}`, { cause: error });
  } finally {
    clearTimeout(limit);
  }
}

function killGroup({ pid }: ChildProcess): void {
  try {
    if (pid !== undefined) process.kill(-pid, "SIGKILL");
  } catch {
    // The program has just ended.
  }
}

export function hasProgram(program: string): boolean {
  return PROGRAM_PATH.split(":").some((folder) => existsSync(join(folder, program)));
}
