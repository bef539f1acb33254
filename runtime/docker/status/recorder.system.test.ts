import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { parseEvent } from "./events.ts";
import { Recorder } from "./recorder.ts";

const LABELS = { a: "canary ü", b: '{"signal":"1","x":{"y":"canary"}}', z: 'canary\\"}}' };

/** An event as Docker sends it. */
function event(action: string, own: Readonly<Record<string, string>>): string {
  const attributes = { ...LABELS, "orch.task": "12-0", ...own, zz: "canary" };
  const actor = { ID: "c1", Attributes: attributes };
  return JSON.stringify({ Action: action, Actor: actor, scope: "local", time: 7, timeNano: 7e9 });
}

test("the recording has no labels, also of earlier events, and tells all else", async () => {
  const folder = mkdtempSync(join(tmpdir(), "orch-recorder-"));
  const [socket, file] = [join(folder, "s"), join(folder, "engine-events")];
  const earlier = event("die", { exitCode: "137" });
  const sent = [event("kill", { signal: "15" }), event("die", { exitCode: "0" })];
  writeFileSync(file, `running ${earlier}\n`);
  const engine = createServer((client) =>
    client.once("data", () => client.end(`HTTP/1.0 200 OK\r\n\r\n${sent.join("\n")}\n`)),
  );
  await once(engine.listen(socket), "listening");
  const recorder = new Recorder(folder, socket, {});
  onTestFinished(() => {
    recorder.end();
    engine.close();
    rmSync(folder, { recursive: true });
  });
  await recorder.ensure();
  await expect.poll(() => recorder.read().closedAtMs, { timeout: 30_000 }).toHaveLength(1);
  expect(readFileSync(file, "utf8")).not.toContain("canary");
  expect(recorder.read().events.map(({ json }) => parseEvent(json))).toEqual(
    [earlier, ...sent].map(parseEvent),
  );
});
