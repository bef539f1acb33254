import { readlink } from "node:fs/promises";
import { basename, dirname } from "node:path";
import { pollUntil } from "../../io/waits.ts";
import { type TaskId, taskId } from "../../state/ids.ts";
import { findProcesses } from "../daemon/processes.ts";
import type { OtherContainer } from "../engine.ts";
import type { OwnerId } from "../owner.ts";
import { releaseLimits } from "./cgroup.ts";
import { type GroupLeader, isAlive, leaderOf, readShim, signalGroup } from "./shim.ts";

/**
 * This file finds and ends the tasks of other nodes on this machine. If a node has lost its data
 * folder, only the arguments of the shims still say whose tasks they are.
 */

/** A running task of another node. */
export interface OtherTask {
  readonly task: TaskId;
  readonly leader: GroupLeader;
  /** The task's folder, which may no longer exist. It is never changed. */
  readonly folder: string;
  readonly owner: OwnerId;
  readonly stopGraceMs: number;
}

const LOOK_MS = 50;

/**
 * Returns the tasks that other nodes have started on this machine. Returns none on a system without
 * /proc, such as macOS.
 */
export async function findOthers({ nodeId }: OwnerId): Promise<OtherTask[]> {
  const found: OtherTask[] = [];
  const own = await namespacesOf("self");
  for (const { pid, words } of await findProcesses((args) => readShim(args) !== null)) {
    const shim = readShim(words);
    // A signal to the process group 1 would reach every process.
    if (pid === 1 || shim === null || shim.owner.nodeId === nodeId) continue;
    // A program in a container can have any arguments, so it may only look like a shim. A node in
    // another network namespace counts as another machine, because it may have the same address.
    if ((await namespacesOf(pid)) !== own) continue;
    const leader = leaderOf(pid);
    if (leader !== null) found.push({ ...shim, task: taskId(basename(shim.folder)), leader });
  }
  return found;
}

/** Returns what identifies the pid and network namespaces of a process; null if it has ended. */
function namespacesOf(pid: number | "self"): Promise<string | null> {
  const links = ["pid", "net"].map((kind) => readlink(`/proc/${pid}/ns/${kind}`));
  return Promise.all(links).then(String, () => null);
}

/** `ownFolder`: the folder in which this node has its tasks. */
export function describeOther(
  { task, folder, owner, stopGraceMs }: OtherTask,
  ownFolder: string,
): OtherContainer {
  const times = { startedAtMs: null, finishedAtMs: null };
  const none = { exitCode: null, message: "", health: null, ...times };
  const origin = dirname(folder) === ownFolder ? "folder" : "host";
  return { status: { task, state: "running", ...none }, stopGraceMs, owner, origin };
}

/**
 * Asks the task to end, and kills it after `graceMs`. Returns whether it has ended, which may still
 * take up to `killMs` after that.
 */
export async function endOther(
  { leader, folder }: OtherTask,
  graceMs: number,
  killMs: number,
): Promise<boolean> {
  for (const [signal, waitMs] of [["SIGTERM", graceMs] as const, ["SIGKILL", killMs] as const]) {
    if (isAlive(leader)) signalGroup(leader, signal);
    await pollUntil(() => !isAlive(leader), waitMs, LOOK_MS);
  }
  if (isAlive(leader)) return false;
  releaseLimits(folder);
  return true;
}
