import { join } from "node:path";

/** The programs that orch consists of, with their source files. */
export const PROGRAMS = {
  cli: "cli/main.ts",
  node: "node/main.ts",
  agent: "node/overlay/agent/main.ts",
  relay: "node/socket-relay/main.ts",
  watchdog: "runtime/lease-watchdog/main.ts",
} as const;

export type Program = keyof typeof PROGRAMS;

/** The file that Node.js runs for a program of this installation. */
export function programFile(program: Program): string {
  return join(import.meta.dirname, "..", PROGRAMS[program]);
}

/** The command `orch` of this installation, as an absolute path. */
export function launcherFile(): string {
  return join(import.meta.dirname, "../bin/orch");
}

/** A short text that differs between builds of orch, and is the same for all programs of one. */
export function buildId(): string {
  return "checkout";
}
