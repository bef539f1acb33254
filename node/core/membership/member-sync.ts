import type { Millis } from "../../../lib/millis.ts";
import type { Index, NodeId } from "../../../state/ids.ts";
import type { Effect } from "../effect.ts";
import type { Member, MemberDelta, AssignmentUpdate, KnownMembers } from "../message.ts";
import type { HeldSecrets, Identity } from "../ports/disk.ts";
import type { Replica } from "../replica.ts";
import { LOST_MS, SUCCESSION_MS } from "../timing.ts";
import { membersOf } from "./connection-plan.ts";
import { EditionFetch, type FetchContext } from "./edition-fetch.ts";
import type { EditionReply } from "./editions.ts";
import { MemberHash } from "./member-hash.ts";
import { type Circle, inOrder, type MemberList } from "./member-list.ts";

export interface MemberSyncContext extends FetchContext {
  readonly identity: Identity;
  readonly memberList: MemberList;
  readonly replica: Replica;
  readonly effect: (effect: Effect) => void;
}

/**
 * Keeps the member list up to date from these sources:
 * - this node's own log
 * - the updates in its session with the manager
 * - an edition that the manager has named, from any member
 * - a node that refuses a session and names the manager
 * - an unknown node that has proved the member secret, if this node has lost its cluster
 */
export class MemberSync {
  readonly #context: MemberSyncContext;
  #appliedFrom: readonly unknown[] = [];
  /**
   * The member list as managers have sent it in sessions. The next changes in a session apply to
   * this list.
   */
  readonly #session: Map<NodeId, Member> = new Map();
  #hash: MemberHash = new MemberHash();
  /** The log index of the last update with members. */
  #sessionIndex: Index = 0;
  /** The hash of the manager's list, if the last update had only an excerpt of it. */
  #wantedHash: string | null = null;
  #pending: EditionFetch | null = null;
  /** Whether this node asks the manager to send all members itself. */
  #needsAll = false;
  #remembered = "";
  /**
   * The log index of the member list that was last merged from another member; null if there is
   * none. A list from the manager or from this node's own log always replaces the merged one.
   */
  #mergedIndex: Index | null = null;
  #aloneSinceMs: Millis | null = null;
  #possibleVoters: Circle = "voters";

  constructor(context: MemberSyncContext) {
    this.#context = context;
  }

  /**
   * Whether this node has lost its cluster: it had no session for so long that all members it knows
   * may have been replaced.
   */
  get isLost(): boolean {
    return this.#possibleVoters === "full";
  }

  /**
   * Which known members may be voters by now, and so may lead and manage. The set grows while this
   * node has no session, because its member list gets more and more stale. It never has a
   * worker, so that no worker can pose as the manager.
   */
  get possibleVoters(): Circle {
    return this.#possibleVoters;
  }

  /**
   * Starts the search for the cluster after LOST_MS without a session, and stops it when there is a
   * session. It is not enough that Raft has a leader, because a learner may follow a dead leader
   * forever.
   */
  tick(hasSession: boolean, now: Millis): void {
    // The time counts from the first tick without a session, not from the last message, because a
    // process that stalled received no messages during the stall.
    if (hasSession) this.#aloneSinceMs = null;
    else this.#aloneSinceMs ??= now;
    const aloneMs = now - (this.#aloneSinceMs ?? now);
    const wasLost = this.isLost;
    this.#possibleVoters =
      aloneMs >= LOST_MS ? "full" : aloneMs >= SUCCESSION_MS ? "holders" : "voters";
    if (this.isLost !== wasLost) this.#context.effect({ kind: "find-cluster", on: this.isLost });
  }

  /** Reads the members from this node's own log if they changed there. */
  onApplied(now: Millis): void {
    const { identity, memberList, replica } = this.#context;
    const { state, membership, holdsLog } = replica;
    const { appliedIndex } = replica.raft;
    if (!holdsLog || state.clusterId === "") return;
    // While this node catches up, its log is older than the merged list. Keep the merged list,
    // because the members that send the missing entries may be only in that list.
    if (this.#mergedIndex !== null && appliedIndex < this.#mergedIndex) return;
    const from = [state.membersIndex, membership];
    if (from.every((part, i) => part === this.#appliedFrom[i])) return;
    this.#appliedFrom = from;
    this.#mergedIndex = null;
    const held = memberList.secrets;
    // A worker gets secrets only in its session. A log from before a recovery has the wrong ones.
    if (held.memberKey === undefined && state.clusterId === identity.clusterId) {
      const memberSecret = state.renewal?.memberSecret ?? held.memberSecret;
      this.#learnSecrets({ joinSecret: state.joinSecret, memberSecret }, appliedIndex);
    }
    this.#learn(membersOf(state, membership), appliedIndex, now);
  }

  /**
   * Call this when a session opens. Returns the hash of the member list as managers have sent it,
   * which tells a manager the changes that this node has missed. So a fetch must not change that
   * list any longer.
   */
  opening(): string {
    const isPartial = this.isPartial;
    this.#pending = null;
    // No list has the empty hash.
    if (isPartial) this.#wantedHash = "";
    return this.#needsAll ? "" : this.#hash.text;
  }

  /** Whether the list of the session may lack members. */
  get isPartial(): boolean {
    return this.#pending !== null || (this.#wantedHash ?? this.#hash.text) !== this.#hash.text;
  }

  /** Makes the next session bring all members from the manager. */
  demandAll(): void {
    this.#needsAll = true;
  }

  /** Whether a section would take members away until a fetch ends, and so break their requests. */
  wouldShrink({ whole, excerpt }: MemberDelta): boolean {
    const edition = excerpt?.edition ?? null;
    if (!whole || edition === null || this.#session.size === 0 || this.isPartial) return false;
    return this.#context.editions.find(edition) === null;
  }

  /** Stores the members and the secrets that an update from the manager contains. */
  onUpdate(update: AssignmentUpdate, now: Millis): void {
    const { members, joinSecret, memberKey, index } = update;
    const { memberList, editions } = this.#context;
    if (members === null) return;
    const edition = members.excerpt?.edition ?? null;
    const held = edition === null ? null : editions.find(edition);
    if (edition !== null) this.#pending = new EditionFetch(this.#context, edition, now);
    else if (members.whole || update.full) this.#pending = null;
    this.#wantedHash = members.excerpt?.hash ?? null;
    this.#sessionIndex = index;
    if (members.whole) {
      this.#needsAll = false;
      this.#session.clear();
      this.#hash = new MemberHash();
    }
    for (const id of members.gone) this.#forget(id);
    for (const member of members.upsert) this.#put(member);
    for (const id of members.gone) this.#pending?.overruled.add(id);
    for (const { id } of members.upsert) this.#pending?.overruled.add(id);
    if (held !== null) this.#complete(held);
    this.#mergedIndex = null;
    const kept = memberKey === undefined ? memberList.secrets.memberSecret : "";
    this.#learnSecrets({ joinSecret, memberSecret: update.memberSecret ?? kept, memberKey }, index);
    this.#learnSession(now);
  }

  #learnSession(now: Millis): void {
    const { replica, memberList } = this.#context;
    // The manager's list may be newer than this node's log, for example if the node was removed
    // from Raft while it was off.
    const isNewer = !replica.holdsLog || this.#sessionIndex > replica.raft.appliedIndex;
    if (isNewer || memberList.isWithoutLog)
      this.#learn(inOrder([...this.#session.values()]), this.#sessionIndex, now);
  }

  /** Asks the next node for the edition that this node lacks, if it is time. */
  askForEdition(manager: NodeId, now: Millis): void {
    this.#pending?.tick(manager, now);
  }

  /** Returns false if the sender was asked for the edition and does not have it. */
  onEdition(from: NodeId, reply: EditionReply, now: Millis): boolean {
    const members = this.#pending?.replied(from, reply) ?? null;
    if (members === null || members === "lacking") return members === null;
    this.#complete(members);
    this.#learnSession(now);
    return true;
  }

  /** An edition never brings back a removed member, or the rights that a member has lost. */
  #complete(members: readonly Member[]): void {
    for (const member of members)
      if (this.#pending?.overruled.has(member.id) === false) this.#put(member);
    this.#pending = null;
  }

  #put(member: Member): void {
    const known = this.#session.get(member.id);
    if (known === member) return;
    if (known !== undefined) this.#hash.remove(known);
    this.#session.set(member.id, member);
    this.#hash.add(member);
  }

  /**
   * The manager's latest information about the node with this raft id. Null if unknown: this node
   * lacks a part of the list, or the other node may have just joined.
   */
  standingOf(id: NodeId, raftId: number, isHere: boolean): Member | "removed" | null {
    const { memberList, replica } = this.#context;
    const member = this.#session.get(id);
    if (member !== undefined) return member;
    if (this.#session.size === 0 || this.isPartial) return null;
    // A node that was just removed ends its containers itself. But if it ran on this machine,
    // replacement tasks may start here at once, and must not collide with the old containers.
    if (memberList.knows(id) && !isHere) return null;
    // Raft ids only increase. So if the manager's list has a higher raft id, this one is missing
    // because it was removed, not because it is new.
    const isOld = [...this.#session.values()].some((later) => later.raftId > raftId);
    return isOld || replica.state.isRetired(raftId) ? "removed" : null;
  }

  #forget(id: NodeId): void {
    const known = this.#session.get(id);
    if (known === undefined) return;
    this.#session.delete(id);
    this.#hash.remove(known);
  }

  /** Adds a manager that another member named, until the next full list arrives. */
  onHint(member: Member | null, now: Millis): void {
    const { replica, memberList } = this.#context;
    const holdsLog = replica.holdsLog && !memberList.isWithoutLog;
    if (member === null || member.isWorker === true) return;
    const wasPromoted = memberList.find(member.id)?.isWorker === true;
    if (!wasPromoted && (holdsLog || memberList.knows(member.id))) return;
    const others = memberList.members.filter(({ id }) => id !== member.id);
    this.#learn([...others, member], memberList.index, now);
  }

  /**
   * Merges the list of an unknown node that has proved the member secret. Known members are kept,
   * because the sender may be out of date too. The list is used only if this node has lost its
   * cluster, both nodes are in the list, and the list is newer than this node's log.
   */
  onKnownMembers(by: NodeId, { members, index }: KnownMembers, now: Millis): void {
    const { identity, memberList, replica } = this.#context;
    const said = new Set(members.map(({ id }) => id));
    if (!this.isLost || !said.has(by) || !said.has(identity.node)) return;
    if (members.some(({ id, isWorker }) => id === by && isWorker === true)) return;
    const known = Math.max(memberList.index, this.#mergedIndex ?? 0);
    if (index < known || (replica.holdsLog && index <= replica.raft.appliedIndex)) return;
    const others = memberList.members.filter(({ id }) => !said.has(id));
    const list = inOrder([...others, ...members]);
    if (!this.#learn(list, memberList.index, now)) return;
    this.#mergedIndex = index;
    this.#appliedFrom = [];
  }

  #learn(members: readonly Member[], index: number, now: Millis): boolean {
    const learned = this.#context.memberList.learn(members, index, now);
    if (learned === "new") this.#publish();
    return learned !== "old";
  }

  #learnSecrets(secrets: HeldSecrets, index: number): void {
    if (this.#context.memberList.learnSecrets(secrets, index)) this.#publish();
  }

  /** Tells the network and the disk. */
  #publish(): void {
    const { identity, memberList, replica, effect } = this.#context;
    effect(memberList.effect());
    const { secrets } = memberList;
    const peers = memberList.peers();
    const text = JSON.stringify([peers, secrets]);
    if (peers.length === 0 || text === this.#remembered) return;
    this.#remembered = text;
    replica.remember({ identity: { ...identity, peers, ...secrets } });
  }
}

/** The answer to a lost node that asks who the members are; null if the asker is not a member. */
export function knownMembersFor(
  self: NodeId,
  asker: NodeId,
  { members, index }: MemberList,
): KnownMembers | null {
  if (!members.some(({ id }) => id === asker)) return null;
  return {
    members: members.filter(({ id, holdsLog }) => holdsLog || id === self || id === asker),
    index,
  };
}
