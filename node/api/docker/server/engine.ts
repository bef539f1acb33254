import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { Socket } from "node:net";
import { join } from "node:path";
import { connect as connectTls } from "node:tls";
import { z } from "zod";
import { fault, messageOf, OrchError } from "../../../../lib/errors.ts";
import { parseJson } from "../../../../lib/json.ts";
import { LineDecoder } from "../../../../lib/bytes/line-buffer.ts";
import { type EngineAddress, LOOP_HEADER } from "../../../../runtime/docker/address.ts";
import { within } from "../../../../io/waits.ts";
import type { EngineAnswer, EngineVersion } from "../endpoint.ts";
import { answerFraming, HttpConnection, statusOf } from "./http.ts";
import { engineTarget, OLDEST_MINOR } from "../versions.ts";

const CONNECT_MS = 5_000;
const VERSION_MS = 15_000;
/** The version is read again after this time, because the engine may have been upgraded. */
const VERSION_FRESH_MS = 10_000;
/** After this time, the last known version is used. */
const VERSION_WAIT_MS = 1_500;
const MAX_ANSWER_BYTES = 64 << 20;

const minorSchema = z
  .string()
  .regex(/^1\.\d+/)
  .transform((version) => Number.parseInt(version.slice(2), 10));
const versionSchema = z.looseObject({
  ApiVersion: minorSchema,
  MinAPIVersion: minorSchema.catch(OLDEST_MINOR),
});

export interface EngineRequest {
  readonly method: string;
  readonly target: string;
  readonly protocol: string;
  readonly lines: readonly string[];
  /** Null if there is no body, or if the caller sends it. */
  readonly content: Buffer | null;
}

export function engineGet(target: string, ...lines: readonly string[]): EngineRequest {
  const all = ["Host: docker", ...lines];
  return { method: "GET", target, protocol: "HTTP/1.1", lines: all, content: null };
}

/** Stays readable after a failed write, because a command may end before it has read its input. */
class EngineSocket extends Socket {
  override _write(bytes: unknown, encoding: BufferEncoding, done: () => void): void {
    // oxlint-disable-next-line no-underscore-dangle -- Node.js has chosen the name
    super._write(bytes, encoding, (error) => {
      if (error) this.end();
      done();
    });
  }
}

/** The node's own container engine. Each request has its own connection. */
export class OwnEngine {
  readonly #addresses: () => readonly EngineAddress[];
  #version: EngineVersion | null = null;
  #staleAtMs = 0;
  #reading: Promise<unknown> = Promise.resolve();
  #briefly: Promise<unknown> = Promise.resolve();
  #builder: string | undefined;

  /** `addresses` returns where the engine may listen, the most likely address first. */
  constructor(addresses: () => readonly EngineAddress[]) {
    this.#addresses = addresses;
  }

  /** The builder that the engine recommends to clients. `version` reads it. */
  get builder(): string | undefined {
    return this.#builder;
  }

  /** Null if the engine has never answered. Returns soon, even if the engine hangs. */
  async version(): Promise<EngineVersion | null> {
    if (performance.now() >= this.#staleAtMs) {
      this.#staleAtMs = Infinity;
      this.#reading = this.#readVersion();
      this.#briefly = within(this.#reading, VERSION_WAIT_MS);
    }
    await this.#briefly;
    return this.#version;
  }

  async #readVersion(): Promise<void> {
    const signal = AbortSignal.timeout(VERSION_MS);
    const [answer, ping] = await Promise.all([
      this.ask(engineGet("/version"), signal),
      this.open(engineGet("/_ping"), signal)
        .then((engine) => engine.head().finally(() => engine.socket.destroy()))
        .catch(() => null),
    ]);
    const { data } = versionSchema.safeParse(answer?.body);
    this.#staleAtMs = data === undefined ? 0 : performance.now() + VERSION_FRESH_MS;
    if (data === undefined) return;
    const { ApiVersion: newest, MinAPIVersion: oldest, ...about } = data;
    this.#version = { oldest, newest, about };
    this.#builder = ping?.headers["builder-version"];
  }

  /**
   * Sends a request, in a version that the engine speaks. The connection ends when `signal` aborts.
   * Throws OrchError `engine-unavailable`, or BrokenConnection.
   */
  async open(request: EngineRequest, signal: AbortSignal): Promise<HttpConnection> {
    const { method, target, protocol, lines, content } = request;
    if (target.startsWith("/v1.") && (await this.version()) === null) await this.#reading;
    const engine = new HttpConnection(await this.#connect());
    const close = (): void => void engine.socket.destroy();
    signal.addEventListener("abort", close);
    engine.socket.once("close", () => signal.removeEventListener("abort", close));
    if (signal.aborted) close();
    const first = `${method} ${engineTarget(target, this.#version)} ${protocol}`;
    const length = content === null ? [] : [`Content-Length: ${content.length}`];
    await engine.sendHead(first, [...lines, ...length, `${LOOP_HEADER}: 1`]);
    if (content !== null && content.length > 0) await engine.send(content);
    return engine;
  }

  /** Returns null if the engine does not answer before `signal` aborts. */
  async ask(request: EngineRequest, signal: AbortSignal): Promise<EngineAnswer | null> {
    let engine: HttpConnection | undefined;
    try {
      engine = await this.open(request, signal);
      const head = await engine.head();
      const content = await engine.content(answerFraming(request.method, head), MAX_ANSWER_BYTES);
      const text = content.toString().trim();
      const status = statusOf(head);
      if (text === "") return { status, body: null };
      const isJson = head.headers["content-type"]?.includes("json") === true;
      return { status, body: isJson ? parseJson(text) : { message: text } };
    } catch {
      return null;
    } finally {
      engine?.socket.destroy();
    }
  }

  /** See `DockerCall.engineLines`. */
  async *lines(target: string, signal: AbortSignal): AsyncGenerator {
    let engine: HttpConnection | undefined;
    try {
      engine = await this.open(engineGet(target), signal);
      const head = await engine.head();
      if (statusOf(head) !== 200) return;
      const decoder = new LineDecoder();
      for await (const { bytes, isContent } of engine.body(answerFraming("GET", head)))
        if (isContent) yield* decoder.add(bytes).map(parseJson);
    } catch {
      // The engine is gone.
    } finally {
      engine?.socket.destroy();
    }
  }

  async #connect(): Promise<Socket> {
    const reasons: string[] = [];
    for (const address of this.#addresses()) {
      try {
        return await connectTo(address);
      } catch (error) {
        reasons.push(messageOf(error));
      }
    }
    throw noEngine(reasons[0] ?? "the node runs without one");
  }
}

export function noEngine(reason: string): OrchError {
  const message = `This request needs the container engine of this orch node, but none answers: ${reason}`;
  const hint = "Requests for stacks, services and nodes work without an engine.";
  return new OrchError(fault("engine-unavailable", message, hint));
}

async function connectTo(address: EngineAddress): Promise<Socket> {
  const allowHalfOpen = true;
  if (address.kind === "socket")
    return ready(new EngineSocket({ allowHalfOpen }).connect(address.path), "connect");
  const { port, certFolder } = address;
  const place = { host: address.host.replaceAll(/[[\]]/g, ""), port, allowHalfOpen };
  if (certFolder === null)
    return ready(new EngineSocket({ allowHalfOpen }).connect(place), "connect");
  const [ca, cert, key] = await Promise.all(
    ["ca.pem", "cert.pem", "key.pem"].map((name) => readFile(join(certFolder, name))),
  );
  return ready(connectTls({ ...place, ca, cert, key }), "secureConnect");
}

async function ready(socket: Socket, event: string): Promise<Socket> {
  try {
    await once(socket, event, { signal: AbortSignal.timeout(CONNECT_MS) });
    return socket.setNoDelay();
  } catch (error) {
    socket.destroy();
    throw error;
  }
}
