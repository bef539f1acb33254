import { type ChildProcess, type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { closeSync, lstatSync, openSync, readdirSync } from "node:fs";
import { connect } from "node:net";
import { Duplex } from "node:stream";
import { assert } from "../../lib/assert.ts";
import { orNull } from "../../lib/errors.ts";
import { programFile } from "../../runtime/installation.ts";
import { type Login, readGreeting, wireOver } from "./protocol.ts";
import { sshEnvironment } from "./target.ts";

/*
 * How a command reaches `orch ssh-keeper`, which keeps a login and its bridge for later commands.
 * To a command, the keeper looks like a bridge. See decision 0081.
 */

/** How a keeper offers its login to later commands. */
export interface Offer {
  readonly socket: string;
  /** Whether Ctrl-C in the first command may end the login, so that others must not use it yet. */
  readonly awaitsFirst: boolean;
}

/** What a keeper reads from stdin when the bridge has greeted. */
export interface Handover extends Offer {
  readonly sshPid: number;
  readonly isBeating: boolean;
  /** What the command has read after the greeting, in base64. */
  readonly unread: string;
}

/** The keeper's file descriptors: its first command, and the pipes of ssh. */
export const KEEPER_FD = { command: 3, stdin: 4, stdout: 5, stderr: 6 } as const;

/** A shared ssh ignores the usual signals, which are meant for the command that started it. */
export const SHARED_SIGNALS = { ignored: "INT QUIT HUP TERM TSTP", stop: "SIGALRM" } as const;

/** A keeper greets after one round trip. If that takes longer, its link may be dead. */
const GREETING_MS = 1_000;

/** The login of the keeper on `socket`. Null if there is none, or if its node does not answer. */
export async function joinKeeper(socket: string, signal: AbortSignal): Promise<Login | null> {
  if (orNull(() => lstatSync(socket).uid) !== process.getuid?.()) return null;
  const keeper = connect({ path: socket, signal }).on("error", () => undefined);
  const limit = setTimeout(() => keeper.destroy(), GREETING_MS);
  const cluster = await new Promise<string | null>((resolve) => {
    keeper.once("close", () => resolve(null));
    readGreeting(keeper, resolve);
  });
  clearTimeout(limit);
  return cluster === null ? null : { wire: wireOver(keeper), cluster };
}

/** A keeper that does not yet touch the pipes of ssh. */
export interface NewKeeper {
  /** Leaves ssh to the keeper, and returns the command's wire. */
  handOver(isBeating: boolean): Duplex;
  dismiss(): void;
}

/** Starts a keeper for `ssh`. Returns null if the system cannot start another process. */
export function startKeeper(ssh: ChildProcessWithoutNullStreams, offer: Offer): NewKeeper | null {
  const wasPaused = ssh.stdout.isPaused();
  const keeper = spawnKeeper(ssh);
  // Node.js pauses the pipes that it passes on.
  if (!wasPaused) ssh.stdout.resume();
  ssh.stderr.resume();
  const sshPid = ssh.pid;
  if (keeper.pid === undefined || sshPid === undefined) return null;
  const command = keeper.stdio[KEEPER_FD.command];
  assert(command instanceof Duplex, "the keeper has a pipe for its command");
  keeper.stdin?.on("error", () => undefined);
  keeper.unref();
  return {
    handOver: (isBeating) => {
      const unread = Buffer.from(ssh.stdout.read() ?? "").toString("base64");
      for (const pipe of ssh.stdio) pipe?.destroy();
      ssh.unref();
      const handover: Handover = { ...offer, sshPid, isBeating, unread };
      keeper.stdin?.end(JSON.stringify(handover));
      return wireOver(command);
    },
    dismiss: () => {
      keeper.kill();
      for (const pipe of keeper.stdio) pipe?.destroy();
    },
  };
}

/**
 * Node.js passes on inherited descriptors with high numbers, such as the lock of `flock 200` or the
 * pipe of `>(gpg)`. The keeper would hold them for a minute, so it gets /dev/null in their place.
 */
function spawnKeeper(ssh: ChildProcessWithoutNullStreams): ChildProcess {
  const own = ["pipe", "ignore", "ignore", "pipe", ssh.stdin, ssh.stdout, ssh.stderr] as const;
  const open = orNull(() => readdirSync("/proc/self/fd").map(Number)) ?? [];
  const nothing = openSync("/dev/null", "r");
  const stdio = Array.from(
    { length: Math.max(KEEPER_FD.stderr, ...open) + 1 },
    (_, fd) => own[fd] ?? (open.includes(fd) ? nothing : "ignore"),
  );
  try {
    const options = { stdio, env: sshEnvironment(), cwd: "/", detached: true };
    const keeper = spawn(process.execPath, [programFile("cli"), "ssh-keeper"], options);
    return keeper.on("error", () => undefined);
  } finally {
    closeSync(nothing);
  }
}
