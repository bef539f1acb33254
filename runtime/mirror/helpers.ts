import { closeSync, existsSync, openSync, writeFileSync } from "node:fs";
import type { Socket } from "node:net";
import { readFileText } from "../../io/files.ts";
import { pollUntil } from "../../io/waits.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { type Command, launch } from "../daemon/launch.ts";
import { findProcesses, killProcess } from "../daemon/processes.ts";

/*
 * The programs that carry a mirror set's bytes outlive the node. A helper is named by a path, which
 * begins one of its arguments and the names of its pid file and its log.
 */

const START_MS = 30_000;
const POLL_MS = 5;

interface Start {
  /** The helper has started when this file exists. */
  readonly readyFile?: string;
  /** It becomes the helper's standard input and output. */
  readonly socket?: Socket;
}

/** Throws OrchError with the helper's own complaint if it ends before it is ready. */
export async function startHelper(
  name: string,
  command: Command,
  { readyFile, socket }: Start,
): Promise<void> {
  const [log, stream] = [openSync(`${name}.log`, "w", 0o600), socket ?? "ignore"] as const;
  const env = { PATH: process.env["PATH"], LC_ALL: "C" };
  const isReady = (): boolean => readyFile === undefined || existsSync(readyFile);
  try {
    await launch(command, { env, stdio: [stream, stream, log] }, async (child) => {
      writeFileSync(`${name}.pid`, String(child.pid));
      const hasEnded = (): boolean => (child.exitCode ?? child.signalCode) !== null;
      await pollUntil(() => isReady() || hasEnded(), START_MS, POLL_MS);
      if (isReady()) return;
      const message = `${command[0]} did not start: ${complaintOf(name) ?? "it gave no reason"}`;
      throw new OrchError(fault("data-unwritable", message, "Check that node."));
    });
  } finally {
    closeSync(log);
  }
}

/** Returns the first line of the helper's log that matches. */
export function complaintOf(name: string, pattern: RegExp = /./u): string | undefined {
  return (readFileText(`${name}.log`) ?? "").split("\n").find((line) => pattern.test(line));
}

/** Reads a file about the helper in /proc. Null if the helper has ended. */
export function readProcess(name: string, file: "cmdline" | "io"): string | null {
  const folder = `/proc/${readFileText(`${name}.pid`) ?? "none"}`;
  const isHelper = readFileText(`${folder}/cmdline`)?.includes(name) === true;
  return isHelper ? readFileText(`${folder}/${file}`) : null;
}

export function isRunning(name: string): boolean {
  return readProcess(name, "cmdline") !== null;
}

/** Kills all helpers whose names begin so, also one whose start a crash has interrupted. */
export async function killHelpers(prefix: string): Promise<void> {
  const isHelper = ([program = "", ...words]: readonly string[]): boolean =>
    /^(?:qemu-storage-daemon|nbdfuse|nbdkit|socat|sh|env)$/u.test(program) &&
    words.some((word) => word.includes(prefix));
  await Promise.all((await findProcesses(isHelper)).map(({ pid }) => killProcess(pid)));
}
