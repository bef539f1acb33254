import { spawn } from "node:child_process";
import { once } from "node:events";
import { linkSync, mkdirSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { expect, onTestFinished, test, vi } from "vitest";
import { Renewal } from "../../../../runtime/daemon/renewal.ts";
import { buildId, programFile } from "../../../../runtime/installation.ts";
import { taskId } from "../../../../state/ids.ts";
import { FOLDER, SOCKET, TASKS } from "./paths.ts";
import { SocketRelay } from "./relay.ts";

vi.mock("../../../../runtime/installation.ts", { spy: true });

const PATIENT = { timeout: 20_000 };

test("a relay hands its socket to another build, but not to one that cannot start", async () => {
  const data = mkdtempSync(join(tmpdir(), "orch-r-"));
  const folder = join(data, FOLDER);
  const server = createServer({ allowHalfOpen: true }, (socket) => socket.pipe(socket));
  server
    .on("connection", (socket) => socket.on("error", () => {}))
    .listen(join(data, "docker.sock"));
  onTestFinished(() => {
    server.close();
    rmSync(data, { recursive: true });
  });
  await new SocketRelay(data).prepare(taskId("a-0"));
  // Like a mount, a link keeps the socket that was there at first.
  const mounted = join(data, "mounted");
  linkSync(join(folder, SOCKET), mounted);
  const lasting = connect(mounted);
  const renew = async (build: string): Promise<string | undefined> => {
    vi.mocked(buildId).mockReturnValue(build);
    const lines: string[] = [];
    new Renewal({ daemon: "relay", folder, words: [folder] }).tend((line) => lines.push(line));
    while (lines.length === 0) expect(await text(connect(mounted).end("new"))).toBe("new");
    return lines[0];
  };
  vi.mocked(programFile).mockReturnValueOnce(join(data, "deleted.ts"));
  expect(await renew("broken")).toContain("its successor ended (1)");
  for (const build of ["second", "third"])
    expect(await renew(build)).toContain(`has handed over to one of ${build}`);
  expect(await text(lasting.end("old"))).toBe("old");
  for (const path of [mounted, join(folder, SOCKET)])
    expect(await text(connect(path).end("last"))).toBe("last");
  expect(readdirSync(join(folder, TASKS))).toEqual(["a-0"]);
});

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
