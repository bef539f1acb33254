import type { IngressReport } from "../effect.ts";
import { DataOperations } from "./data-operations.ts";
import { Verdicts } from "./verdicts.ts";
import { ConditionCache } from "../views/condition-cache.ts";
import type { Millis } from "../../../lib/millis.ts";
import { awaitsReplacement } from "../../../scheduler/maintenance/departures.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { MemberList } from "../membership/member-list.ts";
import type { ForwardedRequest, WorkerMessage } from "../message.ts";
import { massFailureNotes } from "../operator-log.ts";
import type { ReplicaOutput } from "../replica.ts";
import { Dispatcher } from "./dispatcher.ts";
import { LeadershipTransfers } from "./leadership-transfers.ts";
import { NodeLiveness } from "./liveness.ts";
import type { CurrentMembers } from "./member-section.ts";
import type { ManagerContext, ManagerPart } from "./part.ts";
import { Proposals } from "./proposals.ts";
import { Reads } from "./reads.ts";
import { Scheduling } from "./scheduling.ts";
import { Upgrades } from "./upgrades.ts";
import { UserRequests } from "./user-requests.ts";
import { VoterManager } from "./voter-manager.ts";
import { SessionTable } from "./worker-sessions.ts";
import { Notifications } from "./notifications.ts";
import { Shutdowns } from "./shutdowns.ts";
import type { CommandOf } from "../../../state/command.ts";
import { RestartLeases } from "./restart-leases.ts";
import { Degradations } from "./degradations.ts";

/**
 * The manager's work, for as long as this node leads. Each part does one job, and this class only
 * tells the parts what happens. No part holds anything that must outlive this object, because a new
 * manager starts from the replicated state.
 */
export class Manager {
  /**
   * The parts, in the order in which they are told what happens:
   * 1. `requests`: answers users.
   * 2. `dispatcher`: corrects the times of the sessions after a stall, before `liveness` uses them.
   *    It also ends the sessions of removed nodes, before `proposals` answers the request for the
   *    removal.
   * 3. `liveness`: declares nodes down.
   * 4. An unnamed part: notes in the operator's log when a mass-failure hold begins or ends.
   * 5. `scheduling`: notices that there may be work. It plans after all parts have been told.
   * 6. `proposals`: tells the other parts the outcomes of their commands.
   * 7. `transfers`: answers requests that waited for a new leader.
   * 8. `reads`: answers requests that waited for a log entry to be applied.
   * 9. `verdicts`: follows the conditions, and ends deployments.
   * 10. `data`: moves, copies and recovers volumes.
   * 11. `shutdowns`: ends the hand-over of machines that shut down, and leads requested reboots.
   * 12. `notifications`: queues messages about the conditions.
   * 13. `restartLeases`: records when the long leases of restarts have ended.
   * 14. `degradations`: records which nodes work badly, and may hand over the leadership.
   * 15. `voters`: may end this node's leadership, so it comes last.
   */
  readonly #parts: readonly ManagerPart[];
  readonly #requests: UserRequests;
  readonly #dispatcher: Dispatcher;
  readonly #scheduling: Scheduling;
  readonly #reads: Reads;
  readonly #proposals: Proposals;
  readonly #data: DataOperations;
  readonly #restartLeases: RestartLeases;
  readonly #degradations: Degradations;
  readonly sessions: Pick<SessionTable, "usage">;
  readonly conditions: ConditionCache;

  constructor(context: ManagerContext, now: Millis) {
    const { replica, settings, detector, clock, note } = context;
    const sessions = new SessionTable(now);
    const proposals = new Proposals(context);
    const transfers = new LeadershipTransfers(context);
    const reads = new Reads(replica.raft);
    this.conditions = new ConditionCache(replica.state, true);
    this.#degradations = new Degradations(context, { proposals, conditions: this.conditions }, now);
    const liveness = new NodeLiveness(context, proposals, sessions, this.#degradations);
    const upgrades = new Upgrades(context, proposals, sessions);
    const noteMassFailure = massFailureNotes(note);
    this.#reads = reads;
    this.#proposals = proposals;
    this.sessions = sessions;
    this.#scheduling = new Scheduling(context, proposals, {
      useOf: (node) => (sessions.usage(node) ?? context.gossipedUsage(node))?.usage ?? null,
      isSeenRunning: ({ id, node, pause }) =>
        node !== null && (pause === "restart" ? sessions.has(node) : sessions.isRunning(node, id)),
    });
    const shared = { proposals, reads, sessions, upgrades, conditions: this.conditions };
    this.#requests = new UserRequests(context, { ...shared, transfers, liveness }, now);
    this.#dispatcher = new Dispatcher(context, { ...shared, liveness }, now);
    this.#data = new DataOperations(context, proposals, sessions);
    const { queryContext } = this.#requests;
    this.#restartLeases = new RestartLeases(context, { ...shared, queryContext }, now);
    this.#parts = [
      this.#requests,
      this.#dispatcher,
      liveness,
      { tick: (at) => noteMassFailure(replica.state, settings.massFailurePercent, clock.at(at)) },
      this.#scheduling,
      proposals,
      transfers,
      reads,
      new Verdicts(context, { ...shared, queryContext }),
      this.#data,
      new Shutdowns(context, { ...shared, queryContext }),
      new Notifications(context, { ...shared, queryContext }),
      this.#restartLeases,
      this.#degradations,
      new VoterManager(
        {
          ...context,
          replaceAfterMs: settings.replaceAfterMs,
          hasSession: (node) => sessions.has(node),
          isUndialable: (node) => detector.isUndialable(node),
          isBeingRemoved: (node) => this.#requests.isBeingRemoved(node),
          awaitsReplacement: (node, at) =>
            awaitsReplacement(context.replica.state, node, context.clock.at(at)),
          propose: (command, at) => proposals.propose(command, at),
        },
        now,
      ),
    ];
  }

  tick(now: Millis): void {
    for (const part of this.#parts) part.tick?.(now);
  }

  surveyed(report: IngressReport): void {
    this.conditions.surveyed(report);
    this.#scheduling.surveyed(report);
  }

  takeStep(command: CommandOf<"sealing-step">, now: Millis): void {
    this.#proposals.propose(command, now);
  }

  peerLost(peer: NodeId, now: Millis): void {
    for (const part of this.#parts) part.peerLost?.(peer, now);
  }

  /** Call this when this node no longer leads. It answers all requests that still wait. */
  resign(): void {
    for (const part of this.#parts) part.resign?.();
  }

  /**
   * Acts on the replica's output: tells every part about the applied entries, runs the scheduler,
   * and sends updates to workers. Returns whether some updates are left for another call.
   */
  settle(
    { applied, reads }: Pick<ReplicaOutput, "applied" | "reads">,
    members: CurrentMembers,
    now: Millis,
  ): boolean {
    for (const entry of applied) for (const part of this.#parts) part.applied?.(entry, now);
    this.#reads.confirmed(reads);
    this.#data.settle(now);
    this.#scheduling.plan(now);
    return this.#dispatcher.dispatch(members, now);
  }

  request(request: ForwardedRequest, now: Millis): void {
    this.#requests.handle(request, now);
  }

  onWorkerMessage(from: NodeId, message: WorkerMessage, memberList: MemberList, now: Millis): void {
    if (message.kind !== "session-reports")
      this.#degradations.reported(from, message.symptoms, now);
    switch (message.kind) {
      case "session-open":
        this.#dispatcher.opened(from, message, memberList.revisionOf(message.members), now);
        return;
      case "session-beat":
        this.#dispatcher.beat(from, message, now);
        this.#restartLeases.beat(from, message, now);
        if (message.data !== undefined) this.#data.reported(from, message.data, now);
        return;
      case "session-reports":
        this.#dispatcher.reported(from, message, now);
        return;
    }
  }
}
