import { runProgram } from "../../io/programs.ts";
import type { Command } from "../daemon/launch.ts";
import type { DataKind, Place } from "./places.ts";

/** These make an exact copy, and compare times to the nanosecond. */
export const RSYNC_FLAGS: readonly string[] = ["-aHAXS", "--numeric-ids", "--modify-window=-1"];

/** rsync has left out a file for another reason than that it has vanished. */
export const PARTIAL_EXIT = 23;
/** The exit codes of a pass over data that changes meanwhile. A later pass must end with 0. */
export const LIVE_EXITS: readonly number[] = [0, PARTIAL_EXIT, 24];

/** How rsync must be given a source, so that the destination becomes its copy. */
export function rsyncSource(path: string, kind: DataKind): string {
  return kind === "folder" ? `${path}/` : path;
}

function inNamespace(folder: string, command: Command, access: "ro" | "rw" = "ro"): Command {
  const remount = `mount -o remount,bind,${access},nodev,nosymfollow "$0"`;
  const script = `mount --bind "$0" "$0" && ${remount} && exec "$@"`;
  return ["unshare", "--mount", "sh", "-c", script, folder, ...command];
}

let isConfining: Promise<boolean> | undefined;

/** Whether `confined` has an effect. Kernels before 5.10 ignore `nosymfollow` silently. */
export function canConfine(): Promise<boolean> {
  const look: Command = ["grep", "-q", " /var [^ ]*nosymfollow", "/proc/self/mountinfo"];
  const [program, ...words] = inNamespace("/var", look);
  isConfining ??= runProgram(program, words).then(({ end }) => end === 0);
  return isConfining;
}

/**
 * Wraps a command that reads live data by its absolute path. It can then neither change the data
 * nor follow a link in it. Where that is impossible, changes.ts trusts no mark, so the last pass
 * compares all files while no container runs.
 */
export async function confined({ anchor }: Place, command: Command): Promise<Command> {
  return (await canConfine()) ? inNamespace(anchor, command) : command;
}

/** Wraps a command that writes into the store, so that it follows no link there. */
export async function confinedToStore({ store }: Place, command: Command): Promise<Command> {
  return (await canConfine()) ? inNamespace(store, command, "rw") : command;
}
