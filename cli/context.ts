import type { Command } from "commander";
import { rememberCluster } from "./output/command-line.ts";
import { parseFlagDurationMs } from "./duration.ts";
import type { Client } from "./client/client.ts";
import type { Use } from "./full-name.ts";
import { usageError } from "./errors.ts";

/** The flags that every command takes. */
export interface GlobalFlags {
  readonly host?: string;
  readonly context?: string;
  readonly json?: boolean;
  readonly quiet?: boolean;
  readonly timeout?: string;
}

/** What every command receives. */
export interface CommandContext {
  readonly client: Client;
  readonly json: boolean;
  readonly quiet: boolean;
  /** The value of --timeout; null if it was not given. */
  readonly timeoutMs: number | null;
}

const DEFAULT_TIMEOUT_MS = 30_000;
/**
 * The longest delay that a timer accepts, almost 25 days. With a longer delay, the timer fires at
 * once.
 */
const LONGEST_TIMER_MS = 2 ** 31 - 1;

/** Runs a command with a client, and closes the client afterwards. */
export async function withContext(
  command: Command,
  body: (context: CommandContext) => Promise<void>,
  flags: GlobalFlags = flagsOf(command),
): Promise<void> {
  const { clientFor } = await import("./client/connect.ts");
  const timeoutMs = flags.timeout === undefined ? null : parseTimeoutMs(flags.timeout);
  const json = flags.json ?? false;
  const quiet = flags.quiet ?? false;
  rememberCluster(flags);
  const client = clientFor(flags, timeoutMs ?? DEFAULT_TIMEOUT_MS);
  try {
    await body({ client, json, quiet, timeoutMs });
  } finally {
    await client.close();
  }
}

/** Like `withContext`, for the steps of an upgrade, which also work with the oldest clusters. */
export function withAnyRelease(
  command: Command,
  body: (context: CommandContext) => Promise<void>,
): Promise<void> {
  return withContext(command, (context) => {
    context.client.acceptsAnyRelease = true;
    return body(context);
  });
}

/**
 * Replaces this process with the node's program, which gets `words`. Throws OrchError `usage` if
 * the user means another machine. `name` is the command as the user knows it.
 */
export async function handToNode(
  command: Command,
  name: string,
  words: readonly string[],
): Promise<never> {
  const { requireThisMachine } = await import("./this-machine.ts");
  const { becomeNode } = await import("./become-node.ts");
  requireThisMachine(name, words, flagsOf(command));
  return becomeNode(words);
}

/** Like `withContext`, for a command with a target, which `fullName` completes first. */
export async function withTarget(
  command: Command,
  target: string | undefined,
  use: Use,
  body: (context: CommandContext, name: string) => Promise<void>,
  flags: GlobalFlags = flagsOf(command),
): Promise<void> {
  const { fullName } = await import("./full-name.ts");
  const { envFile } = command.opts<{ readonly envFile?: readonly string[] }>();
  const run = async (context: CommandContext): Promise<void> =>
    body(context, await fullName(context.client, target, use, envFile));
  await withContext(command, run, flags);
}

/** The value of --timeout, or its default. Throws OrchError `usage`. */
export function timeoutOf({ timeout }: GlobalFlags): number {
  return timeout === undefined ? DEFAULT_TIMEOUT_MS : parseTimeoutMs(timeout);
}

function parseTimeoutMs(text: string): number {
  const timeoutMs = parseFlagDurationMs(text);
  if (timeoutMs !== null && timeoutMs > 0) return Math.min(timeoutMs, LONGEST_TIMER_MS);
  throw usageError(`Invalid --timeout "${text}"`, "Give a duration above zero, such as 30s or 2m.");
}

export function flagsOf(command: Command): GlobalFlags {
  return command.optsWithGlobals<GlobalFlags>();
}

/** Gathers the values of a flag that may be repeated. */
export function collect(value: string, earlier: readonly string[] = []): readonly string[] {
  return [...earlier, value];
}
