import { present } from "../../../lib/assert.ts";
import type { Millis } from "../../../lib/millis.ts";
import type { NodeId } from "../../../state/ids.ts";
import { NearMembers } from "../membership/connection-plan.ts";
import { isSame } from "../membership/member-list.ts";
import type { Edition, Member, MemberDelta } from "../message.ts";
import { type MEMBER_BOUNDS, MEMBERS_EACH_MS, MEMBERS_MAX_MS, MEMBERS_MS } from "../timing.ts";

/** The members as the manager knows them. Each list has its own revision. */
export interface CurrentMembers {
  readonly list: readonly Member[];
  readonly revision: number;
  /** Returns what changed since the list of that revision; null if that list is too old. */
  readonly since: (revision: number) => MemberDelta | null;
  /** The log index that the manager has applied. */
  readonly index: number;
  /** What goes with the list: the member secret for full members, and its key for workers. */
  readonly keys: { readonly memberSecret: string; readonly memberKey: string };
  /** Without it, every worker gets the whole list from the manager. */
  readonly sharing?: Sharing | undefined;
}

/** What the manager needs to leave most of the list to the nodes. */
export interface Sharing {
  readonly bounds: typeof MEMBER_BOUNDS;
  readonly hash: () => string;
  readonly publish: () => Edition;
  /** Like `since`, but only the removals and the changes of a member's rights. */
  readonly urgentSince: (revision: number) => MemberDelta | null;
}

/** What one worker knows of the members. */
export interface SentMembers {
  readonly node: NodeId;
  /** Whether the worker has asked to get everything from the manager. */
  readonly needsAll: boolean;
  /** The revision of the last list that was sent in this session, or of its edition; -1: none. */
  revision: number;
  /** The revision up to which it has all urgent changes. */
  urgentRevision: number;
  /** The revision of the list that the worker had when it opened the session; -1: not known. */
  readonly baseRevision: number;
  /** The near members that it was sent. Null unless it was told to fetch the others. */
  near: Map<NodeId, Member> | null;
  sentAtMs: Millis;
}

/**
 * The `members` section of the updates for workers. Unlike other sections, it is a delta even in a
 * full update, based on the list that the worker had when it opened the session. If the manager
 * can't compute that delta, it sends the whole list. Between full updates, a worker gets changes at
 * most every MEMBERS_MS, and less often in a large cluster, or with a task to run. If many workers
 * lack many members, each gets only an excerpt, and fetches the rest from others (decision 0009).
 */
export class MemberSection {
  #current: CurrentMembers | null = null;
  /** The whole list. All workers get the same object, so that it is encoded once. */
  #whole: MemberDelta | null = null;
  #near: NearMembers | null = null;
  #published: Readonly<{ edition: Edition; revision: number; atMs: Millis }> | null = null;
  /** How many long sections were needed without a pause, and when the last one was. */
  #rush = { count: 0, atMs: 0 };

  /** Takes the current list. Returns whether it differs from the last one. */
  take(members: CurrentMembers): boolean {
    const isNew = members.revision !== this.#current?.revision;
    if (isNew) this.#whole = this.#near = null;
    this.#current = members;
    return isNew;
  }

  isBehind(sent: SentMembers): boolean {
    return sent.revision !== this.#current?.revision;
  }

  isDue(sent: SentMembers, now: Millis): boolean {
    // Neighbours can help each other only if they want the same edition at the same time.
    const hasOldEdition = sent.near !== null && sent.revision < (this.#published?.revision ?? -1);
    return this.isBehind(sent) && (hasOldEdition || now - sent.sentAtMs >= this.#everyMs());
  }

  #everyMs(): number {
    const spreadMs = (this.#current?.list.length ?? 0) * MEMBERS_EACH_MS;
    return Math.min(Math.max(spreadMs, MEMBERS_MS), MEMBERS_MAX_MS);
  }

  /** Returns the section for one worker, and counts it as sent. */
  changeFor(sent: SentMembers, full: boolean, now: Millis): MemberDelta | null {
    const current = this.#current;
    if (current === null) return null;
    if (full) {
      sent.revision = sent.urgentRevision = sent.baseRevision;
      sent.near?.clear();
    }
    const section = this.#sectionFor(sent, current, now);
    if (section.excerpt === undefined) sent.revision = current.revision;
    if (section === this.#whole) sent.near = null;
    sent.urgentRevision = current.revision;
    sent.sentAtMs = now;
    return section;
  }

  #sectionFor(sent: SentMembers, current: CurrentMembers, now: Millis): MemberDelta {
    const { list, since, sharing } = current;
    const whole = (this.#whole ??= { whole: true, upsert: list, gone: [] });
    const change = since(sent.revision) ?? whole;
    const isLong = sharing !== undefined && change.upsert.length > sharing.bounds.sentMax;
    if (sent.needsAll || (!isLong && sent.near === null)) return change;
    // A log holder may become the manager, so it never waits for other nodes.
    if (this.#nearMembers(list).holdsLog(sent.node)) return sent.near === null ? change : whole;
    if (isLong && this.#isRush(sharing, now))
      return this.#withNear(sent, list, this.#excerpt(sent, current, sharing, change.whole, now));
    return change.whole || sent.near === null ? change : this.#withNear(sent, list, change);
  }

  /** Counts a long section. The first few are sent, so a single node that starts never waits. */
  #isRush({ bounds }: Sharing, now: Millis): boolean {
    const before = now - this.#rush.atMs > 2 * MEMBERS_MAX_MS ? 0 : this.#rush.count;
    this.#rush = { count: before + 1, atMs: now };
    return before >= bounds.longSections;
  }

  /** The urgent changes, and the edition if it has news for the worker. */
  #excerpt(
    sent: SentMembers,
    { revision, since }: CurrentMembers,
    { hash, publish, urgentSince }: Sharing,
    whole: boolean,
    now: Millis,
  ): MemberDelta {
    const last = this.#published;
    const isFresh =
      last !== null &&
      (last.revision === revision || now - last.atMs < this.#everyMs()) &&
      since(last.revision) !== null;
    const published = isFresh ? last : { edition: publish(), revision, atMs: now };
    this.#published = published;
    const urgent = urgentSince(whole ? published.revision : sent.urgentRevision);
    const edition = published.revision > sent.revision ? published.edition : null;
    sent.revision = Math.max(sent.revision, published.revision);
    if (whole) sent.near = null;
    const excerpt = { hash: hash(), edition };
    return { ...present(urgent, "later changes are kept"), whole, excerpt };
  }

  /** Adds the near members that the worker may lack, because its fetch may not have ended. */
  #withNear(sent: SentMembers, list: readonly Member[], section: MemberDelta): MemberDelta {
    const upsert = new Map(section.upsert.map((member) => [member.id, member]));
    const near = this.#nearMembers(list).of(sent.node);
    for (const member of near) {
      const known = sent.near?.get(member.id);
      if (known === undefined || !isSame(known, member)) upsert.set(member.id, member);
    }
    sent.near = new Map(near.map((member) => [member.id, member]));
    return { ...section, upsert: [...upsert.values()] };
  }

  #nearMembers(list: readonly Member[]): NearMembers {
    return (this.#near ??= new NearMembers(list));
  }
}
