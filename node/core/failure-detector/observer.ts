import { rotated } from "../../../lib/collections.ts";
import type { Millis } from "../../../lib/millis.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { SentSuspicion, NodeMessage } from "../message.ts";
import {
  SUSPICION_MAX_MS,
  SUSPICION_MS,
  SUSPICION_VALID,
  INDIRECT_PROBE_MS,
  INDIRECT_PROBES,
  NEW_SUBJECT_ASK_MS,
  NEW_SUBJECT_MS,
  PROBE_MS,
  PROBE_RTT_MS,
  PROBE_SILENT_MS,
  RINGS,
  STALL_MS,
  TICK_MS,
} from "../timing.ts";
import type { Suspicion } from "./suspicions.ts";

export type ObserverMessage = Extract<
  NodeMessage,
  { kind: "probe" | "probe-reply" | "probe-indirect" | "probe-indirect-reply" }
>;

/** What an observer knows about one of its subjects. */
interface Subject {
  readonly watchedAtMs: Millis;
  heardAtMs: Millis;
  /** Whether any message has come since `watchedAtMs`. */
  wasHeard: boolean;
  /** The last probe: its number, when it was sent, and when it was answered. */
  probe: { readonly n: number; readonly atMs: Millis; answeredAtMs: Millis | null } | null;
  /** The smoothed round trip time; null before the first reply. */
  rttMs: number | null;
  /**
   * The last request to other nodes to probe the subject. This node sends it when it can't reach
   * the subject itself.
   */
  indirect: IndirectProbe | null;
  /** When another node last reached the subject although this one could not. */
  heardByOthersAtMs: Millis | null;
  suspicion: {
    readonly how: SentSuspicion["how"];
    readonly sinceMs: Millis;
    readonly raisedAtMs: Millis;
  } | null;
}

interface IndirectProbe {
  readonly n: number;
  readonly atMs: Millis;
  /**
   * By how many places the lists of helpers are rotated, so that each request goes to different
   * nodes.
   */
  readonly turn: number;
  readonly unanswered: Set<NodeId>;
}

/** A probe that this node sends on behalf of another observer. */
interface RelayedProbe {
  readonly n: number;
  readonly asker: NodeId;
  readonly askerN: number;
  readonly subject: NodeId;
  readonly atMs: Millis;
}

export interface ObserverContext {
  readonly self: NodeId;
  readonly send: (to: NodeId, message: NodeMessage) => void;
  /**
   * The log holders, possibly including this node. They are connected to every node, and all
   * suspicions go to them.
   */
  readonly holders: () => readonly NodeId[];
  /** Whether the cluster has more than FULL_MESH_NODES. */
  readonly isLarge: () => boolean;
}

/** Each new sample has a weight of 1/8 in the smoothed round trip time, as in TCP. */
const SMOOTHING = 8;

/**
 * Probes a few other nodes, the subjects. If a subject does not reply, this node asks other nodes
 * to probe it too. If they can't reach the subject either, this node tells the log holders.
 *
 * If this node hears nothing, it may be cut off itself. So it raises no suspicions after its own
 * process stalled, nor while it has lost both the manager and most of its subjects, nor for a few
 * seconds afterwards, while its connections recover.
 */
export class Observer {
  readonly #context: ObserverContext;
  readonly #subjects: Map<NodeId, Subject> = new Map();
  /** The peers whose stream is broken, and since when. */
  readonly #lost: Map<NodeId, Millis> = new Map();
  readonly #relayed: Map<number, RelayedProbe> = new Map();
  /** The number of relayed probes in flight, by requesting node. */
  readonly #relayedBy: Map<NodeId, number> = new Map();
  #count = 0;
  #lastTickMs: Millis;
  /** When the last message from any node arrived. */
  #heardAtMs: Millis;
  /**
   * Until this time, this node ignores the silence of others, because its own process stalled or it
   * was cut off from most nodes.
   */
  #unreliableUntilMs: Millis = 0;
  #changedAtMs: Millis = 0;
  #notifiedAtMs: Millis = 0;
  /** How long to wait before unchanged suspicions are repeated. */
  #everyMs = SUSPICION_MS;
  /** The log holders that have the current suspicions. A holder that reconnects gets them again. */
  readonly #notified: Set<NodeId> = new Set();
  #changed = false;

  constructor(context: ObserverContext, now: Millis) {
    this.#context = context;
    this.#lastTickMs = now;
    this.#heardAtMs = now;
    // Starts above the probe numbers of this node's earlier process, because replies to those
    // probes may still arrive.
    this.#count = now;
  }

  /** The peers whose stream is broken now, and since when. */
  get lost(): ReadonlyMap<NodeId, Millis> {
    return this.#lost;
  }

  /**
   * The smoothed round trip time to a subject; null if there was no reply yet or the node is not a
   * subject.
   */
  rttMs(node: NodeId): number | null {
    return this.#subjects.get(node)?.rttMs ?? null;
  }

  /** This node's suspicion about a subject; null if there is none. */
  suspicionOf(node: NodeId): Suspicion | null {
    const suspicion = this.#subjects.get(node)?.suspicion ?? null;
    return suspicion === null
      ? null
      : { observer: this.#context.self, how: suspicion.how, sinceMs: suspicion.sinceMs };
  }

  /**
   * When this node raised its suspicion about a subject; null if there is none, or if this node may
   * itself be cut off.
   */
  sureSinceMs(node: NodeId, now: Millis): Millis | null {
    return now < this.#unreliableUntilMs
      ? null
      : (this.#subjects.get(node)?.suspicion?.raisedAtMs ?? null);
  }

  /** Replaces the subjects. `members`: all members of the cluster. */
  watch(subjects: readonly NodeId[], members: Pick<ReadonlySet<NodeId>, "has">, now: Millis): void {
    const wanted = new Set(subjects);
    for (const [id, { suspicion }] of this.#subjects) {
      if (wanted.has(id)) continue;
      this.#subjects.delete(id);
      if (suspicion !== null) this.#changed = true;
    }
    for (const id of wanted) if (!this.#subjects.has(id)) this.#subjects.set(id, newSubject(now));
    for (const id of this.#lost.keys()) if (!members.has(id)) this.#lost.delete(id);
  }

  peerUp(peer: NodeId, now: Millis): void {
    this.#lost.delete(peer);
    this.#notified.delete(peer);
    this.heard(peer, now);
  }

  peerLost(peer: NodeId, now: Millis): void {
    if (!this.#lost.has(peer)) this.#lost.set(peer, now);
  }

  /** Records that a message arrived, which proves that its sender is up. */
  heard(from: NodeId, now: Millis): void {
    this.#heardAtMs = now;
    const subject = this.#subjects.get(from);
    if (subject === undefined) return;
    subject.heardAtMs = now;
    subject.wasHeard = true;
  }

  message(from: NodeId, m: ObserverMessage, now: Millis): void {
    switch (m.kind) {
      case "probe":
        this.#context.send(from, { kind: "probe-reply", n: m.n });
        return;
      case "probe-reply":
        this.#answered(from, m.n, now);
        return;
      case "probe-indirect":
        this.#relayProbe(from, m.n, m.subject, now);
        return;
      case "probe-indirect-reply":
        this.#indirectReply(from, m.n, m.there, now);
        return;
    }
  }

  #answered(from: NodeId, n: number, now: Millis): void {
    const relayed = this.#relayed.get(n);
    if (relayed?.subject === from) {
      this.#endRelayed(relayed, true);
      return;
    }
    const subject = this.#subjects.get(from);
    if (subject?.probe?.n !== n || subject.probe.answeredAtMs !== null) return;
    subject.probe.answeredAtMs = now;
    const rttMs = now - subject.probe.atMs;
    subject.rttMs =
      subject.rttMs === null ? rttMs : subject.rttMs + (rttMs - subject.rttMs) / SMOOTHING;
  }

  #relayProbe(asker: NodeId, askerN: number, subject: NodeId, now: Millis): void {
    if (this.#lost.has(subject)) {
      this.#context.send(asker, { kind: "probe-indirect-reply", n: askerN, there: false });
      return;
    }
    const asked = this.#relayedBy.get(asker) ?? 0;
    // An observer has at most RINGS subjects, so more requests at the same time mean that it
    // malfunctions.
    if (asked >= RINGS) return;
    this.#relayedBy.set(asker, asked + 1);
    this.#count += 1;
    this.#relayed.set(this.#count, { n: this.#count, asker, askerN, subject, atMs: now });
    this.#context.send(subject, { kind: "probe", n: this.#count });
  }

  #indirectReply(from: NodeId, n: number, there: boolean, now: Millis): void {
    for (const subject of this.#subjects.values()) {
      // Only the first reply of each node counts, because a message may arrive twice.
      if (subject.indirect?.n !== n || !subject.indirect.unanswered.delete(from)) continue;
      if (there) subject.heardByOthersAtMs = now;
    }
  }

  /**
   * Called every TICK_MS. `hasManager`: whether this node is the manager or has a session with it.
   */
  tick(hasManager: boolean, now: Millis): void {
    const gapMs = now - this.#lastTickMs - TICK_MS;
    this.#lastTickMs = now;
    if (gapMs > STALL_MS) this.#discountStall(gapMs, now);
    for (const [id, subject] of this.#subjects) this.#probe(id, subject, now);
    const isAlone = this.#isAlone(hasManager, now);
    if (isAlone) this.#unreliableUntilMs = now + PROBE_SILENT_MS;
    for (const [id, subject] of this.#subjects) {
      if (isAlone) this.#clearSuspicion(subject);
      else this.#updateSuspicion(id, subject, now);
    }
    this.#endAllRelayed(now);
    this.#sendSuspicions(now);
  }

  /**
   * Whether this node itself is probably cut off, because it has lost the manager and most of its
   * subjects, or hears nobody at all.
   */
  #isAlone(hasManager: boolean, now: Millis): boolean {
    const subjects = [...this.#subjects];
    if (subjects.length < 2) return false;
    if (!hasManager) {
      const missed = subjects.filter(([id, subject]) => this.#isMissing(id, subject, now));
      return 2 * missed.length > subjects.length;
    }
    // `hasManager` stays true for a few seconds after the connection to the manager broke. So the
    // time of the last message decides here.
    if (now - this.#heardAtMs < PROBE_SILENT_MS - PROBE_MS) return false;
    return subjects.every(([, subject]) => isSilent(subject, now));
  }

  /**
   * This process stalled for `gapMs`. It could not hear other nodes during that time, so the time
   * does not count as their silence.
   */
  #discountStall(gapMs: number, now: Millis): void {
    this.#unreliableUntilMs = now + PROBE_SILENT_MS;
    this.#heardAtMs = Math.min(this.#heardAtMs + gapMs, now);
    for (const subject of this.#subjects.values()) {
      // Buffered messages may have been read before this tick, so `heardAtMs` may already be
      // recent. Do not move it into the future.
      subject.heardAtMs = Math.min(subject.heardAtMs + gapMs, now);
    }
  }

  /**
   * Withdraws the suspicion and forgets the last indirect probes. If this node was cut off, the
   * missing replies say nothing about the subject.
   */
  #clearSuspicion(subject: Subject): void {
    if (subject.suspicion !== null) this.#changed = true;
    subject.suspicion = null;
    subject.indirect = null;
    subject.heardByOthersAtMs = null;
  }

  #probe(id: NodeId, subject: Subject, now: Millis): void {
    const { probe, heardAtMs } = subject;
    const isTalking = heardAtMs > (probe?.answeredAtMs ?? Infinity) && now - heardAtMs < PROBE_MS;
    if (probe !== null && now - probe.atMs < (isTalking ? PROBE_RTT_MS : PROBE_MS)) return;
    this.#count += 1;
    subject.probe = { n: this.#count, atMs: now, answeredAtMs: null };
    this.#context.send(id, { kind: "probe", n: this.#count });
  }

  #isMissing(id: NodeId, subject: Subject, now: Millis): boolean {
    return isSilent(subject, now) || this.#brokeAtMs(id, subject) !== null;
  }

  /**
   * When the stream to a subject broke; null if it works. A stream that broke before the node
   * became a subject does not count, because this node did not need it then and may still be
   * reconnecting.
   */
  #brokeAtMs(id: NodeId, { watchedAtMs }: Subject): Millis | null {
    const lostAtMs = this.#lost.get(id);
    return lostAtMs === undefined || lostAtMs < watchedAtMs ? null : lostAtMs;
  }

  #updateSuspicion(id: NodeId, subject: Subject, now: Millis): void {
    if (!this.#isMissing(id, subject, now)) {
      this.#clearSuspicion(subject);
      return;
    }
    if (subject.heardByOthersAtMs !== null && now - subject.heardByOthersAtMs < PROBE_SILENT_MS) {
      // Other nodes still reach the subject, so only the link between it and this node has failed.
      // Withdraw the suspicion.
      if (subject.suspicion !== null) this.#changed = true;
      subject.suspicion = null;
    }
    const { indirect } = subject;
    // While others reach the subject, keep asking every second, because it may still fail at any
    // time. Once nobody reaches it, ask less and less often.
    const signAtMs = Math.max(subject.heardAtMs, subject.heardByOthersAtMs ?? 0);
    const isNew = !subject.wasHeard && now - subject.watchedAtMs < NEW_SUBJECT_MS;
    const everyMs = isNew && this.#context.isLarge() ? NEW_SUBJECT_ASK_MS : paceMs(now - signAtMs);
    if (indirect === null || now - indirect.atMs >= everyMs) {
      this.#probeIndirectly(id, subject, now);
    }
    const isHeardByOthers =
      subject.heardByOthersAtMs !== null && subject.heardByOthersAtMs >= (indirect?.atMs ?? 0);
    const isOver =
      indirect !== null &&
      (indirect.unanswered.size === 0 || now - indirect.atMs >= INDIRECT_PROBE_MS);
    if (subject.suspicion !== null || isHeardByOthers || !isOver) return;
    if (now < this.#unreliableUntilMs) return;
    const brokeAtMs = this.#brokeAtMs(id, subject);
    subject.suspicion =
      brokeAtMs === null
        ? { how: "silent", sinceMs: subject.heardAtMs, raisedAtMs: now }
        : { how: "reset", sinceMs: brokeAtMs, raisedAtMs: now };
    this.#changed = true;
  }

  /**
   * Asks other nodes to probe a subject: first log holders, because they are connected to every
   * node, and then other subjects.
   */
  #probeIndirectly(id: NodeId, subject: Subject, now: Millis): void {
    this.#count += 1;
    const n = this.#count;
    const can = (other: NodeId): boolean =>
      other !== id &&
      other !== this.#context.self &&
      !this.#lost.has(other) &&
      this.#isWell(other, now);
    const holders = this.#context.holders().filter(can);
    const others = [...this.#subjects.keys()].filter(
      (other) => !holders.includes(other) && can(other),
    );
    // Ask different nodes each time, because some of them may never reply.
    const turn = subject.indirect === null ? n : subject.indirect.turn + 1;
    const asked = [...rotated(holders, turn), ...rotated(others, turn)].slice(0, INDIRECT_PROBES);
    subject.indirect = { n, atMs: now, turn, unanswered: new Set(asked) };
    for (const other of asked)
      this.#context.send(other, { kind: "probe-indirect", n, subject: id });
  }

  #isWell(other: NodeId, now: Millis): boolean {
    const subject = this.#subjects.get(other);
    return subject === undefined || !isSilent(subject, now);
  }

  #endAllRelayed(now: Millis): void {
    for (const relayed of this.#relayed.values()) {
      if (now - relayed.atMs >= INDIRECT_PROBE_MS - 2 * TICK_MS) this.#endRelayed(relayed, false);
    }
  }

  #endRelayed({ n, asker, askerN }: RelayedProbe, there: boolean): void {
    this.#relayed.delete(n);
    const left = (this.#relayedBy.get(asker) ?? 0) - 1;
    if (left > 0) this.#relayedBy.set(asker, left);
    else this.#relayedBy.delete(asker);
    this.#context.send(asker, { kind: "probe-indirect-reply", n: askerN, there });
  }

  /** Sends changed suspicions immediately, and repeats unchanged ones at growing intervals. */
  #sendSuspicions(now: Millis): void {
    if (this.#changed) this.#changedAtMs = now;
    const missing = [...this.#subjects].filter(([, { suspicion }]) => suspicion !== null);
    const isDue = missing.length > 0 && now - this.#notifiedAtMs >= this.#everyMs;
    if (this.#changed || isDue) {
      this.#notified.clear();
      this.#notifiedAtMs = now;
      this.#everyMs = paceMs(now - this.#changedAtMs);
    }
    this.#changed = false;
    const holders = this.#context.holders();
    for (const id of this.#notified) if (!holders.includes(id)) this.#notified.delete(id);
    const unnotified = holders.filter((id) => !this.#notified.has(id));
    if (unnotified.length === 0) return;
    const suspicions = missing.flatMap(([subject, { suspicion }]) =>
      suspicion === null ? [] : [{ subject, how: suspicion.how, ageMs: now - suspicion.sinceMs }],
    );
    const message: NodeMessage = {
      kind: "alerts",
      alerts: suspicions,
      validMs: SUSPICION_VALID * this.#everyMs,
    };
    for (const holder of unnotified) {
      this.#notified.add(holder);
      this.#context.send(holder, message);
    }
  }
}

function newSubject(now: Millis): Subject {
  return {
    watchedAtMs: now,
    heardAtMs: now,
    wasHeard: false,
    probe: null,
    rttMs: null,
    indirect: null,
    heardByOthersAtMs: null,
    suspicion: null,
  };
}

function isSilent({ heardAtMs }: Subject, now: Millis): boolean {
  return now - heardAtMs >= PROBE_SILENT_MS;
}

/**
 * The backoff before a suspicion or a request is repeated: a second at first, then growing with the
 * age of the problem.
 */
function paceMs(ageMs: number): number {
  return Math.min(Math.max(SUSPICION_MS, Math.floor(ageMs / 4)), SUSPICION_MAX_MS);
}
