import { createPrivateKey, createPublicKey, randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";

const KEY_BYTES = 32;
/** What stands before an X25519 key in the format PKCS #8. */
const HEADER = Buffer.from("302e020100300506032b656e04220420", "hex");

export function keyPath(folder: string): string {
  return join(folder, "tunnel.key");
}

/**
 * Returns the public key of the tunnel. A private key that is missing or cut short is made anew,
 * because the other nodes learn a new key from the node's facts.
 */
export async function loadTunnelKey(folder: string): Promise<string> {
  const path = keyPath(folder);
  let secret = Buffer.from(existsSync(path) ? await readFile(path, "utf8") : "", "base64");
  if (secret.length !== KEY_BYTES) {
    secret = randomBytes(KEY_BYTES);
    await writeFile(path, `${secret.toString("base64")}\n`, { mode: 0o600, flush: true });
  }
  const key = Buffer.concat([HEADER, secret]);
  return createPublicKey(createPrivateKey({ key, format: "der", type: "pkcs8" }))
    .export({ format: "der", type: "spki" })
    .subarray(-KEY_BYTES)
    .toString("base64");
}
