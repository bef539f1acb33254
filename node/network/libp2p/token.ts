import { base32, CHECKSUM_LENGTH, checksum, unbase32 } from "../../../io/token-words.ts";
import { fault, type Fault } from "../../../lib/errors.ts";

/** The content of a join token. */
export interface JoinToken {
  readonly clusterId: string;
  readonly secret: Uint8Array;
}

const SECRET_BYTES = 32;
const SHAPE = /^orch1-([a-z0-9]{16})-([a-z2-7]{52})-([a-z2-7]{8})$/;

/**
 * The text of a token: `orch1-<clusterId>-<secret in base32>-<checksum>`. It is one word, and the
 * case of its letters does not matter.
 */
export function formatToken(token: JoinToken): string {
  const body = `orch1-${token.clusterId}-${base32(token.secret)}`;
  return `${body}-${checksum(body)}`;
}

/** Reads a token. White space around it and the case of its letters do not matter. */
export function parseToken(text: string): JoinToken | Fault {
  const word = text.trim().toLowerCase();
  const match = SHAPE.exec(word);
  if (match === null) return malformed();
  const [, clusterId = "", secretText = "", sum = ""] = match;
  const secret = unbase32(secretText);
  if (checksum(word.slice(0, -CHECKSUM_LENGTH - 1)) !== sum || secret.byteLength !== SECRET_BYTES)
    return malformed();
  return { clusterId, secret };
}

function malformed(): Fault {
  return fault(
    "token-malformed",
    "The token is cut off or mistyped",
    "Copy the whole token again from `orch node token`.",
  );
}
