import { readFileSync } from "node:fs";
import type Docker from "dockerode";
import type { ChannelSignal } from "../../lib/channel.ts";
import { CALL_MS, withTimeout } from "./client.ts";
import { hasProcess } from "./inner-port.ts";

/**
 * Sends a signal to a command that runs in a container. The Engine API has no call for this, so the
 * signal goes directly to the process. This needs an engine on this machine. Does nothing if the
 * command has ended or its process cannot be found. Never rejects.
 */
export async function signalCommand(
  container: Docker.Container,
  command: Docker.Exec,
  signal: ChannelSignal | "SIGKILL",
): Promise<void> {
  try {
    const { Pid: pid, Running } = await withTimeout(CALL_MS, () => command.inspect());
    // If the engine runs in a virtual machine, another process may have this pid here.
    if (!Running || !hasProcess({ id: container.id, pid })) return;
    if (tryKill(pid, signal)) return;
    // Only root may signal the process directly. Let the engine run `kill` in the container
    // instead.
    const inner = /^NSpid:.*\s(\d+)$/mu.exec(readFileSync(`/proc/${pid}/status`, "latin1"))?.[1];
    if (inner === undefined) return;
    const kill = await container.exec({ Cmd: ["kill", `-${signal.slice(3)}`, inner], User: "0" });
    await kill.start({ Detach: true });
  } catch {
    // The command has ended, or the engine does not answer.
  }
}

function tryKill(pid: number, signal: NodeJS.Signals): boolean {
  try {
    process.kill(pid, signal);
    return true;
  } catch {
    return false;
  }
}
