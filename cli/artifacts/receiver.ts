import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createWriteStream } from "node:fs";
import { readFile } from "node:fs/promises";
import { createServer, type IncomingMessage, type OutgoingHttpHeaders } from "node:http";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import { z } from "zod";
import { pause } from "../../io/waits.ts";
import { hashOfBlob } from "../../runtime/blobs.ts";

/* The part of a registry's API that a push needs. It gives nothing away. See decision 0080. */

/** An engine that sends nothing for this long is stuck. */
const SILENCE_MS = 10_000;
/** An engine that begins no second upload in this time is set to send one layer at a time. */
const ALONE_MS = 1_000;

const manifestSchema = z.object({ layers: z.array(z.object({ digest: z.string() })) });
const addressSchema = z.object({ port: z.number() });

type Answer = readonly [status: number, headers?: OutgoingHttpHeaders, body?: string];

/** Docker does not repeat a request after this answer. It notes nothing about a refused layer. */
const DENIED: Answer = [
  403,
  { "content-type": "application/json" },
  JSON.stringify({ errors: [{ code: "DENIED", message: "orch has what it needs" }] }),
];

export interface Expected {
  readonly folder: string;
  /** The layers to wait for, and the top one, by the hashes of their uncompressed bytes. */
  readonly wanted: ReadonlySet<string>;
  readonly top: string | undefined;
  readonly maxBytes: number;
}

/** Takes layers from the user's engine on a port of the loopback address. Never throws. */
export class Receiver {
  /** The files that have arrived, by the hashes of their uncompressed bytes. */
  readonly paths: Map<string, string> = new Map();
  /** Whether a request has named the repository, which no other machine or network can guess. */
  wasReached = false;
  /** The digests of the layers in the last manifest, as the engine has compressed them. */
  digests: readonly string[] = [];
  /** The hashes of the layers that the engine should send, by their digests. Null: all layers. */
  lacking: ReadonlyMap<string, string> | null = null;
  readonly #expected: Expected;
  readonly #name = `orch-${randomUUID()}`;
  readonly #ended = new AbortController();
  readonly #server = createServer({ requestTimeout: 0 }, (request, response) => {
    this.#answer(request)
      .then(([status, headers, body]) => response.writeHead(status, headers).end(body))
      .catch(() => this.#ended.abort());
  }).on("error", () => this.#ended.abort());
  #silence: NodeJS.Timeout | undefined;
  #uploads = 0;
  #bytes = 0;

  constructor(expected: Expected) {
    this.#expected = expected;
  }

  /** Aborts when all wanted layers are here, or when the push has gone wrong. */
  get signal(): AbortSignal {
    return this.#ended.signal;
  }

  /** Returns the repository to push to, or null if this process may not listen. */
  async listen(): Promise<string | null> {
    const listening = once(this.#server.listen(0, "127.0.0.1"), "listening");
    if ((await listening.catch(() => null)) === null) return null;
    this.#silence = setTimeout(() => this.#ended.abort(), SILENCE_MS);
    return `127.0.0.1:${addressSchema.parse(this.#server.address()).port}/${this.#name}`;
  }

  /** Aborts `signal`, but keeps the port. */
  abort(): void {
    this.#ended.abort();
  }

  close(): void {
    clearTimeout(this.#silence);
    this.#ended.abort();
    this.#server.close().closeAllConnections();
  }

  async #answer(request: IncomingMessage): Promise<Answer> {
    const { method, url = "" } = request;
    const { pathname, searchParams } = new URL(url, "http://localhost");
    if (pathname === "/v2/") return [200, { "docker-distribution-api-version": "registry/2.0" }];
    const [, , name, kind, digest = ""] = pathname.split("/");
    if (name !== this.#name || this.signal.aborted) return DENIED;
    this.wasReached = true;
    this.#silence?.refresh();
    if (method === "POST") return [202, { location: `/v2/${name}/blobs/uploads/${randomUUID()}` }];
    if (method !== "PUT" && method !== "PATCH") {
      const isHere = kind === "blobs" && this.lacking?.has(digest) === false;
      return isHere ? [200, { "docker-content-digest": digest }] : [404];
    }
    const path = await this.#store(request);
    if (kind === "manifests") {
      const { layers } = manifestSchema.parse(JSON.parse(await readFile(path, "utf8")));
      this.digests = layers.map((layer) => layer.digest);
      return DENIED;
    }
    const sent = searchParams.get("digest") ?? "";
    // The node checks each layer, so one whose hash is known is not read here.
    const hash = this.lacking?.get(sent) ?? (await hashOfBlob(path, this.signal));
    this.paths.set(hash, path);
    if (this.#expected.wanted.isSubsetOf(this.paths)) this.#ended.abort();
    // The containerd store sends a layer with PUT, and gives up all layers if one is refused.
    if (method === "PUT") return [201, { "docker-content-digest": sent }];
    if (hash === this.#expected.top) await this.#holdBack();
    return DENIED;
  }

  /** The classic store goes on with the other layers as long as it waits for the top one. */
  async #holdBack(): Promise<void> {
    await pause(ALONE_MS, this.signal);
    if (this.#uploads === 1) this.#ended.abort();
    if (!this.signal.aborted) await once(this.signal, "abort");
  }

  async #store(request: IncomingMessage): Promise<string> {
    const { folder, maxBytes } = this.#expected;
    const path = join(folder, `upload-${++this.#uploads}`);
    const stored = pipeline(request, createWriteStream(path, { mode: 0o600 }));
    request.on("data", ({ length }: Buffer) => {
      this.#silence?.refresh();
      this.#bytes += length;
      if (this.#bytes > maxBytes) this.#ended.abort();
    });
    await stored;
    return path;
  }
}
