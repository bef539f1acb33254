import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { LOOP_HEADER } from "./address.ts";
import { askEngine } from "./client.ts";

// The header is set in a field of the library that is not public.
test("the search for an engine marks its requests, so that no node takes itself for one", async () => {
  const folder = mkdtempSync(join(tmpdir(), "orch-client-"));
  const marks: unknown[] = [];
  const server = createServer((request, response) => {
    marks.push(request.headers[LOOP_HEADER]);
    response.setHeader("content-type", "application/json").end("[]");
  });
  onTestFinished(() => {
    server.close();
    rmSync(folder, { recursive: true, force: true });
  });
  const address = { kind: "socket", path: join(folder, "engine.sock") } as const;
  await once(server.listen(address.path), "listening");
  await askEngine(address, 10_000, { address, id: null });
  expect(marks).toEqual(["1"]);
});
