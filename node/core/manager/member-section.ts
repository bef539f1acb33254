import type { Millis } from "../../../lib/millis.ts";
import type { Member, MemberDelta } from "../message.ts";
import { MEMBERS_EACH_MS, MEMBERS_MAX_MS, MEMBERS_MS } from "../timing.ts";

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
}

/** What one worker knows of the members. */
export interface SentMembers {
  /** The revision of the last list that was sent in this session; -1: none yet. */
  revision: number;
  /** The revision of the list that the worker had when it opened the session; -1: not known. */
  readonly baseRevision: number;
  sentAtMs: Millis;
}

/**
 * The `members` section of the updates for workers. Unlike other sections, it is a delta even in a
 * full update, based on the list that the worker had when it opened the session. If the manager
 * can't compute that delta, it sends the whole list. Between full updates, a worker gets changes at
 * most every MEMBERS_MS, and less often in a large cluster, or with a task to run. Deltas and this
 * rate limit keep the cost low with thousands of nodes.
 */
export class MemberSection {
  #current: CurrentMembers | null = null;
  /** The whole list. All workers get the same object, so that it is encoded once. */
  #whole: MemberDelta | null = null;

  /** Takes the current list. Returns whether it differs from the last one. */
  take(members: CurrentMembers): boolean {
    const isNew = members.revision !== this.#current?.revision;
    if (isNew) this.#whole = null;
    this.#current = members;
    return isNew;
  }

  isBehind(sent: SentMembers): boolean {
    return sent.revision !== this.#current?.revision;
  }

  isDue(sent: SentMembers, now: Millis): boolean {
    const spreadMs = (this.#current?.list.length ?? 0) * MEMBERS_EACH_MS;
    const everyMs = Math.min(Math.max(spreadMs, MEMBERS_MS), MEMBERS_MAX_MS);
    return this.isBehind(sent) && now - sent.sentAtMs >= everyMs;
  }

  /** Returns the section for one worker, and counts it as sent. */
  changeFor(sent: SentMembers, full: boolean, now: Millis): MemberDelta | null {
    if (this.#current === null) return null;
    const { list, revision, since } = this.#current;
    const change = since(full ? sent.baseRevision : sent.revision);
    if (change === null) this.#whole ??= { whole: true, upsert: list, gone: [] };
    sent.revision = revision;
    sent.sentAtMs = now;
    return change ?? this.#whole;
  }
}
