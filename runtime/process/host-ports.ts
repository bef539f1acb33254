import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createServer } from "node:net";
import { codeOf, fault, OrchError } from "../../lib/errors.ts";
import type { TaskPort } from "../../state/tasks/task.ts";

/**
 * Checks that no program listens on the host ports of a task. Otherwise the task would start, fail
 * and start again without end, although another node could run it. Throws OrchError
 * `engine-refused` if a port is taken.
 */
export async function refuseTakenPorts(slot: string, ports: readonly TaskPort[]): Promise<void> {
  for (const { host, protocol } of ports) {
    const isTaken = protocol === "udp" ? await isUdpTaken(host) : await isTcpTaken(host);
    if (!isTaken) continue;
    throw new OrchError(
      fault(
        "engine-refused",
        `Cannot start ${slot}: another program on this machine uses port ${host}/${protocol}`,
        "",
        { port: host, protocol },
      ),
    );
  }
}

async function isTcpTaken(port: number): Promise<boolean> {
  const server = createServer();
  try {
    server.listen({ port, exclusive: true });
    await once(server, "listening");
  } catch (error) {
    return isInUse(error);
  }
  server.close();
  await once(server, "close");
  return false;
}

async function isUdpTaken(port: number): Promise<boolean> {
  const socket = createSocket("udp4");
  try {
    socket.bind({ port, exclusive: true });
    await once(socket, "listening");
    return false;
  } catch (error) {
    return isInUse(error);
  } finally {
    socket.close();
  }
}

/** Other errors, such as a missing permission, say nothing about the port. */
function isInUse(error: unknown): boolean {
  return codeOf(error) === "EADDRINUSE";
}
