import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import type { Duplex } from "node:stream";
import { codeOf, OrchError } from "../../lib/errors.ts";
import { bridgeFault, bridgeScript } from "./bridge-script.ts";
import { watchHeartbeat, withoutBeats } from "./heartbeat.ts";
import { lateFault, type LoginPlan, type Patience, planLogin, watchLogin } from "./patience.ts";
import { GREETING, wireOf } from "./protocol.ts";
import { sshEnvironment, type SshTarget } from "./target.ts";

/** A running `ssh` whose bridge has greeted. Destroying the wire ends ssh. */
export interface Login {
  readonly wire: Duplex;
  readonly cluster: string;
}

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
  const plan = await planLogin(target, bridgeScript(target), patience);
  const ssh = startSsh(plan.words);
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
    watchHeartbeat(ssh, target, stop);
    const cluster = await greeting(ssh, plan, signal);
    const wire = wireOf(ssh.stdout, ssh.stdin).once("close", stop);
    ssh.stdout.once("close", () => wire.destroy());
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
  const options = { env: sshEnvironment() };
  if (process.platform === "win32") return spawn("ssh", words, options);
  const script = `command -v ssh >/dev/null || exit ${NO_SSH}; trap '' INT QUIT; exec ssh "$@"`;
  return spawn("/bin/sh", ["-c", script, "sh", ...words], options);
}

/** Skips what login scripts print, and returns the cluster that the bridge names. */
function greeting(
  ssh: ChildProcessWithoutNullStreams,
  plan: LoginPlan,
  signal: AbortSignal,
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
    stderr = (stderr + withoutBeats(text)).slice(-KEPT_CHARACTERS);
  });
  const fail = (exit: number | string | null): void => {
    const end = { exit: exit === NO_SSH ? "ENOENT" : exit, stderr };
    reject(new OrchError(bridgeFault(plan.target, end, stdout)));
  };
  ssh.on("error", (error) => fail(codeOf(error))).once("close", fail);
  ssh.once("exit", (exit) => setTimeout(() => fail(exit), LAST_WORDS_MS).unref());
  const giveUp = (): void => reject(new OrchError(lateFault(plan, "orch version", stderr)));
  const endWatch = watchLogin(plan, () => stderr, giveUp);
  signal.addEventListener("abort", giveUp);
  if (signal.aborted) giveUp();
  return promise.finally(() => {
    endWatch();
    signal.removeEventListener("abort", giveUp);
  });
}
