import { type ChildProcess, spawn } from "node:child_process";
import { closeSync, fstatSync, mkdirSync, openSync, readFileSync } from "node:fs";
import { constants } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { fault, OrchError } from "../../lib/errors.ts";

/**
 * How long a node may take until it is ready. It first reads and applies its log, which may be
 * large.
 */
const READY_MS = 60_000;
const LOOK_MS = 100;

/**
 * The message that a background node sends to its parent process, once the node has locked its data
 * folder and serves its socket.
 */
const SERVING = "serving";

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
 * Throws OrchError unreachable if the node runs but is not ready in time.
 */
export async function startDetached(dataDir: string, words: readonly string[]): Promise<number> {
  const folder = resolve(dataDir);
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
  // An answer on the socket is not enough, because it may come from another node that uses the same
  // folder. So also wait for a message from the child.
  const heard: unknown[] = [];
  child.on("message", (said) => heard.push(said));
  const deadline = performance.now() + READY_MS;
  while (!hasEnded(child) && performance.now() < deadline) {
    if (heard.includes(SERVING) && (await isReady(join(folder, "orch.sock")))) {
      process.stdout.write(`orch runs as process ${child.pid ?? 0}; its log: ${logPath}\n`);
      release(child);
      return 0;
    }
    await delay(LOOK_MS);
  }
  const output = readFileSync(logPath).subarray(from).toString("utf8").trimEnd();
  if (hasEnded(child)) return ended(child, output, logPath);
  release(child);
  const end = output.split("\n").slice(-10).join("\n");
  throw new OrchError(
    fault(
      "unreachable",
      `The node is not ready yet. The end of ${logPath}:\n${end}`,
      "It is still starting. Watch its log.",
    ),
  );
}

function hasEnded({ exitCode, signalCode }: ChildProcess): boolean {
  return exitCode !== null || signalCode !== null;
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

async function isReady(socketPath: string): Promise<boolean> {
  // Import this late, because only the process that starts a node in the background needs it.
  const { Client } = await import("undici");
  const client = new Client("http://localhost", { connect: { socketPath } });
  try {
    const { statusCode, body } = await client.request({ path: "/readyz", method: "GET" });
    await body.dump();
    return statusCode === 200;
  } catch {
    return false;
  } finally {
    await client.destroy();
  }
}
