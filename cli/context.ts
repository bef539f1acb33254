import type { Command } from "commander";
import { parseFlagDurationMs } from "./duration.ts";
import type { Client } from "./client/client.ts";
import { usageError } from "./errors.ts";

/** The flags that every command takes. */
export interface GlobalFlags {
  readonly host?: string;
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
  const [{ Client }, { chooseEndpoints }, { findEndpointSources }, { note }] = await Promise.all([
    import("./client/client.ts"),
    import("./client/endpoint.ts"),
    import("./client/endpoint-sources.ts"),
    import("./output/output.ts"),
  ]);
  const timeoutMs = flags.timeout === undefined ? null : parseTimeoutMs(flags.timeout);
  const json = flags.json ?? false;
  const quiet = flags.quiet ?? false;
  const client = new Client({
    endpoints: chooseEndpoints(findEndpointSources(flags.host)),
    timeoutMs: timeoutMs ?? DEFAULT_TIMEOUT_MS,
    onConnected: ({ devPid }) => {
      if (devPid !== null && !json && !quiet)
        note(`Using the cluster of \`orch dev\` (pid ${devPid})`);
    },
  });
  try {
    await body({ client, json, quiet, timeoutMs });
  } finally {
    await client.close();
  }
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
