import { mkdirSync, readFileSync, statSync } from "node:fs";
import { homedir } from "node:os";
import { dirname, isAbsolute, join } from "node:path";
import { replaceFileNow } from "../../io/files.ts";
import { codeOf, messageOf } from "../../lib/errors.ts";
import { isRecord } from "../boundary.ts";
import { usageError } from "../errors.ts";

/** A cluster that this user has given a name. */
export interface Context {
  readonly name: string;
  /** Addresses as after `--host`, in the order in which they are tried. */
  readonly hosts: readonly string[];
  /** The cluster's id. If it is known, an ssh host of another cluster is not used. */
  readonly cluster?: string;
  /** The path of a file with an API token. */
  readonly tokenFile?: string;
}

export interface Contexts {
  /** The name that `orch context use` chose; null for this machine's node. */
  readonly current: string | null;
  readonly contexts: readonly Context[];
}

/** This name stands for this machine's node, so no context can have it. */
export const LOCAL = "local";

export function contextsFile(): string {
  const base = process.env["XDG_CONFIG_HOME"] ?? "";
  return join(isAbsolute(base) ? base : join(homedir(), ".config"), "orch", "contexts.json");
}

/**
 * Reads the user's contexts. Throws OrchError `usage` if the file is damaged, because a command
 * must not go to another cluster instead.
 */
export function readContexts(): Contexts {
  const path = contextsFile();
  let isThere = false;
  try {
    statSync(path);
    isThere = true;
    const value: unknown = JSON.parse(readFileSync(path, "utf8"));
    if (isContexts(value)) return value;
    throw new Error("it has the wrong form");
  } catch (error) {
    // A user may have a home folder that is not theirs, as after `su` or `setpriv`.
    if (["ENOENT", "ENOTDIR", "EACCES"].includes(codeOf(error) ?? "") && !isThere)
      return { current: null, contexts: [] };
    const message = `Cannot read the contexts in ${path}: ${messageOf(error)}`;
    throw usageError(message, "Correct the file, or remove it.", error);
  }
}

/**
 * Reads the contexts, changes them and replaces the file in one step, so that no reader sees half
 * of it. Returns the new contexts. Throws OrchError `usage`.
 */
export function changeContexts(change: (contexts: Contexts) => Contexts): Contexts {
  const changed = change(readContexts());
  writeOwnFile(contextsFile(), "contexts", `${JSON.stringify(changed, null, 2)}\n`);
  return changed;
}

/** Replaces a file that only this user can read. Throws OrchError `usage`. */
export function writeOwnFile(path: string, what: string, content: string): void {
  try {
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
    // sudo may keep the user's home folder, and the user must still be able to read the file.
    const folder = statSync(dirname(path));
    const owner = process.geteuid?.() === 0 && folder.uid !== 0 ? folder : null;
    replaceFileNow(path, content, { isShared: true, owner });
  } catch (error) {
    const message = `Cannot write the ${what} to ${path}: ${messageOf(error)}`;
    throw usageError(message, "Set XDG_CONFIG_HOME to a folder that you may write to.", error);
  }
}

/**
 * Adds hosts to a context, which is created if necessary. Hosts that it has keep their place.
 * Throws OrchError `usage` if the name is not valid.
 */
export function withHosts(all: Contexts, name: string, hosts: readonly string[]): Contexts {
  checkContextName(name);
  const known = all.contexts.find((each) => each.name === name);
  return putContext(all, {
    ...known,
    name,
    hosts: [...new Set([...(known?.hosts ?? []), ...hosts])],
  });
}

/** Adds a context, or replaces the one of the same name. */
export function putContext(all: Contexts, context: Context): Contexts {
  const contexts = [...all.contexts.filter(({ name }) => name !== context.name), context];
  return { ...all, contexts: contexts.toSorted((a, b) => a.name.localeCompare(b.name, "en")) };
}

/** Throws OrchError `usage` if there is no such context. */
export function contextNamed({ contexts }: Contexts, name: string): Context {
  const found = contexts.find((each) => each.name === name);
  if (found !== undefined) return found;
  const names = [LOCAL, ...contexts.map((each) => each.name)].join(", ");
  const hint = `Choose one of these: ${names}. \`orch context add\` adds another.`;
  throw usageError(`There is no context "${name}"`, hint);
}

/** Throws OrchError `usage` unless a new context may have this name. */
export function checkContextName(name: string): void {
  if (/^\w[\w.-]{0,62}$/.test(name) && name !== LOCAL) return;
  throw usageError(
    `Invalid name of a context: "${name}"`,
    `Use up to 63 letters, digits, dots, dashes and underscores. "${LOCAL}" stands for this machine.`,
  );
}

function isContexts(value: unknown): value is Contexts {
  if (!isRecord(value)) return false;
  const { current, contexts } = value;
  const hasCurrent = current === null || typeof current === "string";
  return hasCurrent && Array.isArray(contexts) && contexts.every(isContext);
}

function isContext(value: unknown): value is Context {
  if (!isRecord(value)) return false;
  const { name, hosts, tokenFile = "" } = value;
  const hasHosts = Array.isArray(hosts) && hosts.every((host) => typeof host === "string");
  return typeof name === "string" && typeof tokenFile === "string" && hasHosts && hosts.length > 0;
}
