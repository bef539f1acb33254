import { once } from "node:events";
import { createServer } from "node:net";
import { assert, expect, onTestFinished, test } from "vitest";
import { findNarrow } from "./paths.ts";

const HEADER_BYTES = 52;

/** A node that greets, and hangs up unless its path loses the answer. */
async function nodeBehind(isLost: (size: number, earlier: number) => boolean) {
  const sizes: number[] = [];
  const server = createServer((socket) => {
    socket.on("error", () => socket.destroy()).write("hello");
    socket.once("data", ({ length }) => {
      const size = length + HEADER_BYTES;
      if (!isLost(size, sizes.filter((it) => it === size).length)) socket.destroy();
      sizes.push(size);
    });
  });
  onTestFinished(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const address = server.address();
  assert(typeof address === "object" && address !== null);
  return { host: "127.0.0.1", port: address.port };
}

test("a path that loses all large packets is narrow", async () => {
  const target = await nodeBehind((size) => size > 1_400);
  expect(await findNarrow(target)).toMatchObject({ mtu: 1_400 });
});

test("a path that loses some packets is not narrow", async () => {
  const target = await nodeBehind((size, earlier) => size >= 1_500 && earlier < 4);
  expect(await findNarrow(target)).toBeNull();
});
