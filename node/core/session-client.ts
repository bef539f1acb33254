import type { DataOrder, DataReport } from "../../state/data/records.ts";
import type { Watch } from "../../state/data/watches.ts";
import type { Millis } from "../../lib/millis.ts";
import type { Usage } from "../../runtime/engine.ts";
import type { NodeId, TaskId } from "../../state/ids.ts";
import { LEASE_MS, RESTART_LEASE_MS } from "../../state/nodes/lease.ts";
import { same } from "../../state/equal.ts";
import { OLDEST_SHARED_LEVEL } from "../../state/feature-level.ts";
import type { NodeFacts } from "../../state/nodes/node-record.ts";
import { newerPart } from "../../state/schemas/levels.ts";
import { nodeFactsSchema } from "../../state/schemas/nodes/node.ts";
import type { TaskReport } from "../../state/tasks/task.ts";
import type { ClusterClock } from "./cluster-clock.ts";
import type { Effect } from "./effect.ts";
import type { NodeMessage, AssignmentUpdate } from "./message.ts";
import { Pages } from "./overlay/pages.ts";
import {
  REPORTS_RETRY_MS,
  SESSION_BEAT_MS,
  SESSION_OPEN_MAX_MS,
  SESSION_OPEN_MS,
  SESSION_SILENT_MS,
} from "./timing.ts";
import type { KeyOrders } from "../../state/keys.ts";

interface Batch {
  readonly batch: number;
  readonly reports: readonly TaskReport[];
  readonly sentAtMs: Millis;
}

export interface SessionClientContext {
  readonly raftId: number;
  /** The node's facts when it starts. `changed` replaces them. */
  readonly facts: NodeFacts;
  /** The newest report of every task. A new session starts with them. */
  readonly reports: () => readonly TaskReport[];
  readonly clock: Pick<ClusterClock, "at">;
  /** The hash of the member list that this node has from earlier sessions. */
  readonly members: () => string;
  readonly isConnected: (node: NodeId) => boolean;
  readonly send: (to: NodeId, message: NodeMessage) => void;
}

/**
 * How many lease requests are remembered. There is one request per second, so the lease for any
 * older request would already have expired.
 */
const LEASE_REQUESTS_KEPT = 16;

/** The batch number of the reports with which a session opens. */
const OPENING = 0;

/**
 * A worker's side of its session with the manager. It finds the manager, keeps the session open,
 * and repeats reports until they are committed. While there is no manager, it asks one log holder
 * after the other.
 */
export class SessionClient {
  readonly #context: SessionClientContext;
  #facts: NodeFacts;
  #featureLevel: number = OLDEST_SHARED_LEVEL;
  #knowsFeatureLevel = false;
  #keyOrders: KeyOrders | null = null;
  #session = 0;
  #state: "closed" | "opening" | "open" = "closed";
  #manager: NodeId | null = null;
  #turn = 0;
  #seq = 0;
  #openedAtMs: Millis = 0;
  /** How long the node that was asked for a session may take to answer. */
  #patienceMs = SESSION_OPEN_MS;
  /** The newest session in which an update has come, or that an earlier process has opened. */
  #lastAnswered = 0;
  #heardAtMs: Millis = 0;
  #beatAtMs: Millis = 0;
  /** The reports that still have to be sent: only the newest one of each task. */
  readonly #unsent: Map<TaskId, TaskReport> = new Map();
  #inFlight: Batch | null = null;
  #batches = 0;
  /** The last requests for a lease, by number, and when they were sent. */
  readonly #leases: Map<number, { readonly session: number; readonly atMs: Millis }> = new Map();
  #leaseCount = 0;
  #awaitsRestartLease = false;
  /** The revision of an `overlay` effect is this number plus the number of its update. */
  #revisionBase = 0;
  /** The last revision of the sessions before this one. */
  #earlierRevision = 0;
  /** The revision of the newest `overlay` effect, and of the newest one that is in the kernel. */
  readonly #revisions = { given: 0, applied: 0 };
  readonly #pages: Pages = new Pages();
  /** The orders about data, and the latest report of each. They outlast a session. */
  #orders: readonly DataOrder[] = [];
  #orderIds: ReadonlySet<string> = new Set();
  readonly #watches: Map<string, Watch> = new Map();
  readonly #dataReports: Map<string, DataReport> = new Map();
  #knowsOrders = false;

  constructor(context: SessionClientContext) {
    this.#context = context;
    this.#facts = context.facts;
  }

  /** The manager with which this node has a session; null if it has none. */
  get manager(): NodeId | null {
    return this.#state === "open" ? this.#manager : null;
  }

  /** The cluster's feature level as a manager has told it. Until then, the lowest that works. */
  get featureLevel(): number {
    return this.#featureLevel;
  }

  get knowsFeatureLevel(): boolean {
    return this.#knowsFeatureLevel;
  }

  get keyOrders(): KeyOrders | null {
    return this.#keyOrders;
  }

  /** The node to which the latest session request was sent; null before the first request. */
  get asked(): NodeId | null {
    return this.#manager;
  }

  /** How long the manager has been silent. Null: no manager was ever heard. */
  silentMs(now: Millis): number | null {
    return this.#heardAtMs === 0 ? null : now - this.#heardAtMs;
  }

  report(reports: readonly TaskReport[], now: Millis): void {
    for (const report of reports) this.#unsent.set(report.task, report);
    this.#flush(now);
  }

  /**
   * Keeps the session open. `leader`: the leader that this node's Raft knows. `holders`: the nodes
   * to ask if it knows none. `beat`: the content of the next beat.
   */
  tick(
    leader: NodeId | null,
    holders: readonly NodeId[],
    beat: { readonly usage: Usage | null; readonly needsLease: boolean },
    now: Millis,
  ): void {
    if (leader !== null && leader !== this.#manager) this.#open(leader, now);
    if (this.#state === "open" && now - this.#heardAtMs > SESSION_SILENT_MS) this.#state = "closed";
    const waited = now - this.#openedAtMs >= this.#patienceMs;
    if (this.#state === "closed" || (this.#state === "opening" && waited)) {
      const next = leader ?? this.#nextHolder(holders);
      if (next !== null) this.#open(next, now);
    }
    if (this.#state !== "open" || this.#manager === null) return;
    if (now - this.#beatAtMs >= SESSION_BEAT_MS) {
      this.#beatAtMs = now;
      const overlaySeq =
        this.#revisions.applied > this.#earlierRevision
          ? this.#revisions.applied - this.#revisionBase
          : 0;
      const data = [...this.#dataReports.values()];
      this.#context.send(this.#manager, {
        kind: "session-beat",
        session: this.#session,
        usage: beat.usage,
        seq: this.#seq,
        ...(overlaySeq > 0 ? { overlaySeq } : {}),
        ...(data.length > 0 ? { data } : {}),
        lease: beat.needsLease || this.#awaitsRestartLease ? this.#askLease(now) : null,
        ...(this.#awaitsRestartLease && { isRestarting: true }),
      });
    }
    if (this.#inFlight !== null && now - this.#inFlight.sentAtMs >= REPORTS_RETRY_MS) {
      this.#restore();
    }
    this.#flush(now);
  }

  #askLease(now: Millis): number {
    this.#leaseCount += 1;
    this.#leases.set(this.#leaseCount, { session: this.#session, atMs: now });
    const [oldest] = this.#leases.keys();
    if (this.#leases.size > LEASE_REQUESTS_KEPT && oldest !== undefined)
      this.#leases.delete(oldest);
    return this.#leaseCount;
  }

  /**
   * Call this when the manager grants a lease. Returns when the lease ends, or null if it was
   * requested in another session or too long ago.
   */
  leased(session: number, lease: number): Millis | null {
    const askedAtMs = this.#askedAtMs(session, lease);
    if (askedAtMs === null || !this.isCurrent(session)) return null;
    return askedAtMs + LEASE_MS;
  }

  #askedAtMs(session: number, lease: number): Millis | null {
    const request = this.#leases.get(lease);
    return request?.session === session ? request.atMs : null;
  }

  get awaitsRestartLease(): boolean {
    return this.#awaitsRestartLease;
  }

  /** A node without leased tasks asks too, because the leases of others may need its vote. */
  askRestartLease(): void {
    // A process that has never heard from a manager would only delay its restart.
    this.#awaitsRestartLease = this.#heardAtMs !== 0;
    if (this.#awaitsRestartLease) this.#beatAtMs = 0;
  }

  /**
   * Like `leased`, for a restart lease. That is in the log, so it also counts if the manager's own
   * restart has ended the session by now.
   */
  leasedForRestart(session: number, lease: number): Millis | null {
    const askedAtMs = this.#askedAtMs(session, lease);
    if (askedAtMs === null) return null;
    this.#awaitsRestartLease = false;
    return askedAtMs + RESTART_LEASE_MS;
  }

  /**
   * Only a connected node can answer. In a large cluster those are few, and a node that waited for
   * all others in turn would be declared down before it had found the new manager.
   */
  #nextHolder(holders: readonly NodeId[]): NodeId | null {
    const connected = holders.filter(this.#context.isConnected);
    const choice = connected.length > 0 ? connected : holders;
    this.#turn += 1;
    return choice[this.#turn % Math.max(1, choice.length)] ?? null;
  }

  #open(manager: NodeId, now: Millis): void {
    // The new session opens with newer reports, so drop the unacknowledged reports of an earlier
    // opening.
    if (this.#inFlight?.batch === OPENING) this.#inFlight = null;
    this.#restore();
    // The number must exceed all earlier session numbers of this node, even across restarts.
    this.#session = Math.max(this.#session + 1, now);
    this.#lastAnswered ||= this.#session - 1;
    this.#state = "opening";
    this.#manager = manager;
    this.#seq = 0;
    this.#earlierRevision = this.#revisions.given;
    this.#openedAtMs = now;
    const reports = this.#context.reports();
    // If the manager can't propose these reports now, it does not acknowledge them, and they are
    // sent again.
    if (reports.length > 0) this.#inFlight = { batch: OPENING, reports, sentAtMs: now };
    this.#context.send(manager, {
      kind: "session-open",
      session: this.#session,
      raftId: this.#context.raftId,
      facts: this.#facts,
      reports: this.#dated(reports),
      members: this.#context.members(),
    });
  }

  /**
   * Stops waiting for the acknowledgement of the last batch. Its reports will be resent, unless
   * newer reports replace them.
   */
  #restore(): void {
    for (const report of this.#inFlight?.reports ?? []) {
      if (!this.#unsent.has(report.task)) this.#unsent.set(report.task, report);
    }
    this.#inFlight = null;
  }

  #flush(now: Millis): void {
    if (this.#state !== "open" || this.#manager === null) return;
    if (this.#inFlight !== null || this.#unsent.size === 0) return;
    this.#batches += 1;
    const reports = [...this.#unsent.values()];
    this.#unsent.clear();
    this.#inFlight = { batch: this.#batches, reports, sentAtMs: now };
    this.#context.send(this.#manager, {
      kind: "session-reports",
      session: this.#session,
      batch: this.#batches,
      reports: this.#dated(reports),
    });
  }

  /** Converts the times of reports from this node's own clock to the cluster clock. */
  #dated(reports: readonly TaskReport[]): readonly TaskReport[] {
    const { clock } = this.#context;
    const at = (ownMs: Millis | null): Millis | null => (ownMs === null ? null : clock.at(ownMs));
    return reports.map((report) => ({
      ...report,
      startedAtMs: at(report.startedAtMs),
      finishedAtMs: at(report.finishedAtMs),
    }));
  }

  /**
   * Returns the update if it is the next one. Returns null if it is old, or if an update before it
   * was lost.
   */
  accept(update: AssignmentUpdate, now: Millis): AssignmentUpdate | null {
    if (!this.isCurrent(update.session)) {
      if (this.#state === "opening") this.#answeredLate(update.session, now);
      return null;
    }
    this.#lastAnswered = update.session;
    this.#patienceMs = SESSION_OPEN_MS;
    this.#heardAtMs = now;
    this.#state = "open";
    if (update.seq <= this.#seq || (!update.full && update.seq !== this.#seq + 1)) return null;
    this.#seq = update.seq;
    this.#keyOrders = update.keys ?? null;
    // Send a beat at the next tick, because it acknowledges the update. Without it, the manager
    // would treat the update as lost.
    this.#beatAtMs = 0;
    // The manager ignores reports about lost tasks, and may have reinstated them only now.
    for (const report of update.full ? this.#context.reports() : [])
      if (report.isActive || report.healthy !== null) this.#unsent.set(report.task, report);
    this.#knowsFeatureLevel = true;
    if (update.featureLevel > this.#featureLevel) {
      // The next tick opens another session, with the facts that the lower level has left out.
      if (newerPart(nodeFactsSchema, this.#facts, this.#featureLevel) !== null)
        this.#state = "closed";
      this.#featureLevel = update.featureLevel;
    }
    return update;
  }

  /**
   * A busy manager has answered an opening that was already given up. Without more patience this
   * would never end, and each opening makes the manager busier. A session's number is the time at
   * which it was opened.
   */
  #answeredLate(session: number, now: Millis): void {
    if (session <= this.#lastAnswered) return;
    this.#lastAnswered = session;
    this.#patienceMs = Math.min(
      Math.max(this.#patienceMs, 2 * (now - session)),
      SESSION_OPEN_MAX_MS,
    );
  }

  /** Returns the effect that brings the overlay's rows of an accepted update into the kernel. */
  overlayEffects({ overlay, seq }: AssignmentUpdate): readonly Effect[] {
    const whole = overlay === undefined ? null : this.#pages.add(overlay);
    if (whole === null) return [];
    const isFirst = this.#revisions.given === this.#earlierRevision;
    if (isFirst) this.#revisionBase = this.#earlierRevision + 1 - seq;
    this.#revisions.given = this.#revisionBase + seq;
    return [{ kind: "overlay", revision: this.#revisions.given, ...whole }];
  }

  /** The next tick tells the manager, because a task that is to stop may be waiting for this. */
  overlayApplied(revision: number): void {
    this.#revisions.applied = revision;
    this.#beatAtMs = 0;
  }

  /** Returns the effect for the orders in an accepted update, if they may have changed. */
  dataEffects({
    data,
    watches,
    full,
  }: Pick<AssignmentUpdate, "data" | "watches" | "full">): readonly Effect[] {
    // Until it hears otherwise, a new process keeps the watches of the last one.
    const isNews = this.#orders.length + this.#watches.size > 0 || !this.#knowsOrders;
    if ((data ?? watches) === undefined && (!full || !isNews)) return [];
    this.#knowsOrders = true;
    this.#orders = data ?? (full ? [] : this.#orders);
    this.#orderIds = new Set(this.#orders.map(({ id }) => id));
    if (full) this.#watches.clear();
    for (const id of watches?.remove ?? []) this.#watches.delete(id);
    for (const watch of watches?.upsert ?? []) this.#watches.set(watch.id, watch);
    for (const id of this.#dataReports.keys())
      if (!this.#isOrdered(id)) this.#dataReports.delete(id);
    return [{ kind: "data-orders", orders: this.#orders, watches: this.#watches }];
  }

  #isOrdered(id: string): boolean {
    return this.#orderIds.has(id) || this.#watches.has(id);
  }

  /** A result goes with the next tick, because a service may be down until it arrives. */
  dataReported(report: DataReport): void {
    if (!this.#isOrdered(report.order) || this.#dataReports.get(report.order)?.result) return;
    this.#dataReports.set(report.order, report);
    if (report.result !== undefined) this.#beatAtMs = 0;
  }

  /** Whether this is the number of the session that this node opened last. */
  isCurrent(session: number): boolean {
    return session === this.#session;
  }

  heard(session: number, now: Millis): void {
    if (this.isCurrent(session)) this.#heardAtMs = now;
  }

  acknowledged(session: number, batch: number, now: Millis): void {
    if (!this.isCurrent(session) || this.#inFlight?.batch !== batch) return;
    this.#inFlight = null;
    this.#flush(now);
  }

  /**
   * Call this when the asked node has refused the session. `manager`: the node that manages, as far
   * as the asked node knows.
   */
  refused(session: number, manager: NodeId | null, now: Millis): void {
    if (!this.isCurrent(session)) return;
    // The next manager may be quick, and waits only so long for this node.
    if (manager === null) this.#patienceMs = SESSION_OPEN_MS;
    if (manager !== null && manager !== this.#manager) this.#open(manager, now);
    // If a manager refuses an open session, it no longer knows the session. The next tick opens
    // another.
    else this.#state = this.#state === "open" ? "closed" : "opening";
  }

  /**
   * Call this when facts of the node have changed. It opens another session to report them, because
   * facts are sent only when a session opens. Returns the node's new facts.
   */
  changed(changes: Partial<NodeFacts>, now: Millis): NodeFacts {
    const facts = { ...this.#facts, ...changes };
    // The manager's own facts reach its state without JSON, which would drop the field.
    if (facts.oomKill === undefined) delete facts.oomKill;
    if (same(facts, this.#facts)) return this.#facts;
    this.#facts = facts;
    if (this.#state !== "closed") this.reopen(now);
    return this.#facts;
  }

  /** Opens another session with the same node, so that no update of this one counts any longer. */
  reopen(now: Millis): void {
    if (this.#manager !== null) this.#open(this.#manager, now);
  }

  /** Call this when more of the node's facts count. The next tick opens a session with them. */
  repeatFacts(): void {
    this.#state = "closed";
  }

  peerLost(peer: NodeId): void {
    if (peer !== this.#manager) return;
    this.#state = "closed";
    // The search for the next manager may begin with this peer, which may be dead.
    this.#patienceMs = SESSION_OPEN_MS;
  }
}
