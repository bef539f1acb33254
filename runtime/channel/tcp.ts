import { once } from "node:events";
import { connect, type Socket } from "node:net";
import type { ChannelInput, ChannelOutput } from "../../lib/channel.ts";
import { fault, messageOf, OrchError } from "../../lib/errors.ts";
import { feed } from "./input.ts";

/** How long a program may take to accept a connection. It runs on the same machine. */
const CONNECT_MS = 5_000;

/**
 * Connects with a TCP port on this machine. Throws OrchError `engine-refused` if nothing listens
 * there. `what` names the port in the error.
 */
export async function connectPort(
  address: { readonly host: string; readonly port: number },
  what: string,
  signal: AbortSignal,
): Promise<Socket> {
  const socket = connect({ ...address, allowHalfOpen: true, noDelay: true });
  try {
    const limit = AbortSignal.any([signal, AbortSignal.timeout(CONNECT_MS)]);
    await once(socket, "connect", { signal: limit });
    return socket;
  } catch (error) {
    socket.destroy();
    const message = `Cannot connect to ${what}: ${messageOf(error)}`;
    const hint = "Check that the task's program listens on this port.";
    throw new OrchError(fault("engine-refused", message, hint), error);
  }
}

/**
 * Connects a channel with a socket. The two directions close independently, as in a direct
 * connection. Throws OrchError `unreachable` if the socket fails.
 */
export async function* joinSocket(
  socket: Socket,
  input: AsyncIterable<ChannelInput>,
  signal: AbortSignal,
): AsyncGenerator<ChannelOutput, void, undefined> {
  const end = (): void => {
    socket.destroy();
  };
  signal.addEventListener("abort", end, { once: true });
  try {
    yield { kind: "started", hasTerminal: false, file: null };
    const fed = feed(input, socket, () => Promise.resolve());
    for await (const data of socket.iterator({ destroyOnReturn: false }))
      yield { kind: "stdout", data };
    yield { kind: "stdout-end" };
    // The client may still send something that the program reads.
    if (!socket.writableFinished && !socket.destroyed)
      await Promise.race([once(socket, "finish", { signal }), once(socket, "close"), fed]);
    yield { kind: "exit", code: 0 };
  } catch (error) {
    throw new OrchError(
      fault("unreachable", `The task's connection broke: ${messageOf(error)}`, ""),
      error,
    );
  } finally {
    signal.removeEventListener("abort", end);
    socket.destroy();
  }
}
