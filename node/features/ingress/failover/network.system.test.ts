import { once } from "node:events";
import { connect, createServer } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { ownHost } from "../../../../test/fixtures/loopback.ts";
import { need } from "../../../../test/needs/need.ts";
import { isQuiet } from "./network.ts";

test("a hand-over waits for each connection, except one from before the address came back", async () => {
  need("ip");
  const address = ownHost();
  const server = createServer((socket) => socket.pipe(socket)).listen(18_000, address);
  onTestFinished(() => void server.close());
  await once(server, "listening");
  expect(await isQuiet(address, Infinity)).toBe(true);
  const visitor = connect({ host: address, port: 18_000, localAddress: ownHost() });
  onTestFinished(() => void visitor.destroy());
  await once(server, "connection");
  await expect.poll(() => isQuiet(address, 500)).toBe(true);
  expect(await isQuiet(address, Infinity)).toBe(false);
  const sinceMs = performance.now();
  visitor.write("a");
  await once(visitor, "data");
  expect(await isQuiet(address, performance.now() - sinceMs + 500)).toBe(false);
});
