import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import { Agent, request } from "node:https";
import { createSecureContext, rootCertificates } from "node:tls";
import { messageOf, orNull } from "../../../../lib/errors.ts";
import { parseJson } from "../../../../lib/json.ts";
import { type Answer, noAnswer } from "./trouble.ts";

const REQUEST_MS = 15_000;
const IDLE_MS = 2_000;
const MAX_BODY_BYTES = 256 * 1024;

/** HTTPS to an authority, with a time limit and the authority's own root. */
export class Transport {
  readonly #agent: Agent;
  readonly #stop: AbortSignal;
  readonly #limitMs: number;

  constructor(root: string | null, stop: AbortSignal, limitMs: number = REQUEST_MS) {
    // Reading all roots again for each connection would take longer than the request.
    const secureContext = createSecureContext(
      root === null ? {} : { ca: [...rootCertificates, root] },
    );
    const proxyEnv = { ...process.env, https_proxy: proxyUrl() };
    this.#agent = new Agent({ secureContext, keepAlive: true, timeout: IDLE_MS, proxyEnv });
    this.#stop = stop;
    this.#limitMs = limitMs;
  }

  /** Returns an answer with any status. Throws Trouble if there is none. */
  async send(method: "GET" | "HEAD" | "POST", url: string, body?: object): Promise<Answer> {
    const timeout = AbortSignal.timeout(this.#limitMs);
    const signal = AbortSignal.any([this.#stop, timeout]);
    const type = body && { "content-type": "application/jose+json" };
    const headers = { "user-agent": "orch", ...type };
    try {
      const answer = await new Promise<IncomingMessage>((resolve, reject) => {
        // Without a timeout of its own, the request gives a proxy only IDLE_MS for the tunnel.
        const options = { method, headers, signal, agent: this.#agent, timeout: 2 * this.#limitMs };
        request(url, options, resolve)
          .on("error", reject)
          .end(body && JSON.stringify(body));
      });
      const data = await bodyOf(answer);
      return { status: answer.statusCode ?? 0, headers: answer.headers, data };
    } catch (error) {
      const late = `no answer in ${Math.ceil(this.#limitMs / 1000)} s`;
      throw noAnswer(url, timeout.aborted ? late : messageOf(error));
    }
  }
}

/** Node.js ignores a proxy without a scheme, which curl and lego take as HTTP. */
function proxyUrl(): string {
  const given = process.env["https_proxy"] || process.env["HTTPS_PROXY"] || "";
  return !given.includes("://") && URL.canParse(`http://${given}`) ? `http://${given}` : given;
}

/** Returns the JSON of a message, or else its text. Throws if it is too long or incomplete. */
export async function bodyOf(message: IncomingMessage): Promise<unknown> {
  const pieces: Buffer[] = [];
  let bytes = 0;
  message.on("data", (piece: Buffer) => {
    pieces.push(piece);
    bytes += piece.length;
    if (bytes > MAX_BODY_BYTES) message.destroy(new Error("the message is too long"));
  });
  await once(message, "end");
  const text = Buffer.concat(pieces).toString();
  return orNull(() => parseJson(text)) ?? text;
}
