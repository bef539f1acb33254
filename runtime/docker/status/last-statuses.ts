import type { Millis } from "../../../lib/millis.ts";
import type { TaskId } from "../../../state/ids.ts";
import type { ContainerStatus } from "../../engine.ts";

/**
 * This file decides what to believe when an engine's events, lists and inspections disagree or
 * fail. It does no I/O, so the simulator uses it too.
 */

/** How often the engine's list is compared with the last statuses, because events may be lost. */
export const SURVEY_MS = 4_000;

/**
 * How many runs of each container are remembered. Events and lists are never so late that they
 * describe an older run.
 */
const RUNS_KEPT = 20;

/** For how many tasks without a container the runs are remembered. */
const REMOVED_KEPT = 1_000;

/** The answer to a question about one container. Null means that it does not exist. */
export type Inspection = ContainerStatus | null | "failed";

/** A container that must be inspected, because the engine's list says something new about it. */
export interface Doubt {
  readonly task: TaskId;
  /** Its last status from before the list was asked for. */
  readonly before: ContainerStatus | undefined;
  /** What the list says. A list has no times. */
  readonly listed: ContainerStatus | undefined;
}

/** Compares a list with the statuses that were known before the list was asked for. */
export function doubtsOf(
  known: ReadonlyMap<TaskId, ContainerStatus>,
  list: readonly ContainerStatus[],
): Doubt[] {
  const byTask = new Map(list.map((status) => [status.task, status]));
  return [...new Set([...known.keys(), ...byTask.keys()])]
    .map((task) => ({ task, before: known.get(task), listed: byTask.get(task) }))
    .filter(({ before, listed }) => {
      if (before === undefined || listed === undefined) return true;
      if (before.state !== listed.state) return true;
      // Some engines leave the health out of their lists.
      return listed.health === null
        ? before.health === "starting"
        : listed.health !== before.health;
    });
}

/** The output of a check may differ each time, and is no news. */
function hasSameHealth(a: ContainerStatus, b: ContainerStatus): boolean {
  return a.health === b.health && (a.failedCheck === undefined) === (b.failedCheck === undefined);
}

/** Returns a status without any details. */
export function bareStatus(task: TaskId, state: ContainerStatus["state"]): ContainerStatus {
  return {
    task,
    state,
    exitCode: null,
    message: "",
    health: null,
    startedAtMs: null,
    finishedAtMs: null,
  };
}

export function asGone({ isInterrupted: _dropped, ...status }: ContainerStatus): ContainerStatus {
  return { ...status, state: "gone", exitCode: null, message: "" };
}

/** Returns the start of a run, which may have ended since. */
export function asStarted(status: ContainerStatus): ContainerStatus {
  if (status.state === "running") return status;
  return { ...asGone(status), state: "running", finishedAtMs: null };
}

/**
 * Remembers the last status of each task, so that no change is reported twice. For example, an
 * event and a list may both show the same exit. Statuses with the same start time belong to the
 * same run of the container.
 */
export class LastStatuses {
  readonly #last = new Map<TaskId, ContainerStatus>();
  /**
   * The start times of the runs before the last one. They outlast their container, because an
   * engine that is restored from a backup shows it again, and the worker ignores an ended run.
   */
  readonly #earlier = new Map<TaskId, (number | null)[]>();
  /** The tasks whose container is gone, oldest first. */
  readonly #removed = new Set<TaskId>();

  /** Remembers a status. Returns whether it is newer than the last one. */
  update(status: ContainerStatus): boolean {
    const { task, startedAtMs } = status;
    const last = this.#last.get(task);
    if (status.state === "gone") {
      if (last !== undefined) this.#remove(last);
      return last !== undefined;
    }
    if (last?.startedAtMs === startedAtMs) {
      // A run never returns to `starting`, so such a status is late.
      const isSame =
        last.state === status.state &&
        last.isPaused === status.isPaused &&
        (hasSameHealth(last, status) || (last.health !== null && status.health === "starting"));
      if (isSame || last.state === "exited") return false;
    } else if (last !== undefined && last.startedAtMs !== null) {
      // The times of two runs are not compared, because the engine's clock may have been set back.
      if (startedAtMs === null || this.#earlier.get(task)?.includes(startedAtMs)) return false;
      this.#rememberRun(last);
    }
    this.#removed.delete(task);
    this.#last.set(task, status);
    return true;
  }

  get(task: TaskId): ContainerStatus | undefined {
    return this.#last.get(task);
  }

  /** Returns a copy, which later updates do not change. */
  all(): Map<TaskId, ContainerStatus> {
    return new Map(this.#last);
  }

  /**
   * Takes the inspection of a doubtful container. Returns its new status, or null if nothing has
   * changed. If the inspection has failed, the list is believed.
   */
  resolve(
    { task, before, listed }: Doubt,
    inspection: Inspection,
    now: Millis,
  ): ContainerStatus | null {
    if (inspection !== null && inspection !== "failed" && this.update(inspection))
      return inspection;
    // An event or a step has brought newer facts in the meantime.
    if (this.#last.get(task) !== before) return null;
    if (inspection === null) return before === undefined ? null : this.#take(asGone(before));
    if (
      inspection !== "failed" &&
      inspection.state === before?.state &&
      inspection.health === before.health
    )
      return null;
    const seen = inspection === "failed" ? listed : inspection;
    // This status names no run, because the list may be wrong and the run may go on.
    if (seen === undefined) return this.#take(bareStatus(task, "gone"));
    // A container never returns to `created`, so the known one was replaced.
    if (seen.state === "created") return this.#take(before === undefined ? seen : asGone(before));
    // Runs are identified by their start time, so a new run needs one even if the engine reports
    // none.
    const startedAtMs = before?.state === "running" ? before.startedAtMs : now;
    return this.#take({ ...seen, startedAtMs });
  }

  /**
   * Takes the inspection after the engine has started a container. Returns the status of the new
   * run, or null if it is known already. The run counts as running even if it has ended, so that
   * the next list differs and shows its end. `before`: the last status from before the start.
   */
  started(
    { task, before }: Omit<Doubt, "listed">,
    inspection: Inspection,
    now: Millis,
  ): ContainerStatus | null {
    if (inspection !== null && inspection !== "failed") return this.#take(asStarted(inspection));
    if (this.#last.get(task)?.startedAtMs !== before?.startedAtMs) return null;
    // The image may have a health check. The next list shows whether it has.
    return this.#take({ ...bareStatus(task, "running"), health: "starting", startedAtMs: now });
  }

  #rememberRun({ task, startedAtMs }: ContainerStatus): void {
    this.#earlier.set(task, [...(this.#earlier.get(task) ?? []), startedAtMs].slice(-RUNS_KEPT));
  }

  #remove(last: ContainerStatus): void {
    this.#rememberRun(last);
    this.#last.delete(last.task);
    this.#removed.add(last.task);
    const [oldest] = this.#removed;
    if (oldest === undefined || this.#removed.size <= REMOVED_KEPT) return;
    this.#removed.delete(oldest);
    this.#earlier.delete(oldest);
  }

  #take(status: ContainerStatus): ContainerStatus | null {
    return this.update(status) ? status : null;
  }
}
