import { constants } from "node:os";
import type { TaskView } from "../../../contract/tasks.ts";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import { withValue } from "../../boundary.ts";
import type { Client } from "../../client/client.ts";
import type { CommandContext } from "../../context.ts";
import { usageError } from "../../errors.ts";
import { OneOffTask } from "../../wait/one-off.ts";
import { connectOutput } from "./task-run-output.ts";
import { note } from "../../output/output.ts";
import { oneService } from "../../target.ts";
import { isInteractive } from "../../terminal.ts";
import type { ExecFlags } from "./exec.ts";

export interface TaskRunFlags extends ExecFlags {
  readonly entrypoint?: string;
}

/** How long the command may wait for a node and its image, as for `orch run`. */
const WAIT_MS = 300_000;
const STOPPING = ["SIGINT", "SIGTERM"] as const;

/** `orch task run JOB.SERVICE -- cmd…`: ends with the exit code of the command. */
export async function taskRun(
  { client, timeoutMs }: CommandContext,
  text: string,
  words: readonly string[],
  flags: TaskRunFlags,
): Promise<void> {
  const wish = await wishOf(words, flags);
  const explain = async (error: unknown): Promise<never> => {
    if (faultOf(error).code !== "not-found") throw error;
    const { undeployedError } = await import("../../submit/undeployed.ts");
    throw (await undeployedError(text)) ?? error;
  };
  const { job, service } = await oneService(client, text).catch(explain);
  const stop = new AbortController();
  const onSignal = (signal: (typeof STOPPING)[number]): void => {
    // The cluster finishes the stop by itself.
    if (stop.signal.aborted) process.exit(128 + constants.signals[signal]);
    stop.abort(signal);
  };
  for (const signal of STOPPING) process.on(signal, onSignal);
  try {
    const { name } = await client
      .write("POST /v1/jobs/{name}/one-off", { name: job, body: { service, ...wish } })
      .catch(explain);
    const task = new OneOffTask(client, name);
    const code = await run(client, task, stop.signal, timeoutMs ?? WAIT_MS).finally(() =>
      task.close(),
    );
    process.exitCode = stop.signal.aborted ? (stop.signal.reason === "SIGTERM" ? 143 : 130) : code;
  } finally {
    for (const signal of STOPPING) process.off(signal, onSignal);
  }
}

async function wishOf(words: readonly string[], flags: TaskRunFlags): Promise<object> {
  if (flags.workdir?.startsWith("/") === false)
    throw usageError(`Invalid --workdir "${flags.workdir}"`, "Give an absolute path.");
  const variables = (flags.env ?? []).map(withValue).map((each) => each.split(/=(.*)/su, 2));
  return {
    command: words.length === 0 ? null : words,
    entrypoint: flags.entrypoint === undefined ? null : await wordsOf(flags.entrypoint),
    environment: Object.fromEntries(variables),
    workingDir: flags.workdir ?? null,
    user: flags.user ?? null,
    hasTerminal: flags.tty ?? isInteractive(),
  };
}

async function wordsOf(entrypoint: string): Promise<readonly string[]> {
  const { splitCommandLine } = await import("../../../compose/job/quantities.ts");
  const line = splitCommandLine(entrypoint);
  if (line.kind === "ok") return line.value.words;
  throw usageError(`Invalid --entrypoint: ${line.message}`, line.hint);
}

/** Runs the command, and removes its job unless the user may still need its output. */
async function run(
  client: Client,
  task: OneOffTask,
  stop: AbortSignal,
  waitMs: number,
): Promise<number> {
  const { job } = task;
  const remove = (): Promise<unknown> =>
    client.remove("/v1/jobs/{name}", { name: job, force: true }).catch((error: unknown) => {
      const { code, message } = faultOf(error);
      if (code !== "not-found") note(`Warning: job ${job} was not removed: ${message}`);
    });
  const output = await connectOutput(client, task, stop, waitMs).catch(async (error: unknown) => {
    await remove();
    throw error;
  });
  if (output === null) return remove().then(() => 1);
  const ended = await task.run(output, stop).catch((error: unknown) => {
    const hint = `The command may still run, and is not started again. \`orch logs -f ${job}\` shows its output, and \`orch job rm --force ${job}\` stops it.`;
    const { code, message } = faultOf(error);
    // Other codes would tell a script that it may try again.
    throw new OrchError(
      fault(code === "unauthorized" ? code : "conflict", message, hint, { job }),
      error,
    );
  });
  if (ended === null)
    throw new OrchError(
      fault("conflict", `The command was stopped, because job ${job} was removed`, ""),
    );
  await remove();
  return stop.aborted ? 1 : exitCodeOf(ended);
}

type Ended = Pick<TaskView, "state" | "exitCode" | "message" | "code" | "nodeName" | "startedAt">;

/** Throws OrchError if the command has not ended by itself. */
export function exitCodeOf(task: Ended): number {
  const { state, exitCode, message, nodeName, startedAt } = task;
  // A command that was stopped may end with 0, although its work is not done.
  if (exitCode !== null && state === (exitCode === 0 ? "complete" : "failed")) {
    if (task.code === "out-of-memory") note("The command ran out of memory.");
    return exitCode;
  }
  const end = state === "failed" ? "stopped" : state;
  const how = startedAt === null ? "did not start" : `was ${end}`;
  const why = message === "" ? "" : `: ${message}`;
  throw new OrchError(fault("conflict", `The command ${how} on ${nodeName}${why}`, ""));
}
