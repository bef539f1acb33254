import { readFileSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { decodeText } from "../../lib/typed-text.ts";
import { passwordIn } from "../password.ts";
import { isApiToken } from "../../io/api-token.ts";
import { messageOf } from "../../lib/errors.ts";
import { usageError } from "../errors.ts";
import { type Context, contextsFile, writeOwnFile } from "./contexts.ts";

/* A context's token has a file of its own, so that the list of contexts has no secret. */

function ownFile(name: string): string {
  return join(dirname(contextsFile()), `${name}.token`);
}

/** Throws OrchError `usage` if the token is gone. Without it, ssh would give an admin's rights. */
export function readContextToken({ name, tokenFile }: Context): string | null {
  if (tokenFile === undefined) return null;
  try {
    const token = passwordIn(decodeText(readFileSync(tokenFile)), tokenFile);
    if (isApiToken(token)) return token;
    throw new Error(`${tokenFile} has no token of \`orch token create\``);
  } catch (error) {
    const message = `Cannot read the token of the context ${name}: ${messageOf(error)}`;
    const hint = `Store it again with \`orch context add ${name} ADDRESS --token -\`.`;
    throw usageError(message, hint, error);
  }
}

/** Returns the path of the file, which only this user can read. */
export function storeContextToken(name: string, token: string): string {
  writeOwnFile(ownFile(name), "token", `${token.trim()}\n`);
  return ownFile(name);
}

/** A file that the user has named in the list of contexts stays. */
export function removeContextToken(name: string): void {
  rmSync(ownFile(name), { force: true });
}
