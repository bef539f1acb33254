import { once } from "node:events";
import { createServer as http2Server } from "node:http2";
import { createServer, type Server } from "node:net";
import { createServer as tlsServer } from "node:tls";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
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

test.for<[ProbeOutcome, string, Server]>([
  ["answered", "an error", saying("HTTP/1.0 500 Oops\r\n\r\n")],
  ["answered", "a 400", saying(BAD)],
  ["not-http", "HTTP/2", http2Server()],
  ["not-http", "Redis", saying("-ERR\r\n")],
  ["tls", "TLS", tlsServer({ key, cert: chain })],
  ["tls", "TLS with a 400", politeTls()],
  ["closed", "no byte", saying("")],
  ["silent", "a hang", createServer((socket) => socket.resume())],
  ["refused", "no listener", createServer()],
])("%s: %s", async ([outcome, , server]) => {
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  const { port } = z.object({ port: z.int() }).parse(server.address());
  if (outcome === "refused") await once(server.close(), "close");
  const route = { port, domain: "a.test", path: "/" };
  expect(await probeHttp("127.0.0.1", route, outcome === "silent" ? 100 : 5_000)).toBe(outcome);
});
