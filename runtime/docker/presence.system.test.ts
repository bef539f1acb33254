import { once } from "node:events";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { askEngines, type EnginePresence, followEngine } from "./presence.ts";

test("a known engine counts as there as long as it lists its containers", async () => {
  const path = join(tmpdir(), `orch-presence-${process.pid}.sock`);
  const over = new AbortController();
  await using server = createServer(({ url = "" }, response) => {
    over.abort();
    if (url.includes("/containers/json")) response.end("[]");
    else response.destroy();
  });
  await once(server.listen(path), "listening");
  const told: EnginePresence[] = [];
  const known = { kind: "there", address: { kind: "socket", path }, id: "a" } as const;
  await followEngine(
    {},
    known,
    (presence) => told.push(presence),
    () => null,
    over.signal,
  );
  expect(told).toEqual([]);
});

test("an engine that is slow to describe itself is found", async () => {
  const path = join(tmpdir(), `orch-slow-${process.pid}.sock`);
  await using server = createServer(({ url = "" }, response) => {
    if (url.endsWith("/info")) response.setTimeout(1_500, () => response.end('{"ID":"a"}'));
    else response.end("[]");
  });
  await once(server.listen(path), "listening");
  const found = await askEngines([{ kind: "socket", path }], 1_000);
  expect(found).toMatchObject({ kind: "there", id: "a" });
});
