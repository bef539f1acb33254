/* The parts that join tokens and API tokens are written with. */

export const CHECKSUM_LENGTH = 8;
const ALPHABET = "abcdefghijklmnopqrstuvwxyz234567";

/** Finds a token that is cut off or mistyped. It is no protection against forgery. */
export function checksum(body: string): string {
  // Most commands have no token, and loading node:crypto would take a tenth of their time.
  const { createHash } = process.getBuiltinModule("node:crypto");
  return base32(createHash("sha256").update(body).digest()).slice(0, CHECKSUM_LENGTH);
}

export function base32(bytes: Uint8Array): string {
  let text = "";
  let bits = 0;
  let held = 0;
  for (const byte of bytes) {
    held = ((held << 8) | byte) & 0xfff;
    bits += 8;
    while (bits >= 5) {
      bits -= 5;
      text += ALPHABET.charAt((held >> bits) & 31);
    }
  }
  return bits === 0 ? text : text + ALPHABET.charAt((held << (5 - bits)) & 31);
}

/** Reverses `base32`. The text must have only letters of the alphabet. */
export function unbase32(text: string): Uint8Array {
  const bytes = new Uint8Array(Math.floor((text.length * 5) / 8));
  let bits = 0;
  let held = 0;
  let at = 0;
  for (const letter of text) {
    held = ((held << 5) | ALPHABET.indexOf(letter)) & 0xfff;
    bits += 5;
    if (bits < 8) continue;
    bits -= 8;
    bytes[at++] = (held >> bits) & 0xff;
  }
  return bytes;
}
