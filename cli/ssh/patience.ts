import { closeSync, openSync } from "node:fs";
import { fault, type Fault } from "../../lib/errors.ts";
import { note } from "../output/output.ts";
import { SILENCE_S, withHeartbeat } from "./heartbeat.ts";
import type { SshSettings } from "./settings.ts";
import { loginCommand, sshArguments, type SshTarget, sshUrl } from "./target.ts";

/* How long a login may take, and what the user sees in that time. */

export interface Patience {
  /** The command's timeout. */
  readonly timeoutMs: number;
  /** Whether the command can try another node. */
  readonly hasOthers: boolean;
  /** Set if ssh must not ask the user anything, even on a terminal. */
  readonly neverAsks?: boolean;
}

/** How long a machine may take to greet. A jump host may ask the user something in that time. */
const CONNECT_S = { direct: { others: 4, alone: 15 }, asking: { others: 20, alone: 120 } } as const;
/** How much longer the login and the start of the bridge may take. */
const LOGIN_MS = { asking: 120_000, unattended: 15_000 } as const;
/** A server may print a link with which the user confirms the login. It shows after this time. */
const QUIET_MS = 2_000;

export interface LoginPlan {
  readonly target: SshTarget;
  /** The arguments of `ssh`. Its caller must use `watchHeartbeat`. */
  readonly words: readonly string[];
  readonly limitMs: number;
  readonly mayAsk: boolean;
}

/**
 * Chooses the limits for a login that runs `script`. The machine has already been silent for
 * `waitedS`.
 */
export function planLogin(
  target: SshTarget,
  script: string,
  settings: SshSettings,
  patience: Patience,
  waitedS: number = 0,
): LoginPlan {
  const mayAsk = !patience.neverAsks && hasTerminal();
  const connectS = Math.max(1, connectSeconds(settings, patience, mayAsk) - waitedS);
  const limitMs = connectS * 1_000 + (mayAsk ? LOGIN_MS.asking : LOGIN_MS.unattended);
  // A server is silent while it waits for the user's approval.
  const silentS = mayAsk ? limitMs / 1_000 : SILENCE_S;
  const words = sshArguments(target, withHeartbeat(script), { connectS, silentS });
  if (patience.neverAsks) words.unshift("-o", "BatchMode=yes");
  return { target, words, limitMs, mayAsk };
}

/**
 * Shows the links in what ssh has printed, and calls `onLate` when the time is up. Call the
 * returned function when the login has ended.
 */
export function watchLogin(
  { target, limitMs, mayAsk }: LoginPlan,
  stderr: () => string,
  onLate: () => void,
): () => void {
  const limit = setTimeout(onLate, limitMs);
  const shown = new Set<string>();
  const show = setInterval(() => {
    for (const line of mayAsk ? (stderr().match(/^.*https:\/\/.*$/gm) ?? []) : []) {
      if (!shown.has(line)) note(`${sshUrl(target)}: ${line}`);
      shown.add(line);
    }
  }, QUIET_MS);
  return () => {
    clearTimeout(limit);
    clearInterval(show);
  };
}

/** `command` is what the user can try on the machine. */
export function lateFault({ target, limitMs }: LoginPlan, command: string, stderr: string): Fault {
  const message = `The login to ${sshUrl(target)} did not finish within ${limitMs / 1_000} s`;
  const hint = `Check that \`${loginCommand(target)} ${command}\` works without a question.`;
  return fault("unreachable", message, hint, { ssh: stderr });
}

/** The user's own ConnectTimeout, or one that fits the way to the machine. */
function connectSeconds(
  { text: settings }: SshSettings,
  { timeoutMs, hasOthers }: Patience,
  mayAsk: boolean,
): number {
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
