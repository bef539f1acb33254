import { type ChildProcessWithoutNullStreams, execFile, spawn } from "node:child_process";
import { closeSync, openSync } from "node:fs";
import type { Duplex } from "node:stream";
import { fault, OrchError } from "../../lib/errors.ts";
import { codeOf } from "../errors.ts";
import { note } from "../output/output.ts";
import { bridgeFault, bridgeScript } from "./bridge-script.ts";
import { GREETING, wireOf } from "./protocol.ts";
import {
  destinationArguments,
  loginCommand,
  sshArguments,
  type SshTarget,
  sshUrl,
} from "./target.ts";

/** A running `ssh` whose bridge has greeted. Destroying the wire ends ssh. */
export interface Login {
  readonly wire: Duplex;
  readonly cluster: string;
}

export interface Patience {
  /** The command's timeout. */
  readonly timeoutMs: number;
  /** Whether the command can try another node. */
  readonly hasOthers: boolean;
}

/** How long a machine may take to greet. A jump host may ask the user something in that time. */
const CONNECT_S = { direct: { others: 4, alone: 15 }, asking: { others: 20, alone: 120 } } as const;
/** How much longer the login and the start of the bridge may take. */
const LOGIN_MS = { asking: 120_000, unattended: 15_000 } as const;
/** A server may print a link with which the user confirms the login. It shows after this time. */
const QUIET_MS = 2_000;
/** A ControlMaster may keep ssh's pipes open, so their end is awaited only for this long. */
const LAST_WORDS_MS = 200;
const KEPT_CHARACTERS = 8_192;
const NO_SSH = 71;

/** Starts ssh and waits for the bridge. Throws OrchError, also if `signal` aborts. */
export async function logIn(
  target: SshTarget,
  patience: Patience,
  signal: AbortSignal,
): Promise<Login> {
  const mayAsk = hasTerminal();
  const connectS = await connectSeconds(target, patience, mayAsk);
  const ssh = startSsh(sshArguments(target, bridgeScript(target), connectS));
  const stop = (): void => {
    ssh.kill();
    for (const pipe of ssh.stdio) pipe?.destroy();
  };
  // Ctrl-C does not reach ssh, so its question would stay on the terminal.
  const interrupt = (): void => {
    stop();
    if (process.listenerCount("SIGINT") === 0) process.kill(process.pid, "SIGINT");
  };
  process.once("SIGINT", interrupt).once("exit", stop);
  try {
    const limitMs = connectS * 1_000 + (mayAsk ? LOGIN_MS.asking : LOGIN_MS.unattended);
    const cluster = await greeting(ssh, target, { limitMs, mayAsk, signal });
    const wire = wireOf(ssh.stdout, ssh.stdin).once("close", stop);
    ssh.once("exit", () => setTimeout(() => wire.destroy(), LAST_WORDS_MS).unref());
    return { wire, cluster };
  } catch (error) {
    stop();
    throw error;
  } finally {
    process.off("SIGINT", interrupt).off("exit", stop);
  }
}

/** ssh ignores Ctrl-C, so that a command such as `orch exec` can still pass it on to its task. */
function startSsh(words: readonly string[]): ChildProcessWithoutNullStreams {
  if (process.platform === "win32") return spawn("ssh", words);
  const script = `command -v ssh >/dev/null || exit ${NO_SSH}; trap '' INT QUIT; exec ssh "$@"`;
  return spawn("/bin/sh", ["-c", script, "sh", ...words]);
}

/** Skips what login scripts print, and returns the cluster that the bridge names. */
function greeting(
  ssh: ChildProcessWithoutNullStreams,
  target: SshTarget,
  { limitMs, mayAsk, signal }: { limitMs: number; mayAsk: boolean; signal: AbortSignal },
): Promise<string> {
  const { promise, resolve, reject } = Promise.withResolvers<string>();
  let [stdout, stderr] = ["", ""];
  const read = (chunk: Buffer): void => {
    stdout = stdout.slice(-KEPT_CHARACTERS) + chunk.toString("latin1");
    const found = new RegExp(`\n${GREETING}(.*)\n`).exec(stdout);
    if (found === null) return;
    ssh.stdout.off("data", read).pause();
    ssh.stdout.unshift(Buffer.from(stdout.slice(found.index + found[0].length), "latin1"));
    resolve(found[1] ?? "");
  };
  ssh.stdout.on("data", read);
  ssh.stderr.setEncoding("utf8").on("data", (text: string) => {
    stderr = (stderr + text).slice(-KEPT_CHARACTERS);
  });
  const fail = (exit: number | string | null): void => {
    const end = { exit: exit === NO_SSH ? "ENOENT" : exit, stderr };
    reject(new OrchError(bridgeFault(target, end, stdout)));
  };
  ssh.on("error", (error) => fail(codeOf(error))).once("close", fail);
  ssh.once("exit", (exit) => setTimeout(() => fail(exit), LAST_WORDS_MS).unref());
  const giveUp = (): void => {
    const message = `The login to ${sshUrl(target)} did not finish within ${limitMs / 1_000} s`;
    const hint = `Check that \`${loginCommand(target)} orch version\` works without a question.`;
    reject(new OrchError(fault("unreachable", message, hint, { ssh: stderr })));
  };
  const limit = setTimeout(giveUp, limitMs);
  signal.addEventListener("abort", giveUp);
  if (signal.aborted) giveUp();
  const shown = new Set<string>();
  const show = setInterval(() => {
    for (const line of mayAsk ? (stderr.match(/^.*https:\/\/.*$/gm) ?? []) : []) {
      if (!shown.has(line)) note(`${sshUrl(target)}: ${line}`);
      shown.add(line);
    }
  }, QUIET_MS);
  return promise.finally(() => {
    clearTimeout(limit);
    clearInterval(show);
    signal.removeEventListener("abort", giveUp);
  });
}

/** The user's own ConnectTimeout, or one that fits the way to the machine. */
async function connectSeconds(
  target: SshTarget,
  { timeoutMs, hasOthers }: Patience,
  mayAsk: boolean,
): Promise<number> {
  // `ssh -G` prints the settings for a host. If it fails, the login will say why.
  const settings = await new Promise<string>((resolve) => {
    const words = ["-G", ...destinationArguments(target)];
    execFile("ssh", words, { timeout: LOGIN_MS.unattended }, (_error, stdout) => resolve(stdout));
  });
  const own = /^connecttimeout ([1-9]\d*)/m.exec(settings)?.[1];
  if (own !== undefined) return Number(own);
  const which = hasOthers ? "others" : "alone";
  if (mayAsk && /^proxy(jump|command) /m.test(settings)) return CONNECT_S.asking[which];
  return Math.min(CONNECT_S.direct[which], Math.ceil(timeoutMs / 1_000));
}

/** Whether ssh can ask the user. It does not use stdin for that. */
function hasTerminal(): boolean {
  if (process.platform === "win32") return process.stderr.isTTY;
  try {
    closeSync(openSync("/dev/tty", "r"));
    return true;
  } catch {
    return false;
  }
}
