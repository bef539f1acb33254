import type { Millis } from "../../../../lib/millis.ts";
import type { Connection } from "./connections.ts";

/** An answer that pauses for this long counts as complete. */
export const QUIET_MS = 1_500;
/** Data that has had no answer for this long expects none, like the pong of a WebSocket. */
export const UNANSWERED_MS = 60_000;
/** A later connection has not come through the tables, so more of them would follow. */
export const ARRIVAL_MS = 1_000;
/** A client that begins this many further requests on its connection will not stop by itself. */
const ENDLESS = 3;

interface Seen {
  readonly connection: Connection;
  /** How many requests are known to have begun on it since it was first seen. */
  readonly further: number;
}

/**
 * Tells from the traffic of one task's connections which of them have an open request. It knows no
 * protocol: a client asks by sending data, and the task answers by sending data. See decision 0091.
 */
export class OpenRequests {
  #seen: ReadonlyMap<string, Seen> = new Map();
  #firstLookMs: Millis | null = null;

  /**
   * Takes all connections as they are now, and returns how many are worth waiting for. `isIngress`:
   * whether a client is the ingress, which closes its idle connections by itself.
   */
  count(
    connections: readonly Connection[],
    isIngress: (client: string) => boolean,
    now: Millis,
  ): number {
    this.#firstLookMs ??= now;
    const isLate = now - this.#firstLookMs > ARRIVAL_MS;
    const all = connections.map((connection): Seen => {
      const before = this.#seen.get(connection.key);
      if (before === undefined) return { connection, further: isLate ? ENDLESS : 0 };
      const further = before.further + (asksAgain(before.connection, connection) ? 1 : 0);
      return { connection, further };
    });
    this.#seen = new Map(all.map((seen) => [seen.connection.key, seen]));
    return all.filter(({ connection, further }) => {
      const { phase, client } = connection;
      if (phase === "opening") return !isLate;
      return (phase === "open" && isIngress(client)) || hasRequest(connection, further);
    }).length;
  }
}

function hasRequest(connection: Connection, further: number): boolean {
  const { phase, queuedBytes, receivedAgoMs, sentAgoMs } = connection;
  if (further >= ENDLESS) return false;
  if (phase === "closing") return queuedBytes > 1;
  if (isUnanswered(connection)) return receivedAgoMs < UNANSWERED_MS;
  // A client that keeps its connection will ask again, so the best moment is right after an answer.
  return further === 0 && (queuedBytes > 0 || sentAgoMs < QUIET_MS);
}

/** The kernel's clock is coarse, so a quick answer has the same time as its request. */
function isUnanswered({ received, sent, receivedAgoMs, sentAgoMs }: Connection): boolean {
  return received > 0 && (sent === 0 || receivedAgoMs < sentAgoMs);
}

/** Whether the client has sent data after an answer. */
function asksAgain(before: Connection, after: Connection): boolean {
  if (after.received === before.received) return false;
  const wasAnswered = before.sent > 0 && !isUnanswered(before);
  return wasAnswered || (after.sent > before.sent && isUnanswered(after));
}
