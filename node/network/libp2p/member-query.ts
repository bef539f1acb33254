import { performance } from "node:perf_hooks";
import type { Connection, Stream } from "@libp2p/interface";
import { nodeId, type NodeId } from "../../../state/ids.ts";
import type { NetworkHandlers } from "../../core/ports/network.ts";
import type { Proven } from "./connection-proof.ts";
import type { Counters } from "./counters.ts";
import { FrameInbox } from "./frame-inbox.ts";
import { BadFrameError, FrameStream, hangUp, StreamLostError } from "./frame-stream.ts";
import type { Limits } from "./network-limits.ts";
import { MEMBERS_FRAME, MEMBERS_PROTOCOL } from "./protocols.ts";

export interface MemberQueryInit {
  readonly limits: Limits;
  readonly counters: Counters;
  /** What the other end of a connection proved before libp2p saw it. */
  readonly provenBy: (connection: Connection) => Proven | undefined;
  readonly onMemberQuery: NetworkHandlers["onMemberQuery"];
  readonly onKnownMembers: NetworkHandlers["onKnownMembers"];
}

/**
 * Asks other nodes for the member list, and answers members that ask for it. While a node is away,
 * all members that it knew may be replaced. The node is then lost, and asks each unknown node that
 * connects to it and has the member secret.
 */
export class MemberQuery {
  readonly #init: MemberQueryInit;
  #isLost = false;
  /** The queries in progress. */
  readonly #asked = new Map<Connection, Promise<void>>();
  readonly #askedAtMs = new Map<NodeId, number>();

  constructor(init: MemberQueryInit) {
    this.#init = init;
  }

  get isLost(): boolean {
    return this.#isLost;
  }

  findCluster(on: boolean): void {
    this.#isLost = on;
    this.#askedAtMs.clear();
  }

  /**
   * Sends a member query to the unknown node that opened the connection. Resolves when the query is
   * over. Returns null if this node is not lost, or if the unknown node has not proved the member
   * secret or was asked recently. Never rejects.
   */
  ask(connection: Connection): Promise<void> | null {
    const underWay = this.#asked.get(connection);
    if (underWay !== undefined) return underWay;
    if (!this.#isLost || this.#init.provenBy(connection)?.hasMemberSecret !== true) return null;
    const member = nodeId(connection.remotePeer.toString());
    const nowMs = performance.now();
    for (const [id, atMs] of this.#askedAtMs) {
      if (nowMs - atMs >= this.#init.limits.memberQueryEveryMs) this.#askedAtMs.delete(id);
    }
    if (this.#askedAtMs.has(member)) return null;
    this.#askedAtMs.set(member, nowMs);
    const asked = this.#converse(connection, member).finally(() => this.#asked.delete(connection));
    this.#asked.set(connection, asked);
    return asked;
  }

  async #converse(connection: Connection, member: NodeId): Promise<void> {
    const { limits, counters, onKnownMembers } = this.#init;
    const inTime = AbortSignal.timeout(limits.helloMs);
    let stream: Stream;
    try {
      stream = await connection.newStream(MEMBERS_PROTOCOL, { signal: inTime });
    } catch {
      // The connection has ended.
      return;
    }
    const inbox = new FrameInbox();
    const frames = new FrameStream(stream, limits.knownMembersBytes + 1, {
      onFrame: inbox.push,
      onClosed: inbox.fail,
    });
    try {
      await frames.write(MEMBERS_FRAME.question, new Uint8Array());
      const { type, payload } = await inbox.next(inTime);
      if (type !== MEMBERS_FRAME.answer) throw new BadFrameError("not a member list");
      onKnownMembers(member, payload);
      // Gossip does not work on a connection that was opened before the other node became a member.
      hangUp(connection, "connect again");
    } catch (error) {
      if (error instanceof BadFrameError) counters.badFrames++;
      frames.abort(new StreamLostError("the node did not send a member list"));
    }
  }

  /** Answers a member that asks for the list. Never rejects. */
  async serve(stream: Stream, connection: Connection): Promise<void> {
    const { limits, counters, onMemberQuery } = this.#init;
    const inbox = new FrameInbox();
    const ended = Promise.withResolvers<void>();
    const frames = new FrameStream(stream, limits.memberQueryBytes, {
      onFrame: inbox.push,
      onClosed: (reason) => {
        inbox.fail(reason);
        ended.resolve();
      },
    });
    const inTime = AbortSignal.timeout(limits.helloMs);
    inTime.addEventListener("abort", () => ended.resolve());
    try {
      const { type } = await inbox.next(inTime);
      if (type !== MEMBERS_FRAME.question) throw new BadFrameError("not a question");
      const list = onMemberQuery(nodeId(connection.remotePeer.toString()));
      if (list === null || list.byteLength > limits.knownMembersBytes)
        throw new StreamLostError("this node gets no member list");
      await frames.write(MEMBERS_FRAME.answer, list);
      // The node that asked ends the stream when it has read the answer.
      await ended.promise;
    } catch (error) {
      if (error instanceof BadFrameError) counters.badFrames++;
    }
    frames.abort(new StreamLostError("the query is over"));
  }
}
