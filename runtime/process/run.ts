import { statSync } from "node:fs";
import { join } from "node:path";
import { readFileText } from "../../io/files.ts";
import { type GroupLeader, parseStat } from "./shim.ts";

/**
 * This file reads what a task's shim recorded about the last run. It is separate from files.ts,
 * because the watchdog needs only this part.
 */

export interface RunRecord {
  readonly run: number;
  readonly leader: GroupLeader;
  readonly startedAtMs: number;
}

/** Returns the last run that was started, or null if there was none. */
export function readRun(folder: string): RunRecord | null {
  const path = join(folder, "run");
  const [run, pid, boot, stat, end] = (readFileText(path) ?? "").split("\n");
  if (end !== "end" || run === undefined || boot === undefined || stat === undefined) return null;
  const leader: GroupLeader = {
    pid: Number(pid),
    boot: boot === "-" ? null : boot,
    startTicks: parseStat(stat)?.startTicks ?? null,
  };
  return { run: Number(run), leader, startedAtMs: changedAtMs(path) };
}

export function changedAtMs(path: string): number {
  return Math.floor(statSync(path).mtimeMs);
}
