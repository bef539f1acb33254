import { once } from "node:events";
import { rmSync, statSync, writeFileSync } from "node:fs";
import { createServer, type Socket } from "node:net";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { messageOf } from "../../../lib/errors.ts";
import { nodeAddress } from "../../../state/overlay/addresses.ts";
import { Directory } from "../../../state/overlay/directory.ts";
import { Names } from "../../../state/overlay/names.ts";
import type { Site } from "../site.ts";
import { NameServer } from "./name-server.ts";
import { receive, type Reply, type Request, send, SOCKET_NAME } from "./protocol.ts";
import { PublishedPorts } from "./published-ports.ts";
import { bindUdp, hasCode } from "./sockets.ts";

/*
 * The program of the agent: the name server and the holder of the published ports (decision 0047).
 * It outlives its node, and then goes on with the rows that it has.
 */

const LOOK_MS = 1_000;
/** How often the node and its address may be missing in a row before the agent ends. */
const MAX_MISSES = 20;

const site: Site = JSON.parse(process.argv.at(-1) ?? "");
const directory = new Directory();
const names = new Names(directory, nodeAddress(site.subnet));
const nameServer = new NameServer(site, names);
const ports = new PublishedPorts(site, directory);
const nodes = new Set<Socket>();
let queue = Promise.resolve();

function inTurn(work: () => Promise<void>): Promise<void> {
  queue = queue.then(work);
  return queue;
}

function reportPorts(): void {
  for (const node of nodes) send(node, ports.report);
}

async function handle(request: Request): Promise<Reply> {
  if (request.kind === "ping") return { kind: "reply" };
  if (request.kind === "lookup") {
    const caller = names.taskAt(request.caller);
    const addresses = caller === undefined ? null : names.resolve(caller, request.name);
    return { kind: "reply", addresses };
  }
  const changed = directory.apply(request.change, request.full);
  const silent = new Set(request.silent);
  names.follow(changed, silent);
  // The name server opens only now, because without rows it would refuse every caller.
  const failure = await nameServer.open().then(
    () => ({}),
    (error: unknown) => ({ error: `the name server cannot start: ${messageOf(error)}` }),
  );
  if ((await ports.follow(changed, silent)) || request.full) reportPorts();
  return { kind: "reply", ...failure };
}

function accept(node: Socket): void {
  nodes.add(node.on("close", () => nodes.delete(node)));
  receive(node, (line) => void inTurn(async () => send(node, await handle(JSON.parse(line)))));
}

async function hasAddress(): Promise<boolean> {
  try {
    (await bindUdp(nodeAddress(site.subnet), 0)).close();
    return true;
  } catch (error) {
    return !hasCode(error, "EADDRNOTAVAIL");
  }
}

function socketInode(): number | undefined {
  return statSync(join(site.folder, SOCKET_NAME), { throwIfNoEntry: false })?.ino;
}

process.umask(0o077);
process.on("uncaughtExceptionMonitor", ({ stack }) => {
  writeFileSync(join(site.folder, "agent.log"), `${new Date().toISOString()} ${stack}\n`);
});
// The path of a socket has at most 107 bytes, so a relative one is used.
process.chdir(site.folder);
rmSync(SOCKET_NAME, { force: true });
await once(createServer(accept).listen(SOCKET_NAME), "listening");

const ownInode = statSync(SOCKET_NAME).ino;
for (let misses = 0; misses < MAX_MISSES && socketInode() === ownInode;) {
  await inTurn(async () => ((await ports.retry()) ? reportPorts() : undefined));
  misses = nodes.size > 0 || (await hasAddress()) ? 0 : misses + 1;
  await delay(LOOK_MS);
}
process.exit(0);
