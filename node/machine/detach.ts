import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, fstatSync, mkdirSync, openSync, readFileSync } from "node:fs";
import { constants } from "node:os";
import { resolve } from "node:path";
import { OrchError } from "../../lib/errors.ts";
import { notReady, untilReady } from "./readiness.ts";

/**
 * The message that a background node sends to its parent process, once the node has locked its data
 * folder and serves its socket.
 */
const SERVING = "serving";
const RESTART_MS = 60_000;

/**
 * Runs in the node. If another process started it in the background, tells that process that the
 * node serves its socket.
 */
export function tellStarter(): void {
  // Ignore errors, because the process that started this node may have ended.
  process.send?.(SERVING, undefined, undefined, () => undefined);
}

/**
 * Starts the node in the background, with its output in `<data-dir>.log`, and waits until it is
 * ready. Then returns exit code 0. If the node ends before that, shows its output on stderr and
 * returns its exit code (1 instead of 0), or 128 plus the signal's number if a signal ended it.
 * Throws OrchError unreachable if the node runs but stops making progress.
 */
export async function startDetached(dataDir: string, words: readonly string[]): Promise<number> {
  const folder = resolve(dataDir);
  const { child, logPath, from } = spawnNode(folder, words);
  // An answer on the socket is not enough, because it may come from another node that uses the same
  // folder. So also wait for a message from the child.
  const heard: unknown[] = [];
  child.on("message", (said) => heard.push(said));
  const outcome = await untilReady({
    pid: child.pid ?? 0,
    dataDir: folder,
    isServing: () => heard.includes(SERVING),
    hasEnded: () => child.exitCode !== null || child.signalCode !== null,
  });
  if (outcome === "ready") {
    process.stdout.write(`orch runs as process ${child.pid ?? 0}; its log: ${logPath}\n`);
    release(child);
    return 0;
  }
  const output = readFileSync(logPath).subarray(from).toString("utf8").trimEnd();
  if (outcome === "ended") return ended(child, output, logPath);
  release(child);
  const goesOn = `The node keeps trying. Its log is ${logPath}.`;
  const reason = notReady(outcome, { dataDir: folder, pid: child.pid ?? 0 }, goesOn);
  if (outcome === "alone") throw new OrchError(reason);
  const end = output.split("\n").slice(-10).join("\n");
  throw new OrchError({ ...reason, message: `${reason.message}. The end of its log:\n${end}` });
}

/**
 * Starts the node of a folder in the background, with its stored settings. Returns whether it has
 * come to serve its socket. Does not wait for a manager.
 */
export async function restartDetached(folder: string): Promise<boolean> {
  const { child } = spawnNode(folder, ["start", "--data-dir", folder]);
  const isServing = await new Promise<boolean>((done) => {
    child.on("message", (said) => done(said === SERVING));
    for (const end of ["exit", "error"]) child.on(end, () => done(false));
    setTimeout(() => done(false), RESTART_MS).unref();
  });
  release(child);
  return isServing;
}

/** `from`: where the output of this process begins in its log. */
function spawnNode(
  folder: string,
  words: readonly string[],
): { child: ChildProcess; logPath: string; from: number } {
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  // The log is not in the folder itself, because a new data folder must be empty.
  const logPath = `${folder}.log`;
  const log = openSync(logPath, "a", 0o600);
  const program = process.argv[1] ?? "";
  const from = fstatSync(log).size;
  const child = spawn(process.execPath, [...process.execArgv, program, ...words], {
    detached: true,
    stdio: ["ignore", log, log, "ipc"],
  });
  closeSync(log);
  return { child, logPath, from };
}

function release(child: ChildProcess): void {
  if (child.connected) child.disconnect();
  child.unref();
}

/**
 * Prints the output of a node that ended before it was ready. Returns the exit code for
 * `startDetached`.
 */
function ended({ exitCode, signalCode }: ChildProcess, output: string, logPath: string): number {
  if (output !== "") process.stderr.write(`${output}\n`);
  if (exitCode !== null && exitCode !== 0) return exitCode;
  if (exitCode === 0) process.stderr.write("Error: The node ended before it was ready\n");
  else process.stderr.write(`Error: The node was ended by ${signalCode}\n`);
  process.stderr.write(`Hint: Its output is in ${logPath}. Start it again.\n`);
  return signalCode === null ? 1 : 128 + constants.signals[signalCode];
}
