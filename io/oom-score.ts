import { writeFileSync } from "node:fs";
import { orNull } from "../lib/errors.ts";
import { readFileText } from "./files.ts";

/* When memory runs out, Linux kills the process with the highest score. Children inherit it. */

const SCORE_FILE = "/proc/self/oom_score_adj";
/** This puts a node between dockerd (-500) and containerd (-999). */
const ADVANTAGE = 900;
/** At -1000, the kernel could not even kill a node that leaks memory. */
const LOWEST = -999;

/** The score with which this process began. Null unless it has been lowered. */
let inherited: number | null = null;

/** Lowers the score of this process, if it has the right to. Call this once. */
export function protectSelf(): void {
  const score = Number(readFileText(SCORE_FILE) ?? 0);
  const lowered = String(Math.max(score - ADVANTAGE, LOWEST));
  if (score > LOWEST && orNull(() => writeFileSync(SCORE_FILE, lowered)) !== null)
    inherited = score;
}

/** The program and arguments that run a command without this process's protection. */
export function unprotected(program: string, args: readonly string[]): [string, string[]] {
  if (inherited === null) return [program, [...args]];
  const script = `echo ${inherited} >${SCORE_FILE}; exec "$@"`;
  return ["/bin/sh", ["-c", script, "sh", program, ...args]];
}
