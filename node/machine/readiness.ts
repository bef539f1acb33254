import { readFileSync } from "node:fs";
import { get, type IncomingMessage } from "node:http";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";
import { type Fault, fault } from "../../lib/errors.ts";
import { plain } from "../../lib/plain.ts";
import type { LocalView } from "../../contract/local.ts";
import { readSearchNote } from "./search-note.ts";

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
  /** Set if the person already sees the node's log. */
  readonly isLogShown?: boolean;
}

/** `stuck`: it does not serve, and does nothing. `alone`: it serves, but has found no manager. */
export type StartOutcome = "ready" | "ended" | "stuck" | "alone";

/**
 * Waits until a node is ready, for as long as it makes progress. Until it serves its socket, any
 * use of the processor is progress. After that, only applied log entries are. Shows on
 * stderr why the node has no manager.
 */
export async function untilReady(
  node: StartingNode,
  leastPatienceMs: number = PATIENCE_MS,
): Promise<StartOutcome> {
  const beganMs = performance.now();
  let [progress, progressMs, notedMs, patienceMs] = ["", beganMs, beganMs, leastPatienceMs];
  let shown = "";
  while (!node.hasEnded()) {
    const isServing = node.isServing();
    const answer = isServing ? await askNode<LocalView>(node.dataDir, "/readyz", patienceMs) : null;
    if (answer?.ready === true) return "ready";
    const isAlone = answer !== null && typeof answer.manager !== "string";
    const note = isAlone ? readSearchNote(node.dataDir, node.pid) : null;
    if (note?.isHopeless === true) return "alone";
    if (note !== null && note.lines.join() !== shown && node.isLogShown !== true) {
      shown = note.lines.join();
      for (const line of [...note.lines, `Hint: ${note.hint}`, "Still waiting."])
        process.stderr.write(`${plain(line)}\n`);
    }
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

/** The error for a node that runs but is not ready. `goesOn` says what becomes of the node. */
export function notReady(
  outcome: "stuck" | "alone",
  { dataDir, pid }: Pick<StartingNode, "dataDir" | "pid">,
  goesOn: string,
): Fault {
  const note = outcome === "alone" ? readSearchNote(dataDir, pid) : null;
  if (note === null) return fault("unreachable", NOT_READY[outcome], goesOn);
  return fault("unreachable", note.lines.join("\n"), `${note.hint} ${goesOn}`);
}

const NOT_READY: Readonly<Record<"stuck" | "alone", string>> = {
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
// oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- the caller knows which path answers what
export async function askNode<Body>(
  dataDir: string,
  path: string,
  limitMs: number,
): Promise<Partial<Body> | null> {
  try {
    return JSON.parse(await text(await request(dataDir, path, limitMs)));
  } catch {
    return null;
  }
}

/** Sends a GET request to the node of a folder. The limit includes reading the response. */
export function request(dataDir: string, path: string, limitMs: number): Promise<IncomingMessage> {
  const signal = AbortSignal.timeout(Math.ceil(limitMs));
  const options = { socketPath: join(dataDir, "orch.sock"), path, agent: false, signal };
  return new Promise((resolve, reject) => {
    get(options, resolve).on("error", reject);
  });
}
