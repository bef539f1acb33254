import type { Millis } from "../../../lib/millis.ts";
import { type NodeId, slotName, type TaskId } from "../../../state/ids.ts";
import { credited } from "../../../state/nodes/role.ts";
import type { Task, TaskReport } from "../../../state/tasks/task.ts";
import type { NodeMessage } from "../message.ts";
import type { AppliedEntry } from "../replica.ts";
import { DRAIN_MS, STALL_MS, TICK_MS } from "../timing.ts";
import { sameFacts } from "./facts.ts";
import type { NodeLiveness } from "./liveness.ts";
import type { CurrentMembers } from "./member-section.ts";
import type { ManagerContext, ManagerPart } from "./part.ts";
import type { Proposals } from "./proposals.ts";
import type { Reads } from "./reads.ts";
import type { Upgrades } from "./upgrades.ts";
import type { SessionTable } from "./worker-sessions.ts";
import { isInFirstStart } from "../../../state/jobs/first-start.ts";

type MessageOf<Kind extends NodeMessage["kind"]> = Extract<NodeMessage, { kind: Kind }>;

/** A node's request for a lease. `lease`: the number that the node gave the request. */
interface LeaseRequest {
  readonly from: NodeId;
  readonly session: number;
  readonly lease: number;
}

export interface DispatcherParts {
  readonly proposals: Proposals;
  readonly reads: Reads;
  readonly liveness: NodeLiveness;
  readonly sessions: SessionTable;
  readonly upgrades: Upgrades;
}

/**
 * Handles the messages of workers as the manager: tells them what to run, commits their reports,
 * and grants leases.
 */
export class Dispatcher implements ManagerPart {
  readonly #context: ManagerContext;
  readonly #parts: DispatcherParts;
  #lastTickMs: Millis;
  /**
   * The nodes that have left on request since this node became the manager. If such a node opens
   * another session, it is told that it has left.
   */
  readonly #left: Set<NodeId> = new Set();
  /**
   * For each node, the number of changes to its facts that are proposed but not applied yet. Until
   * they are applied, the node's record is stale, so new facts can't be compared with it.
   */
  readonly #factsInFlight: Map<NodeId, number> = new Map();
  /**
   * The lease requests since the last tick. They share one read, which confirms that this node
   * still leads.
   */
  #leases: LeaseRequest[] = [];
  /**
   * Each node's newest batch of reports for which the log had no room, oldest first. The worker
   * would repeat it only after seconds, and might find the log full each time.
   */
  readonly #waitingReports: Map<NodeId, MessageOf<"session-reports">> = new Map();

  constructor(context: ManagerContext, parts: DispatcherParts, now: Millis) {
    this.#context = context;
    this.#parts = parts;
    this.#lastTickMs = now;
  }

  tick(now: Millis): void {
    const gapMs = now - this.#lastTickMs - TICK_MS;
    this.#lastTickMs = now;
    if (gapMs > STALL_MS) this.#parts.sessions.discountStall(gapMs, now);
    this.#endDrains(now);
    for (const [from, message] of this.#waitingReports)
      if (!this.#commit(from, message, now)) break;
    const leases = this.#leases;
    this.#leases = [];
    if (leases.length === 0) return;
    this.#parts.reads.ask({
      confirmed: () => {
        for (const lease of leases) this.#grantLease(lease);
      },
      // The nodes ask again with their next heartbeats, so there is nothing to do.
      failed: () => {},
    });
  }

  #endDrains(now: Millis): void {
    for (const { task, slow } of this.#parts.sessions.endDrains(now)) {
      if (slow === null) continue;
      const slot = slotName(task.job, task.service, task.slot);
      this.#context.note(
        `${slot} is stopped although node ${slow} may still send it connections: that node has not updated its tables within ${DRAIN_MS / 1000} s`,
      );
    }
  }

  applied({ events, forgottenOn }: AppliedEntry): void {
    for (const node of forgottenOn) this.#parts.sessions.touch(node);
    this.#parts.sessions.overlay.rows.note(events);
    for (const { type, node, task, from, to } of events) {
      if (type === "cluster") this.#parts.sessions.touchAll();
      if (node === null) continue;
      if (to === "left") this.#left.add(node);
      if (to === "left" || to === "removed") this.#dismiss(node);
      else this.#parts.sessions.touch(node);
      if (task !== null && from === null && to !== null) this.#touchReplaced(task);
    }
    const written = events.find(({ type }) => type === "job")?.job ?? null;
    if (written !== null) this.#touchStarting(written);
  }

  /** A user may have given a first start more time. */
  #touchStarting(job: string): void {
    for (const task of this.#context.replica.state.tasksOfJob(job))
      if (task.node !== null && isInFirstStart(task)) this.#parts.sessions.touch(task.node);
  }

  /** A task that gets a successor has no event, but its worker must probe it. */
  #touchReplaced(id: TaskId): void {
    const { tasks } = this.#context.replica.state;
    const task = tasks.get(id);
    if (task?.trial !== "beside" || task.previous === null) return;
    const node = tasks.get(task.previous)?.node ?? null;
    if (node !== null) this.#parts.sessions.touch(node);
  }

  peerLost(peer: NodeId, now: Millis): void {
    this.#parts.sessions.peerLost(peer, now);
  }

  /** Sends workers the updates that are due. Returns whether some are left for another call. */
  dispatch(members: CurrentMembers, now: Millis): boolean {
    const { sessions } = this.#parts;
    const { replica, send } = this.#context;
    for (const { to, message } of sessions.updates(replica.state, members, now)) send(to, message);
    return sessions.hasMore;
  }

  /** Handles a worker's request to open a session. `membersRevision`: see `SessionTable.open`. */
  opened(
    from: NodeId,
    { session, raftId, facts: reported, reports, members }: MessageOf<"session-open">,
    membersRevision: number,
    now: Millis,
  ): void {
    const { proposals, sessions, liveness, upgrades } = this.#parts;
    const { replica, send } = this.#context;
    if (replica.hasLost(raftId)) {
      send(from, { kind: "session-removed", session, left: false });
      return;
    }
    const record = replica.state.nodes.get(from);
    if (record === undefined) {
      this.#tellRemoved(from, session);
      return;
    }
    if (sessions.isPast(from, session)) return;
    const facts = upgrades.factsToRecord(from, reported);
    if (facts.orchVersion !== record.orchVersion) liveness.upgraded(from);
    const inFlight = this.#factsInFlight.get(from) ?? 0;
    // A subnet may have become free since the node last asked for one.
    const lacksSubnet = facts.overlay?.kind === "on" && record.subnet === undefined;
    const isKnown = sameFacts(record, credited(record, facts));
    if (inFlight > 0 || lacksSubnet || !isKnown) {
      const outcome = proposals.propose({ kind: "node-facts", node: from, facts }, now, () =>
        this.#factsInFlight.set(from, (this.#factsInFlight.get(from) ?? 0) - 1),
      );
      // Do not open a session now. The node will ask again, and by then this manager may accept
      // proposals.
      if (outcome.kind === "refused") return;
      this.#factsInFlight.set(from, inFlight + 1);
    }
    sessions.open(from, session, { reports, membersRevision, needsAll: members === "" }, now);
    liveness.heard(from, now);
    if (reports.length > 0) {
      this.reported(from, { kind: "session-reports", session, batch: 0, reports }, now);
    }
  }

  beat(from: NodeId, beat: MessageOf<"session-beat">, now: Millis): void {
    const { session, usage, seq, lease } = beat;
    const { sessions, liveness } = this.#parts;
    if (!sessions.heard(from, session, now)) {
      this.#context.send(from, { kind: "session-refused", session, manager: null });
      return;
    }
    sessions.beat(from, usage, seq, now);
    sessions.tookReports(from, beat.data ?? []);
    sessions.overlay.confirm(from, beat.overlaySeq ?? 0);
    liveness.heard(from, now);
    const { replica, clock } = this.#context;
    const index = replica.raft.appliedIndex;
    const { dateOffsetMs } = replica.state;
    const timeMs = clock.at(now);
    const reply = { kind: "session-beat-reply", session, index, timeMs, dateOffsetMs } as const;
    this.#context.send(from, reply);
    if (lease !== null) this.#leases.push({ from, session, lease });
  }

  reported(from: NodeId, message: MessageOf<"session-reports">, now: Millis): void {
    if (this.#parts.sessions.heard(from, message.session, now)) this.#commit(from, message, now);
  }

  /** Proposes the news in a batch of reports. Returns false if the batch has to wait. */
  #commit(from: NodeId, message: MessageOf<"session-reports">, now: Millis): boolean {
    const { sessions, liveness } = this.#parts;
    const { session, batch, reports } = message;
    // If the node is about to be declared down, its tasks will be lost before these reports could
    // be applied. The worker sends the reports again later.
    const isCurrent =
      sessions.sessionOf(from) === session &&
      !liveness.isGoingDown(from) &&
      sessions.takeBatch(from, batch);
    if (isCurrent) sessions.reported(from, reports);
    // A large batch would never find room if smaller ones could pass it.
    const [first = from] = this.#waitingReports.keys();
    if (isCurrent && (first !== from || !this.#propose(from, message, now))) {
      this.#waitingReports.set(from, message);
      return false;
    }
    if (this.#waitingReports.get(from) === message) this.#waitingReports.delete(from);
    return true;
  }

  /** Returns false if the log has no room now. */
  #propose(from: NodeId, message: MessageOf<"session-reports">, now: Millis): boolean {
    const { session, batch, reports } = message;
    const { state } = this.#context.replica;
    const changes = reports.filter((report) => {
      const task = state.tasks.get(report.task);
      return task !== undefined && task.node === from && isChange(report, task);
    });
    const acknowledge = (): void =>
      this.#context.send(from, { kind: "session-reports-ack", session, batch });
    if (changes.length === 0) {
      acknowledge();
      return true;
    }
    const command = { kind: "task-reports", node: from, reports: changes } as const;
    const proposal = this.#parts.proposals.propose(command, now, (outcome) => {
      if (outcome !== null) acknowledge();
    });
    return proposal.kind === "proposed" || proposal.reason !== "overloaded";
  }

  /**
   * Grants a lease only to a ready node that knows which of its tasks it still has (decision 0026).
   */
  #grantLease({ from, session, lease }: LeaseRequest): void {
    const { sessions } = this.#parts;
    const record = this.#context.replica.state.nodes.get(from);
    if (record?.liveness !== "ready" || sessions.sessionOf(from) !== session) return;
    if (sessions.knowsLiveness(record)) {
      this.#context.send(from, { kind: "session-lease", session, lease });
    }
  }

  /**
   * Ends the session of a node that is no longer a member, and tells the node. The message can
   * still reach it, because members accept its connections for a few more seconds.
   */
  #dismiss(node: NodeId): void {
    const { sessions } = this.#parts;
    const session = sessions.sessionOf(node);
    if (session !== null) this.#tellRemoved(node, session);
    sessions.delete(node);
  }

  #tellRemoved(node: NodeId, session: number): void {
    this.#context.send(node, { kind: "session-removed", session, left: this.#left.has(node) });
  }
}

/**
 * Whether a report differs from the task's record. Times don't count, because they change only with
 * other fields, and each message converts them to the cluster clock anew.
 */
export function isChange(report: TaskReport, task: Task): boolean {
  return (
    report.state !== task.state ||
    report.healthy !== task.healthy ||
    report.isActive !== task.isActive ||
    report.pause !== task.pause ||
    report.attempts !== task.attempts ||
    report.isFailing !== task.isFailing ||
    report.exitCode !== task.exitCode ||
    (report.wasCutOff === true && task.cutOffAtMs === undefined) ||
    (report.containerId ?? task.containerId) !== task.containerId ||
    (report.listens !== undefined && String(report.listens) !== String(task.listens)) ||
    (report.anonymous ?? task.anonymous)?.length !== task.anonymous?.length ||
    report.message !== task.message
  );
}
