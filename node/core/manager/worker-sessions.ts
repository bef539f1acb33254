import type { DataReport } from "../../../state/data/records.ts";
import { backoffMs } from "../../../lib/backoff.ts";
import type { Millis } from "../../../lib/millis.ts";
import type { Usage } from "../../../runtime/engine.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import type { NodeId, TaskId } from "../../../state/ids.ts";
import type { NodeRecord } from "../../../state/nodes/node-record.ts";
import { isWorker } from "../../../state/nodes/role.ts";
import { isLive, isUp, type Task, type TaskReport } from "../../../state/tasks/task.ts";
import type { Evidence } from "../failure-detector/down-deadline.ts";
import type { AssignmentUpdate } from "../message.ts";
import { type Drained, OverlayFeed } from "../overlay/feed.ts";
import { SentTasks, type Source } from "../sent-tasks.ts";
import { MEMBERS_MS, MEMBERS_PER_TURN, UPDATE_LOST_MAX_MS, UPDATE_LOST_MS } from "../timing.ts";
import { type CurrentMembers, MemberSection, type SentMembers } from "./member-section.ts";
import { changedWatches, SentWatches } from "./watch-feed.ts";
import { anonymousName, volumeKey } from "../../../state/tasks/volume.ts";
import { same } from "../../../state/equal.ts";
import { keyOrders } from "../../../state/keys.ts";

type MachineOrders = Pick<AssignmentUpdate, "isHandedOver" | "rebootOf" | "keys">;

interface WorkerSession {
  readonly session: number;
  readonly node: NodeId;
  readonly openedAtMs: Millis;
  lastHeardMs: Millis;
  /** When the stream to the node broke; null if it works. */
  brokenAtMs: Millis | null;
  usage: { readonly usage: Usage; readonly atMs: Millis } | null;
  /**
   * The number of the last full update, or of the next one if that is due. It starts at the current
   * time, which is above the numbers of earlier sessions, so late acknowledgements from those
   * sessions don't count.
   */
  firstSeq: number;
  /** The number of the last update that was sent. */
  seq: number;
  sentAtMs: Millis;
  /**
   * Since when the manager waits for the next acknowledgement. Further partial updates do not
   * restart this wait, because a steady flow of them would hide a lost update for ever.
   */
  awaitedSinceMs: Millis;
  /** How long it waits until the update counts as lost. */
  patienceMs: number;
  /** The number of the last update that the worker has applied. */
  ackedSeq: number;
  /** The number of the newest batch of reports. */
  batch: number;
  /** The assignments that were sent since the last full update began. */
  sent: SentTasks;
  watches: SentWatches;
  /** Whether rows for this node may have changed since the last update. */
  dirty: boolean;
  readonly members: SentMembers;
  /** The tasks that the worker reports as running, also with a pause, unless they are removed. */
  readonly running: Map<TaskId, Pick<TaskReport, "healthy" | "pause" | "attempts">>;
  /** Those of them that were reported since the last update, and have no assignment. */
  readonly strays: Set<TaskId>;
  /**
   * The first update that was sent after the node was last declared down or ready. `livenessIndex`:
   * the log index of that declaration.
   */
  livenessUpdate: { readonly livenessIndex: number; readonly seq: number } | null;
  /** The first update with the present member secret. `index`: where that entered the log. */
  keyUpdate: { readonly index: number; readonly seq: number } | null;
  /** The update that tells the node of its promotion. Infinity: it was told that it is a worker. */
  promotionSeq: number;
  /** The cluster's feature level in the last update. */
  featureLevel: number;
  /** Whether the node flaps. If so, it gets updates although it still counts as down. */
  isDamped: boolean;
  /** The reports about orders in the last beat. */
  data: readonly DataReport[];
  /** What the last update told the node to do with its machine. */
  machine: MachineOrders;
}

/**
 * The manager's side of all worker sessions: what each worker was sent, and when it was last heard.
 */
export class SessionTable {
  readonly overlay: OverlayFeed = new OverlayFeed();
  readonly #sessions: Map<NodeId, WorkerSession> = new Map();
  /**
   * The nodes that were admitted since this node became the manager and have not opened a session
   * yet, each with the time of its admission.
   */
  readonly #expected: Map<NodeId, Millis> = new Map();
  /**
   * The nodes that may need an update. `updates` looks only at these, because there may be
   * thousands of others.
   */
  readonly #due: Set<NodeId> = new Set();
  readonly #members: MemberSection = new MemberSection();
  /** When to look for workers that lack the newest member list; null if none does. */
  #membersAtMs: Millis | null = null;
  #hasMore = false;
  #watchedIndex = 0;
  #startedAtMs: Millis;

  constructor(now: Millis) {
    this.#startedAtMs = now;
  }

  /**
   * Opens a worker's session, which replaces its earlier one. A full update is due at once.
   * `membersRevision`: the revision of the member list that the worker has; -1 if it is not known.
   * `needsAll`: it takes no excerpts. `reports`: the newest report of each of its tasks.
   */
  open(
    node: NodeId,
    session: number,
    opening: {
      readonly reports: readonly TaskReport[];
      readonly membersRevision: number;
      readonly needsAll?: boolean;
    },
    now: Millis,
  ): void {
    if (this.isPast(node, session)) return;
    const known = this.#sessions.get(node);
    // An opening that comes twice has older reports than the batches in between.
    const repeated = known?.session === session ? known : undefined;
    this.#expected.delete(node);
    this.#due.add(node);
    this.overlay.forget(node);
    this.#sessions.set(node, {
      session,
      node,
      openedAtMs: now,
      lastHeardMs: now,
      brokenAtMs: null,
      usage: known?.usage ?? null,
      firstSeq: Math.max(now, (known?.seq ?? 0) + 1),
      seq: 0,
      sentAtMs: now,
      awaitedSinceMs: now,
      patienceMs: UPDATE_LOST_MS,
      ackedSeq: 0,
      batch: repeated?.batch ?? 0,
      sent: new SentTasks(),
      watches: new SentWatches(),
      dirty: true,
      members: {
        node,
        needsAll: opening.needsAll === true,
        revision: -1,
        urgentRevision: -1,
        baseRevision: opening.membersRevision,
        near: null,
        sentAtMs: 0,
      },
      running: repeated?.running ?? new Map(),
      strays: new Set(),
      livenessUpdate: null,
      keyUpdate: null,
      promotionSeq: 0,
      featureLevel: 0,
      isDamped: false,
      data: [],
      machine: {},
    });
    if (this.takeBatch(node, 0)) this.reported(node, opening.reports);
  }

  /** Returns false if a newer batch has come before this one, which is then out of date. */
  takeBatch(node: NodeId, batch: number): boolean {
    const known = this.#sessions.get(node);
    if (known === undefined || batch < known.batch) return false;
    known.batch = batch;
    return true;
  }

  reported(node: NodeId, reports: readonly TaskReport[]): void {
    const { running, strays, sent, isDamped } = this.#sessions.get(node) ?? {};
    for (const { task, state, pause, healthy, attempts } of reports) {
      if (sent?.has(task) === false) {
        strays?.add(task);
        // The report may have crossed the update that removes the task, so it cannot reinstate it.
        if (isDamped) continue;
      }
      if (state === "running") running?.set(task, { healthy, pause, attempts });
      else running?.delete(task);
    }
  }

  /** Whether the worker reports the task as running and was not told to remove it. */
  isRunning(node: NodeId, task: TaskId): boolean {
    return this.#sessions.get(node)?.running.get(task)?.pause === null;
  }

  /**
   * Returns the lost tasks that the node's worker still reports as running. Skips an unhealthy task
   * if its slot has a healthy task. A task with a pause is skipped only if its replacement has a
   * node. It is unseen or about to start again, as after a reboot, and its container has its files.
   */
  stillRunning(node: NodeId, state: ClusterState): readonly TaskId[] {
    const mayStay = ({ id, job, service, slot, attempts, trial }: Task): boolean => {
      const report = this.#sessions.get(node)?.running.get(id);
      if (report === undefined) return false;
      // A rollout would blame the new version for an end that the node's absence has caused.
      if (trial !== undefined && report.pause !== null && report.pause !== "unseen") return false;
      // After a reboot, the task would bring back anonymous volumes that its slot has given up.
      const home = state.volumes.get(volumeKey(anonymousName(job, service), slot))?.node ?? node;
      if (home !== node && (report.attempts > attempts || report.pause !== null)) return false;
      const rivals = state.tasksOfSlot(job, service, slot).filter(isLive);
      if (report.pause !== null) return rivals.every((rival) => rival.node === null);
      return report.healthy !== false || !rivals.some(isUp);
    };
    return state
      .tasksOfNode(node)
      .filter((task) => task.state === "lost" && mayStay(task))
      .map(({ id }) => id);
  }

  /**
   * Whether a returning task is not known to work: its check does not pass, or it has none, may be
   * in a crash loop, and takes the place of no task that works.
   */
  isUnready(node: NodeId, id: TaskId, state: ClusterState): boolean {
    const [report, task] = [this.#sessions.get(node)?.running.get(id), state.tasks.get(id)];
    if (task === undefined || report === undefined || report.pause === "unseen") return false;
    if (report.pause !== null) return true;
    if (report.healthy !== null) return !report.healthy;
    const hasRestarted = report.attempts > Math.max(1, task.attempts);
    return hasRestarted && !state.tasksOfSlot(task.job, task.service, task.slot).some(isUp);
  }

  /**
   * Marks a node as flapping. It then gets updates although it still counts as down, so that it
   * drops its lost tasks. Returns false if the node has no session or was marked before.
   */
  damp(node: NodeId): boolean {
    const known = this.#sessions.get(node);
    if (known === undefined || known.isDamped) return false;
    known.isDamped = true;
    return true;
  }

  /**
   * Whether the worker has acknowledged an update that was sent after its node was last declared
   * down or ready. Only such an update tells it which tasks it still has.
   */
  knowsLiveness({ id, livenessIndex }: Pick<NodeRecord, "id" | "livenessIndex">): boolean {
    const known = this.#sessions.get(id);
    if (known === undefined || known.livenessUpdate?.livenessIndex !== livenessIndex) return false;
    return known.ackedSeq >= known.livenessUpdate.seq;
  }

  /** Whether the node has acknowledged the member secret that entered the log at this index. */
  knowsKey(node: NodeId, index: number): boolean {
    const { keyUpdate, ackedSeq = 0 } = this.#sessions.get(node) ?? {};
    return keyUpdate?.index === index && ackedSeq >= keyUpdate.seq;
  }

  /** Whether the node takes itself for a worker, as far as its session shows. */
  actsAsWorker(node: NodeId): boolean {
    const { promotionSeq = 0, ackedSeq = 0 } = this.#sessions.get(node) ?? {};
    return promotionSeq > 0 && ackedSeq < promotionSeq;
  }

  /**
   * Whether a message arrived late from an earlier session of the node. `session`: the message's
   * session number. After the stream broke, a lower number is valid too, because the node may have
   * restarted with its clock set back.
   */
  isPast(node: NodeId, session: number): boolean {
    const known = this.#sessions.get(node);
    return known !== undefined && known.session > session && known.brokenAtMs === null;
  }

  /**
   * Call this when a node was admitted, even if it was a member before. It has yet to start, so an
   * earlier session is over.
   */
  expect(node: NodeId, now: Millis): void {
    this.#sessions.delete(node);
    this.#expected.set(node, now);
  }

  /**
   * Records that a worker sent a message in a session. Returns false if that is not its current
   * session. The worker must then open another one.
   */
  heard(node: NodeId, session: number, now: Millis): boolean {
    const known = this.#sessions.get(node);
    if (known === undefined || known.session !== session) return false;
    known.lastHeardMs = now;
    known.brokenAtMs = null;
    return true;
  }

  /** Handles a beat. `seq`: the number of the last update that the worker has applied. */
  beat(node: NodeId, usage: Usage | null, seq: number, now: Millis): void {
    const known = this.#sessions.get(node);
    if (known === undefined) return;
    if (usage !== null) known.usage = { usage, atMs: now };
    if (Math.min(seq, known.seq) > known.ackedSeq) {
      known.ackedSeq = Math.min(seq, known.seq);
      known.awaitedSinceMs = known.sentAtMs;
      const isPrompt = known.ackedSeq === known.seq && now - known.sentAtMs <= UPDATE_LOST_MS;
      if (isPrompt) known.patienceMs = UPDATE_LOST_MS;
      if (this.#members.isDue(known.members, now)) this.#due.add(node);
    }
    // If an update was lost, the next one has to be full.
    if (isUnacked(known) && now - known.awaitedSinceMs > known.patienceMs) {
      this.touch(node);
      known.firstSeq = known.seq + 1;
      known.patienceMs = backoffMs(known.patienceMs, 1, UPDATE_LOST_MAX_MS);
    }
  }

  tookReports(node: NodeId, reports: readonly DataReport[]): void {
    const known = this.#sessions.get(node);
    if (known !== undefined) known.data = reports;
  }

  dataReports(node: NodeId): readonly DataReport[] {
    return this.#sessions.get(node)?.data ?? [];
  }

  peerLost(node: NodeId, now: Millis): void {
    const known = this.#sessions.get(node);
    if (known !== undefined && known.brokenAtMs === null) known.brokenAtMs = now;
  }

  /** Call this when rows for this node may have changed. */
  touch(node: NodeId): void {
    const known = this.#sessions.get(node);
    if (known === undefined) return;
    known.dirty = true;
    this.#due.add(node);
  }

  /** Call this when rows for every node may have changed. */
  touchAll(): void {
    for (const node of this.#sessions.keys()) this.touch(node);
  }

  has(node: NodeId): boolean {
    return this.#sessions.has(node);
  }

  /** How long the node has had its session; 0 if it has none. */
  ageMs(node: NodeId, now: Millis): number {
    const known = this.#sessions.get(node);
    return known === undefined ? 0 : now - known.openedAtMs;
  }

  /** The number of the node's session; null if it has none. */
  sessionOf(node: NodeId): number | null {
    return this.#sessions.get(node)?.session ?? null;
  }

  delete(node: NodeId): void {
    this.#sessions.delete(node);
    this.#expected.delete(node);
  }

  usage(node: NodeId): { readonly usage: Usage; readonly atMs: Millis } | null {
    return this.#sessions.get(node)?.usage ?? null;
  }

  /**
   * Call this when this process stalled for `gapMs`. It could not hear any node during that time,
   * so all recorded times are moved forward by as much, but not beyond now.
   */
  discountStall(gapMs: number, now: Millis): void {
    const later = (atMs: Millis): Millis => Math.min(atMs + gapMs, now);
    this.#startedAtMs = later(this.#startedAtMs);
    for (const [node, sinceMs] of this.#expected) this.#expected.set(node, later(sinceMs));
    for (const session of this.#sessions.values()) {
      session.lastHeardMs = later(session.lastHeardMs);
      if (session.brokenAtMs !== null) session.brokenAtMs = later(session.brokenAtMs);
    }
  }

  /** What the sessions show about whether a node is up. */
  evidence(node: NodeId): Pick<Evidence, "managesSinceMs" | "session" | "expectedAtMs"> {
    const session = this.#sessions.get(node) ?? null;
    const expectedAtMs = this.#expected.get(node) ?? null;
    return { managesSinceMs: this.#startedAtMs, session, expectedAtMs };
  }

  /**
   * Whether the last call of `updates` left some updates for another call, which should follow
   * immediately.
   */
  get hasMore(): boolean {
    return this.#hasMore;
  }

  /** Lets the tasks stop that get no new connections any longer, or have waited long enough. */
  endDrains(now: Millis): readonly Drained[] {
    const isCut = (node: NodeId): boolean =>
      (this.#sessions.get(node)?.brokenAtMs ?? null) !== null;
    const drained = this.overlay.endDrains(isCut, now);
    for (const { task } of drained) if (task.node !== null) this.touch(task.node);
    return drained;
  }

  /** The state as workers see it: a task that is being drained should still run. */
  #source(state: ClusterState): Source {
    const { overlay } = this;
    const holdsStop = (task: Task): boolean =>
      overlay.isDraining(task.id) || overlay.waitsForPrimary(task);
    return { state, holdsStop };
  }

  #touchWatches(state: ClusterState): void {
    this.#watchedIndex = state.lastIndex;
    for (const [node, key] of changedWatches(state)) {
      this.#sessions.get(node)?.watches.touch(key);
      this.touch(node);
    }
  }

  /** Returns the updates that are due now, and counts them as sent. */
  updates(
    state: ClusterState,
    members: CurrentMembers,
    now: Millis,
  ): { readonly to: NodeId; readonly message: AssignmentUpdate }[] {
    if (this.#members.take(members)) this.#membersAtMs ??= now;
    if (this.#membersAtMs !== null && now >= this.#membersAtMs) this.#findBehind(now);
    for (const node of this.overlay.refresh(state, now)) this.#due.add(node);
    if (state.lastIndex !== this.#watchedIndex) this.#touchWatches(state);
    const updates: { to: NodeId; message: AssignmentUpdate }[] = [];
    let named = 0;
    this.#hasMore = false;
    for (const node of this.#due) {
      if (named >= MEMBERS_PER_TURN) {
        this.#hasMore = true;
        break;
      }
      const session = this.#sessions.get(node);
      const message = session === undefined ? null : this.#updateFor(session, state, members, now);
      if (message !== null) updates.push({ to: node, message });
      // The edition may be older than the list, whose last change all others may have by now.
      if (message?.members?.excerpt) this.#membersAtMs ??= now + MEMBERS_MS;
      if (message?.members?.whole === true) named += message.members.upsert.length;
      for (const kind of ["peers", "services", "endpoints"] as const)
        named += message?.overlay?.change[kind].upsert.length ?? 0;
      const waits = session !== undefined && (session.dirty || this.overlay.isDue(node));
      if (!waits) this.#due.delete(node);
    }
    return updates;
  }

  /** Goes through all sessions, so it runs at most every MEMBERS_MS, and not in every turn. */
  #findBehind(now: Millis): void {
    this.#membersAtMs = null;
    for (const { node, members } of this.#sessions.values()) {
      if (this.#members.isBehind(members)) this.#membersAtMs = now + MEMBERS_MS;
      if (this.#members.isDue(members, now)) this.#due.add(node);
    }
  }

  /** The tasks of a machine that shuts down stop only when no node sends them new connections. */
  #machineOrders(record: NodeRecord, state: ClusterState): MachineOrders {
    const { id, shutdown, reboot } = record;
    const keys = keyOrders(state.keys, record.joinedAtMs);
    const isHandedOver =
      shutdown?.phase === "stopping" &&
      !state.tasksOfNode(id).some((task) => this.overlay.isDraining(task.id));
    return {
      ...(keys && { keys }),
      ...(isHandedOver && { isHandedOver }),
      ...(reboot?.phase === "rebooting" && { rebootOf: reboot.bootId }),
    };
  }

  #updateFor(
    session: WorkerSession,
    state: ClusterState,
    members: CurrentMembers,
    now: Millis,
  ): AssignmentUpdate | null {
    const record = state.nodes.get(session.node);
    if (record === undefined) return null;
    // The tasks of a node that is down count as lost, but they may be reinstated when the node is
    // ready again. Until that is decided, the worker must not be told to end them.
    if (record.liveness === "down" && !session.isDamped) return null;
    const isAwaited = isUnacked(session);
    if (isAwaited && this.overlay.hasMore(record.id)) return null;
    const full = session.seq < session.firstSeq;
    // While a full update is unacknowledged, changes of the member list alone trigger no new
    // update. So if many nodes join at once, the worker learns of them in one batch.
    const isUnderWay = !full && session.ackedSeq < session.firstSeq;
    const newMembers = !isUnderWay && this.#members.isDue(session.members, now);
    const newLiveness = session.livenessUpdate?.livenessIndex !== record.livenessIndex;
    const newRows = !isUnderWay && this.overlay.isDue(record.id);
    if (!session.dirty && !newMembers && !newLiveness && !newRows) return null;
    if (full) this.overlay.forget(record.id);
    if (full) [session.sent, session.watches] = [new SentTasks(), new SentWatches()];
    const seq = Math.max(session.seq + 1, session.firstSeq);
    const overlay = this.overlay.take(record.id, state, seq, session.dirty);
    // New tasks come with the last page if they can, because they need its rows to start.
    const isHeld = overlay?.hasMore === true && !full && !newLiveness;
    const isTasksDue = (session.dirty || full) && !isHeld;
    const change = isTasksDue ? session.sent.take(record, this.#source(state)) : null;
    const tasks = change ?? (full ? { upsert: [], remove: [] } : null);
    const data = isTasksDue ? session.sent.takeOrders(record, state) : null;
    const watches = isTasksDue ? session.watches.take(record.id, state) : null;
    if (isTasksDue) session.dirty = false;
    const hasNews = newMembers || newLiveness || session.featureLevel < state.featureLevel;
    const machine = this.#machineOrders(record, state);
    const isEmpty = tasks === null && overlay === null && data === null && watches === null;
    if (isEmpty && !hasNews && same(machine, session.machine)) return null;
    session.machine = machine;
    session.featureLevel = state.featureLevel;
    session.seq = seq;
    session.sentAtMs = now;
    if (!isAwaited) session.awaitedSinceMs = now;
    if (newLiveness) {
      session.livenessUpdate = { livenessIndex: record.livenessIndex, seq: session.seq };
    }
    const removed = [...session.strays, ...(tasks?.remove ?? [])];
    for (const task of full ? session.running.keys() : removed) {
      if (!session.sent.has(task)) session.running.delete(task);
    }
    session.strays.clear();
    // A removed node may have left containers on the worker's machine. The worker must learn of the
    // removal and end them before it starts a task that may use their data.
    const startsTasks = tasks?.upsert.some(({ desired }) => desired === "running");
    const hasMembers =
      full || newMembers || (startsTasks === true && this.#members.isBehind(session.members));
    return {
      kind: "session-update",
      session: session.session,
      seq: session.seq,
      full,
      index: members.index,
      featureLevel: state.featureLevel,
      joinSecret: isWorker(record) ? "" : state.joinSecret,
      ...(hasMembers && takeKey(session, record, state, members)),
      ...(tasks === null ? {} : { tasks }),
      ...(overlay === null ? {} : { overlay }),
      ...(data === null ? {} : { data }),
      ...(watches && { watches }),
      ...machine,
      members: hasMembers ? this.#members.changeFor(session.members, full, now) : null,
    };
  }
}

/** Returns what the node may know of the member secret, and counts it as sent. */
function takeKey(
  session: WorkerSession,
  node: NodeRecord,
  { renewal }: ClusterState,
  { keys: { memberSecret, memberKey } }: CurrentMembers,
): Pick<AssignmentUpdate, "memberSecret" | "memberKey"> {
  if (renewal !== undefined && session.keyUpdate?.index !== renewal.index)
    session.keyUpdate = { index: renewal.index, seq: session.seq };
  session.promotionSeq = isWorker(node) ? Infinity : Math.min(session.promotionSeq, session.seq);
  if (isWorker(node)) return { memberKey };
  return memberSecret === "" ? {} : { memberSecret };
}

/** Whether the manager waits for an acknowledgement, and has not yet decided to begin anew. */
function isUnacked({ ackedSeq, seq, firstSeq }: WorkerSession): boolean {
  return ackedSeq < seq && seq >= firstSeq;
}
