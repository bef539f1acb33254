import { spawn } from "node:child_process";
import { Socket } from "node:net";
import { readFileText } from "../../io/files.ts";

/**
 * Connects with programs that listen only on 127.0.0.1 of their container, as debuggers do. A
 * helper process enters the network of the container, connects there, and hands the connected
 * socket over to this process.
 */

const HELPER = `
const socket = require("node:net").connect({ port: Number(process.argv[1]), host: "127.0.0.1" });
socket.on("connect", () => process.send("socket", socket, () => process.exit()));
socket.on("error", () => process.exit(1));
`;
const HELPER_MS = 5_000;

/**
 * Returns a socket that is connected with a port of the container's own 127.0.0.1. Returns null if
 * nothing listens there, or if this process may not enter the container's network, which needs root
 * and an engine on this machine.
 */
export async function connectInner(
  container: { readonly id: string; readonly pid: number },
  port: number,
): Promise<Socket | null> {
  if (!hasProcess(container)) return null;
  const enter = ["-t", String(container.pid), "-n", process.execPath, "-e", HELPER, String(port)];
  const child = spawn("nsenter", enter, {
    stdio: ["ignore", "ignore", "ignore", "ipc"],
    timeout: HELPER_MS,
  });
  return new Promise((resolve) => {
    child.once("message", (_message, socket) => resolve(socket instanceof Socket ? socket : null));
    child.once("error", () => resolve(null));
    child.once("exit", (code) => {
      // After a success, the socket may arrive later than this event.
      if (code !== 0) resolve(null);
    });
  });
}

/** Whether the pid belongs to the container. If the engine runs elsewhere, it does not. */
export function hasProcess({ id, pid }: { readonly id: string; readonly pid: number }): boolean {
  return pid > 1 && (readFileText(`/proc/${pid}/cgroup`) ?? "").includes(id);
}
