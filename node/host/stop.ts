import { existsSync, readdirSync, statSync } from "node:fs";
import { join, resolve } from "node:path";
import { pollUntil } from "../../io/waits.ts";
import { fault, faultOf, OrchError } from "../../lib/errors.ts";
import { requireNode } from "../storage/data-dir.ts";
import { LOCK_FILE } from "../storage/layout.ts";
import { lockDataDir } from "../storage/lock.ts";

/** How long a node may take to end. A manager first transfers its leadership. */
const END_MS = 30_000;
const LOOK_MS = 50;

/**
 * Asks the node of a data folder to end, and waits until the folder is free. Returns its process
 * id, or null if it did not run. SIGUSR2 announces a restart. Throws OrchError.
 */
export async function stopNode(dataDir: string, signal?: "SIGUSR2"): Promise<number | null> {
  requireNode(dataDir);
  return stopProcess(resolve(dataDir), signal);
}

/** Like `stopNode`, but also for a folder that is damaged or does not exist. */
export async function stopProcess(
  path: string,
  signal: NodeJS.Signals = "SIGTERM",
): Promise<number | null> {
  const user = userOf(path);
  if (user === null) return null;
  const { pid } = user;
  if (pid === null || !hasOpen(pid, join(path, LOCK_FILE))) {
    const message = `The node in ${path} runs, but its process cannot be found from here`;
    const hint = "Stop it where you started it, for example in its container or with Ctrl-C.";
    throw new OrchError(fault("data-in-use", message, hint, { dir: path }));
  }
  process.kill(pid, signal);
  if (await hasEnded(path, pid)) return pid;
  const message = `The node in ${path} has not ended after ${END_MS / 1_000} s`;
  const hint = `Read its log, or end it with \`kill -9 ${pid}\`, which loses no data.`;
  throw new OrchError(fault("data-in-use", message, hint, { dir: path, pid }));
}

/** The id of the process that runs the node of a folder; null if none is known to run. */
export function runningPid(path: string): number | null {
  return userOf(path)?.pid ?? null;
}

/** Waits a limited time for the end of the process that uses the folder, if there is one. */
export async function untilFree(path: string): Promise<void> {
  const pid = runningPid(path);
  if (pid !== null) await hasEnded(path, pid);
}

async function hasEnded(path: string, pid: number): Promise<boolean> {
  // Do not try to take the lock, because that disturbs a node that starts or deletes its folder.
  return pollUntil(() => !hasOpen(pid, join(path, LOCK_FILE)), END_MS, LOOK_MS);
}

/** The process that has locked the folder; null if there is none. Its id may be unknown. */
function userOf(path: string): { readonly pid: number | null } | null {
  if (!existsSync(join(path, LOCK_FILE))) return null;
  try {
    lockDataDir(path)();
    return null;
  } catch (error) {
    const { code, details } = faultOf(error);
    if (code !== "data-in-use") throw error;
    return { pid: typeof details["pid"] === "number" ? details["pid"] : null };
  }
}

/** The lock's holder is found by an inode number, which a file on another disk may have too. */
function hasOpen(pid: number, file: string): boolean {
  try {
    const { dev, ino } = statSync(file);
    return readdirSync(`/proc/${pid}/fd`).some((fd) => {
      const open = statSync(`/proc/${pid}/fd/${fd}`, { throwIfNoEntry: false });
      return open?.dev === dev && open.ino === ino;
    });
  } catch {
    return false;
  }
}
