import { execSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import { setTimeout as delay } from "node:timers/promises";
import * as fc from "fast-check";
import { expect, onTestFinished, test, vi } from "vitest";
import { sendSignal } from "../../io/signals.ts";
import { present } from "../../lib/assert.ts";
import { installedOrch } from "../../test/fixtures/installed.ts";
import { joinKeeper, startKeeper } from "./keeper.ts";
import { clientSession, openStream, readGreeting, refusalOf } from "./protocol.ts";

const HEALTH = 'HTTP/1.1 200 OK\r\ncontent-length: 15\r\n\r\n{"cluster":"c"}';
const STEP = fc.constantFrom(1, 70_000, 3_000_000, "read", "end", "wait", "destroy");
const STEPS = fc.array(STEP, { maxLength: 8 });
type Steps = readonly (number | string)[];

/** Does to one end of a connection what the steps say. A number is a write of that many bytes. */
async function play(end: Duplex, steps: Steps): Promise<void> {
  end.on("error", () => undefined);
  for (const step of [...steps, "end", "wait", "read"]) {
    if (step === "read") end.resume();
    else if (step === "wait") await delay(10);
    else if (step === "destroy") end.destroy();
    else if (step === "end") end.end();
    else if (end.writable) end.write(Buffer.alloc(Number(step)));
  }
}

test("a keeper serves the next command, however the connections of earlier ones end", async () => {
  const folder = mkdtempSync(join(tmpdir(), "orch-keeper-"));
  const [nodeSocket, socket] = [join(folder, "node"), join(folder, "keeper")];
  let nodeSteps: Steps = [];
  const node = createServer({ allowHalfOpen: true }, (connection: Socket) => {
    connection.on("error", () => undefined);
    connection.once("data", (bytes: Buffer) => {
      if (bytes.includes("GET")) connection.end(HEALTH);
      else void play(connection.pause(), nodeSteps);
    });
  });
  await once(node.listen(nodeSocket), "listening");
  const bridge = spawn(installedOrch(), ["ssh-bridge", nodeSocket]);
  const keeper = present(startKeeper(bridge, { socket, awaitsFirst: false }), "the keeper starts");
  const children = execSync(`pgrep -P ${process.pid} -f 'ssh-[kb]'`, { encoding: "utf8" });
  onTestFinished(() => {
    for (const pid of children.trim().split("\n")) sendSignal(Number(pid), "SIGKILL");
    node.close();
    rmSync(folder, { recursive: true });
  });
  await new Promise((resolve) => readGreeting(bridge.stdout, resolve));
  await refusalOf(openStream(clientSession(keeper.handOver(false)).on("error", () => undefined)));
  const { signal } = new AbortController();
  const logIn = async () => present(await joinKeeper(socket, signal), "the keeper greets");

  for (const [ours, theirs] of await fc.sample(fc.tuple(STEPS, STEPS), { numRuns: 150 })) {
    nodeSteps = theirs;
    const { wire } = await vi.waitFor(logIn, { timeout: 10_000 });
    const stream = openStream(clientSession(wire).on("error", () => undefined));
    expect(await refusalOf(stream)).toBeNull();
    await play(stream, [1, ...ours]);
    wire.destroy();
  }
}, 300_000);
