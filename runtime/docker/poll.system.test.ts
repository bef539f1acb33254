import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { pollList } from "./poll.ts";

const OK = "HTTP/1.0 200 OK\r\n\r\n";

async function poll(answer: (socket: Socket) => unknown, over = new AbortController()) {
  const folder = mkdtempSync(join(tmpdir(), "orch-poll-"));
  const server = createServer((socket) => {
    socket.on("error", () => {}).once("data", () => answer(socket));
  });
  onTestFinished(() => {
    server.close();
    rmSync(folder, { recursive: true, force: true });
  });
  const path = join(folder, "engine.sock");
  await once(server.listen(path), "listening");
  return pollList({ kind: "socket", path }, "/containers/json", over.signal);
}

test("a long list is read whole, even if its connection stays open", async () => {
  const list = Array.from({ length: 12_000 }, () => ["ü]"]);
  expect(await poll((socket) => socket.write(`${OK}${JSON.stringify(list)}\n`))).toEqual(list);
});

test.each([
  ["a failure", "HTTP/1.0 500 Internal Server Error\r\n\r\n[]"],
  ["half a list", `${OK}[[1]`],
  ["no list", `${OK}{}`],
  ["nothing", ""],
])("%s is left to the client", async (_, text) => {
  expect(await poll((socket) => socket.end(text))).toBeNull();
});

test("an answer in chunks is left to the client at once", async () => {
  const head = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";
  expect(await poll((socket) => socket.write(head))).toBeNull();
});

test.each([
  ["head", ""],
  ["body", `${OK}[`],
])("a %s without an end is left to the client", async (_, start) => {
  const text = start.padEnd(start === "" ? 100_000 : 17_000_000, "x");
  expect(await poll((socket) => socket.write(text))).toBeNull();
});

test("an aborted call fails, so that the client does not ask again", async () => {
  const over = new AbortController();
  await expect(poll(() => over.abort(), over)).rejects.toThrow("aborted");
});
