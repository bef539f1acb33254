import { statSync, writeFileSync } from "node:fs";
import type { Socket } from "node:net";
import { join } from "node:path";
import { messageOf } from "../../../../lib/errors.ts";
import { listen, serve } from "../../../../runtime/daemon/handover.ts";
import type { NodeId } from "../../../../state/ids.ts";
import { nodeAddress } from "../../../../state/overlay/addresses.ts";
import { type Changed, Directory } from "../../../../state/overlay/directory.ts";
import { Names } from "../../../../state/overlay/names.ts";
import type { Site } from "../site.ts";
import { NameServer } from "./name-server.ts";
import {
  type Inheritance,
  receive,
  type Reply,
  type Request,
  type Rows,
  send,
  SOCKET_NAME,
} from "./protocol.ts";
import { PublishedPorts } from "./published-ports.ts";
import { bindUdp, hasCode } from "./sockets.ts";

/*
 * The program of the agent: the name server and the holder of the published ports (decision 0042).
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
let silent: ReadonlySet<NodeId> = new Set();
let isRetired = false;

function inTurn(work: () => Promise<void>): Promise<void> {
  queue = queue.then(() => (isRetired ? undefined : work()));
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
  return follow(learn(request), request.full);
}

function learn(rows: Rows): Changed {
  const changed = directory.apply(rows.change, rows.full);
  silent = new Set(rows.silent);
  names.follow(changed, silent);
  ports.yielded = rows.yielded ?? [];
  nameServer.engineDns = rows.engineDns ?? nameServer.engineDns;
  return changed;
}

async function follow(changed: Changed, isFull: boolean): Promise<Reply> {
  // The name server opens only now, because without rows it would refuse every caller.
  const failure = await nameServer.open().then(
    () => ({}),
    (error: unknown) => ({ error: `the name server cannot start: ${messageOf(error)}` }),
  );
  if ((await ports.follow(changed, silent)) || isFull) reportPorts();
  return { kind: "reply", ...failure };
}

function accept(node: Socket): void {
  node.allowHalfOpen = false;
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

async function open(inheritance: Inheritance | null): Promise<void> {
  const rows = inheritance?.rows ?? null;
  const { error } = rows === null ? {} : await follow(learn(rows), true);
  if (error !== undefined) throw new Error(error);
  await listen({ path: SOCKET_NAME }, accept);
}

function state(): Inheritance {
  const change = directory.whole();
  const local = { silent: [...silent], engineDns: nameServer.engineDns, yielded: ports.yielded };
  return {
    rows: change === null ? null : { kind: "rows", change, full: true, ...local },
    withdraws: true,
  };
}

function retire(): void {
  isRetired = true;
  // This replaces the arguments by which nodes recognize an agent.
  process.title = "orch-agent (retired)";
  for (const node of nodes) node.destroy();
  void nameServer.retire();
  void queue.then(() => ports.retire());
}

process.umask(0o077);
process.on("uncaughtExceptionMonitor", ({ stack }) => {
  writeFileSync(join(site.folder, "agent.log"), `${new Date().toISOString()} ${stack}\n`);
});
// The path of a socket has at most 107 bytes, so a relative one is used.
process.chdir(site.folder);
await serve({ open, state, retire });

const ownInode = statSync(SOCKET_NAME).ino;
let misses = 0;
// Only sockets keep the process alive, so a retired agent ends with its last connection.
setInterval(() => {
  if (misses >= MAX_MISSES || socketInode() !== ownInode) process.exit(0);
  void inTurn(async () => {
    if (await ports.retry()) reportPorts();
    misses = nodes.size > 0 || (await hasAddress()) ? 0 : misses + 1;
  });
}, LOOK_MS).unref();
