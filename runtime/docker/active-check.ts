import { addAbortSignal } from "node:stream";
import { finished } from "node:stream/promises";
import type Docker from "dockerode";
import type { EngineStep } from "../engine.ts";
import { exitCode, hijacked } from "./channels.ts";
import { CALL_MS, isPaused, statusOf, withTimeout } from "./client.ts";
import { signalCommand } from "./exec-signal.ts";

type Test = Extract<EngineStep, { readonly kind: "test" }>;

/**
 * Whether the command ends with 0 in time. Throws if the engine does not answer, or if the
 * container is paused for a copy, because neither says anything about the task. `created` gets the
 * engine's id of the command before it starts.
 */
export async function passes(
  container: Docker.Container,
  test: Test,
  created: (execId: string) => void,
): Promise<boolean> {
  try {
    const command = await withTimeout(CALL_MS, (abortSignal) =>
      container.exec({ Cmd: [...test.argv], AttachStdout: true, AttachStderr: true, abortSignal }),
    );
    created(command.id);
    return await runs(container, command, test.timeoutMs);
  } catch (error) {
    if (statusOf(error) === null || isPaused(error)) throw error;
    return false;
  }
}

async function runs(
  container: Docker.Container,
  command: Docker.Exec,
  timeoutMs: number,
): Promise<boolean> {
  const socket = await hijacked(() => command.start({ hijack: true, stdin: true }));
  const limit = AbortSignal.timeout(timeoutMs);
  try {
    await finished(addAbortSignal(limit, socket).resume(), { writable: false });
    return (await exitCode(command, limit)) === 0;
  } catch (error) {
    if (!limit.aborted) throw error;
    await signalCommand(container, command, "SIGKILL");
    const { State } = await withTimeout(CALL_MS, () => container.inspect());
    if (State.Paused) throw error;
    return false;
  } finally {
    socket.destroy();
  }
}
