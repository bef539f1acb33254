import { readFileSync } from "node:fs";
import { get, type IncomingMessage } from "node:http";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";

/** How long a node may make no progress. A slow machine gets as long as its start has taken. */
const PATIENCE_MS = 60_000;
const LOOK_MS = 100;
const NOTE_MS = 30_000;

/** A node that another process has started. */
export interface StartingNode {
  readonly pid: number;
  readonly dataDir: string;
  /** Whether this very process has said that it serves the folder's socket. */
  readonly isServing: () => boolean;
  readonly hasEnded: () => boolean;
}

/** `stuck`: it does not serve, and does nothing. `alone`: it serves, but has found no manager. */
export type StartOutcome = "ready" | "ended" | "stuck" | "alone";

/**
 * Waits until a node is ready, for as long as it makes progress. Until it serves its socket, any
 * use of the processor is progress. After that, only applied log entries are.
 */
export async function untilReady(
  node: StartingNode,
  leastPatienceMs: number = PATIENCE_MS,
): Promise<StartOutcome> {
  const beganMs = performance.now();
  let [progress, progressMs, notedMs, patienceMs] = ["", beganMs, beganMs, leastPatienceMs];
  while (!node.hasEnded()) {
    const isServing = node.isServing();
    const said = isServing ? await askNode(node.dataDir, "/readyz", patienceMs) : null;
    const answer: { ready?: unknown; appliedIndex?: number } | null =
      typeof said === "object" ? said : null;
    if (answer?.ready === true) return "ready";
    const nowMs = performance.now();
    if (!isServing) patienceMs = Math.max(leastPatienceMs, progressMs - beganMs);
    const seen = isServing ? `applied ${answer?.appliedIndex}` : processorTime(node.pid);
    if (seen !== progress) [progress, progressMs] = [seen, nowMs];
    if (nowMs - progressMs > patienceMs) return answer === null ? "stuck" : "alone";
    if (nowMs - notedMs > NOTE_MS && process.stderr.isTTY) {
      notedMs = nowMs;
      const doing = isServing ? "waiting for its cluster" : "starting";
      process.stderr.write(
        `The node is still ${doing} (${Math.round((nowMs - beganMs) / 1_000)} s)\n`,
      );
    }
    // Frequent questions would take the processor from the node of a slow machine.
    await delay(Math.min(10 * LOOK_MS, Math.max(LOOK_MS, (nowMs - beganMs) / 50)));
  }
  return "ended";
}

/** What to tell the person about a node that runs but is not ready. */
export const NOT_READY: Readonly<Record<"stuck" | "alone", string>> = {
  stuck: "The node is not ready yet, and its start makes no progress",
  alone: "The node is not ready yet, because it has not found a manager of its cluster",
};

/** The user and system time of a process, as a text. Empty if they cannot be read. */
function processorTime(pid: number): string {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, "latin1");
    return stat.slice(stat.lastIndexOf(")")).split(" ").slice(12, 14).join(" ");
  } catch {
    return "";
  }
}

/** Asks the node of a folder. Returns the answer whatever its status; null if there is none. */
export async function askNode(dataDir: string, path: string, limitMs: number): Promise<unknown> {
  const signal = AbortSignal.timeout(Math.ceil(limitMs));
  const request = { socketPath: join(dataDir, "orch.sock"), path, agent: false, signal };
  try {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      get(request, resolve).on("error", reject);
    });
    return JSON.parse(await text(response));
  } catch {
    return null;
  }
}
