import { isLoopbackHost } from "../../lib/net/loopback.ts";
import { isPrivateAddress, parseTcp, tcpText } from "../../lib/net/tcp-address.ts";

/* At which addresses another member is dialled. No I/O. */

const MAX_WORKED = 4;
const MAX_PEERS = 1_024;
const MAX_GUESSES = 2;

/** For each member, the addresses at which this node has reached it, the latest first. */
export type Worked = readonly (readonly [peer: string, addresses: readonly string[]])[];

/** Remembers the addresses that have worked, whatever the member list says. */
export class AddressBook {
  readonly #worked: Map<string, readonly string[]>;

  constructor(worked: Worked) {
    this.#worked = new Map(worked);
  }

  get entries(): Worked {
    return [...this.#worked];
  }

  /** Notes that the member has answered at an address. Returns whether that is news. */
  worked(peer: string, dialled: string): boolean {
    const address = remoteAddress(dialled);
    const before = this.#worked.get(peer) ?? [];
    if (address === null || before[0] === address) return false;
    this.#worked.delete(peer);
    this.#worked.set(peer, [...new Set([address, ...before])].slice(0, MAX_WORKED));
    const [oldest = ""] = this.#worked.keys();
    if (this.#worked.size > MAX_PEERS) this.#worked.delete(oldest);
    return true;
  }

  /**
   * The addresses to dial, in order. Only the latest one that has worked goes before the `listed`
   * ones, so that a member that has moved is found soon.
   */
  toDial(peer: string, listed: readonly string[]): readonly string[] {
    const worked = this.#worked.get(peer) ?? [];
    return [...new Set([...worked.slice(0, 1), ...listed, ...worked])];
  }
}

/** The address without its peer id. Null if it cannot lead from one machine to another. */
export function remoteAddress(address: string): string | null {
  const parts = parseTcp(address);
  return parts === null || isLoopbackHost(parts.host) ? null : tcpText(parts);
}

/**
 * Where a member may listen whose connection came from `source`. Empty if that is one of its `own`
 * addresses, because then no router has translated it. `known`: its other addresses, which may name
 * a forwarded port.
 */
export function guessesFrom(
  source: string,
  own: readonly string[],
  known: readonly string[] = [],
): readonly string[] {
  const seen = parseTcp(source);
  if (seen === null || isLoopbackHost(seen.host)) return [];
  const listeners = own.flatMap((address) => parseTcp(address) ?? []);
  if (listeners.some(({ host }) => host === seen.host)) return [];
  const forwarded = known.flatMap((address) => parseTcp(address) ?? []);
  const ports = [...forwarded.filter(({ host }) => host === seen.host), ...listeners];
  return [...new Set(ports.map(({ port }) => tcpText({ ...seen, port })))].slice(0, MAX_GUESSES);
}

/** The private ones among a member's `known` addresses, unless `used` is private already. */
export function betterThan(used: string, known: readonly string[]): readonly string[] {
  if (remoteAddress(used) === null || isPrivateAddress(used)) return [];
  return known.filter(isPrivateAddress);
}
