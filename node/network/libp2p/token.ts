import { base32, CHECKSUM_LENGTH, checksum, unbase32 } from "../../../io/token-words.ts";
import { fault, type Fault } from "../../../lib/errors.ts";
import { publicKeyOf, workerSecretOf } from "./derived-keys.ts";

/** The content of a join token. */
export interface JoinToken {
  readonly clusterId: string;
  readonly secret: Uint8Array;
  /** Only in a token for workers: the public key by which the machine recognises a full member. */
  readonly joinKey?: Uint8Array;
}

const SHAPE = /^orch1-([a-z0-9]{16})-([a-z2-7]{52})(?:-worker-([a-z2-7]{52}))?-([a-z2-7]{8})$/;

/** The token for workers that belongs to the token for full members. */
export function workerTokenOf({ clusterId, secret }: JoinToken): JoinToken {
  return { clusterId, secret: workerSecretOf(secret), joinKey: publicKeyOf("join", secret) };
}

/**
 * The text of a token: `orch1-<clusterId>-<secret in base32>-<checksum>`. A token for workers has
 * `-worker-<key>` before the checksum. It is one word, and the case of its letters does not matter.
 */
export function formatToken({ clusterId, secret, joinKey }: JoinToken): string {
  const role = joinKey === undefined ? "" : `-worker-${base32(joinKey)}`;
  const body = `orch1-${clusterId}-${base32(secret)}${role}`;
  return `${body}-${checksum(body)}`;
}

/** Reads a token. White space around it and the case of its letters do not matter. */
export function parseToken(text: string): JoinToken | Fault {
  const word = text.trim().toLowerCase();
  const match = SHAPE.exec(word);
  if (match === null) return malformed();
  const [, clusterId = "", secret = "", key, sum = ""] = match;
  if (checksum(word.slice(0, -CHECKSUM_LENGTH - 1)) !== sum) return malformed();
  const token = { clusterId, secret: unbase32(secret) };
  return key === undefined ? token : { ...token, joinKey: unbase32(key) };
}

function malformed(): Fault {
  return fault(
    "token-malformed",
    "The token is cut off or mistyped",
    "Copy the whole token again from `orch node token`.",
  );
}
