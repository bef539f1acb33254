import { type Fault, fault } from "../lib/errors.ts";
import { base32, CHECKSUM_LENGTH, checksum, unbase32 } from "./token-words.ts";

/** The content of a token that `orch token create` made. */
export interface ApiToken {
  /** 32 random bytes. */
  readonly secret: Uint8Array;
  /** The SHA-256 of the certificate of the API's CA, as 64 lower-case hex digits. */
  readonly fingerprint: string;
}

const PREFIX = "orchapi1-";
const SHAPE = /^orchapi1-([a-z2-7]{52})-([a-z2-7]{52})-([a-z2-7]{8})$/;

/** The text of a token: `orchapi1-<secret>-<fingerprint>-<checksum>`, all in base32. */
export function formatApiToken({ secret, fingerprint }: ApiToken): string {
  const body = `${PREFIX}${base32(secret)}-${base32(Buffer.from(fingerprint, "hex"))}`;
  return `${body}-${checksum(body)}`;
}

/**
 * Whether a text is meant as an API token, even if it is damaged or has quotes around it. Any other
 * text counts as an admin token, which is sent without TLS.
 */
export function isApiToken(text: string): boolean {
  return text.toLowerCase().includes(PREFIX);
}

/**
 * Reads a token. White space around it and the case of its letters do not matter. The fault is
 * `unauthorized`, and never quotes the text.
 */
export function parseApiToken(text: string): ApiToken | Fault {
  const word = text.trim().toLowerCase();
  const [, secret = "", fingerprint = "", sum] = SHAPE.exec(word) ?? [];
  if (sum === undefined || sum !== checksum(word.slice(0, -CHECKSUM_LENGTH - 1))) {
    const hint = "Copy the whole token again, or make a new one with `orch token create`.";
    return fault("unauthorized", "The token is cut off or mistyped", hint);
  }
  return {
    secret: unbase32(secret),
    fingerprint: Buffer.from(unbase32(fingerprint)).toString("hex"),
  };
}
