import { readFileSync } from "node:fs";
import type { Credentials } from "../../contract/backups.ts";
import { messageOf } from "../../lib/errors.ts";
import { ask } from "../../runtime/local/prompt.ts";
import { canAsk } from "../confirm.ts";
import { usageError } from "../errors.ts";

export interface CredentialFlags {
  readonly passwordFile?: string;
  readonly keysFile?: string;
}

/** With `mayBeNew`, a person types the password twice. Throws OrchError `usage`. */
export async function readCredentials(
  repository: string,
  { passwordFile, keysFile }: CredentialFlags,
  mayBeNew: boolean,
): Promise<Credentials> {
  const s3 = repository.startsWith("s3:") ? readKeys(keysFile) : undefined;
  // restic trims the file too, so it opens the repository with the same one.
  const password = (
    passwordFile === undefined ? await askPassword(mayBeNew) : read(passwordFile)
  ).trim();
  if (password === "" || password.includes("\n"))
    throw usageError("The password must be one line that is not empty");
  return { password, s3 };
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
  for (const [, word = "", value = ""] of read(file).matchAll(
    /^\s*(?:export )?(aws_\w+) *= *["']?([^\s"']*)/gimu,
  )) {
    const name = word.toUpperCase();
    if (name in values)
      throw usageError(`${file} sets ${name} twice`, "Give a file with one pair of keys.");
    values[name] = value;
  }
  return values;
}

function read(file: string): string {
  try {
    return readFileSync(file === "-" ? 0 : file, "utf8");
  } catch (error) {
    throw usageError(`Cannot read ${file}: ${messageOf(error)}`, "", error);
  }
}
