import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { WebSocketServer } from "ws";
import { assert } from "../../lib/assert.ts";
import { fault, faultOf, messageOf, OrchError } from "../../lib/errors.ts";
import type { Client } from "../client/client.ts";
import { type PageFiles, pageFiles } from "./files.ts";
import { Gate } from "./gate.ts";
import { Session, type Shared } from "./session.ts";
import { Views } from "./views.ts";
import { Watcher } from "./watcher.ts";
import { orchWith } from "../output/command-line.ts";

const HOST = "127.0.0.1";
export const MAX_REQUEST_BYTES: number = 16 << 10;

export const HEADERS: Readonly<Record<string, string>> = {
  "content-security-policy": [
    "default-src 'none'",
    "script-src 'self'",
    "style-src 'self'",
    "img-src 'self'",
    "connect-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
    "require-trusted-types-for 'script'",
    "trusted-types 'none'",
  ].join("; "),
  "cross-origin-opener-policy": "same-origin",
  "cross-origin-resource-policy": "same-origin",
  "referrer-policy": "no-referrer",
  "x-content-type-options": "nosniff",
  "cache-control": "no-store",
};

const REFUSAL = "Use the whole address that `orch ui` has printed. Each start has a new one.\n";

export interface PageOptions {
  /** 0 means any free port. */
  readonly port: number;
  readonly isReadOnly: boolean;
  /** How the commands that the page shows begin. */
  readonly command: readonly string[];
}

export interface PageServer {
  /** It has the secret. */
  readonly url: string;
  /** An address for a browser's command line. It leads to `url` once. */
  readonly ticketUrl: () => string;
  /** Loads the files now. Otherwise the first request does. Throws OrchError. */
  readonly load: () => Promise<unknown>;
  close(): void;
}

/** Serves the page on this machine's loopback. Throws OrchError. */
export async function servePage(client: Client, options: PageOptions): Promise<PageServer> {
  let files: Promise<PageFiles> | undefined;
  const load = (): Promise<PageFiles> => (files ??= pageFiles());
  const gate = new Gate();
  const watcher = new Watcher(client);
  const orch = orchWith(options.command);
  const views = new Views(client, watcher, orch);
  const shared: Shared = { client, watcher, views, orch, isReadOnly: options.isReadOnly };
  const sockets = new WebSocketServer({ noServer: true, maxPayload: MAX_REQUEST_BYTES });
  const server = createServer((request, response) => void answer(request, response, gate, load));
  server.on("upgrade", (request, socket, head) => {
    const admitted = gate.admit(request);
    if (admitted !== null && admitted !== "redirect" && admitted.name === "live")
      sockets.handleUpgrade(request, socket, head, (page) => new Session(page, shared).start());
    else
      socket
        .on("error", () => undefined)
        .end("HTTP/1.1 403 Forbidden\r\n\r\n", () => socket.destroy());
  });
  await once(server.listen(options.port, HOST), "listening").catch((error: unknown) => {
    const message = `Cannot serve the page on port ${options.port}: ${messageOf(error)}`;
    throw new OrchError(
      fault("conflict", message, "Choose another port, or leave out --port."),
      error,
    );
  });
  const address = server.address();
  assert(typeof address === "object" && address !== null, "the server listens on TCP");
  const origin = `http://${HOST}:${address.port}`;
  return {
    url: `${origin}/${gate.secret}/`,
    ticketUrl: () => `${origin}/${gate.newTicket()}`,
    load,
    close: () => {
      for (const page of sockets.clients) page.terminate();
      server.close().closeAllConnections();
    },
  };
}

async function answer(
  request: IncomingMessage,
  response: ServerResponse,
  gate: Gate,
  load: () => Promise<PageFiles>,
): Promise<void> {
  const admitted = gate.admit(request);
  const text = { ...HEADERS, "content-type": "text/plain; charset=utf-8" };
  if (admitted === null) return void response.writeHead(403, text).end(REFUSAL);
  if (admitted === "redirect")
    return void response.writeHead(303, { ...HEADERS, location: `/${gate.secret}/` }).end();
  const files = await load().catch(faultOf);
  if ("code" in files)
    return void response.writeHead(500, text).end(`${files.message}\n${files.hint}\n`);
  const file = files.get(admitted.name || "index.html");
  if (file === undefined) response.writeHead(404, text).end("The page has no such file.\n");
  else response.writeHead(200, { ...HEADERS, "content-type": file.type }).end(file.bytes);
}
