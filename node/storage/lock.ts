import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { fault, OrchError } from "../../lib/errors.ts";
import { unwritable } from "./errors.ts";
import { LOCK_FILE } from "./layout.ts";

/*
 * The lock is a POSIX record lock, for three reasons. The kernel frees it however the process ends.
 * It also works between containers that share the folder, which an abstract socket does not. And
 * taking it is one atomic step. If the lock were a file with a process id, two processes could take
 * it over from a dead process at the same time. Node.js has no function for such a lock, but its
 * SQLite has one: BEGIN IMMEDIATE takes the lock, and nothing is ever written to that database. The
 * lock is also lost if the process closes any other descriptor of the file, so no other code may
 * open `lock`.
 */

/**
 * The locks that this process holds. Without a reference in this set, the garbage collector would
 * close their databases, which frees the locks.
 */
const held = new Set<DatabaseSync>();

/**
 * Locks a data folder, whatever is missing or damaged in it. Returns a function that unlocks it.
 * Throws OrchError data-in-use or data-unwritable.
 */
export function lockDataDir(path: string): () => void {
  const lock = takeLock(path);
  held.add(lock);
  return () => {
    if (held.delete(lock)) lock.close();
  };
}

function takeLock(path: string): DatabaseSync {
  const file = join(path, LOCK_FILE);
  let lock: DatabaseSync | null = null;
  try {
    lock = new DatabaseSync(file);
    // The journal stays in memory, because only the lock of this database is needed.
    lock.exec("PRAGMA journal_mode = MEMORY; BEGIN IMMEDIATE");
    return lock;
  } catch (error) {
    lock?.close();
    if (!(error instanceof Error) || !error.message.includes("locked"))
      throw unwritable(path, "cannot take its lock", error);
    const pid = holderOf(file);
    const who = pid === null ? "another process" : `process ${pid}`;
    throw new OrchError(
      fault(
        "data-in-use",
        `The data folder ${path} is in use by ${who}`,
        "Stop that node, or give this node a data folder of its own with --data-dir.",
        { dir: path, pid },
      ),
      error,
    );
  }
}

/** The id of the process that has locked the file; null if it cannot be found. */
function holderOf(file: string): number | null {
  try {
    const inode = statSync(file).ino;
    for (const line of readFileSync("/proc/locks", "utf8").split("\n")) {
      const [, kind, , , pid, place] = line.split(/\s+/u);
      if (kind === "POSIX" && place?.endsWith(`:${inode}`) === true && Number(pid) > 0)
        return Number(pid);
    }
  } catch {
    // Ignore the error. Some kernels have no /proc/locks, and the pid only makes the message
    // clearer.
  }
  return null;
}
