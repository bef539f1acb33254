import { autopilot } from "../../../consensus/autopilot/autopilot.ts";
import { describeDecision } from "../../../consensus/autopilot/reason.ts";
import type { Candidate } from "../../../consensus/autopilot/survey.ts";
import { applyChange, type ConfChange, logHolderIds } from "../../../consensus/membership.ts";
import { NONE, type RaftId } from "../../../consensus/message.ts";
import { committedIndex } from "../../../consensus/quorum.ts";
import type { Millis } from "../../../lib/millis.ts";
import type { Command } from "../../../state/command.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { NodeRecord } from "../../../state/nodes/node-record.ts";
import { isWorker } from "../../../state/nodes/role.ts";
import { busyTakeOvers } from "../../../state/data/take-overs.ts";
import { isTerminal } from "../../../state/tasks/task.ts";
import type { Replica } from "../replica.ts";
import type { ManagerPart } from "./part.ts";
import { AUTOPILOT_MS, TRANSFER_RETRY_MS, STALL_MS, TICK_MS, VOTERS_MAX } from "../timing.ts";

export interface VoterManagerContext {
  readonly self: NodeId;
  readonly replica: Replica;
  /** A voter or standby that is away for this long is replaced. */
  readonly replaceAfterMs: number;
  /** Whether the node has a session. */
  readonly hasSession: (node: NodeId) => boolean;
  /** Whether other nodes can't dial the node, for example because it is behind NAT. */
  readonly isUndialable: (node: NodeId) => boolean;
  /** Whether the node's removal is proposed but not applied yet. */
  readonly isBeingRemoved: (node: NodeId) => boolean;
  /** Whether a task that has left the node is still on trial elsewhere. */
  readonly awaitsReplacement: (node: NodeRecord, now: Millis) => boolean;
  readonly propose: (command: Command, now: Millis) => void;
  /** Writes a line to the operator's log. */
  readonly note: (text: string) => void;
}

/**
 * The check before a change of the voters. `voters`: the voters after the change. `round`: the
 * round of heartbeats that they have to answer first.
 */
interface QuorumCheck {
  readonly voters: string;
  readonly round: number;
}

/**
 * Carries out what the autopilot decides about voters and standbys. It also removes nodes that have
 * finished leaving.
 */
export class VoterManager implements ManagerPart {
  readonly #context: VoterManagerContext;
  readonly #leaderSinceMs: Millis;
  #lastMs: Millis;
  #cleanedUpAtMs: Millis = 0;
  #lastChangeMs: Millis | null = null;
  /**
   * The commit index from AUTOPILOT_MS ago. A node whose log reaches it counts as caught up, even
   * if new writes keep arriving.
   */
  #committed: number;
  /**
   * The commit indexes of the last ticks. Each becomes `#committed` when it is AUTOPILOT_MS old.
   */
  #commits: { readonly atMs: Millis; readonly index: number }[] = [];
  #liveness: Map<number, { readonly alive: boolean; readonly sinceMs: Millis }> = new Map();
  #quorumCheck: QuorumCheck | null = null;
  #failedTransferees: readonly RaftId[] = [];
  #transferredAtMs: Millis = 0;

  constructor(context: VoterManagerContext, now: Millis) {
    this.#context = context;
    this.#leaderSinceMs = now;
    this.#lastMs = now;
    this.#committed = context.replica.raft.commitIndex;
  }

  tick(now: Millis): void {
    this.#settleCommitted(now);
    const sinceMs = now - this.#lastMs;
    if (sinceMs < AUTOPILOT_MS && this.#quorumCheck === null) return;
    this.#lastMs = now;
    // If this process has stalled, begin a new check, because answers that were buffered during the
    // stall may be stale.
    const asked = sinceMs > TICK_MS + STALL_MS ? null : this.#quorumCheck;
    this.#quorumCheck = null;
    const candidates = this.#candidates(now);
    const { raft } = this.#context.replica;
    // This node may have stepped down earlier in the same call of `Node.handle`.
    if (raft.role !== "leader" || raft.changePending || raft.transferee !== NONE) return;
    this.#chooseVoters(candidates, asked, now);
    if (now - this.#cleanedUpAtMs < AUTOPILOT_MS) return;
    this.#cleanedUpAtMs = now;
    this.#removeLeaving(now);
  }

  #settleCommitted(now: Millis): void {
    this.#commits.push({ atMs: now, index: this.#context.replica.raft.commitIndex });
    const settled = this.#commits.findLastIndex(({ atMs }) => now - atMs >= AUTOPILOT_MS);
    this.#committed = this.#commits[settled]?.index ?? this.#committed;
    this.#commits = this.#commits.slice(settled + 1);
  }

  #candidates(now: Millis): Candidate[] {
    const { replica, self, hasSession, isUndialable, isBeingRemoved } = this.#context;
    const { raft, state } = replica;
    const before = this.#liveness;
    this.#liveness = new Map();
    return [...state.nodes.values()].map((node) => {
      const { raftId, leaving, datacenter } = node;
      const progress = raft.progressOf(raftId);
      // A log holder counts as caught up only if Raft has heard from it lately.
      const inTouch = progress === undefined || progress.isActive || node.id === self;
      const alive = node.liveness === "ready" && (node.id === self || hasSession(node.id));
      const known = before.get(raftId);
      const seen = known?.alive === alive ? known : { alive, sinceMs: now };
      this.#liveness.set(raftId, seen);
      return {
        raftId,
        alive,
        sinceMs: seen.sinceMs,
        mayVote: node.mayVote && !isWorker(node),
        leaving: leaving || node.role === "demoting" || isBeingRemoved(node.id),
        isUndialable: isUndialable(node.id),
        caughtUp: progress !== undefined && inTouch && progress.match >= this.#committed,
        datacenter,
        zone: node.labels["zone"] ?? "",
      };
    });
  }

  #chooseVoters(candidates: readonly Candidate[], asked: QuorumCheck | null, now: Millis): void {
    const { replica, replaceAfterMs } = this.#context;
    const decision = autopilot({
      membership: replica.membership,
      candidates,
      leader: replica.raftId,
      leaderSinceMs: this.#leaderSinceMs,
      lastChangeMs: this.#lastChangeMs,
      failedTransferees: this.#failedTransferees,
      settings: { replaceAfterMs, maxVoters: VOTERS_MAX },
      nowMs: now,
    });
    if (decision === null) return;
    if (decision.kind === "transfer") {
      // A leader refuses writes during a transfer. So after a failed transfer to a node, it waits
      // before it tries that node again.
      if (
        this.#failedTransferees.includes(decision.to) &&
        now - this.#transferredAtMs < TRANSFER_RETRY_MS
      )
        return;
      this.#transferredAtMs = now;
      this.#failedTransferees = [
        ...this.#failedTransferees.filter((id) => id !== decision.to),
        decision.to,
      ];
      replica.raft.transferLeader(decision.to);
    } else {
      if (!this.#hasQuorum(decision.change, asked)) return;
      if (replica.proposeChange(decision.change).kind === "refused") return;
      this.#lastChangeMs = now;
    }
    this.#context.note(describeDecision(decision, (id) => this.#nameOf(id)));
  }

  /**
   * Whether the next voters are up: a quorum of them, and every voter that the change adds, must
   * have answered a heartbeat that was sent after the decision. Earlier answers may be out of date.
   * If this returns false, the next tick checks again.
   */
  #hasQuorum(change: ConfChange, asked: QuorumCheck | null): boolean {
    const { raft, raftId, membership } = this.#context.replica;
    const outcome = applyChange(membership, change);
    const voters = outcome.kind === "changed" ? outcome.membership.voters.join() : "";
    if (outcome.kind === "refused" || voters === membership.voters.join()) return true;
    const round = raft.beginRound();
    const check = asked?.voters === voters ? asked : { voters, round };
    const answered = (id: RaftId): number =>
      id === raftId ? round : (raft.progressOf(id)?.context ?? 0);
    const isHere = outcome.membership.voters.every(
      (id) => membership.voters.includes(id) || answered(id) >= check.round,
    );
    if (isHere && committedIndex(outcome.membership, answered) >= check.round) return true;
    this.#quorumCheck = check;
    return false;
  }

  #nameOf(raftId: number): string {
    const node = [...this.#context.replica.state.nodes.values()].find(
      (other) => other.raftId === raftId,
    );
    return node?.name ?? `raft id ${raftId}`;
  }

  /**
   * Removes leaving nodes that no longer hold the log. Waits until their tasks have moved, unless a
   * user asked for the removal. Demotions end in the same way.
   */
  #removeLeaving(now: Millis): void {
    const { replica, propose, awaitsReplacement } = this.#context;
    const { state, membership } = replica;
    // The change that was just proposed may have been decided before the demotion began.
    const isSettled = !replica.raft.changePending;
    const holders = new Set(logHolderIds(membership));
    for (const node of state.nodes.values()) {
      const { id, leaving, removing, liveness, raftId } = node;
      if (holders.has(raftId)) continue;
      if (node.role === "demoting" && isSettled) propose({ kind: "node-demoted", node: id }, now);
      if (!leaving) continue;
      const isAwaited = !removing && liveness === "ready";
      const isBusy = isAwaited && state.tasksOfNode(id).some((task) => !isTerminal(task.state));
      if (isBusy || (isAwaited && awaitsReplacement(node, now))) continue;
      // Only the node itself can start the containers of Compose again.
      if (isAwaited && busyTakeOvers(state).some((each) => each.node === id)) continue;
      propose({ kind: "node-remove", node: id, force: true }, now);
    }
  }
}
