import {
  createPrivateKey,
  createPublicKey,
  hkdfSync,
  type KeyObject,
  sign,
  verify,
} from "node:crypto";

/*
 * What workers get in place of the cluster's secrets. All of it is derived from those secrets, so
 * it needs no state and changes with them. None of it leads back to them.
 */

/** The secret from which a key pair is derived: the join secret or the member secret. */
type Source = "join" | "member";

const KEY_BYTES = 32;
/** In PKCS #8, these bytes precede the seed of an Ed25519 key (RFC 8410). */
const SEED_PREFIX = Buffer.from("302e020100300506032b657004220420", "hex");

/** The secret that admits a machine as a worker only. */
export function workerSecretOf(joinSecret: Uint8Array): Uint8Array {
  return derived(joinSecret, "worker secret");
}

/** The 32 bytes by which a worker recognises the signatures of those who have the secret. */
export function publicKeyOf(source: Source, secret: Uint8Array): Uint8Array {
  const der = createPublicKey(privateKeyOf(source, secret)).export({ type: "spki", format: "der" });
  return new Uint8Array(der.subarray(-KEY_BYTES));
}

export function signWith(source: Source, secret: Uint8Array, data: Uint8Array): Uint8Array {
  return sign(null, data, privateKeyOf(source, secret));
}

/** Never throws. */
export function isSignedBy(publicKey: Uint8Array, data: Uint8Array, proof: Uint8Array): boolean {
  const key = { kty: "OKP", crv: "Ed25519", x: Buffer.from(publicKey).toString("base64url") };
  try {
    return verify(null, data, { key, format: "jwk" }, proof);
  } catch {
    return false;
  }
}

function privateKeyOf(source: Source, secret: Uint8Array): KeyObject {
  const key = Buffer.concat([SEED_PREFIX, derived(secret, `${source} key`)]);
  return createPrivateKey({ key, type: "pkcs8", format: "der" });
}

function derived(secret: Uint8Array, purpose: string): Uint8Array {
  return new Uint8Array(hkdfSync("sha256", secret, "", `orch-1 ${purpose}`, KEY_BYTES));
}
