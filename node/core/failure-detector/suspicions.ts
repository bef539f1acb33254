import type { Millis } from "../../../lib/millis.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { SentSuspicion, NodeMessage } from "../message.ts";
import { SUSPICION_MAX_MS, SUSPICION_VALID } from "../timing.ts";

/** One observer's report that it can't reach a node. */
export interface Suspicion {
  readonly observer: NodeId;
  readonly how: SentSuspicion["how"];
  /**
   * When the observer lost contact with the node. This time is by the local clock, not by the
   * observer's.
   */
  readonly sinceMs: Millis;
}

interface StoredSuspicion extends Suspicion {
  readonly untilMs: Millis;
}

/**
 * The suspicions that are still valid, by subject. Every log holder collects them, so that a new
 * manager knows what the old one knew.
 */
export class Suspicions {
  readonly #bySubject: Map<NodeId, Map<NodeId, StoredSuspicion>> = new Map();
  readonly #byObserver: Map<NodeId, readonly NodeId[]> = new Map();

  /**
   * Stores the suspicions of a message. They replace all earlier suspicions of the same observer.
   */
  heard(observer: NodeId, m: Extract<NodeMessage, { kind: "alerts" }>, now: Millis): void {
    this.forget(observer);
    if (m.alerts.length === 0) return;
    // A faulty observer may send any `validMs`. So limit it to the longest time that a correct
    // observer sends.
    const untilMs = now + Math.min(m.validMs, SUSPICION_VALID * SUSPICION_MAX_MS);
    for (const { subject, how, ageMs } of m.alerts) {
      const stored = { observer, how, sinceMs: now - ageMs, untilMs };
      const known = this.#bySubject.get(subject);
      if (known === undefined) this.#bySubject.set(subject, new Map([[observer, stored]]));
      else known.set(observer, stored);
    }
    this.#byObserver.set(
      observer,
      m.alerts.map(({ subject }) => subject),
    );
  }

  /** Drops all suspicions of an observer. */
  forget(observer: NodeId): void {
    for (const subject of this.#byObserver.get(observer) ?? []) {
      const known = this.#bySubject.get(subject);
      known?.delete(observer);
      if (known?.size === 0) this.#bySubject.delete(subject);
    }
    this.#byObserver.delete(observer);
  }

  of(subject: NodeId, now: Millis): Suspicion[] {
    const known = this.#bySubject.get(subject);
    if (known === undefined) return [];
    return [...known.values()].filter(({ untilMs }) => now <= untilMs);
  }

  /** Drops expired suspicions, and those of observers that are no longer members. */
  tick(members: Pick<ReadonlySet<NodeId>, "has">, now: Millis): void {
    for (const [observer, subjects] of this.#byObserver) {
      const [first] = subjects;
      const stored = first === undefined ? undefined : this.#bySubject.get(first)?.get(observer);
      if (stored === undefined || now > stored.untilMs || !members.has(observer))
        this.forget(observer);
    }
  }
}
