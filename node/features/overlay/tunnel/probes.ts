import { createSocket, type Socket } from "node:dgram";
import { connect, type TcpNetConnectOpts } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import type { TcpAddress } from "../../../../lib/net/tcp-address.ts";
import type { NodeId } from "../../../../state/ids.ts";
import { run } from "../command.ts";
import { PROBE_PORT } from "../site.ts";
import { isConntrackCrowded } from "./conntrack.ts";
import type { Beat } from "./link.ts";
import { endpointOf } from "./paths.ts";
import { TUNNEL_MTU } from "./settings.ts";

const KNOCK_LIMIT_MS = 2_000;
const GREETING_BYTES = 1_024;
/** The headers of IPv4 and UDP. */
const HEADER_BYTES = 28;
const RECEIPT_BYTES = 2;
/** A beat is one byte, its place in this list. */
const BEATS: readonly Beat[] = ["fine", "doubt"];
/** WireGuard pads a packet to a multiple of this, so the sizes in between gain nothing. */
const STEP_BYTES = 16;
const SMALLEST_MTU = 576;
const STEPS = Array.from({ length: 20 }, (_, at) => 1_408 - at * STEP_BYTES);
const SIZES = [TUNNEL_MTU, ...STEPS, 1_024, 896, 768, SMALLEST_MTU];
/** Most paths take the full size, so it is first tried alone. */
const ROUNDS = [[TUNNEL_MTU], SIZES, SIZES, SIZES];
const ROUND_MS = 200;

/** Tries a TCP connection, and closes it at once. */
export function knock(target: TcpNetConnectOpts): Promise<"accepted" | "refused" | "nothing"> {
  return new Promise((resolve) => {
    const socket = connect({ ...target, timeout: KNOCK_LIMIT_MS }, () => {
      resolve("accepted");
      socket.destroy();
    });
    socket.on("error", (error: NodeJS.ErrnoException) => {
      if (error.code === "ECONNREFUSED") resolve("refused");
    });
    socket.on("timeout", () => socket.destroy());
    socket.on("close", () => resolve("nothing"));
    socket.unref();
  });
}

/**
 * The first of the `listeners` at which `node` answers, or null. A silent one does not delay the
 * result. An open port is not enough, because a private address may lead to another member.
 */
export function findEndpoint(
  node: NodeId,
  listeners: readonly TcpAddress[],
): Promise<string | null> {
  return new Promise((resolve) => {
    const calls = listeners.map(async (listener) => {
      if ((await greetingAt(listener)).includes(JSON.stringify(node)))
        resolve(endpointOf(listener.host, listener.port));
    });
    void Promise.all(calls).then(() => resolve(null));
  });
}

/** The first bytes that a listener sends. A node names itself in them (decision 0025). */
function greetingAt({ host, port }: TcpAddress): Promise<string> {
  return new Promise((resolve) => {
    const socket = connect({ host, port, signal: AbortSignal.timeout(KNOCK_LIMIT_MS) });
    let greeting = "";
    socket.on("data", (bytes: Buffer) => {
      greeting += bytes.toString("latin1");
      if (greeting.endsWith("}") || greeting.length > GREETING_BYTES) socket.destroy();
    });
    socket.on("error", () => {});
    socket.on("close", () => resolve(greeting));
    socket.unref();
  });
}

/**
 * Measures which packets get through the tunnel, and confirms the packets of other nodes. It does
 * not depend on ICMP, because many networks drop that. Its socket also carries the beats.
 */
export class MtuGauge {
  #socket: Socket | null = null;
  /** The largest confirmed size for each address that is being measured. */
  readonly #largest: Map<string, number> = new Map();
  readonly #onBeat: (address: string, beat: Beat) => void;

  constructor(onBeat: (address: string, beat: Beat) => void) {
    this.#onBeat = onBeat;
  }

  /** Listens on the node's address, unless it does so already. */
  listen(own: string): void {
    if (this.#socket !== null) return;
    const socket = createSocket("udp4", (message, { address, port }) => {
      if (port === PROBE_PORT) this.#receive(message, address);
    });
    this.#socket = socket;
    socket.on("error", () => this.close());
    socket.bind(PROBE_PORT, own).unref();
  }

  /** The largest packet that reaches a node's address. Null if that node confirms none. */
  async measure(address: string): Promise<number | null> {
    let largest = 0;
    this.#largest.set(address, largest);
    for (const sizes of ROUNDS) {
      if (largest === TUNNEL_MTU) break;
      for (const size of sizes)
        if (size > largest) this.#send(Buffer.alloc(size - HEADER_BYTES), address);
      await delay(ROUND_MS, null, { ref: false });
      largest = this.#largest.get(address) ?? 0;
    }
    this.#largest.delete(address);
    return largest === 0 ? null : largest;
  }

  /** Beats would pass a full connection table, which drops probes and every new connection. */
  beat(address: string, beat: Beat): void {
    if (!isConntrackCrowded()) this.#send(Buffer.of(BEATS.indexOf(beat)), address);
  }

  close(): void {
    this.#socket?.close();
    this.#socket = null;
  }

  #receive(message: Buffer, address: string): void {
    if (message.length === 1) {
      const beat = BEATS[message.readUInt8()];
      if (beat !== undefined && !isConntrackCrowded()) this.#onBeat(address, beat);
    } else if (message.length === RECEIPT_BYTES) {
      const size = message.readUInt16BE();
      if (SIZES.includes(size) && size > (this.#largest.get(address) ?? Infinity))
        this.#largest.set(address, size);
    } else if (SIZES.includes(message.length + HEADER_BYTES)) {
      const receipt = Buffer.alloc(RECEIPT_BYTES);
      receipt.writeUInt16BE(message.length + HEADER_BYTES);
      this.#send(receipt, address);
    }
  }

  #send(message: Buffer, address: string): void {
    // A packet that cannot be sent counts as lost.
    this.#socket?.send(message, PROBE_PORT, address, () => {});
  }
}

/**
 * For each host, the largest packet in the tunnel that this machine sends in one piece. Larger ones
 * may arrive too, but as fragments, which are slow. Empty if the kernel does not say.
 */
export async function unfragmentedMtus(
  hosts: readonly string[],
): Promise<ReadonlyMap<string, number>> {
  const script = ["link show", ...hosts.map((host) => `route get ${host}`), ""].join("\n");
  const text = await run("ip", ["-oneline", "-batch", "-"], script).catch(() => "");
  const links = text.matchAll(/^\d+: ([^:@]+).* mtu (\d+)/gm);
  const ofDevices = new Map([...links].map(([, device, mtu]) => [device, mtu]));
  return new Map(
    [...text.matchAll(/^(\S+) (?:.* )?dev (\S+).*$/gm)].map(([line, host = "", device]) => {
      const outer = / mtu (?:lock )?(\d+)/.exec(line)?.[1] ?? ofDevices.get(device) ?? Infinity;
      const room = Number(outer) - (host.includes(":") ? 80 : 60);
      return [host, SIZES.find((size) => size <= room) ?? SMALLEST_MTU];
    }),
  );
}
