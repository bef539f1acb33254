import { createSocket, type RemoteInfo, type Socket as UdpSocket } from "node:dgram";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { listenTcp, listenUdp, sendUdp, untilQuiet, withdraw } from "./sockets.ts";

/*
 * The kernel cannot translate what arrives over loopback or IPv6, so the agent passes it on.
 */

/** Long enough for one repeated SYN. The last target gets more time, because no other is left. */
const CONNECT_MS = 1_500;
const LAST_CONNECT_MS = 10_000;
const MAX_ATTEMPTS = 4;
const KEEPALIVE_MS = 60_000;
const FLOW_IDLE_MS = 90_000;
const LAST_ANSWER_MS = 1_000;

/** The limits for one listener. */
const MAX_CONNECTIONS = 8_192;
const MAX_FLOWS = 1_024;
const MAX_QUEUED_PACKETS = 256;

export interface Target {
  readonly host: string;
  readonly port: number;
  /** The address that the task sees. Absent means the node's address in the task's network. */
  readonly localAddress?: string;
}

/** Returns where a new client with this address can go now, the best target first. */
type Targets = (client: string) => readonly Target[];

export interface Relay {
  /** Frees the port. Open TCP connections go on. */
  close(): void;
  /** Leaves new packets to the agent's successor. Resolves when `close` would lose no answer. */
  drain?(): Promise<void>;
}

/** Throws if the address cannot be bound. */
export async function relayTcp(address: string, port: number, targets: Targets): Promise<Relay> {
  const server = await listenTcp(
    address,
    port,
    (client) => void passOn(client, targets(client.remoteAddress ?? "")),
  );
  server.maxConnections = MAX_CONNECTIONS;
  return server;
}

async function passOn(client: Socket, targets: readonly Target[]): Promise<void> {
  const tried = targets.slice(0, MAX_ATTEMPTS);
  for (const target of tried) {
    const task = connect({ ...target, allowHalfOpen: true, noDelay: true }).on("error", () => {});
    const signal = AbortSignal.timeout(target === tried.at(-1) ? LAST_CONNECT_MS : CONNECT_MS);
    await once(task, "connect", { signal }).catch(() => task.destroy());
    if (client.destroyed) return void task.destroy();
    if (task.destroyed) continue;
    copy(client, task);
    return copy(task, client);
  }
  return reset(client);
}

function copy(from: Socket, to: Socket): void {
  from.setKeepAlive(true, KEEPALIVE_MS).pipe(to);
  from.on("error", () => reset(to));
}

/** An ordinary end would make half an answer look complete. */
function reset(socket: Socket): void {
  if (socket.destroyed || socket.writableEnded) socket.destroy();
  else socket.resetAndDestroy();
}

/** The packets between one client and its task. */
interface Flow {
  readonly target: Target;
  /** Whether the last packet came from the task. */
  isAnswered(): boolean;
  send(bytes: Buffer): void;
  close(): void;
}

/** A client keeps its task while that is a target. Throws if the address cannot be bound. */
export async function relayUdp(address: string, port: number, targets: Targets): Promise<Relay> {
  const listener = await listenUdp(address, port);
  /** The flow that was used longest ago comes first. */
  const flows = new Map<string, Flow>();
  listener.on("message", (bytes, client) => {
    const key = `${client.address} ${client.port}`;
    const [known, choices] = [flows.get(key), targets(client.address)];
    if (!choices.some(({ host }) => host === known?.target.host)) known?.close();
    const [best] = choices;
    if (best === undefined || client.port === 0) return;
    const flow = flows.get(key) ?? openFlow(listener, client, best, () => flows.delete(key));
    flows.delete(key);
    flows.set(key, flow);
    flow.send(bytes);
    if (flows.size > MAX_FLOWS) flows.values().next().value?.close();
  });
  return {
    drain: () => {
      withdraw(listener);
      return untilQuiet(
        () => [...flows.values()].every((flow) => flow.isAnswered()),
        LAST_ANSWER_MS,
      );
    },
    close: () => {
      for (const flow of flows.values()) flow.close();
      listener.close();
    },
  };
}

function openFlow(
  listener: UdpSocket,
  client: RemoteInfo,
  target: Target,
  onEnd: () => void,
): Flow {
  const socket = createSocket("udp4");
  let isOpen = true;
  let isAnswered = false;
  const close = (): void => {
    if (!isOpen) return;
    isOpen = false;
    clearTimeout(idle);
    socket.close();
    onEnd();
  };
  const idle = setTimeout(close, FLOW_IDLE_MS);
  const pass = (over: UdpSocket, bytes: Buffer, port: number, address: string): void => {
    idle.refresh();
    isAnswered = over === listener;
    if (over.getSendQueueCount() < MAX_QUEUED_PACKETS) sendUdp(over, bytes, port, address);
  };
  socket.on("error", close).on("message", (bytes, { address, port }) => {
    if (address === target.host && port === target.port)
      pass(listener, bytes, client.port, client.address);
  });
  socket.bind(0, target.localAddress);
  const send = (bytes: Buffer): void => pass(socket, bytes, target.port, target.host);
  return { target, close, send, isAnswered: () => isAnswered };
}
