import { once } from "node:events";
import { existsSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { createInterface } from "node:readline";
import { type Fault, fault, OrchError } from "../../../lib/errors.ts";
import { answers, bindSocket } from "../../api/socket.ts";
import type { Entrance } from "../entry/entrance.ts";

/*
 * The unit always runs `orch node start`. While `orch node join --service` waits, it listens on a
 * socket that only root can use. There the unit's process learns what to do instead, and reports
 * how it went. So the node starts only once, and the join token is in no file and no command line.
 */

const SOCKET = "/run/orch-start.sock";
/** The command answers at once, unless somebody has suspended it. */
const ORDER_MS = 60_000;

/** What the person has asked for. */
export interface Order {
  readonly entrance: Entrance;
  /** The settings that were given, as flags. */
  readonly flags: Readonly<Record<string, readonly string[]>>;
}

export type Report =
  | { readonly kind: "log"; readonly line: string }
  | { readonly kind: "serving"; readonly lines: readonly string[] }
  | { readonly kind: "failed"; readonly fault: Fault };

/** Throws OrchError conflict if another command is waiting for the unit. */
export async function refuseSecondOffer(): Promise<void> {
  if (!(await answers(SOCKET))) return;
  const message = "Another `orch node` command is starting the service";
  throw new OrchError(fault("conflict", message, "Wait until it has ended."));
}

/** Runs in the command. Offers the order to the unit, until the returned function is called. */
export async function offerOrder(
  order: Order,
  onReport: (report: Report) => void,
): Promise<() => Promise<void>> {
  const sockets: Socket[] = [];
  const server = createServer((socket) => {
    sockets.push(socket.on("error", () => undefined));
    socket.write(`${JSON.stringify(order)}\n`);
    createInterface(socket)
      .on("line", (line) => onReport(JSON.parse(line)))
      .on("error", () => undefined);
  });
  const unlink = await bindSocket(server, SOCKET);
  return async () => {
    server.close();
    for (const socket of sockets) socket.destroy();
    await unlink();
  };
}

export interface TakenOrder extends Order {
  /** Does nothing once the command has ended. */
  readonly report: (report: Report) => void;
}

/** Runs in the unit's process. Returns null if no command is waiting, as at a boot. */
export async function takeOrder(): Promise<TakenOrder | null> {
  if (!existsSync(SOCKET)) return null;
  const socket = connect(SOCKET).on("error", () => undefined);
  const ended = new AbortController();
  socket.on("close", () => ended.abort());
  const signal = AbortSignal.any([ended.signal, AbortSignal.timeout(ORDER_MS)]);
  const lines = createInterface(socket).on("error", () => undefined);
  const [line] = await once(lines, "line", { signal }).catch(() => []);
  if (typeof line !== "string") return null;
  const order: Order = JSON.parse(line);
  return { ...order, report: (report) => void socket.write(`${JSON.stringify(report)}\n`) };
}
