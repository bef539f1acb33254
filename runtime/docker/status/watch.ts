import type Docker from "dockerode";
import { pause } from "../../../io/waits.ts";
import { backoffMs } from "../../../lib/backoff.ts";
import { exitMessage } from "../../exit-message.ts";
import { withTimeout, CALL_MS } from "../client.ts";
import type { Owner } from "../../owner.ts";
import type { EngineSettings } from "../engine-settings.ts";
import { isExit, parseEvent } from "./events.ts";
import type { Interruptions } from "./interruptions.ts";
import { ownLabels } from "../spec.ts";
import { asGone, asStarted, bareStatus } from "./last-statuses.ts";
import type { Survey } from "./survey.ts";

/** The wait before reconnecting to the event stream. It doubles with each failure. */
const RECONNECT_MS = { first: 100, most: 5_000 } as const;

interface Listeners {
  readonly survey: Survey;
  readonly interruptions: Interruptions;
}

type Watchers = Listeners & { readonly settings: Pick<EngineSettings, "noteStream"> };

/**
 * Reports every start, end and removal of the owner's containers until the signal aborts. After
 * each reconnect, it lists the containers to find changes that it has missed.
 */
export async function watchContainers(
  client: Docker,
  owner: Owner,
  { survey, interruptions, settings }: Watchers,
  signal: AbortSignal,
): Promise<void> {
  void survey.repeat(signal);
  let waitMs: number = RECONNECT_MS.first;
  const connected = (stream: NodeJS.ReadableStream): Promise<void> => {
    settings.noteStream(true);
    // The loop below may be busy with an event for a while.
    stream.once("close", () => settings.noteStream(false));
    return survey.look();
  };
  while (!signal.aborted) {
    try {
      for await (const line of eventLines(client, owner, signal, connected)) {
        waitMs = RECONNECT_MS.first;
        await handleEvent(line, { survey, interruptions });
      }
    } catch {
      // The engine does not answer. Try again without reporting it, because users already see it
      // when steps fail.
    }
    await pause(waitMs, signal, { ref: false });
    waitMs = backoffMs(waitMs, 1, RECONNECT_MS.most);
  }
}

/** Yields the engine's new events, each as JSON text. Calls `connected` before the first event. */
async function* eventLines(
  client: Docker,
  owner: Owner,
  signal: AbortSignal,
  connected: (stream: NodeJS.ReadableStream) => Promise<void>,
): AsyncGenerator<string, void, undefined> {
  const stop = new AbortController();
  const abort = (): void => stop.abort();
  signal.addEventListener("abort", abort);
  try {
    const filters = JSON.stringify({ type: ["container"], label: ownLabels(owner, null) });
    const stream = await withTimeout(CALL_MS, () =>
      client.getEvents({ filters, abortSignal: stop.signal }),
    );
    await connected(stream);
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

async function handleEvent(line: string, { survey, interruptions }: Listeners): Promise<void> {
  const event = parseEvent(line);
  if (event === null) return;
  interruptions.noteEvent(event);
  const { action, containerId, task, exitCode, timeMs } = event;
  // The event is late, and the task already has another container.
  if ((survey.ids.get(task) ?? containerId) !== containerId) return;
  const last = survey.statuses.get(task);
  if (action === "destroy" || action === "remove") {
    if (last !== undefined) survey.report(asGone(last));
    return;
  }
  if (action === "pause" || action === "unpause") survey.pauses.set(task, action);
  if (action === "start" || action.startsWith("health_status")) survey.pauses.delete(task);
  if (action.startsWith("health_status")) return survey.refresh(containerId, task);
  if (event.execId !== undefined) return survey.commandEnded(task, event.execId, exitCode === 0);
  if (action !== "start" && !isExit(event)) return;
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
    // The container was restarted or removed after the last known run, or the engine is stopping
    // and takes no more calls. So only the event itself describes this exit.
    const exited = {
      ...bareStatus(task, "exited"),
      exitCode,
      message: exitMessage(exitCode),
      startedAtMs: last.startedAtMs,
      finishedAtMs: timeMs,
    };
    survey.report(await interruptions.judge(containerId, exited));
  }
}
