import type { IngressReport } from "../effect.ts";
import type { Millis } from "../../../lib/millis.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { Editions } from "../membership/editions.ts";
import type { MemberList } from "../membership/member-list.ts";
import type { ForwardedRequest, MemberDelta, WorkerMessage } from "../message.ts";
import type { ReplicaOutput } from "../replica.ts";
import { EarlyRequests } from "./early-requests.ts";
import type { Measured } from "../membership/gossip.ts";
import { Manager } from "./manager.ts";
import type { CurrentMembers, Sharing } from "./member-section.ts";
import type { ManagerContext } from "./part.ts";
import { Proposals } from "./proposals.ts";
import { FEATURE_LEVEL, OLDEST_SHARED_LEVEL } from "../../../state/feature-level.ts";
import type { CommandOf } from "../../../state/command.ts";

export interface ManagerRoleContext extends ManagerContext {
  readonly memberList: MemberList;
  readonly editions: Editions;
  readonly memberBounds: Sharing["bounds"];
  /** The node that manages, as far as this node knows. */
  readonly knownManager: () => NodeId | null;
}

/**
 * Runs a `Manager` while this node manages. Otherwise it refuses requests and sessions, and names
 * the node that manages.
 */
export class ManagerRole {
  readonly #context: ManagerRoleContext;
  readonly #earlyRequests: EarlyRequests;
  #manager: Manager | null = null;
  #raisedInTerm = 0;
  #keys: CurrentMembers["keys"] = { memberSecret: "", memberKey: "" };

  constructor(context: ManagerRoleContext) {
    this.#context = context;
    this.#earlyRequests = new EarlyRequests(context.send);
  }

  get isManager(): boolean {
    return this.#manager !== null;
  }

  /** What the node's last beat said. Null unless this node is the manager. */
  usage(node: NodeId): Measured | null {
    return this.#manager?.sessions.usage(node) ?? null;
  }

  tick(now: Millis): void {
    this.#manager?.tick(now);
  }

  surveyed(report: IngressReport): void {
    this.#manager?.surveyed(report);
  }

  takeStep(command: CommandOf<"sealing-step">, now: Millis): void {
    this.#manager?.takeStep(command, now);
  }

  peerLost(peer: NodeId, now: Millis): void {
    this.#manager?.peerLost(peer, now);
  }

  request(request: ForwardedRequest, now: Millis): void {
    if (this.#manager !== null) {
      this.#manager.request(request, now);
      return;
    }
    const { replica, knownManager } = this.#context;
    this.#earlyRequests.queue(request, replica.raft.role === "leader", knownManager());
  }

  onWorkerMessage(from: NodeId, message: WorkerMessage, now: Millis): void {
    if (this.#manager !== null) {
      this.#manager.onWorkerMessage(from, message, this.#context.memberList, now);
      return;
    }
    const { memberList, knownManager, send } = this.#context;
    const known = knownManager();
    const manager = known === null ? null : (memberList.find(known) ?? null);
    send(from, { kind: "session-refused", session: message.session, manager });
  }

  /**
   * Makes this node the manager or ends that role, depending on whether it leads. As the manager it
   * then acts on the replica's output. Returns whether some updates for workers are left for
   * another call.
   */
  settle(output: ReplicaOutput, now: Millis): boolean {
    const { replica, memberList, knownManager } = this.#context;
    if (replica.isManager && this.#manager === null) {
      if (replica.state.featureLevel < OLDEST_SHARED_LEVEL) return this.#raiseLevel(now);
      this.#context.clock.manage();
      this.#manager = new Manager(this.#context, now);
      for (const request of this.#earlyRequests.take()) this.#manager.request(request, now);
    } else if (replica.raft.role !== "leader") {
      this.#manager?.resign();
      this.#manager = null;
      this.#earlyRequests.reject(knownManager());
    }
    if (this.#manager === null) return false;
    const { members: list, revision } = memberList;
    const { appliedIndex: index } = replica.raft;
    const since = (earlier: number): MemberDelta | null => memberList.deltaSince(earlier);
    const memberSecret = replica.state.renewal?.memberSecret ?? memberList.secrets.memberSecret;
    if (memberSecret !== this.#keys.memberSecret)
      this.#keys = { memberSecret, memberKey: this.#context.settings.memberKeyOf(memberSecret) };
    const members = { list, revision, since, index, keys: this.#keys, sharing: this.#sharing() };
    return this.#manager.settle(output, members, now);
  }

  /**
   * Proposes the only entry that this version may add to the log of an earlier release. Returns
   * whether it has just done so. Nobody manages until the entry is applied, so no decision is made
   * at a level whose rules serve only replay.
   */
  #raiseLevel(now: Millis): boolean {
    const { replica, clock } = this.#context;
    if (this.#raisedInTerm === replica.raft.term) return false;
    clock.manage();
    const command = { kind: "feature-level", level: FEATURE_LEVEL } as const;
    if (new Proposals(this.#context).propose(command, now).kind === "refused") return false;
    this.#raisedInTerm = replica.raft.term;
    return true;
  }

  #sharing(): Sharing {
    const { memberList, editions, memberBounds } = this.#context;
    return {
      bounds: memberBounds,
      hash: () => memberList.hash,
      publish: () => editions.publish(),
      urgentSince: (revision) => memberList.urgentSince(revision),
    };
  }
}
