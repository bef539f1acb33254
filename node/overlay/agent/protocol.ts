import type { Socket } from "node:net";
import { LineDecoder } from "../../../lib/line-buffer.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { OverlayChange } from "../../../state/overlay/rows.ts";

/*
 * A node and its agent exchange lines of JSON over a Unix socket. The lines are not checked,
 * because both sides run the same code, and no other user can open the socket.
 */

export const SOCKET_NAME = "agent.sock";

export type Request =
  | {
      readonly kind: "rows";
      readonly change: OverlayChange;
      readonly full: boolean;
      readonly silent: readonly NodeId[];
    }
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
