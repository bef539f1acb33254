import type { Millis } from "../../lib/millis.ts";
import { assert } from "../../lib/assert.ts";
import type { EngineStep } from "../../runtime/engine.ts";
import type { Worker, WorkerOutput } from "../../runtime/worker/worker.ts";
import { isTerminal, type TaskReport } from "../../state/tasks/task.ts";
import type { Effect } from "./effect.ts";
import { leaseNote } from "./operator-log.ts";
import type { Replica, ReplicaOutput } from "./replica.ts";
import type { SessionClient } from "./session-client.ts";
import { REPORT_HOLD_MS } from "./timing.ts";
import { withoutCode } from "../../state/tasks/report-code.ts";

export interface WorkerOutputsContext {
  readonly worker: Worker;
  readonly replica: Replica;
  readonly session: SessionClient;
  readonly effect: (effect: Effect) => void;
}

/** What waits until a checkpoint is durable. */
interface Held {
  readonly reports: readonly TaskReport[];
  readonly steps: readonly EngineStep[];
}

const UNSAVED = "its node cannot report on it, because the node's disk hangs";

const NOTHING: Held = { reports: [], steps: [] };

/**
 * Performs what the node's worker asks for. Three things wait until the checkpoint is durable:
 *
 * - Reports. Otherwise a restarted worker could start a task again whose end it has reported.
 * - New containers. Otherwise a restarted worker could remember only the task that this one
 *   replaces, and run both.
 * - The start of a task that starts once. Otherwise a restarted worker could start it again.
 */
export class WorkerOutputs {
  readonly #context: WorkerOutputsContext;
  #wakeAtMs: Millis | null = null;
  #lacksLease = false;
  /**
   * The output held back for a checkpoint whose write has not begun. Null if there is no such
   * checkpoint.
   */
  #unsaved: Held | null = null;
  /** What waits for the write that is under way. */
  #saving: (Held & { readonly write: number }) | null = null;

  /** How many of the held reports the manager has heard of, because the disk hangs. */
  #hinted = 0;

  constructor(context: WorkerOutputsContext) {
    this.#context = context;
  }

  perform(output: WorkerOutput): void {
    const { worker, replica, effect } = this.#context;
    // The lease comes before the steps, so that the watchdog knows of a task before it starts.
    if (output.lease !== null) effect({ kind: "lease", ...output.lease });
    const { lacksLease } = worker;
    if (lacksLease !== this.#lacksLease) effect({ kind: "note", text: leaseNote(lacksLease) });
    this.#lacksLease = lacksLease;
    this.#wakeAtMs = output.wakeAtMs;
    if (output.checkpoint !== null) {
      replica.remember({ worker: output.checkpoint });
      this.#unsaved ??= NOTHING;
    }
    assert(output.reports.length === 0 || this.#unsaved !== null, "a checkpoint has all reports");
    const steps = output.steps.filter(mustWait);
    for (const step of output.steps) if (!mustWait(step)) effect({ kind: "engine", step });
    if (this.#unsaved !== null) this.#unsaved = add(this.#unsaved, output.reports, steps);
    else if (this.#saving !== null)
      this.#saving = { ...this.#saving, ...add(this.#saving, [], steps) };
    else for (const step of steps) effect({ kind: "engine", step });
  }

  tick(now: Millis): void {
    if (this.#wakeAtMs !== null && now >= this.#wakeAtMs) {
      this.perform(this.#context.worker.tick(now));
    }
    if (this.#context.replica.diskHungMs < REPORT_HOLD_MS) return;
    const held = this.#heldReports();
    this.#context.session.report(held.slice(this.#hinted).flatMap(withoutEnd), now);
    this.#hinted = held.length;
  }

  /** The reports with which a session opens. An end that is not durable yet follows later. */
  reports(): readonly TaskReport[] {
    const held = new Set(this.#heldReports().map(({ task }) => task));
    const isSure = ({ task, state }: TaskReport): boolean => !isTerminal(state) || !held.has(task);
    return this.#context.worker.reports().filter(isSure);
  }

  #heldReports(): readonly TaskReport[] {
    return [...(this.#saving?.reports ?? []), ...(this.#unsaved?.reports ?? [])];
  }

  /** Call this when a disk write begins. */
  writing({ write, data }: NonNullable<ReplicaOutput["persist"]>): void {
    if (data.worker === null || this.#unsaved === null) return;
    this.#saving = { write, ...this.#unsaved };
    this.#unsaved = null;
  }

  /**
   * Call this when a disk write is durable. It releases the output that was held back for the
   * write.
   */
  persisted(write: number, now: Millis): void {
    const saved = this.#saving;
    if (saved?.write !== write) return;
    this.#saving = null;
    this.#hinted = 0;
    const { worker, session, effect } = this.#context;
    for (const step of saved.steps) {
      const instead = step.kind === "start" ? worker.withdrawStart(step.task, now) : null;
      if (instead === null) effect({ kind: "engine", step });
      else this.perform(instead);
    }
    if (saved.reports.length > 0) session.report(saved.reports, now);
  }
}

/** What a report may say before it is durable: a task that has ended is no longer seen running. */
function withoutEnd(report: TaskReport): readonly TaskReport[] {
  if (!isTerminal(report.state)) return [report];
  if (report.state === "rejected" || report.attempts === 0) return [];
  const unended = { ...report, state: "running", exitCode: null, finishedAtMs: null } as const;
  return [{ ...withoutCode(unended), healthy: false, pause: "unseen", message: UNSAVED }];
}

function mustWait(step: EngineStep): boolean {
  return step.kind === "create" || (step.kind === "start" && step.isOnce === true);
}

function add(
  { reports, steps }: Held,
  moreReports: readonly TaskReport[],
  moreSteps: readonly EngineStep[],
): Held {
  return { reports: [...reports, ...moreReports], steps: [...steps, ...moreSteps] };
}
