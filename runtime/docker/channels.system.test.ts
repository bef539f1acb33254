import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import Docker from "dockerode";
import { expect, onTestFinished, test } from "vitest";
import { openChannel } from "./channels.ts";

test("attaching to a container that the engine lists, but does not have yet, is `not-found`", async () => {
  const folder = mkdtempSync(join(tmpdir(), "orch-attach-"));
  const socketPath = join(folder, "engine.sock");
  const engine = createServer((_, response) =>
    response.writeHead(404).end(JSON.stringify({ message: "No such container: abc" })),
  );
  onTestFinished(() => {
    engine.close().closeAllConnections();
    rmSync(folder, { recursive: true, force: true });
  });
  await once(engine.listen(socketPath), "listening");
  const container = new Docker({ socketPath }).getContainer("abc");
  const { signal } = new AbortController();
  const output = openChannel(container, { kind: "attach" }, Readable.from([]), signal);
  await expect(output.next()).rejects.toMatchObject({ fault: { code: "not-found" } });
});
