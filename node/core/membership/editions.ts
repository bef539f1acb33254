import type { Millis } from "../../../lib/millis.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { Edition, Member, MemberDelta, NodeMessage } from "../message.ts";
import { EDITION_ANSWER_MS, EDITIONS_KEPT } from "../timing.ts";
import { changed, inOrder, type MemberList } from "./member-list.ts";

export type EditionRequest = Extract<NodeMessage, { kind: "edition-request" }>;
export type EditionReply = Extract<NodeMessage, { kind: "edition-reply" }>;

/** The member list of an edition, with the hash under which others ask for it. */
export interface HeldEdition {
  readonly hash: string;
  readonly members: readonly Member[];
}

/** The last editions of the member list that this node has. It passes them on to other members. */
export class Editions {
  readonly #memberList: Pick<MemberList, "members" | "hash">;
  readonly #digestOf: (members: readonly Member[]) => string;
  /** Oldest first. */
  #held: readonly HeldEdition[] = [];
  /** When each node last got a list. A worker could otherwise make this node send without end. */
  readonly #servedAtMs: Map<NodeId, Millis> = new Map();

  constructor(
    memberList: Pick<MemberList, "members" | "hash">,
    digestOf: (members: readonly Member[]) => string,
  ) {
    this.#memberList = memberList;
    this.#digestOf = digestOf;
  }

  get newest(): HeldEdition | null {
    return this.#held.at(-1) ?? null;
  }

  /** Makes an edition of the present list. Only the manager does so. */
  publish(): Edition {
    const { members, hash } = this.#memberList;
    this.#keep({ hash, members });
    return { hash, digest: this.#digestOf(members) };
  }

  /** Returns the members of an edition if this node has them already. */
  find(edition: Edition): readonly Member[] | null {
    const members = this.#withHash(edition.hash);
    return members === null ? null : this.#verify(edition, members);
  }

  /**
   * Returns the members that another node's reply describes, and keeps them. Returns null if they
   * are not exactly those of the edition.
   */
  take(edition: Edition, base: HeldEdition | null, delta: MemberDelta): readonly Member[] | null {
    if (delta.whole) return this.#verify(edition, delta.upsert);
    const replaced = new Set([...delta.gone, ...delta.upsert.map(({ id }) => id)]);
    const kept = base?.members.filter(({ id }) => !replaced.has(id)) ?? [];
    return this.#verify(edition, inOrder([...kept, ...delta.upsert]));
  }

  /** The reply to a request; null if the sender got a list a moment ago. */
  reply(from: NodeId, { hash, base }: EditionRequest, now: Millis): EditionReply | null {
    for (const [id, atMs] of this.#servedAtMs)
      if (now - atMs >= EDITION_ANSWER_MS) this.#servedAtMs.delete(id);
    if (this.#servedAtMs.has(from)) return null;
    const members = this.#withHash(hash);
    if (members === null) return { kind: "edition-reply", hash, members: null };
    this.#servedAtMs.set(from, now);
    const before = base === null ? null : this.#withHash(base);
    return { kind: "edition-reply", hash, members: difference(before, members) };
  }

  #withHash(hash: string): readonly Member[] | null {
    const held = this.#held.find((edition) => edition.hash === hash);
    return held?.members ?? (this.#memberList.hash === hash ? this.#memberList.members : null);
  }

  #verify({ hash, digest }: Edition, members: readonly Member[]): readonly Member[] | null {
    if (this.#digestOf(members) !== digest) return null;
    this.#keep({ hash, members });
    return members;
  }

  #keep(edition: HeldEdition): void {
    const others = this.#held.filter(({ hash }) => hash !== edition.hash);
    this.#held = [...others, edition].slice(-EDITIONS_KEPT);
  }
}

function difference(before: readonly Member[] | null, after: readonly Member[]): MemberDelta {
  if (before === null) return { whole: true, upsert: after, gone: [] };
  const ids = new Set(changed(new Map(before.map((member) => [member.id, member])), after));
  const upsert = after.filter(({ id }) => ids.has(id));
  for (const { id } of upsert) ids.delete(id);
  return { whole: false, upsert, gone: [...ids] };
}
