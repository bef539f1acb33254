import { createCipheriv, createDecipheriv, createHmac, timingSafeEqual } from "node:crypto";
import { assert } from "../../lib/assert.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { configBytes, SEAL_BYTES } from "../../state/config-content.ts";

/*
 * A sealed secret, in base64url without padding:
 *
 *   1 byte    the version of this format
 *   8 bytes   the id of the sealing key
 *   12 bytes  the nonce
 *   …         the content, encrypted with AES-256-GCM
 *   16 bytes  the tag
 *
 * The nonce is an HMAC of the secret's name and content. So the same content always gives the same
 * bytes, and two contents never share a nonce. Decision 0039 says why that is needed.
 */

export const KEY_BYTES = 32;
const FORMAT = 1;
const ID_BYTES = 8;
const NONCE_BYTES = 12;
const TAG_BYTES = 16;
const HEAD_BYTES = 1 + ID_BYTES + NONCE_BYTES;
assert(HEAD_BYTES + TAG_BYTES === SEAL_BYTES, "the state knows the size of a seal");

/**
 * Seals a content. `name` is the secret's `configKey`. A sealed content can only be opened under
 * the same name, so nobody can swap two secrets.
 */
export function seal(key: Uint8Array, name: string, content: Uint8Array): string {
  const nonce = derive(key, "nonce").update(`${name.length} ${name} `).update(content).digest();
  const cipher = createCipheriv("aes-256-gcm", cipherKey(key), nonce.subarray(0, NONCE_BYTES));
  cipher.setAAD(Buffer.from(name));
  const head = [Buffer.of(FORMAT), keyId(key), nonce.subarray(0, NONCE_BYTES)];
  const sealed = [cipher.update(content), cipher.final(), cipher.getAuthTag()];
  return Buffer.concat([...head, ...sealed]).toString("base64url");
}

/** Opens a sealed content. Throws OrchError `key-missing` if it was sealed with another key. */
export function open(key: Uint8Array, name: string, data: string): Uint8Array {
  const bytes = Buffer.from(data, "base64url");
  const id = bytes.subarray(1, 1 + ID_BYTES);
  if (configBytes(data) < SEAL_BYTES || bytes[0] !== FORMAT || !sameBytes(id, keyId(key)))
    throw otherKey(name);
  const nonce = bytes.subarray(1 + ID_BYTES, HEAD_BYTES);
  const cipher = createDecipheriv("aes-256-gcm", cipherKey(key), nonce);
  cipher.setAAD(Buffer.from(name));
  cipher.setAuthTag(bytes.subarray(-TAG_BYTES));
  try {
    return Buffer.concat([cipher.update(bytes.subarray(HEAD_BYTES, -TAG_BYTES)), cipher.final()]);
  } catch (error) {
    throw otherKey(name, error);
  }
}

/** Opens a secret of a backup. Throws OrchError `invalid` if the key is wrong. */
export function openBackup(key: string, name: string, data: string): Uint8Array {
  try {
    return open(Buffer.from(key, "base64url"), name, data);
  } catch (error) {
    const message = `Secret "${name}" cannot be opened: the backup has another passphrase`;
    throw new OrchError(fault("invalid", message, "Use the passphrase of the backup."), error);
  }
}

function keyId(key: Uint8Array): Buffer {
  return derive(key, "id").digest().subarray(0, ID_BYTES);
}

function cipherKey(key: Uint8Array): Buffer {
  return derive(key, "content").digest();
}

/** A separate key for each purpose. */
function derive(key: Uint8Array, purpose: string): ReturnType<typeof createHmac> {
  assert(key.length === KEY_BYTES, "a sealing key has 32 bytes");
  return createHmac("sha256", createHmac("sha256", key).update(`orch ${purpose}`).digest());
}

function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && timingSafeEqual(a, b);
}

function otherKey(name: string, cause?: unknown): OrchError {
  const message = `Secret "${name}" was sealed with another key than the one that this cluster has now`;
  const hint = `Set it again with \`orch secret set\`, or run its job again if it came with a job.`;
  return new OrchError(fault("key-missing", message, hint, { secret: name }), cause);
}
