import { existsSync } from "node:fs";
import { constants, uptime } from "node:os";
import { text } from "node:stream/consumers";
import type Docker from "dockerode";
import { runProgram } from "../../../io/programs.ts";
import type { ContainerStatus } from "../../engine.ts";
import { CALL_MS, isPodman, statusOf, withTimeout } from "../client.ts";
import { type ContainerEvent, isExit, parseEvent } from "./events.ts";
import { NO_RECORDING, type Recorder, type Recording } from "./recorder.ts";

/**
 * This file finds out whether a container has ended by itself, or was stopped by its engine or
 * machine. The exit code cannot tell: nginx and redis exit with 0 when they are asked to stop.
 */

/** An engine sends the events about an exit at most this long after the exit. */
const LATE_MS = 60_000;
/** How long the engine may take to repeat its recent events, and systemd to tell its state. */
const ASK_MS = 2_000;
/** The exit code that Docker invents for a container that it cannot find when it starts. */
const VANISHED = 255;
const EVENTS_KEPT = 8;

interface Witnessed extends ContainerEvent {
  readonly isShutdown?: boolean;
}

interface Watched {
  /** Null if any signal may be the stop signal. */
  stopSignal: number | null;
  events: readonly Witnessed[];
}

interface InterruptionsParts {
  readonly client: Docker;
  /** Whether the engine runs on this machine. */
  readonly isLocal: boolean;
  readonly recorder: Recorder | null;
}

export class Interruptions {
  readonly #parts: InterruptionsParts;
  /** By the id of the container. */
  readonly #watched = new Map<string, Watched>();
  #recording: Recording = NO_RECORDING;
  #recorded = new Map<string, readonly Witnessed[]>();

  constructor(parts: InterruptionsParts) {
    this.#parts = parts;
  }

  /** Takes the stop signal of a container, as its configuration names it. */
  noteSignal(containerId: string, name: unknown): void {
    this.#of(containerId).stopSignal = signalNumber(typeof name === "string" ? name : "");
  }

  /** Takes an event from the engine's stream. */
  noteEvent(event: ContainerEvent): void {
    const { action, containerId } = event;
    if (action === "destroy" || action === "remove") this.#watched.delete(containerId);
    if (action !== "kill" && !isExit(event)) return;
    const watched = this.#of(containerId);
    watched.events = [...watched.events, event].slice(-EVENTS_KEPT);
  }

  /**
   * Marks the status of an exited container if its run was interrupted. Throws the client's errors
   * if no event about the exit is known, and the engine does not answer.
   */
  async judge(containerId: string, status: ContainerStatus): Promise<ContainerStatus> {
    if (status.state !== "exited") return status;
    return (await this.#wasInterrupted(containerId, status))
      ? { ...status, isInterrupted: true }
      : status;
  }

  /**
   * Like `judge`, but for a row of a list, which has no times. `sinceMs`: when the run began, if
   * that is known. Exit code 0 is a success only if an event confirms it.
   */
  judgeListed(
    containerId: string,
    status: ContainerStatus,
    sinceMs: number | null,
  ): ContainerStatus {
    if (status.state !== "exited") return status;
    const events = this.#known(containerId, { ...status, startedAtMs: sinceMs });
    const isInterrupted = this.#verdict(containerId, events) ?? status.exitCode === 0;
    return isInterrupted ? { ...status, isInterrupted } : status;
  }

  async #wasInterrupted(containerId: string, run: ContainerStatus): Promise<boolean> {
    const known = this.#known(containerId, run);
    const recent = known.some(isExit) ? [] : await this.#recent(containerId);
    const verdict = this.#verdict(containerId, [...known, ...during(run, recent ?? [])]);
    if (verdict !== null) return verdict || this.#endsWithMachine(run);
    // With live restore, or if the engine was killed, a container can finish without its engine.
    const hasOutlived = this.#recording.closedAtMs.some(
      (atMs) => atMs + 1_000 > (run.startedAtMs ?? 0) && atMs <= (run.finishedAtMs ?? 0),
    );
    if (hasOutlived && recent !== null && run.exitCode !== VANISHED) return false;
    // Nobody has seen the end. Running a task twice is better than losing a service.
    return (await this.#engineStartMs()) > (run.startedAtMs ?? Infinity);
  }

  /** Whether the events of a run show an interruption. Null if they do not show its end at all. */
  #verdict(containerId: string, events: readonly Witnessed[]): boolean | null {
    const { stopSignal } = this.#of(containerId);
    const isStop = ({ action, signal }: Witnessed): boolean =>
      action === "kill" && (stopSignal === null || signal === stopSignal);
    if (events.some((event) => isStop(event) || event.isShutdown === true)) return true;
    return events.some(isExit) ? false : null;
  }

  /** Returns the events of a run. The recording is read only if the stream has missed its end. */
  #known(containerId: string, run: ContainerStatus): readonly Witnessed[] {
    const streamed = during(run, this.#of(containerId).events);
    if (streamed.some(isExit)) return streamed;
    const recording = this.#parts.recorder?.read() ?? NO_RECORDING;
    if (recording !== this.#recording) {
      const events = recording.events.flatMap(({ json, isShutdown }) =>
        eventsIn(json).map((event) => Object.assign(event, { isShutdown })),
      );
      this.#recording = recording;
      this.#recorded = Map.groupBy(events, (event) => event.containerId);
    }
    return [...during(run, this.#recorded.get(containerId) ?? []), ...streamed];
  }

  /**
   * Asks for the events that Docker still has in memory. After a crash, it stops the containers
   * that it finds before anybody can connect. Null if it does not answer.
   */
  async #recent(containerId: string): Promise<readonly ContainerEvent[] | null> {
    const { client } = this.#parts;
    if (await isPodman(client)) return [];
    const filters = JSON.stringify({ container: [containerId], event: ["kill", "die"] });
    return withTimeout(ASK_MS, async (abortSignal) => {
      const until = Date.now() / 1_000;
      const stream = await client.getEvents({ since: 1, until, filters, abortSignal });
      return (await text(stream)).split("\n").flatMap(eventsIn);
    }).catch(() => null);
  }

  /** At a shutdown, systemd may signal a container itself, and then the engine sends no `kill`. */
  async #endsWithMachine({ finishedAtMs }: ContainerStatus): Promise<boolean> {
    const isFresh = Date.now() - (finishedAtMs ?? 0) < LATE_MS;
    if (!this.#parts.isLocal || !isFresh || !existsSync("/run/systemd/system")) return false;
    const { stdout } = await runProgram("systemctl", ["is-system-running"], { limitMs: ASK_MS });
    return stdout.trim() === "stopping";
  }

  /** When the engine or its machine last started. Docker makes its default bridge at each start. */
  async #engineStartMs(): Promise<number> {
    const { client, isLocal } = this.#parts;
    const bootMs = isLocal ? Date.now() - uptime() * 1_000 : 0;
    if (await isPodman(client)) return bootMs;
    try {
      const bridge = await withTimeout(CALL_MS, () => client.getNetwork("bridge").inspect());
      return Math.max(bootMs, Date.parse(bridge.Created) || 0);
    } catch (error) {
      if (statusOf(error) === null) throw error;
      return bootMs;
    }
  }

  #of(containerId: string): Watched {
    const watched = this.#watched.get(containerId) ?? { stopSignal: null, events: [] };
    this.#watched.set(containerId, watched);
    return watched;
  }
}

/** Returns the events of one run of a container. */
function during(
  { startedAtMs, finishedAtMs }: ContainerStatus,
  events: readonly Witnessed[],
): readonly Witnessed[] {
  const untilMs = (finishedAtMs ?? Infinity) + LATE_MS;
  return events.filter(
    ({ timeMs }) => timeMs === null || (timeMs >= (startedAtMs ?? 0) && timeMs <= untilMs),
  );
}

/** Returns nothing for a line that is empty, or that a loss of power has damaged. */
function eventsIn(line: string): ContainerEvent[] {
  try {
    const event = parseEvent(line);
    return event === null ? [] : [event];
  } catch {
    return [];
  }
}

/** Reads a signal such as `SIGQUIT`, `quit` or `3`. Null if this system does not know its name. */
function signalNumber(name: string): number | null {
  if (/^\d+$/u.test(name)) return Number(name);
  const full = `SIG${(name || "TERM").toUpperCase().replace(/^SIG/u, "")}`;
  return Object.entries(constants.signals).find(([each]) => each === full)?.[1] ?? null;
}
