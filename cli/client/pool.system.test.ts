import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, type RequestListener } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Duplex, duplexPair } from "node:stream";
import { expect, onTestFinished, test } from "vitest";
import { reasonOf } from "./faults.ts";
import { dialPath, Pool, type PoolRequest } from "./pool.ts";

const GET: PoolRequest = {
  method: "GET",
  path: "/",
  headers: {},
  body: null,
  answerMs: 10_000,
  silenceMs: 10_000,
};

async function serve(listener: RequestListener, over = "a socket"): Promise<[Pool, () => number]> {
  const folder = mkdtempSync(join(tmpdir(), "orch-pool-"));
  const server = createServer(listener).listen(join(folder, "socket"));
  await once(server, "listening");
  let dials = 0;
  const pool = new Pool("http://localhost", async (): Promise<Duplex> => {
    dials += 1;
    if (over === "a socket") return dialPath(join(folder, "socket"), 10_000);
    const [near, far] = duplexPair();
    server.emit("connection", far);
    // Of a socket's methods, a stream of HTTP/2 has only this one.
    return Object.assign(near, { setTimeout: () => near });
  });
  onTestFinished(() => {
    pool.destroy();
    server.close();
    rmSync(folder, { recursive: true });
  });
  return [pool, () => dials];
}

test.each(["a socket", "a stream"])("calls in a row share %s", async (over) => {
  const [pool, dials] = await serve(({ url }, response) => response.end(url), over);
  for (const path of ["/a", "/b", "/c"])
    expect(await (await pool.send({ ...GET, path })).text()).toBe(path);
  expect(dials()).toBe(1);
});

test.each<[string, Partial<PoolRequest>, RequestListener]>([
  ["no answer in time", { answerMs: 20 }, () => undefined],
  ["no answer in time", { silenceMs: 20 }, (_, response) => response.write("half")],
  ["connection closed", {}, ({ socket }) => socket.end()],
  ["connection closed", {}, ({ socket }, response) => response.write("half", () => socket.end())],
])("a call fails with the reason: %s %j", async (reason, limits, listener) => {
  const [pool] = await serve(listener);
  const text = pool.send({ ...GET, ...limits }).then((answer) => answer.text());
  expect(await text.catch(reasonOf)).toBe(reason);
});

test("a slow reader is not taken for a silent node", async () => {
  const more = Promise.withResolvers<void>();
  const [pool] = await serve(({ url }, response) => {
    if (url === "/never") return;
    response.write("first");
    void more.promise.then(() => response.end("second"));
  });
  const pieces = (await pool.send({ ...GET, silenceMs: 200 })).pieces();
  await pieces.next();
  more.resolve();
  await expect(pool.send({ ...GET, path: "/never", answerMs: 400 })).rejects.toThrow("in time");
  expect(String((await pieces.next()).value)).toBe("second");
});
