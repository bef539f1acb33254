import { setTimeout as delay } from "node:timers/promises";
import { z } from "zod";
import type Docker from "dockerode";
import type { TaskId } from "../../state/ids.ts";
import { taskId } from "../../state/ids.ts";
import type { ContainerStatus } from "../engine.ts";
import { exitMessage } from "../exit-message.ts";
import { withTimeout, CALL_MS, statusOf } from "./client.ts";
import type { Owner } from "../owner.ts";
import { exitCodeOf, ownLabels, TASK_LABEL } from "./spec.ts";

/** The wait before reconnecting to the event stream. It doubles with each failure. */
const RECONNECT_MS = { first: 100, most: 5_000 } as const;
/**
 * How often all containers are listed. The engine drops events if the listener is too slow, and the
 * list then shows what has changed.
 */
const RELIST_MS = 60_000;

/**
 * How many runs of each container are remembered. Events and lists are never so late that they
 * describe an older run.
 */
const RUNS_KEPT = 20;

const eventSchema = z.object({
  Action: z.string(),
  time: z.unknown().optional(),
  Actor: z.object({ ID: z.string(), Attributes: z.record(z.string(), z.unknown()) }),
});

/** An event of the engine that is about the container of a task. */
interface ContainerEvent {
  readonly action: string;
  readonly containerId: string;
  readonly task: TaskId;
  /** Null if the event has no valid exit code. Most events have none. */
  readonly exitCode: number | null;
  /** Null if the event has no valid time. */
  readonly timeMs: number | null;
}

/** Parses an event of the engine. Returns null if it is not about the container of a task. */
export function parseEvent(line: string): ContainerEvent | null {
  const parsed = eventSchema.safeParse(JSON.parse(line));
  if (!parsed.success) return null;
  const { Action: action, Actor: actor, time } = parsed.data;
  const task = actor.Attributes[TASK_LABEL];
  if (typeof task !== "string" || task === "") return null;
  const timeMs = typeof time === "number" ? Math.round(time * 1000) : NaN;
  return {
    action,
    containerId: actor.ID,
    task: taskId(task),
    exitCode: exitCodeOf(actor.Attributes["exitCode"]),
    timeMs: Number.isSafeInteger(timeMs) ? timeMs : null,
  };
}

/** The methods with which the watcher looks up containers. The driver provides them. */
export interface ContainerLookup {
  /** Returns null if the container does not exist. */
  inspect(containerId: string, task: TaskId): Promise<ContainerStatus | null>;
  find(task: TaskId): Promise<ContainerStatus | null>;
  all(): Promise<ContainerStatus[]>;
}

/**
 * Remembers the last status of each task, so that no change is reported twice. For example, an
 * event and a list may both show the same exit. Statuses with the same start time belong to the
 * same run of the container.
 */
export class LastStatuses {
  readonly #last = new Map<TaskId, ContainerStatus>();
  /** The start times of the runs before the last one. */
  readonly #earlier = new Map<TaskId, (number | null)[]>();

  /** Remembers a status. Returns whether it is newer than the last one. */
  update(status: ContainerStatus): boolean {
    const { task, startedAtMs } = status;
    const last = this.#last.get(task);
    if (status.state === "gone") {
      this.#last.delete(task);
      this.#earlier.delete(task);
      return last !== undefined;
    }
    const earlier = this.#earlier.get(task) ?? [];
    if (last?.startedAtMs === startedAtMs) {
      // A run never returns to `starting`, so such a status is late.
      const isSame =
        last.state === status.state &&
        (last.health === status.health || (last.health !== null && status.health === "starting"));
      if (isSame || last.state === "exited") return false;
    } else if (last !== undefined) {
      // The times of two runs are not compared, because the engine's clock may have been set back.
      if (startedAtMs === null || earlier.includes(startedAtMs)) return false;
      this.#earlier.set(task, [...earlier, last.startedAtMs].slice(-RUNS_KEPT));
    }
    this.#last.set(task, status);
    return true;
  }

  get(task: TaskId): ContainerStatus | undefined {
    return this.#last.get(task);
  }

  all(): ContainerStatus[] {
    return [...this.#last.values()];
  }
}

/**
 * Reports every start, end and removal of the owner's containers until the signal aborts. After
 * each reconnect, and every RELIST_MS, it lists all containers to find changes that it has missed.
 */
export async function watchContainers(
  client: Docker,
  owner: Owner,
  lookup: ContainerLookup,
  lastStatuses: LastStatuses,
  onStatus: (status: ContainerStatus) => void,
  signal: AbortSignal,
): Promise<void> {
  const report = (status: ContainerStatus): void => {
    if (!signal.aborted && lastStatuses.update(status) && status.state !== "created")
      onStatus(status);
  };
  void relistOften(() => relistAll(lookup, lastStatuses, report), signal);
  let waitMs: number = RECONNECT_MS.first;
  while (!signal.aborted) {
    try {
      for await (const line of eventLines(client, owner, signal, () =>
        relistAll(lookup, lastStatuses, report),
      )) {
        waitMs = RECONNECT_MS.first;
        await handleEvent(line, lookup, lastStatuses, report);
      }
    } catch {
      // The engine does not answer. Try again without reporting it, because users already see it
      // when steps fail.
    }
    await delay(waitMs, undefined, { signal, ref: false }).catch(() => undefined);
    waitMs = Math.min(waitMs * 2, RECONNECT_MS.most);
  }
}

/** Yields the engine's new events, each as JSON text. Calls `connected` before the first event. */
async function* eventLines(
  client: Docker,
  owner: Owner,
  signal: AbortSignal,
  connected: () => Promise<void>,
): AsyncGenerator<string, void, undefined> {
  const stop = new AbortController();
  const abort = (): void => stop.abort();
  signal.addEventListener("abort", abort);
  try {
    const filters = JSON.stringify({ type: ["container"], label: ownLabels(owner, null) });
    const stream = await withTimeout(CALL_MS, () =>
      client.getEvents({ filters, abortSignal: stop.signal }),
    );
    await connected();
    let rest = "";
    for await (const chunk of stream) {
      const lines = (rest + chunk.toString()).split("\n");
      rest = lines.pop() ?? "";
      yield* lines.filter((line) => line.trim() !== "");
    }
  } finally {
    signal.removeEventListener("abort", abort);
    stop.abort();
  }
}

/** Lists again only when the last list is complete, because a busy engine may take minutes. */
async function relistOften(relist: () => Promise<void>, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    await delay(RELIST_MS, undefined, { signal, ref: false }).catch(() => undefined);
    if (!signal.aborted) await relist().catch(() => undefined);
  }
}

async function relistAll(
  lookup: ContainerLookup,
  lastStatuses: LastStatuses,
  report: (status: ContainerStatus) => void,
): Promise<void> {
  const before = lastStatuses.all();
  const present = await lookup.all();
  for (const status of present) report(status);
  const tasks = new Set(present.map((status) => status.task));
  for (const status of before) {
    // Ask again, because the container may have been created after the list was made.
    if (!tasks.has(status.task) && (await lookup.find(status.task)) === null)
      report(asGone(status));
  }
}

async function handleEvent(
  line: string,
  lookup: ContainerLookup,
  lastStatuses: LastStatuses,
  report: (status: ContainerStatus) => void,
): Promise<void> {
  const event = parseEvent(line);
  if (event === null) return;
  const { action, containerId, task, exitCode, timeMs } = event;
  const last = lastStatuses.get(task);
  if (action === "destroy" || action === "remove") {
    const nothing = { task, exitCode: null, health: null, startedAtMs: null, finishedAtMs: null };
    report(last === undefined ? { ...nothing, message: "", state: "gone" } : asGone(last));
  } else if (action.startsWith("health_status")) {
    const status = await lookup.inspect(containerId, task);
    if (status?.state === "running") report(status);
  } else if (action === "start") {
    const status = await lookup.inspect(containerId, task);
    // Report the start even if the run has already ended. The next event reports the end.
    if (status !== null)
      report({ ...status, state: "running", exitCode: null, message: "", finishedAtMs: null });
  } else if (action === "die" || action === "died") {
    const status = await lookup.inspect(containerId, task).catch((error: unknown) => {
      // Podman answers with an error while it removes the container.
      if (statusOf(error) === null) throw error;
      return null;
    });
    if (status?.state === "exited") return report(status);
    // The container was restarted or removed after this event, so only the event itself describes
    // this exit.
    const startedAtMs = last?.startedAtMs ?? null;
    report({
      task,
      state: "exited",
      exitCode,
      message: exitMessage(exitCode),
      health: null,
      startedAtMs,
      finishedAtMs: timeMs,
    });
  }
}

function asGone(status: ContainerStatus): ContainerStatus {
  return { ...status, state: "gone", exitCode: null, message: "" };
}
