import type { Millis } from "../../../lib/millis.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { Edition, Member, NodeMessage } from "../message.ts";
import { EDITION_ANSWER_MS, EDITION_PATIENCE_MS, MEMBERS_MAX_MS } from "../timing.ts";
import type { EditionReply, Editions, HeldEdition } from "./editions.ts";
import type { MemberList } from "./member-list.ts";
import { shareOf } from "./rings.ts";

export interface FetchContext {
  readonly self: NodeId;
  readonly memberList: Pick<MemberList, "neighbours">;
  readonly editions: Editions;
  readonly isConnected: (node: NodeId) => boolean;
  readonly send: (to: NodeId, message: NodeMessage) => void;
}

/**
 * Fetches one edition. It asks one neighbour after the other, so an edition spreads like an
 * epidemic, and a node sends it about once. If no neighbour helps in time, it asks the manager.
 */
export class EditionFetch {
  /** The members about which the manager has said something that is newer than the edition. */
  readonly overruled: Set<NodeId> = new Set();
  readonly #context: FetchContext;
  readonly #edition: Edition;
  readonly #base: HeldEdition | null;
  readonly #managerAtMs: Millis;
  /** The nodes that owe a reply. */
  readonly #asked: Set<NodeId> = new Set();
  #turn = 0;
  #nextAtMs: Millis = 0;

  constructor(context: FetchContext, edition: Edition, now: Millis) {
    this.#context = context;
    this.#edition = edition;
    this.#base = context.editions.newest;
    // The first nodes that turn to the manager can then serve the others.
    this.#managerAtMs = now + EDITION_PATIENCE_MS + shareOf(context.self) * MEMBERS_MAX_MS;
  }

  tick(manager: NodeId, now: Millis): void {
    if (now < this.#nextAtMs) return;
    const { memberList, isConnected, send } = this.#context;
    const { subjects, observers } = memberList.neighbours;
    const all = [...subjects, ...observers];
    this.#turn += 1;
    const to = (now < this.#managerAtMs ? all[this.#turn % all.length] : null) ?? manager;
    this.#asked.add(to);
    if (to === manager || isConnected(to)) this.#nextAtMs = now + EDITION_ANSWER_MS;
    send(to, { kind: "edition-request", hash: this.#edition.hash, base: this.#base?.hash ?? null });
  }

  /** Returns the members, `lacking` if the sender has not brought them, or null if not asked. */
  replied(from: NodeId, { hash, members }: EditionReply): readonly Member[] | "lacking" | null {
    if (hash !== this.#edition.hash || !this.#asked.delete(from)) return null;
    this.#nextAtMs = 0;
    const { editions } = this.#context;
    return (members && editions.take(this.#edition, this.#base, members)) ?? "lacking";
  }
}
