import { type ChildProcess, spawn, type SpawnOptions } from "node:child_process";
import { once } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import { buildId, programFile } from "../installation.ts";
import { watchProgress } from "./progress.ts";

/* A daemon is a process that a node starts, and that outlives the node. */

export type Daemon = "agent" | "relay" | "watchdog";
export type Command = readonly [program: string, ...words: string[]];

const BUILD_FLAG = "--build=";
const STALL_MS = 15_000;
const LOOK_MS = 20;

/** The command that runs a daemon of this build. */
export function commandOf(daemon: Daemon, words: readonly string[]): Command {
  // This keeps V8's memory small, because a daemon waits most of the time.
  const memory = `--max-semi-space-size=${daemon === "agent" ? 2 : 1}`;
  return [process.execPath, memory, programFile(daemon), BUILD_FLAG + buildId(), ...words];
}

/** In a daemon: the build for which it was started. Its files may be gone by now. */
export function ownBuild(): string {
  return process.argv.find((word) => word.startsWith(BUILD_FLAG))?.slice(BUILD_FLAG.length) ?? "";
}

/**
 * Starts a program in a session of its own, and returns what `start` returns. On a slow machine
 * that may take minutes. If the program stalls before, it is killed and `start` must then throw.
 */
export async function launch<Result>(
  [program, ...words]: Command,
  options: Pick<SpawnOptions, "env" | "stdio">,
  start: (child: ChildProcess) => Promise<Result>,
): Promise<Result> {
  const child = spawn(program, words, { cwd: "/", detached: true, stdio: "ignore", ...options });
  await once(child, "spawn");
  child.on("error", () => {});
  const unwatch = watchProgress(child.pid ?? 0, STALL_MS, () => child.kill("SIGKILL"));
  try {
    return await start(child);
  } catch (error) {
    if (!child.killed) throw error;
    throw new Error(`process ${child.pid} hung while it started`, { cause: error });
  } finally {
    unwatch();
    child.unref();
  }
}

/** Starts a daemon, and returns the first result of `find`. Throws an Error with the reason. */
export function startDaemon<Found>(
  daemon: Daemon,
  words: readonly string[],
  find: (pid: number) => Promise<Found | null> | Found | null,
): Promise<Found> {
  return launch(commandOf(daemon, words), {}, async (child) => {
    for (;;) {
      const found = await find(child.pid ?? 0);
      if (found !== null) return found;
      const end = child.exitCode ?? child.signalCode;
      if (end !== null) throw new Error(`the ${daemon} ended while it started (${end})`);
      await delay(LOOK_MS);
    }
  });
}
