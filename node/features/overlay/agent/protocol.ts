import type { Socket } from "node:net";
import { LineDecoder } from "../../../../lib/bytes/line-buffer.ts";
import type { NodeId } from "../../../../state/ids.ts";
import type { OverlayChange } from "../../../../state/overlay/rows.ts";
import type { EngineDns } from "../resolv-conf.ts";

/*
 * A node and its agent exchange lines of JSON over a Unix socket. The lines are not checked,
 * because no other user can open the socket. The two sides may be of different builds, so a change
 * that is more than an optional field needs a new PROTOCOL.
 */

/** A node kills an agent with another protocol. */
export const PROTOCOL = "26407f9a067a";
export const SOCKET_NAME = "agent.sock";

export interface Rows {
  readonly kind: "rows";
  readonly change: OverlayChange;
  readonly full: boolean;
  readonly silent: readonly NodeId[];
  /** Absent if the node does not know them. The agent then keeps what it has. */
  readonly engineDns?: EngineDns | undefined;
  /** The ports that the agent must not bind, by `portName`. See `YieldedPorts`. */
  readonly yielded?: readonly string[];
}

/** What an agent gets when it takes over from another. */
export interface Inheritance {
  readonly rows: Rows | null;
  /** Tells a successor of release 0.4.0 that this agent loses no lookup when it retires. */
  readonly withdraws?: true;
}

export type Request =
  | Rows
  | { readonly kind: "lookup"; readonly caller: string; readonly name: string }
  | { readonly kind: "ping" };

/** The state of the published ports, by `portName`. */
export interface PortReport {
  readonly kind: "ports";
  readonly held: readonly string[];
  readonly refused: readonly (readonly [port: string, reason: string])[];
}

/** Each request gets one reply, in the same order. */
export interface Reply {
  readonly kind: "reply";
  readonly addresses?: readonly string[] | null;
  readonly error?: string;
}

export function send(socket: Socket, message: Request | Reply | PortReport): void {
  socket.write(`${JSON.stringify(message)}\n`);
}

/** Calls `take` with each complete line. After an error, the socket closes. */
export function receive(socket: Socket, take: (line: string) => void): void {
  const lines = new LineDecoder();
  socket.on("error", () => socket.destroy());
  socket.on("data", (chunk: Buffer) => {
    for (const line of lines.add(chunk)) take(line);
  });
}
