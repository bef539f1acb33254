import { setTimeout as delay } from "node:timers/promises";
import { z } from "zod";
import type Docker from "dockerode";
import type { TaskId } from "../../state/ids.ts";
import { taskId } from "../../state/ids.ts";
import { exitMessage } from "../exit-message.ts";
import { withTimeout, CALL_MS } from "./client.ts";
import type { Owner } from "../owner.ts";
import { exitCodeOf, ownLabels, TASK_LABEL } from "./spec.ts";
import { asGone, asStarted, bareStatus } from "./last-statuses.ts";
import type { Survey } from "./survey.ts";

/** The wait before reconnecting to the event stream. It doubles with each failure. */
const RECONNECT_MS = { first: 100, most: 5_000 } as const;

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

/**
 * Reports every start, end and removal of the owner's containers until the signal aborts. After
 * each reconnect, it lists the containers to find changes that it has missed.
 */
export async function watchContainers(
  client: Docker,
  owner: Owner,
  survey: Survey,
  signal: AbortSignal,
): Promise<void> {
  void survey.repeat(signal);
  let waitMs: number = RECONNECT_MS.first;
  while (!signal.aborted) {
    try {
      for await (const line of eventLines(client, owner, signal, () => survey.look())) {
        waitMs = RECONNECT_MS.first;
        await handleEvent(line, survey);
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

async function handleEvent(line: string, survey: Survey): Promise<void> {
  const event = parseEvent(line);
  if (event === null) return;
  const { action, containerId, task, exitCode, timeMs } = event;
  // The event is late, and the task already has another container.
  if ((survey.ids.get(task) ?? containerId) !== containerId) return;
  const last = survey.statuses.get(task);
  if (action === "destroy" || action === "remove") {
    if (last !== undefined) survey.report(asGone(last));
    return;
  }
  if (action.startsWith("health_status")) return survey.refresh(containerId, task);
  if (!["start", "die", "died"].includes(action)) return;
  const inspection = await survey.inspect(containerId, task);
  // The container was reported as gone in the meantime, and this event must not bring it back.
  if (last !== undefined && survey.statuses.get(task) === undefined) return;
  // Podman answers with an error while it removes the container.
  const status = inspection === "failed" ? null : inspection;
  if (action === "start") {
    // Report the start even if the run has already ended. The next event reports the end.
    if (status !== null) survey.report(asStarted(status));
  } else if (status?.state === "exited") {
    survey.report(status);
  } else if (last !== undefined && status?.startedAtMs !== last.startedAtMs) {
    // The container was restarted or removed after the last known run, so only the event itself
    // describes this exit.
    survey.report({
      ...bareStatus(task, "exited"),
      exitCode,
      message: exitMessage(exitCode),
      startedAtMs: last.startedAtMs,
      finishedAtMs: timeMs,
    });
  }
}
