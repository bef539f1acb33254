import type { Millis } from "../../../lib/millis.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { Effect } from "../effect.ts";
import type { Member, MemberDelta } from "../message.ts";
import type { HeldSecrets, JoinAddress, Identity, Peer } from "../ports/disk.ts";
import { DEPARTING_MS, MEMBER_CHANGES_KEPT } from "../timing.ts";
import { connectList } from "./connection-plan.ts";
import { MemberHash } from "./member-hash.ts";
import { type Neighbours, neighboursOf } from "./rings.ts";

/**
 * How a list passed to `learn` compares with the current list: older, the same, or new. Only a new
 * list replaces the current list.
 */
type Learned = "old" | "same" | "new";

/** Some of the members: those that vote, those that hold the log, full members, or all. */
export type Circle = "voters" | "holders" | "full" | "all";

/** The members that a node knows, with their raft ids, and the nodes that its network accepts. */
export class MemberList {
  readonly #self: NodeId;
  readonly #joinAddress: JoinAddress | null;
  #members: readonly Member[] = [];
  #byId: ReadonlyMap<NodeId, Member> = new Map();
  /** These two are built on demand; null after the list has changed. */
  #byRaftId: ReadonlyMap<number, Member> | null = null;
  #neighbours: Neighbours | null = null;
  /**
   * The other members of each circle. They are computed only when the list changes, because every
   * tick reads them.
   */
  #others: Readonly<Record<Circle, readonly NodeId[]>> = {
    voters: [],
    holders: [],
    full: [],
    all: [],
  };
  readonly #hash: MemberHash = new MemberHash();
  #secrets: HeldSecrets;
  /** The log index at which these secrets were the present ones. */
  #secretsIndex = 0;
  #revision = 0;
  #index = 0;
  #heardIndex = 0;
  /** The last changes of the list: each new revision and the members that changed in it. */
  readonly #changes: {
    readonly revision: number;
    readonly ids: readonly NodeId[];
    /** Those of them that were removed, or whose rights changed. */
    readonly urgent: readonly NodeId[];
    /** The hash of the whole list at that revision. */
    readonly hash: string;
  }[] = [];
  /** Maps a list's hash to the newest revision with that hash. */
  readonly #revisions: Map<string, number> = new Map();
  /** A cache of the changes from earlier revisions to the current one. */
  readonly #deltas: Map<number, MemberDelta> = new Map();
  /**
   * Which node sent Raft messages under which raft id. A new learner may hear from a leader that is
   * not in its list yet.
   */
  readonly #routes: Map<number, NodeId> = new Map();
  /**
   * Recently removed members. Their connections are accepted until `untilMs`, so that they learn of
   * their removal.
   */
  readonly #departing: Map<NodeId, { readonly member: Member; readonly untilMs: Millis }> =
    new Map();

  constructor({ node, peers, joinSecret, memberSecret, memberKey, joinAddress }: Identity) {
    this.#self = node;
    this.#joinAddress = joinAddress ?? null;
    this.#secrets = { joinSecret, memberSecret, memberKey };
    // The identity does not say which nodes vote. So all of them count as voters until the first
    // member list comes.
    const known = peers.map(({ id, raftId, addresses }) => ({
      id,
      raftId,
      name: "",
      addresses,
      holdsLog: true,
      votes: true,
    }));
    for (const member of known) this.#hash.add(member);
    this.#replace(known);
  }

  #replace(members: readonly Member[]): void {
    this.#members = members;
    const byId = new Map<NodeId, Member>();
    for (const member of members) byId.set(member.id, member);
    this.#byId = byId;
    this.#byRaftId = null;
    this.#neighbours = null;
    const others = members.filter(({ id }) => id !== this.#self);
    this.#others = {
      all: idsOf(others),
      full: idsOf(others.filter(({ isWorker }) => isWorker !== true)),
      holders: idsOf(others.filter(({ holdsLog }) => holdsLog)),
      voters: idsOf(others.filter(({ votes }) => votes)),
    };
    this.#deltas.clear();
  }

  get members(): readonly Member[] {
    return this.#members;
  }

  /** The nodes that this node observes, and those that observe it. */
  get neighbours(): Neighbours {
    return (this.#neighbours ??= neighboursOf(this.#self, this.#others.all));
  }

  #withRaftId(raftId: number): Member | undefined {
    this.#byRaftId ??= new Map(this.#members.map((member) => [member.raftId, member]));
    return this.#byRaftId.get(raftId);
  }

  get secrets(): HeldSecrets {
    return this.#secrets;
  }

  /**
   * Returns whether the secrets are new. That counts as a change of the list, because a manager
   * sends them with the list. `index`: the log index at which they were the present ones.
   */
  learnSecrets({ joinSecret, memberSecret, memberKey }: HeldSecrets, index: number): boolean {
    if (index < this.#secretsIndex) return false;
    this.#secretsIndex = index;
    const secrets = { joinSecret, memberSecret, memberKey };
    if (JSON.stringify(secrets) === JSON.stringify(this.#secrets)) return false;
    this.#secrets = secrets;
    this.#deltas.clear();
    this.#recordChange([], []);
    return true;
  }

  /** The log index at which this list was true. */
  get index(): number {
    return this.#index;
  }

  /** The highest log index that the manager is known to have applied. */
  get heardIndex(): number {
    return this.#heardIndex;
  }

  hearIndex(index: number): void {
    this.#heardIndex = Math.max(this.#heardIndex, index);
  }

  get hash(): string {
    return this.#hash.text;
  }

  /** Increases with every change of the list. */
  get revision(): number {
    return this.#revision;
  }

  /**
   * Whether this node holds no log according to the list. The log on its own disk may be out of
   * date and say otherwise.
   */
  get isWithoutLog(): boolean {
    return this.#byId.get(this.#self)?.holdsLog === false;
  }

  /** Whether this node is a worker. Until the first list comes, its lack of secrets tells. */
  get isWorker(): boolean {
    const self = this.#byId.get(this.#self);
    return self === undefined ? this.#secrets.memberKey !== undefined : self.isWorker === true;
  }

  /** The members of a circle, without this node. */
  others(circle: Circle): readonly NodeId[] {
    return this.#others[circle];
  }

  isIn(circle: Circle, id: NodeId): boolean {
    const member = this.find(id);
    if (circle === "voters") return member?.votes === true;
    if (circle === "full") return member !== undefined && member.isWorker !== true;
    return circle === "holders" ? member?.holdsLog === true : member !== undefined;
  }

  /** Whether the node is a member, or was removed a moment ago. */
  knows(id: NodeId): boolean {
    return this.find(id) !== undefined || this.isDeparting(id);
  }

  isDeparting(id: NodeId): boolean {
    return this.#departing.has(id);
  }

  /** The raft id of a member, or of a node that was one until a moment ago. */
  raftIdOf(id: NodeId): number | undefined {
    return (this.find(id) ?? this.#departing.get(id)?.member)?.raftId;
  }

  /**
   * Whether the node may send Raft messages under that raft id. It must not use another node's raft
   * id, or its own id from an earlier admission.
   */
  maySpeakAs(id: NodeId, raftId: number): boolean {
    const owner = this.#withRaftId(raftId);
    // The node may have been admitted again since this list. Then its new raft id is higher than
    // the one in the list.
    return owner === undefined ? raftId >= (this.raftIdOf(id) ?? 0) : owner.id === id;
  }

  find(id: NodeId): Member | undefined {
    return this.#byId.get(id);
  }

  /**
   * Replaces the list by `members`, unless the current list is newer. `index`: the log index at
   * which `members` was true.
   */
  learn(members: readonly Member[], index: number, now: Millis): Learned {
    if (index < this.#index) return "old";
    this.#index = index;
    const before = this.#byId;
    const ids = changed(before, members);
    // This is the usual case, because most changes of a node's record do not affect the member
    // list.
    if (ids.length === 0) return "same";
    this.#replace(members);
    const urgent: NodeId[] = [];
    for (const id of ids) {
      const [old, member] = [before.get(id), this.#byId.get(id)];
      if (old !== undefined && (member === undefined || !hasSameRights(old, member)))
        urgent.push(id);
      if (old !== undefined) this.#hash.remove(old);
      if (member !== undefined) {
        this.#hash.add(member);
        this.#departing.delete(id);
      } else if (old !== undefined) {
        this.#departing.set(id, { member: old, untilMs: now + DEPARTING_MS });
      }
    }
    this.#recordChange(ids, urgent);
    return "new";
  }

  #recordChange(ids: readonly NodeId[], urgent: readonly NodeId[]): void {
    this.#revision += 1;
    const hash = this.#hash.text;
    this.#changes.push({ revision: this.#revision, ids, urgent, hash });
    this.#revisions.set(hash, this.#revision);
    if (this.#changes.length <= MEMBER_CHANGES_KEPT) return;
    const oldest = this.#changes.shift();
    if (oldest !== undefined && this.#revisions.get(oldest.hash) === oldest.revision)
      this.#revisions.delete(oldest.hash);
  }

  /** The revision of a list by its hash; -1 if it is not one of the last lists. */
  revisionOf(hash: string): number {
    return this.#revisions.get(hash) ?? -1;
  }

  /** The changes since a revision; null if that is too long ago. */
  deltaSince(revision: number): MemberDelta | null {
    const change = this.#deltas.get(revision) ?? this.#since(revision, "ids");
    if (change !== null) this.#deltas.set(revision, change);
    return change;
  }

  /** Like `deltaSince`, but only the removals and the changes of a member's rights. */
  urgentSince(revision: number): MemberDelta | null {
    return this.#since(revision, "urgent");
  }

  #since(revision: number, which: "ids" | "urgent"): MemberDelta | null {
    const first = this.#changes.length - (this.#revision - revision);
    if (first < 0 || revision > this.#revision) return null;
    const ids = new Set(this.#changes.slice(first).flatMap((change) => change[which]));
    const upsert = [...ids].flatMap((id) => this.#byId.get(id) ?? []);
    for (const { id } of upsert) ids.delete(id);
    return { whole: false, upsert, gone: [...ids] };
  }

  /**
   * Returns true if a removed member is no longer accepted. The caller must then tell the network.
   */
  tick(now: Millis): boolean {
    const over = [...this.#departing].filter(([, { untilMs }]) => now >= untilMs);
    for (const [id] of over) this.#departing.delete(id);
    return over.length > 0;
  }

  /** Remembers which node uses a raft id. */
  learnRoute(raftId: number, from: NodeId): void {
    this.#routes.set(raftId, from);
  }

  nodeOf(raftId: number): NodeId | null {
    return this.#withRaftId(raftId)?.id ?? this.#routes.get(raftId) ?? null;
  }

  effect(): Extract<Effect, { kind: "members" }> {
    return {
      kind: "members",
      members: [...this.#members, ...[...this.#departing.values()].map(({ member }) => member)],
      connect: connectList(this.#self, this.#members, this.neighbours).map((member) =>
        this.#withJoinAddress(member),
      ),
      secrets: this.#secrets,
    };
  }

  /**
   * If this node joined through the given member, puts the address that it used first. That address
   * has worked, which the recorded ones may never do.
   */
  #withJoinAddress(member: Member): Member {
    if (member.id !== this.#joinAddress?.id) return member;
    return { ...member, addresses: [...new Set([this.#joinAddress.address, ...member.addresses])] };
  }

  /**
   * The last known addresses of the log holders. After a restart, this node connects to these
   * first.
   */
  peers(): Peer[] {
    return this.#members
      .filter(({ id, holdsLog }) => holdsLog && id !== this.#self)
      .map(({ id, raftId, addresses }) => ({ id, raftId, addresses }));
  }
}

function idsOf(members: readonly Member[]): readonly NodeId[] {
  return members.map(({ id }) => id);
}

export function inOrder(members: readonly Member[]): Member[] {
  return members.toSorted((a, b) => (a.id < b.id ? -1 : 1));
}

/** The members that are in one list only, or that differ between the two. */
export function changed(before: ReadonlyMap<NodeId, Member>, after: readonly Member[]): NodeId[] {
  const ids: NodeId[] = [];
  let known = 0;
  for (const member of after) {
    const old = before.get(member.id);
    if (old !== undefined) known += 1;
    if (old === undefined || !isSame(old, member)) ids.push(member.id);
  }
  if (known === before.size) return ids;
  const there = new Set(after.map(({ id }) => id));
  return [...ids, ...[...before.keys()].filter((id) => !there.has(id))];
}

function hasSameRights(a: Member, b: Member): boolean {
  return (
    a.raftId === b.raftId &&
    a.holdsLog === b.holdsLog &&
    a.votes === b.votes &&
    a.isWorker === b.isWorker
  );
}

export function isSame(a: Member, b: Member): boolean {
  if (a === b) return true;
  return (
    hasSameRights(a, b) &&
    a.name === b.name &&
    a.addresses.length === b.addresses.length &&
    a.addresses.every((address, i) => address === b.addresses[i])
  );
}
