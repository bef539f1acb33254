import { isIPv6 } from "node:net";

/** docs/reference/access.md has these limits. A source is an address, a worker or a socket. */
export const LIMITS = {
  connections: 1_024,
  connectionsPerSource: 128,
  /** A connection counts as a failed attempt until it has shown a valid token. */
  attemptsPerSource: { most: 128, perSecond: 1 },
  attempts: { most: 1_024, perSecond: 50 },
  /** While `attempts` is used up, this replaces `attemptsPerSource.most`. */
  attemptsInFlood: 4,
  /** How many sources' attempts are remembered. */
  sources: 10_000,
} as const;

/** A number of attempts, which falls with time. */
interface Debt {
  readonly count: number;
  readonly atMs: number;
}

export type Verdict<Connection> =
  /** The caller must close `evicted`, which has made room. */
  | { readonly kind: "admitted"; readonly evicted: Connection | null }
  | { readonly kind: "refused"; readonly reason: string };

/** Decides which connections get a handshake, so that strangers never crowd out valid callers. */
export class Admission<Connection> {
  readonly #sources = new Map<Connection, string>();
  readonly #counts = new Map<string, number>();
  /** The connections that have shown no valid token, the oldest first. */
  readonly #unproven = new Set<Connection>();
  readonly #debts = new Map<string, Debt>();
  #total: Debt = { count: 0, atMs: 0 };

  admit(connection: Connection, source: string, nowMs: number): Verdict<Connection> {
    const isFlood = left(this.#total, LIMITS.attempts, nowMs) >= LIMITS.attempts.most;
    const most = isFlood ? LIMITS.attemptsInFlood : LIMITS.attemptsPerSource.most;
    if (left(this.#debts.get(source), LIMITS.attemptsPerSource, nowMs) + 1 > most)
      return { kind: "refused", reason: "Too many attempts had no valid token" };
    const isFull = this.#sources.size >= LIMITS.connections;
    const evicted = isFull ? this.#weakest() : null;
    const count = this.#counts.get(source) ?? 0;
    if (count >= LIMITS.connectionsPerSource || (isFull && evicted === null))
      return { kind: "refused", reason: "Too many connections are open" };
    this.#sources.set(connection, source);
    this.#counts.set(source, count + 1);
    this.#unproven.add(connection);
    this.#charge(source, 1, nowMs);
    if (evicted !== null) this.release(evicted);
    return { kind: "admitted", evicted };
  }

  /** The connection has shown a valid token. */
  prove(connection: Connection, nowMs: number): void {
    const source = this.#sources.get(connection);
    // The CLI has used another connection to fetch the CA's certificate.
    if (source !== undefined && this.#unproven.delete(connection)) this.#charge(source, -2, nowMs);
  }

  isProven(connection: Connection): boolean {
    return this.#sources.has(connection) && !this.#unproven.has(connection);
  }

  release(connection: Connection): void {
    const source = this.#sources.get(connection);
    if (source === undefined) return;
    this.#sources.delete(connection);
    this.#unproven.delete(connection);
    const count = (this.#counts.get(source) ?? 1) - 1;
    if (count > 0) this.#counts.set(source, count);
    else this.#counts.delete(source);
  }

  /** The oldest unproven connection of the source that has the most of them. */
  #weakest(): Connection | null {
    const groups = Map.groupBy(this.#unproven, (each) => this.#sources.get(each));
    const most = groups.values().reduce((a, b) => (b.length > a.length ? b : a), []);
    return most[0] ?? null;
  }

  #charge(source: string, attempts: number, nowMs: number): void {
    const own = left(this.#debts.get(source), LIMITS.attemptsPerSource, nowMs) + attempts;
    this.#debts.delete(source);
    if (own > 0) this.#debts.set(source, { count: own, atMs: nowMs });
    const [oldest = ""] = this.#debts.keys();
    if (this.#debts.size > LIMITS.sources) this.#debts.delete(oldest);
    const all = left(this.#total, LIMITS.attempts, nowMs) + attempts;
    this.#total = { count: Math.min(all, 2 * LIMITS.attempts.most), atMs: nowMs };
  }
}

function left(debt: Debt | undefined, rate: { readonly perSecond: number }, nowMs: number): number {
  if (debt === undefined) return 0;
  return Math.max(0, debt.count - ((nowMs - debt.atMs) / 1_000) * rate.perSecond);
}

/** One machine may use all addresses of an IPv6 network, so they count as one source. */
export function sourceOf(address: string): string {
  const bare = address.replace(/%.*/, "").replace(/^::ffff:(?=\d+\.)/i, "");
  if (!isIPv6(bare)) return bare;
  const [head = [], tail = []] = new URL(`http://[${bare}]`).hostname
    .slice(1, -1)
    .split("::")
    .map((half) => half.split(":").filter((group) => group !== ""));
  const zeros = Array.from({ length: 8 - head.length - tail.length }, () => "0");
  return `${[...head, ...zeros, ...tail].slice(0, 4).join(":")}::/64`;
}
