import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { FOLDER, SOCKET } from "./paths.ts";

const PATIENT = { timeout: 20_000 };

test("the relay keeps a half-closed connection, but only while its client is there", async () => {
  const data = mkdtempSync(join(tmpdir(), "orch-r-"));
  const folder = join(data, FOLDER);
  mkdirSync(folder);
  const accepted = Promise.withResolvers<Socket>();
  const server = createServer({ allowHalfOpen: true }, accepted.resolve);
  server.listen(join(data, "docker.sock"));
  const relay = spawn(process.execPath, [join(import.meta.dirname, "main.ts"), folder]);
  onTestFinished(() => {
    relay.kill();
    server.close();
    rmSync(data, { recursive: true });
  });
  const dial = async (): Promise<Socket> => {
    const socket = connect(join(folder, SOCKET));
    await once(socket, "connect");
    return socket;
  };
  const client = (await vi.waitFor(dial, PATIENT)).end();
  const node = (await accepted.promise).on("error", () => {});
  await once(node.resume(), "end");
  node.write("late");
  expect(String(await once(client, "data"))).toBe("late");
  client.destroy();
  const write = (): Promise<unknown> => new Promise((resolve) => node.write("", resolve));
  await expect.poll(write, PATIENT).toBeInstanceOf(Error);
});
