import type { Millis } from "../../../lib/millis.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { MemberList } from "../membership/member-list.ts";
import type { NodeMessage } from "../message.ts";
import { FULL_MESH_NODES, RESTART_GRACE_MS, START_GRACE_MS } from "../timing.ts";
import { Suspicions, type Suspicion } from "./suspicions.ts";
import { Observer, type ObserverMessage } from "./observer.ts";
import { type Neighbours, Rings } from "../membership/rings.ts";

export type DetectorMessage =
  | ObserverMessage
  | Extract<NodeMessage, { kind: "alerts" | "undialable" | "restarting" }>;

export function isDetectorMessage(m: NodeMessage): m is DetectorMessage {
  const isStatus = m.kind === "alerts" || m.kind === "undialable" || m.kind === "restarting";
  return isStatus || m.kind.startsWith("probe");
}

/** What the observers of a node report about it. */
export interface ObserverTally {
  /** How many observers are up themselves. */
  readonly observers: number;
  /** The suspicions from those observers. */
  readonly suspicions: readonly Suspicion[];
}

/**
 * Observes other nodes, and collects the suspicions of all observers if this node holds the log.
 */
export class FailureDetector {
  readonly startedAtMs: Millis;
  readonly #self: NodeId;
  readonly #memberList: MemberList;
  readonly #send: (to: NodeId, message: NodeMessage) => void;
  readonly #observer: Observer;
  readonly #suspicions: Suspicions = new Suspicions();
  /** The peers with a working stream. */
  readonly #connected: Set<NodeId> = new Set();
  /** The members that this node cannot dial. */
  readonly #undialable: Set<NodeId> = new Set();
  /** The members that have reported that they cannot dial this node. */
  readonly #undialableFrom: Set<NodeId> = new Set();
  /** Until when the members that have announced a restart are not declared down. */
  readonly #restarting: Map<NodeId, { readonly untilMs: Millis; readonly isBack: boolean }> =
    new Map();
  #revision = -1;
  readonly #members = { has: (id: NodeId): boolean => this.#memberList.isIn("all", id) };
  #holders: readonly NodeId[] = [];
  /** Built on demand; null after the member list has changed. */
  #rings: Rings | null = null;

  constructor(
    self: NodeId,
    memberList: MemberList,
    send: (to: NodeId, message: NodeMessage) => void,
    now: Millis,
  ) {
    this.startedAtMs = now;
    this.#self = self;
    this.#memberList = memberList;
    this.#send = send;
    const isLarge = (): boolean => memberList.members.length > FULL_MESH_NODES;
    this.#observer = new Observer({ self, send, holders: () => this.#holders, isLarge }, now);
    this.#refresh(now);
  }

  /** The peers whose stream is broken now, and since when. */
  get lost(): ReadonlyMap<NodeId, Millis> {
    return this.#observer.lost;
  }

  /**
   * Whether a member is undialable, as far as this node can tell. This node considers itself
   * undialable if at least half of the other log holders say so.
   */
  isUndialable(node: NodeId): boolean {
    if (node !== this.#self) return this.#undialable.has(node);
    const others = this.#holders.filter((id) => id !== node);
    const saying = others.filter((id) => this.#undialableFrom.has(id));
    return saying.length > 0 && 2 * saying.length >= others.length;
  }

  dialable(peer: NodeId, dialable: boolean): void {
    if (dialable) this.#undialable.delete(peer);
    else this.#undialable.add(peer);
    this.#send(peer, { kind: "undialable", undialable: !dialable });
  }

  /** Tells all log holders, because any of them may be the manager by the time this node ends. */
  announceRestart(): void {
    for (const id of this.#holders) if (id !== this.#self) this.#send(id, { kind: "restarting" });
  }

  isRestarting(node: NodeId, now: Millis): boolean {
    return now < (this.#restarting.get(node)?.untilMs ?? 0);
  }

  isConnected(node: NodeId): boolean {
    return this.#connected.has(node);
  }

  /** `Observer` documents `rttMs`, `suspicionOf` and `sureSinceMs`. */
  rttMs(node: NodeId): number | null {
    return this.#observer.rttMs(node);
  }

  suspicionOf(node: NodeId): Suspicion | null {
    return this.#observer.suspicionOf(node);
  }

  sureSinceMs(node: NodeId, now: Millis): Millis | null {
    return this.#observer.sureSinceMs(node, now);
  }

  peerUp(peer: NodeId, now: Millis): void {
    this.#connected.add(peer);
    // The new process is there, and only has to open its session.
    if (this.isRestarting(peer, now) && this.#restarting.get(peer)?.isBack === false)
      this.#restarting.set(peer, { untilMs: now + START_GRACE_MS, isBack: true });
    // Tell the peer again that this node cannot dial it, because it may have restarted since.
    if (this.#undialable.has(peer)) this.#send(peer, { kind: "undialable", undialable: true });
    this.#observer.peerUp(peer, now);
  }

  peerLost(peer: NodeId, now: Millis): void {
    this.#connected.delete(peer);
    if (this.#restarting.get(peer)?.isBack === true) this.#restarting.delete(peer);
    this.#observer.peerLost(peer, now);
  }

  heard(from: NodeId, now: Millis): void {
    this.#observer.heard(from, now);
  }

  message(from: NodeId, m: DetectorMessage, now: Millis): void {
    this.#refresh(now);
    if (!this.#members.has(from)) return;
    if (m.kind === "undialable") {
      if (m.undialable) this.#undialableFrom.add(from);
      else this.#undialableFrom.delete(from);
      return;
    }
    if (m.kind === "restarting") {
      this.#restarting.set(from, { untilMs: now + RESTART_GRACE_MS, isBack: false });
      return;
    }
    if (m.kind === "probe-indirect" && !this.#isFull(from)) {
      if (!this.#neighbours(from).subjects.includes(m.subject)) return;
    }
    if (m.kind !== "alerts") {
      this.#observer.message(from, m, now);
      return;
    }
    // Accept only suspicions about the sender's own subjects, because a faulty node might report
    // everybody. Most messages have no suspicions and skip the lookup, because it may rebuild the
    // rings, which is slow while thousands of nodes join.
    const subjects = m.alerts.length === 0 ? [] : this.#neighbours(from).subjects;
    const suspicions = m.alerts.filter(({ subject }) => subjects.includes(subject));
    this.#suspicions.heard(from, { ...m, alerts: suspicions }, now);
  }

  /**
   * Called every TICK_MS. `hasManager`: whether this node is the manager or has a session with it.
   */
  tick(hasManager: boolean, now: Millis): void {
    this.#refresh(now);
    this.#observer.tick(hasManager, now);
    this.#suspicions.tick(this.#members, now);
  }

  #refresh(now: Millis): void {
    if (this.#revision === this.#memberList.revision) return;
    this.#revision = this.#memberList.revision;
    const { members, neighbours } = this.#memberList;
    this.#holders = members.filter(({ holdsLog }) => holdsLog).map(({ id }) => id);
    this.#rings = null;
    for (const known of [this.#undialable, this.#undialableFrom, this.#restarting]) {
      for (const id of known.keys()) if (!this.#members.has(id)) known.delete(id);
    }
    this.#observer.watch(neighbours.subjects, this.#members, now);
  }

  #neighbours(node: NodeId): Neighbours {
    this.#rings ??= new Rings(this.#memberList.members.map(({ id }) => id));
    return this.#rings.of(node);
  }

  #isFull(node: NodeId): boolean {
    return this.#memberList.isIn("full", node);
  }

  /**
   * Whether a full member has lost the node: this node, or the observer of one of the suspicions.
   * Otherwise the suspicions do not count, because workers may lie.
   */
  #isConfirmed(node: NodeId, suspicions: readonly Suspicion[]): boolean {
    return this.lost.has(node) || suspicions.some(({ observer }) => this.#isFull(observer));
  }

  /** The suspicions about a node, including those from observers that other nodes can't reach. */
  suspicionsOf(node: NodeId, now: Millis): readonly Suspicion[] {
    const suspicions = this.#suspicions.of(node, now);
    return this.#isConfirmed(node, suspicions) ? suspicions : [];
  }

  /**
   * The suspicions about a node from observers that are up. `isThere`: whether an observer is up,
   * as far as the manager knows. An observer that other nodes can't reach does not count, because
   * it may be cut off itself.
   */
  tallyOf(node: NodeId, isThere: (observer: NodeId) => boolean, now: Millis): ObserverTally {
    const all = this.#neighbours(node).observers;
    const observers = all.filter(
      (observer) =>
        isThere(observer) &&
        this.suspicionsOf(observer, now).every((suspicion) => suspicion.observer === node),
    );
    const suspicions = this.#suspicions
      .of(node, now)
      .filter(({ observer }) => observers.includes(observer));
    return {
      observers: observers.length,
      suspicions: this.#isConfirmed(node, suspicions) ? suspicions : [],
    };
  }
}
