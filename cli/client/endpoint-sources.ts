import { lstatSync, readFileSync, statSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { isRecord } from "../boundary.ts";
import { codeOf } from "../errors.ts";
import type { DevPointer, EndpointSources } from "./endpoint.ts";

/**
 * Finds nodes in the flags, the environment, the default data folders and a running `orch dev`.
 */
export function findEndpointSources(host: string | undefined): EndpointSources {
  const environment = process.env;
  return {
    hosts: host ?? nonEmpty(environment["ORCH_HOST"]),
    token: nonEmpty(environment["ORCH_TOKEN"]),
    sockets: dataFolders()
      .map((folder) => join(folder, "orch.sock"))
      .filter(isSocket),
    dev: readDevPointer(),
  };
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
  try {
    return statSync(path).isSocket();
  } catch {
    // The socket does not exist, or this user may not read its folder.
    return false;
  }
}

function nonEmpty(text: string | undefined): string | null {
  return text === undefined || text === "" ? null : text;
}
