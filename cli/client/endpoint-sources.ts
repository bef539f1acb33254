import { existsSync, lstatSync, readFileSync, statSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { isApiToken } from "../../io/api-token.ts";
import { codeOf, orNull } from "../../lib/errors.ts";
import { isRecord } from "../boundary.ts";
import { type Choice, chooseCluster } from "./choice.ts";
import { readContextToken } from "./context-token.ts";
import { readContexts } from "./contexts.ts";
import type { DevPointer, EndpointSources } from "./endpoint.ts";

/** Which cluster the flags, the environment and the contexts choose. Throws OrchError `usage`. */
export function findChoice(flags: { readonly host?: string; readonly context?: string }): Choice {
  const folder = nonEmpty(process.env["ORCH_DATA_DIR"]);
  return chooseCluster({
    hostFlag: flags.host ?? null,
    contextFlag: flags.context ?? null,
    hostVariable: nonEmpty(process.env["ORCH_HOST"]),
    contextVariable: nonEmpty(process.env["ORCH_CONTEXT"]),
    hasDataFolder: folder !== null && existsSync(folder),
    hasDev: readDevPointer() !== null,
    contexts: readContexts,
  });
}

/** Finds the nodes of a choice. This machine's are in its data folders, or in `orch dev`. */
export function findEndpointSources(choice: Choice): EndpointSources {
  const none = { hosts: null, token: nonEmpty(process.env["ORCH_TOKEN"]), sockets: [], dev: null };
  if (choice.kind === "hosts") return { ...none, hosts: choice.hosts };
  if (choice.kind === "context") {
    const { name, hosts, cluster } = choice.context;
    const context = cluster === undefined ? null : { name, cluster };
    // The admin token in ORCH_TOKEN is for other addresses.
    const isGiven = none.token !== null && isApiToken(none.token);
    const token = isGiven ? none.token : (readContextToken(choice.context) ?? none.token);
    return { ...none, hosts: hosts.join(","), context, token };
  }
  const sockets = choice.kind === "dev" ? [] : defaultSockets().filter(isSocket);
  return { ...none, sockets, dev: readDevPointer() };
}

/** Where this machine's node may have its socket. */
export function defaultSockets(): string[] {
  return dataFolders().map((folder) => join(folder, "orch.sock"));
}

/**
 * The folder in which `orch dev` writes `current.json` with the addresses of its nodes. It must
 * belong to this user, because this file decides which cluster the user's commands change.
 */
export function devPointerFolder(): string {
  const base = nonEmpty(process.env["XDG_RUNTIME_DIR"]) ?? "/tmp";
  return join(base, `orch-dev-${process.getuid?.() ?? 0}`);
}

/**
 * Finds the running `orch dev` of this user. Returns null if there is none, or if another user owns
 * the folder.
 */
export function readDevPointer(): DevPointer | null {
  const folder = devPointerFolder();
  try {
    const stat = lstatSync(folder);
    if (!stat.isDirectory() || stat.uid !== process.getuid?.()) return null;
    const pointer: unknown = JSON.parse(readFileSync(join(folder, "current.json"), "utf8"));
    return isDevPointer(pointer) && isAlive(pointer.pid) ? pointer : null;
  } catch {
    return null;
  }
}

function isDevPointer(value: unknown): value is DevPointer {
  if (!isRecord(value)) return false;
  const { hosts, pid } = value;
  return (
    Array.isArray(hosts) &&
    hosts.every((host) => typeof host === "string") &&
    typeof pid === "number"
  );
}

function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    return codeOf(error) === "EPERM";
  }
}

function dataFolders(): string[] {
  const chosen = nonEmpty(process.env["ORCH_DATA_DIR"]);
  return [
    ...(chosen === null ? [] : [chosen]),
    "/var/lib/orch",
    join(homedir(), ".local/share/orch"),
  ];
}

function isSocket(path: string): boolean {
  // The socket may not exist, or this user may not read its folder.
  return orNull(() => statSync(path).isSocket()) ?? false;
}

function nonEmpty(text: string | undefined): string | null {
  return text === undefined || text === "" ? null : text;
}
