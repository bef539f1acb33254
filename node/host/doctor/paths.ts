import { connect } from "node:net";
import { networkInterfaces } from "node:os";
import { mapParallel } from "../../../io/parallel.ts";
import { overlap } from "../../../lib/net/ip-range.ts";
import { isPrivateHost, parseTcp, type TcpAddress } from "../../../lib/net/tcp-address.ts";
import type { Member } from "../../core/message.ts";
import { probeAddress, whyNotMember } from "../../network/address-probe.ts";
import { hostPortOf } from "../../network/join-target.ts";
import type { Route } from "../../features/overlay/range.ts";

/* Tries the way from this machine to the TCP port of another member. */

const MAX_ADDRESSES = 8;
const REPLY_MS = 1_500;
/** A packet for networks with jumbo frames, and one for all others. */
const FULL_SIZES = [9_000, 1_500];
/** A lossy path also loses small packets, and must not look narrow by chance. */
const FULL_TRIES = 5;
const SIZES = [
  ...FULL_SIZES,
  1_492,
  1_480,
  1_460,
  1_450,
  1_420,
  1_400,
  1_350,
  1_300,
  1_280,
  1_200,
  1_000,
  576,
];

type Target = Pick<TcpAddress, "host" | "port">;

export interface TcpPath {
  /** The address that has worked, or else the first one, as `host:port`. */
  readonly address: string;
  /** Why the member was not reached. Null if it was. */
  readonly failure: string | null;
  /** Whether it has only private addresses, to which this machine has no route of their own. */
  readonly mayBeBehindNat: boolean;
  /** Set if large packets vanish on the way: the largest size that passes, and the interface. */
  readonly narrow: { readonly mtu: number; readonly device: string } | null;
}

export async function tryTcp(
  { id, addresses }: Pick<Member, "id" | "addresses">,
  routes: readonly Route[],
): Promise<TcpPath> {
  const hosts = addresses.flatMap((address) => parseTcp(address)?.host ?? []);
  const mayBeBehindNat = hosts.every(
    (host) => isPrivateHost(host) && !routes.some(({ subnet }) => overlap(subnet, host)),
  );
  const attempts = addresses.slice(0, MAX_ADDRESSES).map(async (address) => {
    const probed = await probeAddress(address);
    if (probed.kind !== "node" || probed.id !== id) throw new Error(whyNotMember(probed));
    return address;
  });
  try {
    const address = await Promise.any(attempts);
    const target = parseTcp(address);
    const narrow = target === null ? null : await findNarrow(target);
    return { address: hostPortOf(address), failure: null, mayBeBehindNat, narrow };
  } catch (error) {
    const [first]: unknown[] = error instanceof AggregateError ? error.errors : [error];
    const failure = first instanceof Error ? first.message : "no address is known";
    return { address: hostPortOf(addresses[0] ?? ""), failure, mayBeBehindNat, narrow: null };
  }
}

/** A small MTU does no harm if the kernel learns it. So this looks only for packets that vanish. */
export async function findNarrow(target: Target): Promise<TcpPath["narrow"]> {
  const passes = async (size: number, tries: number): Promise<string | null> => {
    const all = await mapParallel(Array(tries).keys(), tries, () => sendPacket(target, size));
    return all.find((own) => own !== null) ?? null;
  };
  if (!(await Promise.all(FULL_SIZES.map((size) => passes(size, 1)))).includes(null)) return null;
  // The large packets are sent again beside the small ones, because the node may have been busy.
  const results = await Promise.all(
    SIZES.map((size) => passes(size, FULL_SIZES.includes(size) ? FULL_TRIES : 1)),
  );
  const lost = results.slice(0, FULL_SIZES.length).lastIndexOf(null);
  const largest = results.findIndex((own, at) => at > lost && own !== null);
  const [mtu, own] = [SIZES[largest], results[largest]];
  if (lost < 0 || mtu === undefined) return null;
  const [device] =
    Object.entries(networkInterfaces()).find(([, list]) =>
      list?.some(({ address }) => address === own),
    ) ?? [];
  return device === undefined ? null : { mtu, device };
}

/**
 * Answers a node's greeting with an IP packet of `size` bytes. That is no proof, so a node of any
 * release hangs up as soon as it arrives. Returns this machine's address if the node did so.
 */
function sendPacket({ host, port }: Target, size: number): Promise<string | null> {
  const { promise, resolve } = Promise.withResolvers<string | null>();
  const socket = connect({ host, port, noDelay: true });
  let own: string | null = null;
  socket.once("data", () => {
    own = socket.localAddress ?? null;
    // The headers of IP, and of TCP with timestamps.
    const headerBytes = socket.remoteFamily === "IPv6" ? 72 : 52;
    // These bytes announce a message that is too long.
    socket.write(Buffer.alloc(size - headerBytes, "ff7f", "hex"));
    timer.refresh();
  });
  socket.on("error", () => undefined).on("close", () => resolve(own));
  // If this process has stalled, the reply may be waiting. An immediate runs after it is read.
  const timer = setTimeout(
    () => setImmediate(() => resolve(socket.destroyed ? own : null)),
    REPLY_MS,
  );
  return promise.finally(() => {
    clearTimeout(timer);
    // After a plain close, the kernel would keep sending the lost packet.
    if (socket.destroyed || socket.connecting) socket.destroy();
    else socket.resetAndDestroy();
  });
}
