import { createHmac, timingSafeEqual } from "node:crypto";
import type { PrivateKey } from "@libp2p/interface";
import { peerIdFromString } from "@libp2p/peer-id";
import type { NodeId } from "../../../state/ids.ts";
import type { ClusterSecrets } from "../../core/ports/network.ts";

/** The proofs that the two ends of a new TCP connection exchange before any byte reaches libp2p. */

/**
 * The secrets of a node. A member has both and a raft id; a joining node has only the join secret,
 * from its token.
 */
export type Credentials = Omit<ClusterSecrets, "memberSecret" | "raftId"> & {
  readonly memberSecret: Uint8Array | null;
  readonly raftId: number | null;
};

/**
 * Which connection a proof is for, and which end made it. All of this is part of the proof, so that
 * nobody can use the proof for another connection.
 */
export interface ProofContext {
  /** `remover`: the listener, which says that the dialer was removed from the cluster. */
  readonly by: "dialer" | "listener" | "remover";
  readonly clusterId: string;
  readonly dialer: NodeId;
  readonly dialerNonce: Uint8Array;
  readonly listener: NodeId;
  readonly listenerNonce: Uint8Array;
}

export interface Proof {
  /** An HMAC with the join secret. */
  readonly join: Uint8Array;
  /** An HMAC with the member secret; null from a joining node. */
  readonly member: Uint8Array | null;
  /** A signature with the node's identity key. */
  readonly identity: Uint8Array;
}

/** What a node has proved about itself. */
export interface Proven {
  readonly node: NodeId;
  /** The current join secret if the node has proved it, otherwise null. */
  readonly joinSecret: Uint8Array | null;
  readonly hasMemberSecret: boolean;
}

/** What a node needs to check the proof of the other end. */
export interface Verifier {
  readonly credentials: Credentials;
  readonly isMember: (node: NodeId) => boolean;
  /** Whether this node has lost its cluster, so that its member list may be out of date. */
  readonly isLost: boolean;
}

export const NONCE_BYTES = 32;

export async function prove(
  key: PrivateKey,
  { joinSecret, memberSecret }: Credentials,
  context: ProofContext,
): Promise<Proof> {
  return {
    join: mac(joinSecret, context),
    member: memberSecret === null ? null : mac(memberSecret, context),
    identity: await key.sign(bytesOf(context)),
  };
}

/**
 * Checks the proof of the other end. Returns null if that end may not use libp2p. One of three
 * proofs is enough:
 *
 * - The current join secret. Joining nodes have it, and so do all members that are up to date.
 *
 * - The identity key of a member, because a member that was away may have an old join secret.
 *
 * - The member secret, but only while this node is lost, because all members that it knows may have
 * been replaced.
 *
 * Never rejects.
 */
export async function verify(
  proof: Proof,
  context: ProofContext,
  { credentials, isMember, isLost }: Verifier,
): Promise<Proven | null> {
  const node = context.by === "dialer" ? context.dialer : context.listener;
  const { joinSecret } = credentials;
  const hasJoinSecret = equal(proof.join, mac(joinSecret, context));
  const hasMemberSecret = provesMembership(proof, context, credentials);
  const isTrusted =
    hasJoinSecret ||
    (isLost && hasMemberSecret) ||
    (isMember(node) && (await isSigned(node, context, proof.identity)));
  if (!isTrusted) return null;
  return { node, joinSecret: hasJoinSecret ? joinSecret : null, hasMemberSecret };
}

/** Whether the other end has the member secret. Nodes that were removed still have it. */
export function provesMembership(
  { member }: Pick<Proof, "member">,
  context: ProofContext,
  { memberSecret }: Pick<Credentials, "memberSecret">,
): boolean {
  return memberSecret !== null && member !== null && equal(member, mac(memberSecret, context));
}

async function isSigned(node: NodeId, context: ProofContext, by: Uint8Array): Promise<boolean> {
  try {
    return (await peerIdFromString(node).publicKey?.verify(bytesOf(context), by)) === true;
  } catch {
    return false;
  }
}

function mac(secret: Uint8Array, context: ProofContext): Uint8Array {
  return createHmac("sha256", secret).update(bytesOf(context)).digest();
}

/**
 * Encodes a context. Writes the length of each part before the part, so that two different contexts
 * never have the same bytes.
 */
function bytesOf(context: ProofContext): Uint8Array {
  const { by, clusterId, dialer, dialerNonce, listener, listenerNonce } = context;
  const parts = [
    `orch-connection-1 ${by}`,
    clusterId,
    dialer,
    dialerNonce,
    listener,
    listenerNonce,
  ];
  return Buffer.concat(
    parts.flatMap((part) => {
      const length = Buffer.alloc(4);
      length.writeUInt32BE(typeof part === "string" ? Buffer.byteLength(part) : part.byteLength);
      return [length, Buffer.from(part)];
    }),
  );
}

/** Compares in constant time, so that nobody can measure where a wrong proof differs. */
function equal(a: Uint8Array, b: Uint8Array): boolean {
  return a.byteLength === b.byteLength && timingSafeEqual(a, b);
}
