import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { requireNoSocket } from "./sockets.ts";

test("a clone gets no read-only folder with a socket in it", async () => {
  const source = mkdtempSync(join(tmpdir(), "orch-sockets-"));
  const server = createServer();
  onTestFinished(() => {
    server.close();
    rmSync(source, { recursive: true });
  });
  mkdirSync(join(source, "pg"));
  const volumes = [{ kind: "bind", source, target: "/s", readOnly: true, shared: false }] as const;
  const check = () => requireNoSocket({ job: "k", slot: "k.web.1", volumes });
  await check();
  await once(server.listen(join(source, "pg/.s.PGSQL.5432")), "listening");
  await expect(check()).rejects.toThrow(".s.PGSQL.5432");
});
