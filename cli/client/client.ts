import type { Duplex } from "node:stream";
import { setTimeout as delay } from "node:timers/promises";
import type { Dispatcher } from "undici";
import { backoffMs } from "../../lib/backoff.ts";
import { codeOf, type Fault, OrchError } from "../../lib/errors.ts";
import type { Stamp } from "../../state/jobs/job-history.ts";
import { type Json, parseAnswer } from "../boundary.ts";
import type { Endpoint } from "./endpoint.ts";
import { splitLines } from "../streams.ts";
import { ownSocketConnector } from "./own-socket.ts";
import { ownSender, stampHeaders } from "./stamp.ts";
import { isTunnelled, type Logins, streamConnector, Tunnels } from "./tunnels.ts";
import { newPool, type RequestPool } from "./undici.ts";
import {
  parseFault,
  nobodyFault,
  lostFault,
  timeoutFault,
  uncertainFault,
  reasonOf,
} from "./faults.ts";
import { urlOf } from "./url.ts";
import type { AnswerOf, InputOf, PathOf, PlainPath } from "../../contract/calls.ts";
import type { LocalView } from "../../contract/local.ts";
import { VERSION_HEADER } from "../../contract/version.ts";
import { releaseFault } from "./release-check.ts";

export interface ClientOptions {
  /**
   * The endpoints to try, in this order. If there are none, every call throws OrchError
   * `unreachable`.
   */
  readonly endpoints: readonly Endpoint[];
  /** How long a call is retried if no manager answers or connections break. */
  readonly timeoutMs: number;
  /** See `Patience`. */
  readonly neverAsks?: boolean;
  /** Called once, with the first endpoint that answers. */
  readonly onConnected: (endpoint: Endpoint, logins: Logins) => void;
}

type WriteKey = `PUT ${PathOf<"PUT", "one", { maxBytes: null }>}` | `POST ${PathOf<"POST">}`;

interface WriteOptions {
  readonly key?: string;
  readonly ifVersion?: number | null;
  readonly stamp?: Stamp;
}

interface Call {
  readonly method: string;
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string | Uint8Array | null;
  /** The connection counts as broken if nothing arrives for this long; 0 means no limit. */
  readonly silenceMs?: number;
  /** The timeout of this call, if it differs from the client's timeout. */
  readonly timeoutMs?: number;
  /** If it aborts, the call is not repeated. */
  readonly signal?: AbortSignal;
}

type Attempt =
  | { readonly kind: "answered"; readonly response: Dispatcher.ResponseData }
  /** The node refused the call, and a retry would not help. */
  | { readonly kind: "refused"; readonly fault: Fault }
  /** The node has left its cluster, but another node may answer. */
  | { readonly kind: "left"; readonly fault: Fault }
  /** The node cannot answer now, but it or another node may answer later. */
  | { readonly kind: "unavailable"; readonly fault: Fault; readonly retryAfterMs: number }
  /** The connection broke after the call was sent, so a write may have been done. */
  | { readonly kind: "lost"; readonly reason: string }
  /** There was no connection, so nothing was sent. */
  | { readonly kind: "unreachable"; readonly reason: string };

/** After one of these errors it is certain that nothing was sent. */
const CONNECT_ERRORS = new Set([
  "ECONNREFUSED",
  "ENOENT",
  "EACCES",
  "EPERM",
  "ENOTFOUND",
  "EAI_AGAIN",
  "EHOSTUNREACH",
  "ENETUNREACH",
  "UND_ERR_CONNECT_TIMEOUT",
]);

/**
 * How long to wait for a manager before the command shows what the answering node knows itself. An
 * election takes less time than this.
 */
export const MANAGER_MS = 3_000;

/** Every release answers this without a manager, unless the token is limited to jobs. */
const LOCAL_PATH = "/debug/raft";
/** How a node refuses a parameter, a route or a feature that it lacks. */
const OLD_NODE_REFUSALS = [400, 404, 409];
const CONNECT_TIMEOUT_MS = 3_000;
/** If the body of a normal answer pauses for this long, the connection counts as broken. */
const BODY_TIMEOUT_MS = 10_000;
/**
 * A node stops waiting this much earlier than the client, so that its error message arrives before
 * the client gives up.
 */
const NODE_MARGIN_MS = 500;
/** If the connection breaks in the middle of an answer, the call is sent up to this often. */
const MAX_BROKEN_ANSWERS = 3;
/** Nodes refuse calls with a longer timeout. */
const MAX_NODE_MS = 600_000;
/** The wait between two rounds over all endpoints. It doubles after each round, up to `last`. */
const ROUND_WAIT_MS = { first: 100, last: 1_000 } as const;

/**
 * Sends calls to the API of any node that answers. If a connection breaks, or a node cannot answer
 * now (429, 503, 504) or has left its cluster, the call is repeated on the next node. A write keeps
 * its idempotency key, so that it is done only once. Every method throws OrchError with the node's
 * fault if the node refuses. A call names its route as `contract/` does: see `InputOf`.
 */
export class Client {
  readonly #options: ClientOptions;
  /** If set, reads are answered from what the node knows itself, and need no manager. */
  readsStale = false;
  /** If set, the client also talks to clusters that are too old for most commands. */
  acceptsAnyRelease = false;
  /** What the nodes without `VERSION_HEADER` have said about themselves. */
  readonly #described = new Map<Endpoint, LocalView>();
  readonly #pools = new Map<Endpoint, RequestPool>();
  readonly #tunnels: Tunnels;
  /** The endpoint that answered last comes first. */
  #endpoints: readonly Endpoint[];
  /** The endpoints that could not be reached at their last attempt. */
  readonly #dead = new Set<Endpoint>();
  #connected = false;
  #isClosed = false;
  #index = 0;
  #dateMs: number | null = null;

  /** The highest log index that any answer has shown so far. */
  get index(): number {
    return this.#index;
  }

  /**
   * The cluster's date in the last answer. Ages are measured from it, because this machine's date
   * may differ.
   */
  get dateMs(): number {
    return this.#dateMs ?? Date.now();
  }

  /** How long a call is repeated before it fails. */
  get timeoutMs(): number {
    return this.#options.timeoutMs;
  }

  /** The endpoint that answered last. Throws OrchError `unreachable` if there is none to ask. */
  get endpoint(): Endpoint {
    const [endpoint] = this.#endpoints;
    if (endpoint === undefined) throw nobodyFault({});
    return endpoint;
  }

  /** Whether there is more than one endpoint, so that a command can go on if its node leaves. */
  get hasOthers(): boolean {
    return this.#options.endpoints.length > 1;
  }

  get endpoints(): readonly Endpoint[] {
    return this.#options.endpoints;
  }

  constructor(options: ClientOptions) {
    this.#options = options;
    this.#endpoints = options.endpoints;
    const { timeoutMs, neverAsks = false } = options;
    this.#tunnels = new Tunnels({ timeoutMs, hasOthers: this.hasOthers, neverAsks });
  }

  /** Returns a second client, for which `readsStale` is set. The caller must close it. */
  staleTwin(): Client {
    const twin = new Client({
      ...this.#options,
      endpoints: this.#endpoints,
      onConnected: () => undefined,
    });
    return Object.assign(twin, { readsStale: true });
  }

  /** Makes the next call begin with another endpoint. */
  passOverEndpoint(): void {
    this.#endpoints = [...this.#endpoints.slice(1), this.endpoint];
  }

  /** A new connection through the ssh or TLS that the calls use. Null for other endpoints. */
  async dial(endpoint: Endpoint): Promise<Duplex | null> {
    return isTunnelled(endpoint) ? this.#tunnels.dial(endpoint) : null;
  }

  /** Sends a read and returns the body of the answer. */
  get<Path extends PlainPath>(path: Path): Promise<AnswerOf<`GET ${Path}`>>;
  get<Path extends PathOf<"GET">>(
    path: Path,
    input: InputOf<`GET ${Path}`>,
    timeoutMs?: number,
  ): Promise<AnswerOf<`GET ${Path}`>>;
  async get(path: string, input: object = {}, timeoutMs = this.timeoutMs): Promise<unknown> {
    return parseAnswer(await this.#read({ ...bareCall("GET", path, input), timeoutMs }));
  }

  /** Like `get`, but returns null if the node answers `not-found`. */
  async find<Path extends PathOf<"GET">>(
    path: Path,
    input: InputOf<`GET ${Path}`>,
  ): Promise<AnswerOf<`GET ${Path}`> | null> {
    try {
      return await this.get(path, input);
    } catch (error) {
      if (error instanceof OrchError && error.fault.code === "not-found") return null;
      throw error;
    }
  }

  /** Sends a read that needs a body. */
  async ask<Path extends PathOf<"POST">>(
    path: Path,
    input: InputOf<`POST ${Path}`>,
  ): Promise<AnswerOf<`POST ${Path}`>> {
    return parseAnswer(await this.#read(jsonCall("POST", path, input)));
  }

  /**
   * Sends a change as JSON, and returns the answer. For `ifVersion`, see `writeBytes`. If the
   * change makes a version of a job, the history records `stamp`.
   */
  async write<Key extends WriteKey>(
    route: Key,
    input: InputOf<Key>,
    { key = newKey(), ifVersion = null, stamp = { sender: ownSender() } }: WriteOptions = {},
  ): Promise<AnswerOf<Key>> {
    const [method = "", path = ""] = route.split(" ");
    const headers = { ...writeHeaders(key, "application/json", ifVersion), ...stampHeaders(stamp) };
    return parseAnswer(await this.#read({ ...jsonCall(method, path, input), headers }));
  }

  /**
   * Sends raw bytes as the content of a config or secret. If `ifVersion` is given, the node makes
   * the change only if the config has this version. Version 0 means that the config must not exist.
   */
  async writeBytes(
    path: `/v1/${"configs" | "secrets"}/{name}`,
    input: InputOf<`PUT ${typeof path}`>,
    ifVersion: number | null,
  ): Promise<AnswerOf<`PUT ${typeof path}`>> {
    const headers = writeHeaders(newKey(), "application/octet-stream", ifVersion);
    return parseAnswer(
      await this.#read({ ...bareCall("PUT", path, input, headers), body: input.body }),
    );
  }

  /** Sends a piece of an upload. Repeating it does no harm, so it needs no idempotency key. */
  async putPiece(
    path: "/v1/uploads/{upload}/{hash}",
    input: InputOf<`PUT ${typeof path}`>,
  ): Promise<void> {
    const headers = { "content-type": "application/octet-stream" };
    // On a slow link, other data may wait in front of it.
    const timeoutMs = 3 * this.#options.timeoutMs;
    await this.#read({ ...bareCall("PUT", path, input, headers), body: input.body, timeoutMs });
  }

  /** Removes the item at `path`. Returns the body of the answer. */
  async remove<Path extends PathOf<"DELETE">>(
    path: Path,
    input: InputOf<`DELETE ${Path}`>,
  ): Promise<AnswerOf<`DELETE ${Path}`>> {
    const headers = { "idempotency-key": newKey() };
    return parseAnswer(await this.#read(bareCall("DELETE", path, input, headers)));
  }

  /**
   * Opens a stream and returns its lines. Reading them throws OrchError `unreachable` if the
   * connection breaks, or if nothing arrives for `silenceMs` (0 means no limit). The client does
   * not reconnect, because only the caller knows where to continue. Throws an AbortError if
   * `signal` aborts before a node has answered.
   */
  async lines<Path extends PathOf<"GET", "lines" | "events">>(
    path: Path,
    input: InputOf<`GET ${Path}`>,
    signal: AbortSignal,
    silenceMs: number = 0,
    headers: Call["headers"] = {},
  ): Promise<AsyncGenerator<Json<AnswerOf<`GET ${Path}`>>>> {
    const call = { ...bareCall("GET", path, input, headers), silenceMs, signal };
    return this.#lines(await this.#send(call), signal);
  }

  /** Sends JSON, and yields lines, of which the last may be a fault. Throws like `lines`. */
  async *askLines<Path extends PathOf<"POST", "lines">>(
    path: Path,
    input: InputOf<`POST ${Path}`>,
  ): AsyncGenerator<Json<AnswerOf<`POST ${Path}`> | { readonly fault: Fault }>> {
    const call = jsonCall("POST", path, input);
    yield* this.#lines(await this.#send(call), new AbortController().signal);
  }

  async *#lines(response: Dispatcher.ResponseData, signal: AbortSignal): AsyncGenerator<string> {
    // Destroying a body emits an error, which would end the process if nobody reads it yet.
    const stop = (): void => void response.body.on("error", () => undefined).destroy();
    signal.addEventListener("abort", stop, { once: true });
    try {
      if (signal.aborted) return;
      yield* splitLines(response.body);
    } catch (error) {
      if (!signal.aborted) throw lostFault(this.#endpoints[0], reasonOf(error));
    } finally {
      signal.removeEventListener("abort", stop);
      stop();
    }
  }

  /** Closes all connections. Calls that are under way fail within a second. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([...this.#pools.values()].map((pool) => pool.destroy()));
    this.#tunnels.close();
  }

  async #read(call: Call): Promise<string> {
    for (let broken = 1; ; broken++) {
      const response = await this.#send(call, broken > 1);
      try {
        return await response.body.text();
      } catch (error) {
        if (broken < MAX_BROKEN_ANSWERS) continue;
        if (!isWrite(call)) throw lostFault(this.#endpoints[0], reasonOf(error));
        throw uncertainFault(this.timeoutMs, { [this.endpoint.host]: reasonOf(error) });
      }
    }
  }

  /**
   * Tries all endpoints in turn until one answers or the time is up. Gives up early if no endpoint
   * was reachable in the first round, or if all nodes reached in a round have left the cluster.
   */
  async #send(call: Call, wasAnswered: boolean = false): Promise<Dispatcher.ResponseData> {
    const timeoutMs = call.timeoutMs ?? this.#options.timeoutMs;
    let deadlineMs = performance.now() + timeoutMs;
    const limitMs = performance.now() + Math.max(timeoutMs, this.#options.timeoutMs);
    let waitMs: number = ROUND_WAIT_MS.first;
    let seen = this.#connected;
    let mayBeDone = isWrite(call) && wasAnswered;
    let latest: Fault | null = null;
    for (let isFirst = true; ; isFirst = false) {
      const failures: Record<string, string> = {};
      let left: Fault | null = null;
      let mayAnswer = false;
      const round = this.#endpoints;
      for (const [at, endpoint] of round.entries()) {
        if (this.#isClosed) throw lostFault(endpoint, "the command has ended");
        if (at > 0 && performance.now() >= deadlineMs) {
          // Otherwise one slow node would keep every short call from the others.
          const next = [...round.slice(at), ...round.slice(0, at)];
          this.#endpoints = next.toSorted(
            (a, b) => Number(this.#dead.has(a)) - Number(this.#dead.has(b)),
          );
          mayAnswer = true;
          break;
        }
        const attempt = await this.#attempt(endpoint, call, deadlineMs - performance.now());
        if (attempt.kind === "unreachable") this.#dead.add(endpoint);
        else this.#dead.delete(endpoint);
        // ssh needs longer to give up on a dead machine than a short call has in all.
        if (attempt.kind === "unreachable" && isFirst && latest === null && at < round.length - 1)
          deadlineMs = Math.min(limitMs, performance.now() + timeoutMs);
        if (attempt.kind === "answered") {
          this.#promote(endpoint);
          const index = Number(attempt.response.headers["orch-index"] ?? 0);
          this.#index = Math.max(this.#index, index);
          const dateMs = Date.parse(String(attempt.response.headers["orch-date"]));
          if (!Number.isNaN(dateMs)) this.#dateMs = dateMs;
          return attempt.response;
        }
        if (attempt.kind === "refused") throw new OrchError(attempt.fault);
        if (attempt.kind === "left") {
          left = attempt.fault;
        } else if (attempt.kind === "unavailable") {
          latest = attempt.fault;
          waitMs = Math.max(waitMs, attempt.retryAfterMs);
        } else {
          failures[endpoint.host] = attempt.reason;
        }
        mayAnswer ||= attempt.kind === "unavailable" || attempt.kind === "lost";
        mayBeDone ||= isWrite(call) && isUncertain(attempt);
        seen ||= attempt.kind !== "unreachable";
      }
      // The API's CA may have been replaced since the last call.
      const isUntrusted = !mayBeDone && round.every((each) => this.#tunnels.isUntrusted(each));
      if (!seen || isUntrusted) throw nobodyFault(failures, this.#tunnels.faults);
      if (left !== null && !mayAnswer)
        throw mayBeDone ? uncertainFault(timeoutMs, failures) : new OrchError(left);
      const leftMs = deadlineMs - performance.now();
      if (leftMs <= waitMs) {
        if (mayBeDone) throw uncertainFault(timeoutMs, failures);
        throw latest === null ? timeoutFault(timeoutMs, failures) : new OrchError(latest);
      }
      await delay(waitMs, undefined, { signal: call.signal });
      waitMs = backoffMs(waitMs, 1, ROUND_WAIT_MS.last);
    }
  }

  async #attempt(endpoint: Endpoint, call: Call, leftMs: number): Promise<Attempt> {
    // Each node gets only a part of the time, so that a node that hangs leaves time for the others.
    const timeoutMs = call.timeoutMs ?? this.#options.timeoutMs;
    const shareMs = this.#endpoints.length > 1 ? Math.min(leftMs, timeoutMs / 3) : leftMs;
    const isStale = this.readsStale && call.method === "GET" && call.path !== LOCAL_PATH;
    try {
      const response = await this.#pool(endpoint).request({
        method: call.method,
        path: isStale ? stalePath(call.path) : call.path,
        headers: {
          ...call.headers,
          "orch-timeout": String(nodeTimeoutMs(shareMs)),
          ...(endpoint.token === null ? {} : { authorization: `Bearer ${endpoint.token}` }),
        },
        body: call.body,
        headersTimeout: Math.max(1, Math.ceil(shareMs)),
        bodyTimeout: call.silenceMs ?? BODY_TIMEOUT_MS,
      });
      const tooOld = await this.#checkRelease(endpoint, call, response);
      if (tooOld !== null) return { kind: "refused", fault: tooOld };
      if (response.statusCode < 300) return { kind: "answered", response };
      const refusal = parseFault(response.statusCode, await response.body.text(), endpoint);
      // Like a node that has left, a worker cannot speak for the cluster, but another node may.
      if (refusal.code === "removed" || refusal.details["isWorker"] === true)
        return { kind: "left", fault: refusal };
      // A node that the call needs is down, or the log has refused it. A repeat would not help.
      if (refusal.details["isDown"] === true || refusal.details["isFinal"] === true)
        return { kind: "refused", fault: refusal };
      if (![429, 503, 504].includes(response.statusCode))
        return { kind: "refused", fault: refusal };
      const retryAfterMs = Number(response.headers["retry-after"] ?? 0) * 1_000;
      return {
        kind: "unavailable",
        fault: refusal,
        retryAfterMs: Math.min(retryAfterMs || 0, 1_000),
      };
    } catch (error) {
      // The node has refused a channel for TLS, but may open one later.
      if (error instanceof OrchError && ["overloaded", "no-manager"].includes(error.fault.code))
        return { kind: "unavailable", fault: error.fault, retryAfterMs: ROUND_WAIT_MS.last };
      const code = codeOf(error);
      const unreachable = this.#tunnels.threw(error) || CONNECT_ERRORS.has(code ?? "");
      return { kind: unreachable ? "unreachable" : "lost", reason: reasonOf(error) };
    }
  }

  /** Nodes before 0.5.0 do not name their version in an answer, so each of those is asked once. */
  async #checkRelease(
    endpoint: Endpoint,
    call: Call,
    { statusCode, headers, body }: Dispatcher.ResponseData,
  ): Promise<Fault | null> {
    if (this.acceptsAnyRelease || VERSION_HEADER in headers || call.path === LOCAL_PATH)
      return null;
    if (statusCode >= 300 && !OLD_NODE_REFUSALS.includes(statusCode)) return null;
    // Nobody reads the body meanwhile, so its error would end the process.
    body.on("error", () => undefined);
    let local = this.#described.get(endpoint);
    if (local === undefined) {
      const asked = await this.#attempt(endpoint, bareCall("GET", LOCAL_PATH, {}), this.timeoutMs);
      if (asked.kind !== "answered") return null;
      local = parseAnswer<LocalView>(await asked.response.body.text());
      this.#described.set(endpoint, local);
    }
    const refusal = releaseFault(local, isWrite(call) && statusCode < 300);
    if (refusal !== null) body.destroy();
    return refusal;
  }

  #promote(endpoint: Endpoint): void {
    this.#endpoints = [endpoint, ...this.#endpoints.filter((other) => other !== endpoint)];
    if (this.#connected) return;
    this.#connected = true;
    this.#options.onConnected(endpoint, this.#tunnels);
  }

  #pool(endpoint: Endpoint): RequestPool {
    const known = this.#pools.get(endpoint);
    if (known !== undefined) return known;
    const { socketPath } = endpoint;
    const direct =
      socketPath === null
        ? { timeout: CONNECT_TIMEOUT_MS }
        : ownSocketConnector(socketPath, CONNECT_TIMEOUT_MS);
    const connect = isTunnelled(endpoint)
      ? streamConnector(() => this.#tunnels.dial(endpoint))
      : direct;
    const pool = newPool(endpoint.origin, { connect });
    this.#pools.set(endpoint, pool);
    return pool;
  }
}

/** Only writes load node:crypto, which takes a tenth of the time of a command. */
function newKey(): string {
  return process.getBuiltinModule("node:crypto").randomUUID();
}

function writeHeaders(key: string, type: string, ifVersion: number | null): Call["headers"] {
  const condition = ifVersion === null ? {} : { "if-match": `"${ifVersion}"` };
  return { "idempotency-key": key, "content-type": type, ...condition };
}

function isWrite({ headers }: Call): boolean {
  return headers["idempotency-key"] !== undefined;
}

/**
 * The timeout for the node, given that the client waits for `shareMs`. If the node times out, the
 * client retries.
 */
function nodeTimeoutMs(shareMs: number): number {
  const waitMs = shareMs > 2 * NODE_MARGIN_MS ? shareMs - NODE_MARGIN_MS : shareMs;
  return Math.min(Math.max(1, Math.floor(waitMs)), MAX_NODE_MS);
}

function stalePath(path: string): string {
  return `${path}${path.includes("?") ? "&" : "?"}consistency=stale`;
}

function bareCall(method: string, path: string, input: object, headers = {}): Call {
  return { method, path: urlOf(path, input), headers, body: null };
}

function jsonCall(method: string, path: string, input: object): Call {
  const body = JSON.stringify(("body" in input && input.body) || {});
  return { ...bareCall(method, path, input, { "content-type": "application/json" }), body };
}

/** Whether the node may have made the change that this attempt asked for. */
function isUncertain(attempt: Attempt): boolean {
  return (
    attempt.kind === "lost" || (attempt.kind === "unavailable" && attempt.fault.code === "unknown")
  );
}
