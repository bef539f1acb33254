import { randomBytes, scryptSync } from "node:crypto";
import { orNull } from "../../lib/errors.ts";
import { decodeText } from "../../lib/typed-text.ts";
import { ask } from "../../runtime/local/prompt.ts";
import { openBackup } from "../../runtime/local/sealing.ts";
import { type Config, configKey } from "../../state/configs/config.ts";
import { canAsk } from "../confirm.ts";
import { usageError } from "../errors.ts";
import { BACKUP_STRAY_HINT, passwordIn, readPasswordFile } from "../password.ts";

/** How hard it is to guess a passphrase: 64 MiB of memory and about 0.2 s for each attempt. */
const COST = { N: 2 ** 16, r: 8, p: 1, maxmem: 2 ** 27 };
const KEY_BYTES = 32;

/** Reads the first line of a file. Throws OrchError `usage`. */
export function readPassphrase(file: string): string {
  return passphraseIn(readPasswordFile(file), file);
}

/**
 * Reads the passphrase from `file`, or else asks for it, and twice if it is for a new backup.
 * Throws OrchError `usage`.
 */
export async function getPassphrase(file: string | undefined, isNew: boolean): Promise<string> {
  if (file !== undefined) return readPassphrase(file);
  const plain = " Or use --plain, which leaves out the secrets and writes all else readably.";
  const hint = `Use --passphrase-file FILE.${isNew ? plain : ""}`;
  const typed = canAsk() ? await ask("Passphrase of the backup: ", "hidden") : "";
  if (typed.trim() === "") throw usageError("The backup needs a passphrase", hint);
  if (isNew && typed !== (await ask("Once more: ", "hidden")))
    throw usageError("The two passphrases differ");
  return typed.trim();
}

function passphraseIn(bytes: Buffer, file: string): string {
  // Random bytes may have an early CR, which must not hide the others and leave a short passphrase.
  const [line = ""] = decodeText(bytes).split("\n");
  const passphrase = passwordIn(line, file, BACKUP_STRAY_HINT).split("\r")[0]?.trim() ?? "";
  if (passphrase !== "") return passphrase;
  throw usageError(`${file} has no passphrase in its first line`);
}

/** Releases up to 0.4.0 read every file as UTF-8, and kept its mark, spaces and a lone CR. */
function earlierPassphraseIn(bytes: Buffer): string {
  return bytes.toString().split(/\r?\n/)[0] ?? "";
}

/**
 * Returns the key that opens `secret`, which is any secret of a backup of any release. Throws
 * OrchError `usage`, or `invalid` if the file has another passphrase.
 */
export function readBackupKey(
  file: string,
  salt: string,
  secret: Pick<Config, "job" | "name" | "data"> | undefined,
): string {
  const bytes = readPasswordFile(file);
  const checkedKey = (passphrase: string): string => {
    const key = keyFrom(passphrase, salt);
    if (secret !== undefined) openBackup(key, configKey(secret.job, secret.name), secret.data);
    return key;
  };
  return (
    orNull(() => checkedKey(earlierPassphraseIn(bytes))) ?? checkedKey(passphraseIn(bytes, file))
  );
}

export function newSalt(): string {
  return randomBytes(16).toString("base64url");
}

/** Makes the key of a backup, in base64url. */
export function keyFrom(passphrase: string, salt: string): string {
  return scryptSync(passphrase, salt, KEY_BYTES, COST).toString("base64url");
}
