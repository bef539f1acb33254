import { randomBytes, scryptSync } from "node:crypto";
import { readFileSync } from "node:fs";
import { messageOf } from "../../lib/errors.ts";
import { usageError } from "../errors.ts";

/** How hard it is to guess a passphrase: 64 MiB of memory and about 0.2 s for each attempt. */
const COST = { N: 2 ** 16, r: 8, p: 1, maxmem: 2 ** 27 };
const KEY_BYTES = 32;

/** Reads the first line of a file. Throws OrchError `usage`. */
export function readPassphrase(file: string): string {
  let text: string;
  try {
    text = readFileSync(file, "utf8");
  } catch (error) {
    throw usageError(`Cannot read ${file}: ${messageOf(error)}`, "", error);
  }
  const [line = ""] = text.split(/\r?\n/);
  if (line !== "") return line;
  throw usageError(`${file} has no passphrase in its first line`);
}

export function newSalt(): string {
  return randomBytes(16).toString("base64url");
}

/** Makes the key for the secrets of a backup, in base64url. */
export function keyFrom(passphrase: string, salt: string): string {
  return scryptSync(passphrase, salt, KEY_BYTES, COST).toString("base64url");
}
