import { isIPv6 } from "node:net";

/**
 * A limited number of connections whose other end has not proved anything yet. A new connection
 * always gets a place, so that silent non-members cannot keep everybody else out.
 */
export class UnprovenConnections<Connection> {
  readonly #most: number;
  /** The connections of each source (see `sourceOf`), oldest first. */
  readonly #bySource = new Map<string, Set<Connection>>();
  #size = 0;

  constructor(most: number) {
    this.#most = most;
  }

  /**
   * Adds a connection. If there are now too many, evicts the oldest connection of the source that
   * has the most, and returns it for the caller to end. Otherwise returns null. An honest node
   * proves itself within two round trips, so an old unproven connection is probably not honest.
   */
  add(source: string, connection: Connection): Connection | null {
    const same = this.#bySource.get(source) ?? new Set();
    this.#bySource.set(source, same.add(connection));
    this.#size += 1;
    if (this.#size <= this.#most) return null;
    const [busiest] = [...this.#bySource].toSorted(([, a], [, b]) => b.size - a.size);
    if (busiest === undefined) return null;
    const [from, [oldest]] = busiest;
    if (oldest === undefined) return null;
    this.delete(from, oldest);
    return oldest;
  }

  delete(source: string, connection: Connection): void {
    const same = this.#bySource.get(source);
    if (same === undefined || !same.delete(connection)) return;
    this.#size -= 1;
    if (same.size === 0) this.#bySource.delete(source);
  }
}

/**
 * The part of an IP address that identifies a client. A client usually has a whole /64 network of
 * IPv6 addresses, and could otherwise count as a new client with each connection.
 */
export function sourceOf(ip: string): string {
  // An IPv4 address may be written as an IPv6 one.
  if (!isIPv6(ip) || /^::ffff:/i.test(ip)) return ip;
  const [head = "", tail] = ip.split("::");
  const groups = head === "" ? [] : head.split(":");
  const after = tail === undefined || tail === "" ? [] : tail.split(":");
  const zeros = Array.from({ length: 8 - groups.length - after.length }, () => "0");
  return [...groups, ...zeros, ...after].slice(0, 4).join(":");
}
