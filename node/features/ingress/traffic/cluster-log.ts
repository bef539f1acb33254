import type { ProxyView } from "../../../../contract/ingress.ts";
import type { LoggedRequest, ProxyLog, RequestEntry } from "../../../../contract/requests.ts";
import { lastOf } from "../../../../io/batches.ts";
import { mergeByTime } from "../../../../io/merge.ts";
import { mapParallel } from "../../../../io/parallel.ts";
import { within } from "../../../../io/waits.ts";
import { messageOf } from "../../../../lib/errors.ts";
import { nodeId } from "../../../../state/ids.ts";
import type { Peers } from "../../../network/peers/peers.ts";
import type { AccessLog } from "./access-log.ts";
import { ACCESS_LOG, type LogPiece, type RequestFilter } from "./requests.ts";

/** A node that needs longer counts as silent, because nodes send their first piece at once. */
const FIRST_PIECE_MS = 5_000;
const PARALLEL_NODES = 24;

export type ReadNode = (
  node: string,
  filter: RequestFilter,
  signal: AbortSignal,
) => AsyncIterable<LogPiece>;

export interface RequestQuery extends RequestFilter {
  /** The `nextMs` of an earlier answer, by the name of the node. Null in a first question. */
  readonly after: ReadonlyMap<string, number> | null;
}

export type LoggingNode = Pick<ProxyView, "node" | "name" | "state">;
type Timed = { readonly timeMs: number; readonly request: LoggedRequest };

/** Serves this node's log to the others, and returns the function that reads that of any node. */
export function nodeReader(peers: Peers, own: AccessLog): ReadNode {
  const read = peers.stream(ACCESS_LOG, ({ filter }, { signal }) => own.read(filter, signal));
  return (node, filter, signal) =>
    node === peers.self
      ? own.read(filter, signal)
      : read(nodeId(node), { kind: "access-log", filter }, signal);
}

/** Yields the requests of all proxies by time, and then what each node says about its log. */
export async function* clusterRequests(
  proxies: readonly LoggingNode[],
  read: ReadNode,
  { after, ...filter }: RequestQuery,
  signal: AbortSignal,
): AsyncGenerator<RequestEntry> {
  const ended = new AbortController();
  const until = AbortSignal.any([signal, ended.signal]);
  // A node that is no longer a proxy still has its log, but gets no new lines.
  const asked = proxies.filter(({ state }) => after === null || state !== "off");
  const logs = asked.map((proxy) => {
    const ms = after?.get(proxy.name);
    const rest = ms === undefined ? {} : ({ since: { kind: "at", ms }, tail: null } as const);
    return new NodeLog(proxy, read(proxy.node, { ...filter, ...rest }, until));
  });
  try {
    await mapParallel(logs, PARALLEL_NODES, (log) => log.open());
    const merged = mergeByTime(logs.map((log) => log.requests()));
    yield* lastOf(requestsIn(merged), after === null ? filter.tail : null);
    yield { proxies: logs.flatMap((log) => log.summary ?? []) };
  } finally {
    ended.abort();
  }
}

async function* requestsIn(
  batches: AsyncIterable<readonly Timed[]>,
): AsyncGenerator<LoggedRequest> {
  for await (const batch of batches) for (const { request } of batch) yield request;
}

/** The answer of one node. A failure ends only this answer, and shows in its summary. */
class NodeLog {
  readonly #proxy: LoggingNode;
  readonly #pieces: AsyncIterator<LogPiece>;
  #summary: ProxyLog;

  constructor(proxy: LoggingNode, pieces: AsyncIterable<LogPiece>) {
    this.#proxy = proxy;
    this.#pieces = pieces[Symbol.asyncIterator]();
    this.#summary = { node: proxy.name, beginsAt: null, nextMs: null, dropped: 0, missing: null };
  }

  /** Null for a node that is no proxy, unless it has shown a log. */
  get summary(): ProxyLog | null {
    return this.#proxy.state === "off" && this.#summary.beginsAt === null ? null : this.#summary;
  }

  async open(): Promise<void> {
    const first = await within(this.#next(), FIRST_PIECE_MS);
    if (first?.kind !== "range") return this.#miss("It did not answer in time");
    const beginsAt = first.beginsAtMs === null ? null : new Date(first.beginsAtMs).toISOString();
    this.#summary = { ...this.#summary, beginsAt, nextMs: first.nextMs };
  }

  async *requests(): AsyncGenerator<readonly Timed[]> {
    while (this.#summary.missing === null) {
      const piece = await this.#next();
      if (piece?.kind === "dropped") this.#summary = { ...this.#summary, dropped: piece.count };
      if (piece?.kind !== "requests") return;
      const { name: node } = this.#proxy;
      yield piece.requests.map((each) => ({
        timeMs: Date.parse(each.time),
        request: { ...each, node },
      }));
    }
  }

  async #next(): Promise<LogPiece | null> {
    try {
      const next = await this.#pieces.next();
      if (next.done !== true) return next.value;
      this.#miss("Its answer broke off");
    } catch (error) {
      this.#miss(messageOf(error));
    }
    return null;
  }

  #miss(why: string): void {
    this.#summary = { ...this.#summary, nextMs: null, missing: this.#summary.missing ?? why };
  }
}
