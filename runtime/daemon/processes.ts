import { readdir, readFile } from "node:fs/promises";
import { sendSignal } from "../../io/signals.ts";
import { pollUntil } from "../../io/waits.ts";

const END_MS = 30_000;
const LOOK_MS = 10;

export interface FoundProcess {
  readonly pid: number;
  /** Its program and arguments. */
  readonly words: readonly string[];
}

/** Finds processes by their arguments. A pid file could be stale. */
export async function findProcesses(
  isWanted: (words: readonly string[]) => boolean,
): Promise<readonly FoundProcess[]> {
  const found: FoundProcess[] = [];
  const pids = (await readdir("/proc").catch(() => [])).filter((name) => /^\d+$/.test(name));
  const look = async (pid: string): Promise<void> => {
    const words = (await readProc(pid, "cmdline")).split("\0").slice(0, -1);
    if (isWanted(words)) found.push({ pid: Number(pid), words });
  };
  while (pids.length > 0) await Promise.all(pids.splice(0, 64).map(look));
  return found;
}

/** Kills a process, and waits until its ports are free. */
export async function killProcess(pid: number): Promise<void> {
  if (!sendSignal(pid, "SIGKILL")) return;
  // A zombie with one thread counts as ended, because its sockets are closed by then.
  const hasEnded = async (): Promise<boolean> =>
    /^$|State:\tZ.*Threads:\t1\n/s.test(await readProc(pid, "status"));
  if (!(await pollUntil(hasEnded, END_MS, LOOK_MS))) throw new Error(`process ${pid} does not end`);
}

function readProc(pid: number | string, file: string): Promise<string> {
  return readFile(`/proc/${pid}/${file}`, "utf8").catch(() => "");
}
