import type { TaskView } from "../../../contract/tasks.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { ResumePoint } from "../../../runtime/output/resume-point.ts";
import { isOver } from "../../boundary.ts";
import { Channel } from "../../client/channel.ts";
import type { Client } from "../../client/client.ts";
import { connectTerminal } from "./exec.ts";
import { taskReader } from "../../logs/lines.ts";
import { note } from "../../output/output.ts";
import { drained } from "../../streams.ts";
import type { OneOffTask, Output } from "../../wait/one-off.ts";

/** No event says that a container was created, so the client asks: soon at first, then less. */
const FIRST_TRY_MS = 50;
const LAST_TRY_MS = 1_000;
/** A shorter wait is not worth a line. */
const TELL_AFTER_MS = 2_000;
const CTRL_C = 3;
/** Three times Ctrl-C within this time stops a command that has a terminal. */
const INSIST_MS = 2_000;

/**
 * Waits until the task is ready to start, and connects with it. Returns null if `stop` aborts
 * first. Throws OrchError if the task cannot start, or is not ready within `waitMs`.
 */
export async function connectOutput(
  client: Client,
  oneOff: OneOffTask,
  stop: AbortSignal,
  waitMs: number,
): Promise<Output | null> {
  const beganMs = performance.now();
  let told = "";
  for (let tryMs = FIRST_TRY_MS; !stop.aborted; tryMs = Math.min(tryMs * 1.2, LAST_TRY_MS)) {
    const task = await oneOff.read();
    if (task?.state === "preparing") {
      const output = task.image === null ? logsOf(client, task) : await attach(client, task);
      if (output !== null) return output;
    }
    const where = task?.nodeName ? ` on ${task.nodeName}` : "";
    const why = `${where}: ${task?.message ?? "it has no task yet"}`;
    const waitedMs = performance.now() - beganMs;
    if ((task !== null && isOver(task)) || waitedMs > waitMs)
      throw new OrchError(fault("conflict", `The command did not start${why}`, ""));
    if (waitedMs > TELL_AFTER_MS && why !== told) note(`The command waits${(told = why)}`);
    await oneOff.changed(tryMs);
  }
  return null;
}

/** Returns null if the container does not exist yet. */
async function attach(client: Client, { id }: TaskView): Promise<Output | null> {
  const channel = await Channel.open(client, id, "attach", {}).catch((error: unknown) => {
    const code = error instanceof OrchError ? error.fault.code : null;
    if (code === "not-found" || code === "conflict") return null;
    throw error;
  });
  if (channel === null) return null;
  return {
    pass: async (ended) => {
      if (channel.started.hasTerminal) watchKeys();
      const passed = connectTerminal(channel);
      // The engine may keep the connection to a container that it could not start.
      await Promise.race([passed, ended.then((task) => (task?.startedAt ? passed : null))]);
    },
    close: () => channel.close(),
  };
}

/** A terminal passes Ctrl-C on, but the first process of a container may ignore it. */
function watchKeys(): void {
  let times: readonly number[] = [];
  process.stdin.on("data", (keys: Buffer) => {
    const now = performance.now();
    const earlier = times.filter((time) => now - time < INSIST_MS);
    times = keys.every((key) => key === CTRL_C) ? [...earlier, ...Array.from(keys, () => now)] : [];
    if (times.length < 3) return;
    times = [];
    process.kill(process.pid, "SIGINT");
  });
}

/** A process writes to files, and has no input. */
function logsOf(client: Client, task: TaskView): Output {
  const over = new AbortController();
  const resume = new ResumePoint();
  const print = async (follow: boolean, signal: AbortSignal): Promise<void> => {
    const selection = { follow, tail: null, since: null, until: null, grep: null };
    for await (const { stream, text } of taskReader(client, task, selection, resume).lines(signal))
      if (!process[stream].write(`${text}\n`)) await drained(process[stream]);
  };
  return {
    pass: async (ended) => {
      note("A service without an image gives its command no input and no terminal.");
      // The second read gets whatever the first one has missed, also because of an error.
      const live = print(true, over.signal).catch(() => undefined);
      const last = await ended;
      over.abort();
      await live;
      if (last?.startedAt) await print(false, new AbortController().signal);
    },
    close: () => over.abort(),
  };
}
