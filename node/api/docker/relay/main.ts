import { once } from "node:events";
import { mkdirSync, rmSync, statSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { listen, serve } from "../../../../runtime/daemon/handover.ts";
import { closeWhenGone } from "../../socket.ts";
import { SOCKET, TASKS } from "./paths.ts";

/*
 * The program of the socket relay. It holds the socket that containers mount, and copies bytes to
 * and from the node's Docker API. It outlives its node, and ends when its socket is removed.
 */

const NODE_SOCKET = "../docker.sock";
/** How long a connection waits for a node that restarts. */
const WAIT_MS = 10_000;
const RETRY_MS = 200;
const LOOK_MS = 1_000;
const MAX_CONNECTIONS = 4_096;

async function dial(): Promise<Socket | null> {
  const untilMs = performance.now() + WAIT_MS;
  while (performance.now() < untilMs) {
    const node = connect({ path: NODE_SOCKET, allowHalfOpen: true }).on("error", () => {});
    await once(node, "connect").catch(() => node.destroy());
    if (!node.destroyed) return node;
    await delay(RETRY_MS);
  }
  return null;
}

async function relay(client: Socket): Promise<void> {
  client.on("error", () => {}).once("end", () => closeWhenGone(client));
  const node = await dial();
  if (node === null || client.destroyed) {
    for (const socket of [client, node]) socket?.destroy();
    return;
  }
  client.pipe(node).pipe(client);
  client.on("close", () => node.destroySoon());
  node.on("close", () => client.destroySoon());
}

/** Makes the node replace the running tasks, because they have mounted another socket. */
function forgetTasks(): void {
  rmSync(TASKS, { recursive: true, force: true });
  mkdirSync(TASKS);
}

async function open(hasPredecessor: true | null): Promise<void> {
  if (hasPredecessor === null) forgetTasks();
  // `docker exec -i` closes its input, and then still reads the output.
  const { server, isInherited } = await listen({ path: SOCKET }, (client) => void relay(client));
  server.maxConnections = MAX_CONNECTIONS;
  if (hasPredecessor !== null && !isInherited) forgetTasks();
}

const folder = process.argv.at(-1) ?? "";
process.umask(0o077);
process.chdir(folder);
await serve<true>({ open, state: () => true, retire: () => {} });

const { ino } = statSync(SOCKET);
// Only sockets keep the process alive, so a retired relay ends with its last connection.
setInterval(() => {
  if (statSync(join(folder, SOCKET), { throwIfNoEntry: false })?.ino !== ino) process.exit(0);
}, LOOK_MS).unref();
