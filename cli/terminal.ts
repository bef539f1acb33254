import { spawnSync, type StdioOptions } from "node:child_process";
import type { TerminalSize } from "../lib/channel.ts";

/** The default size if the terminal reports none, as in `docker exec -t` without a terminal. */
const DEFAULT_SIZE: TerminalSize = { columns: 80, rows: 24 };

/** Whether the user types into a terminal and sees the output there. */
export function isInteractive(): boolean {
  return process.stdin.isTTY && process.stdout.isTTY;
}

export function terminalSize(): TerminalSize {
  const { columns, rows } = process.stdout;
  return columns > 0 && rows > 0 ? { columns, rows } : DEFAULT_SIZE;
}

/**
 * Makes the terminal pass on every key, also Ctrl-C, and show all output unchanged. Returns a
 * function that undoes this. It is also undone when the process exits for any other reason.
 */
export function passThrough(): () => void {
  if (!process.stdin.isTTY) return () => undefined;
  if (process.platform === "win32") {
    process.stdin.setRawMode(true);
    return () => void process.stdin.setRawMode(false);
  }
  const before = stty("-g").trim();
  const restore = (): void => {
    process.off("exit", restore);
    stty(before);
  };
  process.on("exit", restore);
  // The raw mode of Node.js still changes line ends, which breaks the display of editors.
  stty("raw", "-echo");
  return restore;
}

function stty(...words: readonly string[]): string {
  const stdio: StdioOptions = ["inherit", "pipe", "ignore"];
  return spawnSync("stty", words, { stdio, encoding: "utf8" }).stdout ?? "";
}
