import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import Docker from "dockerode";
import { expect, onTestFinished, test } from "vitest";
import { openChannel } from "./channels.ts";

const { signal } = new AbortController();

/** A container of an engine that refuses each request in turn with one of these answers. */
async function containerWith(...refusals: (readonly [number, string])[]) {
  const folder = mkdtempSync(join(tmpdir(), "orch-attach-"));
  const socketPath = join(folder, "engine.sock");
  const engine = createServer((_, response) => {
    const [status = 500, message] = (refusals.length > 1 ? refusals.shift() : refusals[0]) ?? [];
    response.writeHead(status).end(JSON.stringify({ message }));
  });
  onTestFinished(() => {
    engine.close().closeAllConnections();
    rmSync(folder, { recursive: true, force: true });
  });
  await once(engine.listen(socketPath), "listening");
  return new Docker({ socketPath }).getContainer("abc");
}

test("attaching to a container that the engine lists, but does not have yet, is `not-found`", async () => {
  const container = await containerWith([404, "No such container: abc"]);
  const output = openChannel(container, { kind: "attach" }, Readable.from([]), signal);
  await expect(output.next()).rejects.toMatchObject({ fault: { code: "not-found" } });
});

test("a command waits for the end of a pause, and for no other refusal", async () => {
  const paused = [409, "Container abc is paused, unpause the container before exec"] as const;
  const container = await containerWith(
    paused,
    paused,
    [409, "abc is not running"],
    [500, "asked again"],
  );
  const rest = { environment: [], user: null, workingDir: null, terminal: null };
  const request = { kind: "exec", command: ["true"], ...rest } as const;
  const output = openChannel(container, request, Readable.from([]), signal);
  await expect(output.next()).rejects.toThrow("is not running");
});
