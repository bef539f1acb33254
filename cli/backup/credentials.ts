import type { Credentials } from "../../contract/data/backups.ts";
import { isSftp } from "../../lib/sftp-address.ts";
import { decodeText } from "../../lib/typed-text.ts";
import { ask } from "../../runtime/local/prompt.ts";
import { canAsk } from "../confirm.ts";
import { usageError } from "../errors.ts";
import { BACKUP_STRAY_HINT, passwordIn, readPasswordFile } from "../password.ts";
import { readSshKeys, type SshFlags } from "./ssh-keys.ts";

export interface CredentialFlags extends SshFlags {
  readonly passwordFile?: string;
  readonly keysFile?: string;
}

/**
 * With `mayBeNew`, a person types the password twice. `opens` is asked only if an earlier release
 * would have read another password from the file. Throws OrchError `usage`.
 */
export async function readCredentials(
  repository: string,
  { passwordFile, keysFile, ...flags }: CredentialFlags,
  mayBeNew: boolean,
  opens: (credentials: Credentials) => Promise<boolean>,
): Promise<Credentials> {
  const s3 = repository.startsWith("s3:") ? readKeys(keysFile) : undefined;
  const ssh = isSftp(repository) ? await readSshKeys(repository, flags) : undefined;
  const bytes =
    passwordFile === undefined
      ? Buffer.from(await askPassword(mayBeNew))
      : readPasswordFile(passwordFile);
  const [text, earlier] = [decodeText(bytes), { password: earlierPasswordIn(bytes), s3, ssh }];
  const differs = earlier.password !== text.trim() && !/[\0\n]/.test(earlier.password);
  if (differs && (await opens(earlier))) return earlier;
  // restic reads the file in the same way, so it opens the repository with the same one.
  const password = passwordIn(text, passwordFile ?? "-", BACKUP_STRAY_HINT);
  if (password === "" || password.includes("\n"))
    throw usageError("The password must be one line that is not empty");
  return { password, s3, ssh };
}

/** Releases up to 0.4.0 read every file as UTF-8, with U+FFFD in place of other bytes. */
function earlierPasswordIn(bytes: Buffer): string {
  return bytes.toString().trim();
}

async function askPassword(mayBeNew: boolean): Promise<string> {
  if (!canAsk()) throw usageError("The repository needs a password", "Use --password-file FILE.");
  const password = await ask("Password of the repository: ", "hidden");
  if (mayBeNew && password !== (await ask("Once more: ", "hidden")))
    throw usageError("The two passwords differ");
  return password;
}

function readKeys(file: string | undefined): Credentials["s3"] {
  const values = file === undefined ? process.env : variablesIn(file);
  const value = (name: string): string | undefined => values[`AWS_${name}`] || undefined;
  const [keyId, secretKey] = [value("ACCESS_KEY_ID"), value("SECRET_ACCESS_KEY")];
  if (keyId === undefined || secretKey === undefined)
    throw usageError(
      `A repository in S3 needs keys, but ${file ?? "the environment"} has none`,
      "Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, as variables or in a --keys-file.",
    );
  return {
    keyId,
    secretKey,
    sessionToken: value("SESSION_TOKEN"),
    region: value("DEFAULT_REGION") ?? value("REGION"),
  };
}

/** Reads a file of shell variables, or a credentials file of AWS with one profile. */
function variablesIn(file: string): Readonly<Record<string, string>> {
  const values: Record<string, string> = {};
  const uncommented = decodeText(readPasswordFile(file)).replaceAll(/(?<!\S|= *)[#;].*/g, "");
  for (const [, word = "", value = ""] of passwordIn(uncommented, file).matchAll(
    /^\s*(?:export )?(aws_\w+) *= *["']?([^\s"']*)/gimu,
  )) {
    const name = word.toUpperCase();
    if (name in values)
      throw usageError(`${file} sets ${name} twice`, "Give a file with one pair of keys.");
    values[name] = value;
  }
  return values;
}
