import { type Fault, fault } from "../../lib/errors.ts";
import type { Millis } from "../../lib/millis.ts";
import { OLDEST_SHARED_LEVEL } from "../../state/feature-level.ts";
import type { NodeFacts } from "../../state/nodes/node-record.ts";
import type { Effect } from "./effect.ts";
import { DISK_HUNG_MS, REMOVED_NOTE_MS } from "./timing.ts";

type FinalEffect = Extract<Effect, { kind: "left" | "stop" }>;
type ShutdownEffect = FinalEffect | Extract<Effect, { kind: "note" }>;

/** Ends the process once, when the node is no longer a member or can't continue. */
export class Shutdown {
  readonly #push: (effect: ShutdownEffect) => void;
  #isOver = false;
  #removed: { readonly onRequest: boolean; noteAtMs: Millis } | null = null;

  constructor(push: (effect: ShutdownEffect) => void) {
    this.#push = push;
  }

  finish(effect: FinalEffect): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#push(effect);
  }

  /**
   * If this version of orch does not understand the cluster's feature level, ends the process and
   * returns true.
   */
  checkFeatureLevel(level: number, { featureLevel, orchVersion }: NodeFacts): boolean {
    if (level <= featureLevel) return false;
    this.finish({ kind: "stop", fault: tooOldFault(level, orchVersion) });
    return true;
  }

  /** Like `checkFeatureLevel`, for a manager's level, which may also be too low. */
  checkManagerLevel(level: number, facts: NodeFacts): boolean {
    if (level >= OLDEST_SHARED_LEVEL) return this.checkFeatureLevel(level, facts);
    const what = `The manager works at feature level ${level}, which orch ${facts.orchVersion} cannot share`;
    const hint =
      "Run `orch cluster upgrade`, which prints the steps for the other nodes. Then start this node again.";
    this.finish({ kind: "stop", fault: fault("too-old", what, hint, { level }) });
    return true;
  }

  /**
   * Call this when the node is no longer a member. The process ends when the node's containers are
   * gone, because nobody else would remove them. `onRequest`: whether the node was told to leave.
   */
  removed(onRequest: boolean, now: Millis): void {
    this.#removed ??= { onRequest, noteAtMs: now + REMOVED_NOTE_MS };
  }

  /** Ends the process if the node was removed and its containers are gone, or if its disk hangs. */
  tick(isIdle: boolean, diskHungMs: number, now: Millis): void {
    if (diskHungMs >= DISK_HUNG_MS) this.finish({ kind: "stop", fault: diskHungFault() });
    if (this.#removed === null || this.#isOver) return;
    if (isIdle) {
      const { onRequest } = this.#removed;
      this.finish(onRequest ? { kind: "left" } : { kind: "stop", fault: removedFault() });
    } else if (now >= this.#removed.noteAtMs) {
      this.#removed.noteAtMs = now + REMOVED_NOTE_MS;
      this.#push({ kind: "note", text: waitingNote() });
    }
  }
}

function waitingNote(): string {
  return "This node is no longer a member of the cluster, but some of its containers have not ended yet. It tries again and ends after them. If its Docker engine does not answer, start the engine";
}

export function removedFault(): Fault {
  return fault(
    "removed",
    "This node is no longer a member of the cluster",
    "To bring this machine back, run `orch node rejoin`.",
  );
}

/** The fault of a node that has left the cluster on request. */
export function leftFault(): Fault {
  return fault(
    "removed",
    "This node has left its cluster",
    "To bring this machine back, run `orch node rejoin`.",
  );
}

/**
 * The fault of a node that does not understand the cluster's feature level. The log may have
 * entries that the node can't read. If it skipped them, its state would differ from that of the
 * others.
 */
export function tooOldFault(level: number, orchVersion: string): Fault {
  const what = `This cluster is at feature level ${level}, which orch ${orchVersion} does not understand`;
  const hint = "Install the version of orch that the other nodes run, and start the node again.";
  return fault("too-old", what, hint, { level });
}

/**
 * The fault of a node whose state differs from that of the other nodes. The node has to end,
 * because its next decisions may be wrong.
 */
export function divergedFault(index: number): Fault {
  return fault(
    "data-damaged",
    `This node's state differs from that of the other nodes at log index ${index}, because of a bug or faulty memory`,
    "Start the node again. If this happens again, run `orch node join` with an empty folder as --data-dir, and report the bug.",
    { index },
  );
}

/**
 * A node whose disk hangs has to end. Otherwise it would keep sending beats and count as up, and no
 * standby would replace it.
 */
function diskHungFault(): Fault {
  return fault(
    "data-unwritable",
    `The disk has not finished a write for ${DISK_HUNG_MS / 1000} seconds`,
    "Check the disk, then start the node again.",
  );
}
