import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import type { networkInterfaces } from "node:os";
import { messageOf } from "../../../../lib/errors.ts";
import { MDNS_PORT } from "./mdns.ts";

/** One address family on one network interface of this machine. */
export interface Link {
  readonly family: 4 | 6;
  readonly name: string;
  readonly address: string;
}

/**
 * The largest number of interfaces to use. A machine with many containers has hundreds of virtual
 * interfaces, through which no other machine can be reached.
 */
const MAX_LINKS = 16;
const GROUP = { 4: "224.0.0.251", 6: "ff02::fb" } as const;
/**
 * The time to live of each packet. RFC 6762 asks for this value, which shows that a packet has
 * passed no router.
 */
const TTL = 255;

/**
 * The interfaces to which these multiaddrs belong. The loopback interface is used only with IPv4,
 * because it has no IPv6 multicast.
 */
export function linksOf(
  addresses: readonly string[],
  interfaces: ReturnType<typeof networkInterfaces>,
): Link[] {
  const links = new Map<string, Link>();
  const ips = addresses.map((address) => address.split("/")[2] ?? "");
  for (const [name, own = []] of Object.entries(interfaces)) {
    for (const { family: version, address, internal } of own) {
      const family = version === "IPv4" ? 4 : 6;
      const isMeant =
        internal && family === 4
          ? ips.some((ip) => ip.startsWith("127."))
          : !internal && ips.includes(address);
      const key = `${family} ${name}`;
      if (isMeant && !links.has(key) && links.size < MAX_LINKS)
        links.set(key, { family, name, address });
    }
  }
  return [...links.values()];
}

/** The multicast group in one address family. */
interface Channel {
  readonly family: 4 | 6;
  socket: Socket | null;
  joined: readonly Link[];
}

/**
 * Sends to and receives from the multicast DNS group, on some interfaces of this machine. A packet
 * that cannot be sent is dropped.
 */
export class Multicast {
  readonly #channels: readonly Channel[] = [
    { family: 4, socket: null, joined: [] },
    { family: 6, socket: null, joined: [] },
  ];
  /**
   * Called with each packet that arrives. `isLocal` says whether this machine sent it over its
   * loopback.
   */
  readonly #onPacket: (packet: Uint8Array, isLocal: boolean) => void;
  #isClosed = false;

  constructor(onPacket: (packet: Uint8Array, isLocal: boolean) => void) {
    this.#onPacket = onPacket;
  }

  /**
   * Sends and receives on these interfaces from now on. Resolves to the reason if some of them
   * cannot be used, otherwise to null. Never rejects.
   */
  async use(links: readonly Link[]): Promise<string | null> {
    let problem: string | null = null;
    for (const channel of this.#channels) {
      const own = links.filter(({ family }) => family === channel.family);
      try {
        if (own.length > 0 && channel.socket === null) await this.#open(channel);
        join(channel, own);
      } catch (error) {
        problem = messageOf(error);
      }
    }
    return problem;
  }

  send(packet: Uint8Array): void {
    for (const { family, socket, joined } of this.#channels) {
      for (const link of joined) {
        try {
          socket?.setMulticastInterface(scopeOf(link));
          const to = family === 4 ? GROUP[4] : `${GROUP[6]}%${link.name}`;
          socket?.send(packet, MDNS_PORT, to, () => {});
        } catch {
          // The interface no longer exists. The next call of `use` leaves it out.
        }
      }
    }
  }

  close(): void {
    this.#isClosed = true;
    for (const channel of this.#channels) shut(channel);
  }

  async #open(channel: Channel): Promise<void> {
    const { family } = channel;
    const socket = createSocket({
      type: `udp${family}`,
      // Other programs on this machine use the same port.
      reuseAddr: true,
      ipv6Only: family === 6,
      // Call back synchronously, so that the packet is sent before `send` sets the interface for
      // the next packet.
      lookup: (host, _options, done) => done(null, host, family),
    });
    try {
      // Listen for the event before `bind` is called, because with this `lookup` it may be emitted
      // before `bind` returns.
      const listening = once(socket, "listening");
      socket.bind(MDNS_PORT);
      await listening;
      socket.setMulticastTTL(TTL);
      socket.setMulticastLoopback(true);
    } catch (error) {
      socket.close();
      throw error;
    }
    socket.on("message", (packet, { address }) =>
      this.#onPacket(packet, address.startsWith("127.")),
    );
    socket.on("error", () => shut(channel));
    channel.socket = socket;
    if (this.#isClosed) shut(channel);
  }
}

function join(channel: Channel, links: readonly Link[]): void {
  const { socket } = channel;
  if (socket === null) return;
  const isIn = (all: readonly Link[], link: Link): boolean =>
    all.some(({ name, address }) => name === link.name && address === link.address);
  for (const link of channel.joined) {
    if (!isIn(links, link)) member(socket, "dropMembership", link);
  }
  const before = channel.joined;
  channel.joined = links.filter(
    (link) => isIn(before, link) || member(socket, "addMembership", link),
  );
}

function member(socket: Socket, verb: "addMembership" | "dropMembership", link: Link): boolean {
  try {
    socket[verb](GROUP[link.family], scopeOf(link));
    return true;
  } catch {
    // The interface has just appeared or disappeared. The next call of `use` tries again.
    return false;
  }
}

function scopeOf({ family, name, address }: Link): string {
  return family === 4 ? address : `::%${name}`;
}

function shut(channel: Channel): void {
  const { socket } = channel;
  channel.socket = null;
  channel.joined = [];
  socket?.removeAllListeners().on("error", () => {});
  socket?.close();
}
