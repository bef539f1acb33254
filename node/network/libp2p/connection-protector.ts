import { randomBytes } from "node:crypto";
import type {
  AbortOptions,
  ConnectionProtector as Libp2pProtector,
  MessageStream,
  PrivateKey,
} from "@libp2p/interface";
import { type LengthPrefixedStream, lpStream } from "@libp2p/utils";
import { isMultiaddr } from "@multiformats/multiaddr";
import type { Uint8ArrayList } from "uint8arraylist";
import { z } from "zod";
import { type Fault, fault, OrchError } from "../../../lib/errors.ts";
import { nodeId, type NodeId } from "../../../state/ids.ts";
import {
  isSigned,
  type Verifier,
  verify,
  NONCE_BYTES,
  type Proof,
  type ProofContext,
  prove,
  provesMembership,
  type Proven,
} from "./connection-proof.ts";
import type { NetworkHandlers } from "../../core/ports/network.ts";
import { decodeJson, encodeJson } from "./fault-wire.ts";
import { nodeIdOf } from "./identity.ts";
import type { Limits } from "./network-limits.ts";
import { sourceOf, UnprovenConnections } from "./unproven-connections.ts";

const REFUSALS = ["wrong-cluster", "token-refused", "worker"] as const;

/**
 * Why two nodes did not connect. `not-proven` means that the node that was dialled could not prove
 * that it belongs to the cluster. `worker` means that it is a worker, which accepts only the
 * members that it knows.
 */
export type Refusal = (typeof REFUSALS)[number] | "not-proven";

export interface ProtectorInit {
  readonly key: PrivateKey;
  /**
   * What the other end must prove. Null while this node does not know its cluster; every connection
   * then fails.
   */
  readonly verifier: () => Verifier | null;
  readonly limits: Pick<Limits, "maxUnproven" | "proofBytes" | "upgradeMs">;
  /**
   * Called when a dial fails because of a refusal. `by` is the id that the other end claims to
   * have, without proof.
   */
  readonly onRefused?: (by: NodeId, refusal: Refusal) => void;
  /** See `NetworkHandlers`. */
  readonly removal?: Pick<NetworkHandlers, "isRemoved" | "wasMember" | "onRemoved">;
  /** Takes the socket of a dialer that shows a ticket. Returns false if that is not valid. */
  readonly onTicket?: (ticket: string, connection: MessageStream) => boolean;
}

const bytes = z.base64url().transform((word) => new Uint8Array(Buffer.from(word, "base64url")));
const node = z.string().min(1).max(100).transform(nodeId);
const nonce = bytes.refine(({ byteLength }) => byteLength === NONCE_BYTES);
const proof = { join: bytes, member: bytes.nullable(), full: bytes.optional(), identity: bytes };

/**
 * The first message on a connection. The listener sends it, so that the two proofs take only one
 * round trip.
 */
const Greeting = z.object({ node, nonce });
const DialerProof = z.object({
  node,
  clusterId: z.string().max(100),
  raftId: z.int().min(1).nullable(),
  nonce,
  ...proof,
});
/** In place of a proof, for a bulk connection. */
const Ticket = z.object({ ticket: z.string() });
const ListenerProof = z.object(proof);
/**
 * Tells a former member that it was removed while it was away. Because this makes the node end its
 * tasks, the sender must be a member and prove its identity.
 */
const RemovalProof = z.object({ refusal: z.literal("removed"), ...proof });
/**
 * A refusal contains only a code, because text from a node that has proved nothing must not reach a
 * person or a log.
 */
const RefusalMessage = z.object({ refusal: z.enum(REFUSALS) });

/**
 * Makes both ends of a TCP connection prove that they belong to the cluster, or have its join
 * token, before any byte reaches libp2p. Otherwise a non-member could fill a node's memory or keep
 * it busy, because the encryption and the multiplexer of libp2p do little against that.
 */
export class ConnectionProtector implements Libp2pProtector {
  readonly #init: ProtectorInit;
  readonly #self: NodeId;
  readonly #unproven: UnprovenConnections<MessageStream>;
  /**
   * What the other end of each connection has proved. The key is the connection's timeline, because
   * libp2p puts the same timeline object into the raw connection and into the finished one.
   */
  readonly #proven = new WeakMap<object, Proven>();
  readonly #taken = new WeakSet<object>();

  constructor(init: ProtectorInit) {
    this.#init = init;
    this.#self = nodeIdOf(init.key);
    this.#unproven = new UnprovenConnections(init.limits.maxUnproven);
  }

  /**
   * Whether the node that proved itself on this connection is not `peer`. If so, another machine
   * has relayed the proof.
   */
  isRelayed(connection: { readonly timeline: object }, peer: { toString(): string }): boolean {
    return this.provenBy(connection)?.node !== peer.toString();
  }

  /** Whether the connection has become a bulk connection, and so has left libp2p. */
  isTaken({ timeline }: { readonly timeline: object }): boolean {
    return this.#taken.has(timeline);
  }

  /** What the other end has proved; undefined if `protect` has not accepted this connection. */
  provenBy({ timeline }: { readonly timeline: object }): Proven | undefined {
    return this.#proven.get(timeline);
  }

  /**
   * Resolves to the same connection when both ends have proved themselves. If one of them does not,
   * ends the connection and rejects.
   */
  async protect(connection: MessageStream, options: AbortOptions = {}): Promise<MessageStream> {
    try {
      const proven =
        connection.direction === "inbound"
          ? await this.#listen(connection, options)
          : await this.#dial(connection, options);
      this.#proven.set(connection.timeline, proven);
      return connection;
    } catch (error) {
      connection.abort(error instanceof Error ? error : new Error(String(error)));
      throw error;
    }
  }

  async #listen(connection: MessageStream, options: AbortOptions): Promise<Proven> {
    const source = sourceOf(hostOf(connection));
    const evicted = this.#unproven.add(source, connection);
    const late = (): void => connection.abort(new Error("no proof in time"));
    const timer = setTimeout(late, this.#init.limits.upgradeMs);
    try {
      evicted?.abort(new Error("too many connections wait for a proof"));
      return await this.#admit(connection, options);
    } finally {
      clearTimeout(timer);
      this.#unproven.delete(source, connection);
    }
  }

  async #admit(connection: MessageStream, options: AbortOptions): Promise<Proven> {
    this.#verifier();
    const stream = this.#framed(connection);
    const listenerNonce = randomBytes(NONCE_BYTES);
    await stream.write(encodeJson({ node: this.#self, nonce: text(listenerNonce) }), options);
    const said = read(z.union([DialerProof, Ticket]), await stream.read(options));
    if ("ticket" in said) {
      if (this.#init.onTicket?.(said.ticket, connection)) this.#taken.add(connection.timeline);
      throw new Error("this connection is not for libp2p");
    }
    // Read the join secret only now, because it may have changed while this node waited for the
    // dialer.
    const verifier = this.#verifier();
    const { credentials } = verifier;
    const isOurs = said.clusterId === credentials.clusterId;
    const context = {
      clusterId: credentials.clusterId,
      dialer: said.node,
      dialerNonce: said.nonce,
      listener: this.#self,
      listenerNonce,
    };
    const dialed = { by: "dialer", ...context } as const;
    // A node that a reinstalled machine has replaced still has the current join secret.
    const isRemoved = isOurs && (await this.#isRemoved(said, dialed, verifier));
    const isWorker = credentials.joinSecret === null;
    const mayPass = isOurs && !isRemoved && !(isWorker && said.raftId === null);
    const proven = mayPass ? await verify(said, dialed, verifier) : null;
    if (proven === null) {
      const unknown = isWorker ? "worker" : "token-refused";
      const refusal = isRemoved ? "removed" : isOurs ? unknown : "wrong-cluster";
      const why = isRemoved
        ? proofJson(await prove(this.#init.key, credentials, { by: "remover", ...context }))
        : {};
      await stream.write(encodeJson({ refusal, ...why }), options);
      // Close the connection instead of aborting it, so that the dialer can read the reason. A
      // person may be waiting there for the node to join.
      await connection.close(options);
      throw new Error(`refused: ${refusal}`);
    }
    const own = await prove(this.#init.key, credentials, { by: "listener", ...context }, proven);
    await stream.write(encodeJson(proofJson(own)), options);
    stream.unwrap();
    return proven;
  }

  async #dial(connection: MessageStream, options: AbortOptions): Promise<Proven> {
    const verifier = this.#verifier();
    const { credentials } = verifier;
    const stream = this.#framed(connection);
    const greeting = read(Greeting, await stream.read(options));
    const dialerNonce = randomBytes(NONCE_BYTES);
    const context = {
      clusterId: credentials.clusterId,
      dialer: this.#self,
      dialerNonce,
      listener: greeting.node,
      listenerNonce: greeting.nonce,
    };
    const own = await prove(this.#init.key, credentials, { by: "dialer", ...context });
    const { clusterId, raftId } = credentials;
    const about = { node: this.#self, clusterId, raftId, nonce: text(dialerNonce) };
    await stream.write(encodeJson({ ...about, ...proofJson(own) }), options);
    const answer = read(
      z.union([RemovalProof, ListenerProof, RefusalMessage]),
      await stream.read(options),
    );
    if ("refusal" in answer && answer.refusal === "removed") {
      const by = await verify(answer, { by: "remover", ...context }, verifier);
      if (by !== null) this.#init.removal?.onRemoved(by.node);
      throw new OrchError(refusalFault(by === null ? "not-proven" : "token-refused"));
    }
    const proven =
      "refusal" in answer ? null : await verify(answer, { by: "listener", ...context }, verifier);
    if (proven === null) {
      const refusal = "refusal" in answer ? answer.refusal : "not-proven";
      this.#init.onRefused?.(greeting.node, refusal);
      throw new OrchError(refusalFault(refusal));
    }
    stream.unwrap();
    return proven;
  }

  /** Only a former member learns this, so that strangers cannot find out who was removed. */
  async #isRemoved(
    said: z.infer<typeof DialerProof>,
    context: ProofContext,
    { credentials, isMember }: Verifier,
  ): Promise<boolean> {
    const { removal } = this.#init;
    if (removal === undefined || said.raftId === null || isMember(said.node)) return false;
    // A worker has no member secret, and that of a full member may have been replaced since.
    const wasMember =
      provesMembership(said, context, credentials) ||
      (removal.wasMember(said.node) && (await isSigned(said.node, context, said.identity)));
    return wasMember && removal.isRemoved(said.raftId);
  }

  #verifier(): Verifier {
    const verifier = this.#init.verifier();
    if (verifier === null) throw new Error("this node does not know its cluster yet");
    return verifier;
  }

  #framed(connection: MessageStream): LengthPrefixedStream {
    const { proofBytes } = this.#init.limits;
    return lpStream(connection, { maxDataLength: proofBytes, maxBufferSize: 2 * proofBytes });
  }
}

function read<T>(schema: z.ZodType<T>, message: Uint8ArrayList): T {
  const parsed = schema.safeParse(decodeJson(message.subarray()));
  if (!parsed.success) throw new Error("the other end does not speak the protocol of orch");
  return parsed.data;
}

function proofJson({ join, member, full, identity }: Proof): Readonly<Record<string, unknown>> {
  return {
    join: text(join),
    member: member && text(member),
    full: full && text(full),
    identity: text(identity),
  };
}

function text(value: Uint8Array): string {
  return Buffer.from(value).toString("base64url");
}

function hostOf(connection: MessageStream): string {
  return "remoteAddr" in connection && isMultiaddr(connection.remoteAddr)
    ? (connection.remoteAddr.getComponents()[0]?.value ?? "")
    : "";
}

/** Explains a refusal to the person whose node tried to join a cluster. */
export function refusalFault(refusal: Refusal): Fault {
  switch (refusal) {
    case "wrong-cluster":
      return fault(
        "wrong-cluster",
        "That node belongs to another cluster",
        "Copy the token from `orch node token` on a node of the cluster that you want to join.",
      );
    case "token-refused":
      return fault(
        "token-refused",
        "That node refused the token, which is no longer valid",
        "Copy the current token from `orch node token` on a node of the cluster, with --worker for a worker. It changes whenever a node leaves, or is removed or demoted.",
      );
    case "worker":
      return fault(
        "forbidden",
        "That node is a worker, and a worker cannot admit other machines",
        "Name a full member. `orch node ls` shows which nodes are workers.",
      );
    case "not-proven":
      return fault(
        "token-refused",
        "That node could not prove that it belongs to the cluster",
        "Check the address, and copy the current token from `orch node token` on a node that you trust.",
      );
  }
}
