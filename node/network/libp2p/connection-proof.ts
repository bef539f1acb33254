import { createHmac, timingSafeEqual } from "node:crypto";
import type { PrivateKey } from "@libp2p/interface";
import { peerIdFromString } from "@libp2p/peer-id";
import type { NodeId } from "../../../state/ids.ts";
import type { ClusterSecrets } from "../../core/ports/network.ts";
import { isSignedBy, signWith, workerSecretOf } from "./derived-keys.ts";

/** The proofs that the two ends of a new TCP connection exchange before any byte reaches libp2p. */

/**
 * The secrets of a node. A full member has both, and a worker has none. A joining node has no raft
 * id, and only the secret from its token.
 */
export type Credentials = Omit<ClusterSecrets, "raftId"> & {
  readonly raftId: number | null;
  /** The public key from a worker's token. `joinSecret` is then the secret for workers. */
  readonly joinKey?: Uint8Array | undefined;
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
  /**
   * An HMAC with the join secret; empty from a worker. A machine that joins as a worker gets a
   * signature instead, which others who have seen its token cannot make.
   */
  readonly join: Uint8Array;
  /** An HMAC with the member secret; null from a joining node or a worker. */
  readonly member: Uint8Array | null;
  /** The same proof for workers: a signature. Older versions do not send it. */
  readonly full?: Uint8Array | undefined;
  /** A signature with the node's identity key. */
  readonly identity: Uint8Array;
}

/** What a node has proved about itself. */
export interface Proven {
  readonly node: NodeId;
  /** The current join secret if the node has proved one of the two tokens, otherwise null. */
  readonly joinSecret: Uint8Array | null;
  /** Set if that was the token for workers. */
  readonly joinsAsWorker?: true;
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

/** `to`: what the other end has proved, if it came first. */
export async function prove(
  key: PrivateKey,
  { joinSecret, memberSecret }: Credentials,
  context: ProofContext,
  to?: Proven,
): Promise<Proof> {
  const joinProof = (secret: Uint8Array): Uint8Array =>
    to?.joinsAsWorker ? signWith("join", secret, bytesOf(context)) : mac(secret, context);
  return {
    join: joinSecret === null ? new Uint8Array() : joinProof(joinSecret),
    member: memberSecret === null ? null : mac(memberSecret, context),
    ...(memberSecret !== null && { full: signWith("member", memberSecret, bytesOf(context)) }),
    identity: await key.sign(bytesOf(context)),
  };
}

/**
 * Checks the proof of the other end. Returns null if that end may not use libp2p. One of three
 * proofs is enough:
 *
 * - The current join secret. Joining nodes have it, and so do full members that are up to date. A
 * dialer may prove the secret for workers instead.
 *
 * - The identity key of a member. A worker has nothing else, and a member that was away may have an
 * old join secret.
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
  const token = provenToken(proof, context, credentials);
  const hasMemberSecret = provesMembership(proof, context, credentials);
  const isTrusted =
    token.joinSecret !== null ||
    (isLost && hasMemberSecret) ||
    (isMember(node) && (await isSigned(node, context, proof.identity)));
  return isTrusted ? { node, ...token, hasMemberSecret } : null;
}

function provenToken(
  { join }: Proof,
  context: ProofContext,
  { joinSecret, joinKey }: Credentials,
): Pick<Proven, "joinSecret" | "joinsAsWorker"> {
  if (joinSecret === null) return { joinSecret };
  if (joinKey !== undefined)
    return { joinSecret: isSignedBy(joinKey, bytesOf(context), join) ? joinSecret : null };
  if (equal(join, mac(joinSecret, context))) return { joinSecret };
  const isWorker = context.by === "dialer" && equal(join, mac(workerSecretOf(joinSecret), context));
  return isWorker ? { joinSecret, joinsAsWorker: true } : { joinSecret: null };
}

/** Whether the other end has the member secret. Removed nodes have it until it is replaced. */
export function provesMembership(
  { member, full }: Pick<Proof, "member" | "full">,
  context: ProofContext,
  { memberSecret, memberKey }: Pick<Credentials, "memberSecret" | "memberKey">,
): boolean {
  if (memberSecret !== null) return member !== null && equal(member, mac(memberSecret, context));
  return (
    memberKey !== undefined && full !== undefined && isSignedBy(memberKey, bytesOf(context), full)
  );
}

/** Whether the node has signed the context with its identity key. Never rejects. */
export async function isSigned(
  node: NodeId,
  context: ProofContext,
  by: Uint8Array,
): Promise<boolean> {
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
