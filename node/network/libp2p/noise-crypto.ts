import { createCipheriv, createDecipheriv, createSecretKey, type KeyObject } from "node:crypto";
import type { ICryptoInterface } from "@libp2p/noise";
import { defaultCrypto } from "@libp2p/noise/crypto";

const CIPHER = "chacha20-poly1305";
const TAG_BYTES = 16;
const OPTIONS = { authTagLength: TAG_BYTES } as const;
/**
 * Data shorter than this is encrypted and decrypted by libp2p's WebAssembly code, because a call to
 * OpenSSL would take longer.
 */
const SMALL_BYTES = 300;

/**
 * The cryptography for libp2p's noise, with Node's own implementation of the cipher (RFC 8439).
 * Each key is turned into a KeyObject only once. With a key in plain bytes, Node would throw and
 * catch an error on every call, which costs more than the encryption. Decryption throws if the text
 * was changed.
 */
export const NOISE_CRYPTO: ICryptoInterface = {
  ...defaultCrypto,
  chaCha20Poly1305Encrypt(plaintext, nonce, ad, k) {
    if (plaintext.byteLength < SMALL_BYTES)
      return defaultCrypto.chaCha20Poly1305Encrypt(plaintext, nonce, ad, k);
    const cipher = createCipheriv(CIPHER, keyOf(k), nonce, OPTIONS);
    cipher.setAAD(ad, { plaintextLength: plaintext.byteLength });
    const text = cipher.update(plaintext.subarray());
    cipher.final();
    return Buffer.concat([text, cipher.getAuthTag()], text.byteLength + TAG_BYTES);
  },
  chaCha20Poly1305Decrypt(ciphertext, nonce, ad, k, dst) {
    if (ciphertext.byteLength < SMALL_BYTES)
      return defaultCrypto.chaCha20Poly1305Decrypt(ciphertext, nonce, ad, k, dst);
    const bytes = ciphertext.subarray();
    const length = bytes.byteLength - TAG_BYTES;
    const decipher = createDecipheriv(CIPHER, keyOf(k), nonce, OPTIONS);
    decipher.setAAD(ad, { plaintextLength: length });
    decipher.setAuthTag(bytes.subarray(length));
    const text = decipher.update(bytes.subarray(0, length));
    decipher.final();
    return text;
  },
};

/**
 * Caches the KeyObject for each key's bytes. A connection has two keys, and noise passes the same
 * two arrays with every call.
 */
const keys = new WeakMap<Uint8Array, KeyObject>();

function keyOf(bytes: Uint8Array): KeyObject {
  let key = keys.get(bytes);
  if (key === undefined) {
    key = createSecretKey(bytes);
    keys.set(bytes, key);
  }
  return key;
}
