import { once } from "node:events";
import { renameSync, rmSync } from "node:fs";
import { createServer, type ListenOptions, Server, type Socket } from "node:net";
import { messageOf } from "../../lib/errors.ts";
import { LineDecoder } from "../../lib/bytes/line-buffer.ts";
import { type Command, launch, ownBuild } from "./launch.ts";

/*
 * A daemon starts its successor, and passes its listening sockets to it (decision 0063). The two
 * are of different builds, so the messages in this file may only gain optional fields.
 */

/** The name is short, because the path of a socket has at most 107 bytes. */
export const HANDOVER_SOCKET = "h";

/** A node sends this line to the handover socket, and gets one `Answer`. */
export interface Wish {
  readonly build: string;
  readonly command: Command;
}

export type Answer =
  | { readonly kind: "current" | "replaced" }
  | { readonly kind: "failed"; readonly reason: string };

/** What a successor says. Its predecessor replies to the first two. */
type Step =
  | { readonly kind: "ready" }
  | { readonly kind: "socket"; readonly name: string }
  | { readonly kind: "done" }
  | { readonly kind: "failed"; readonly reason: string };

/** The sockets of this process by name. Null stands for one that cannot be passed on. */
const offered = new Map<string, Server | null>();
let isSuccessor = false;

/**
 * Starts a successor, and resolves when it serves. `state` is called once the successor has loaded
 * its code. Throws an Error with the reason.
 */
export function handOver(command: Command, state: () => unknown): Promise<void> {
  return launch(command, { stdio: ["ignore", "ignore", "ignore", "ipc"] }, (child) => {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    child.on("message", (step: Step) => {
      if (step.kind === "ready") child.send({ value: state() });
      else if (step.kind === "socket") {
        const server = offered.get(step.name);
        child.send({ value: server !== undefined }, server?.listening ? server : undefined);
      } else if (step.kind === "done") resolve();
      else reject(new Error(step.reason));
    });
    child.on("exit", (code, signal) =>
      reject(new Error(`its successor ended (${code ?? signal})`)),
    );
    return promise.finally(() => (child.connected ? child.disconnect() : undefined));
  });
}

interface Duties<State> {
  /** Opens the sockets, one after the other. It gets the state of the predecessor, if any. */
  readonly open: (state: State | null) => Promise<void>;
  readonly state: () => State;
  /** Called when a successor serves. The process should end when its connections have ended. */
  readonly retire: () => void;
}

/** Runs this process as a daemon that can be replaced, in the present working folder. */
export async function serve<State>({ open, state, retire }: Duties<State>): Promise<void> {
  let isBusy = false;
  const fulfil = async ({ build, command }: Wish): Promise<Answer> => {
    if (isBusy) throw new Error("another successor is starting");
    if (build === ownBuild()) return { kind: "current" };
    isBusy = true;
    await handOver(command, state).finally(() => (isBusy = false));
    isBusy = true;
    for (const server of offered.values()) server?.close();
    retire();
    return { kind: "replaced" };
  };
  const accept = (node: Socket): void => {
    void readMessage<Wish>(node)
      .then(fulfil)
      .catch((error: unknown): Answer => ({ kind: "failed", reason: messageOf(error) }))
      .then((answer) => node.end(`${JSON.stringify(answer)}\n`));
  };
  isSuccessor = process.send !== undefined;
  try {
    const [inherited] = await ask<State>({ kind: "ready" });
    if (isSuccessor && inherited === null) throw new Error("the predecessor has ended");
    // If a daemon answers elsewhere but not here, a node takes it for one without a handover.
    if (inherited === null) await listen({ path: HANDOVER_SOCKET }, accept);
    await open(inherited);
    if (inherited !== null) await listen({ path: HANDOVER_SOCKET }, accept);
    tell({ kind: "done" });
  } catch (error) {
    tell({ kind: "failed", reason: messageOf(error) });
    throw error;
  } finally {
    isSuccessor = false;
  }
}

/**
 * Listens, with the predecessor's socket if it has one. Throws if the address cannot be bound. A
 * connection stays open when the client ends its half.
 */
export async function listen(
  at: ListenOptions,
  accept: (socket: Socket) => void,
): Promise<{ readonly server: Server; readonly isInherited: boolean }> {
  const name = at.path ?? `tcp ${at.host} ${at.port}`;
  const [, inherited] = await ask({ kind: "socket", name });
  const isInherited = inherited instanceof Server;
  const server = isInherited ? inherited : createServer();
  // A connection that cannot be accepted must not end the others.
  server.on("error", () => {});
  server.on("connection", (socket) => {
    // An inherited server has no options.
    socket.allowHalfOpen = true;
    accept(socket.setNoDelay().on("error", () => {}));
  });
  if (!isInherited) await bind(server, at);
  offered.set(name, server);
  server.once("close", () => offered.get(name) === server && offered.delete(name));
  return { server, isInherited };
}

async function bind(server: Server, at: ListenOptions): Promise<void> {
  if (at.path === undefined) {
    await once(server.listen(at), "listening");
    return;
  }
  // A server that closes deletes the path that it has bound, although its successor needs it.
  const draft = `${at.path}.${process.pid}`;
  for (const path of [draft, at.path]) rmSync(path, { recursive: true, force: true });
  await once(server.listen(draft), "listening");
  renameSync(draft, at.path);
}

/** Whether the predecessor has said with `announce` that it has this socket. */
export async function isAnnounced(name: string): Promise<boolean> {
  return (await ask<boolean>({ kind: "socket", name }))[0] === true;
}

/** Tells successors of a socket that they do not get, until the returned function is called. */
export function announce(name: string): () => void {
  offered.set(name, null);
  return () => void offered.delete(name);
}

/** Reads one line of JSON. Throws if the socket closes before. */
export function readMessage<Message>(socket: Socket): Promise<Message> {
  const lines = new LineDecoder();
  return new Promise<string>((resolve, reject) => {
    socket.on("data", (chunk: Buffer) => lines.add(chunk).forEach((line) => resolve(line)));
    for (const event of ["end", "close"]) socket.on(event, () => reject(new Error("it has ended")));
  }).then((line): Message => JSON.parse(line));
}

function tell(step: Step): void {
  if (isSuccessor && process.connected) process.send?.(step, () => {});
}

/** The value is null if there is no predecessor, or if it has ended. */
function ask<Value>(step: Step): Promise<readonly [value: Value | null, socket?: unknown]> {
  if (!isSuccessor || !process.connected) return Promise.resolve([null]);
  return new Promise((resolve) => {
    const take = (reply?: { readonly value: Value }, socket?: unknown): void => {
      process.off("message", take).off("disconnect", take);
      resolve([reply?.value ?? null, socket]);
    };
    process.on("message", take).on("disconnect", take);
    tell(step);
  });
}
