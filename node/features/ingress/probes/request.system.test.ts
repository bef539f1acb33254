import { once } from "node:events";
import { createSecureServer, createServer as http2Server } from "node:http2";
import { createServer as httpsServer } from "node:https";
import { createServer, type Server } from "node:net";
import { createServer as tlsServer } from "node:tls";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { PROTOCOLS, type Route } from "../../../../state/ingress/routes.ts";
import { newRoot } from "../certificates/signing.ts";
import { probeHttp, type ProbeOutcome } from "./request.ts";

const { key, chain } = await newRoot(Date.now());
const BAD = "HTTP/1.1 400 Bad Request\r\n\r\n";

function saying(text: string): Server {
  return createServer((socket) =>
    socket.on("error", () => {}).once("data", () => socket.end(text)),
  );
}

/** Like nginx, it answers plain requests on its port for TLS. */
function politeTls(): Server {
  const [plain, secure] = [saying(BAD), tlsServer({ key, cert: chain })];
  return createServer((socket) =>
    socket.once("readable", () => {
      const first: Buffer = socket.read();
      socket.unshift(first);
      (first.toString().startsWith("GET") ? plain : secure).emit("connection", socket);
    }),
  );
}

async function routeTo(server: Server): Promise<Route> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  const { port } = z.object({ port: z.int() }).parse(server.address());
  return { port, domain: "a.test", path: "/" };
}

test.for<[ProbeOutcome | number, string, Server]>([
  [500, "an error", saying("HTTP/1.0 500 Oops\r\n\r\n")],
  [503, "hints first", saying("HTTP/1.1 103 Hints\r\nLink: a\r\n\r\nHTTP/1.1 503 No\r\n\r\n")],
  ["answered", "a 400", saying(BAD)],
  ["grpc", "HTTP/2", http2Server()],
  ["not-http", "Redis", saying("-ERR\r\n")],
  ["https", "TLS", tlsServer({ key, cert: chain })],
  ["https", "TLS with a 400", politeTls()],
  ["closed", "no byte", saying("")],
  ["silent", "a hang", createServer((socket) => socket.resume())],
  ["refused", "no listener", createServer()],
])("%s: %s", async ([outcome, , server]) => {
  const route = await routeTo(server);
  if (outcome === "refused") await once(server.close(), "close");
  expect(await probeHttp("127.0.0.1", route, outcome === "silent" ? 100 : 5_000)).toBe(outcome);
});

const SPEAKERS = {
  http: () => saying("HTTP/1.1 200 OK\r\n\r\n"),
  https: () => httpsServer({ key, cert: chain }, (_request, response) => response.end()),
  grpc: () => http2Server(),
  // Like most servers for gRPC, it has no word for a client of HTTP/1.1.
  grpcs: () =>
    createSecureServer({ key, cert: chain }).on("unknownProtocol", (socket) => socket.destroy()),
};

test.for(PROTOCOLS)("a task with %s answers its own route, and is named to others", async (own) => {
  const route = await routeTo(SPEAKERS[own]());
  for (const protocol of PROTOCOLS) {
    const asked = protocol === "http" ? route : { ...route, protocol };
    const outcome = await probeHttp("127.0.0.1", asked, 5_000);
    expect([protocol, outcome]).toEqual([protocol, protocol === own ? "answered" : own]);
  }
});
