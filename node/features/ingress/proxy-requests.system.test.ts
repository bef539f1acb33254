import { execFileSync, spawn, spawnSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { Agent, createServer, type IncomingMessage, request, type ServerResponse } from "node:http";
import { connect as connectHttp2, constants } from "node:http2";
import { connect, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { connect as connectTls } from "node:tls";
import type { Page } from "playwright-core";
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { Directory } from "../../../state/overlay/directory.ts";
import { ownHost } from "../../../test/fixtures/loopback.ts";
import { allRows, service, task } from "../../../test/fixtures/named-rows.ts";
import { launchBrowser } from "../../../test/fixtures/page.ts";
import {
  curlVia,
  HTTP,
  HTTPS,
  NO_LOG,
  selfSigned,
  supplyOf,
} from "../../../test/fixtures/proxy.ts";
import { releaseFolder } from "../../../test/fixtures/releases.ts";
import { need } from "../../../test/needs/need.ts";
import { PROGRAM_PATH } from "../overlay/command.ts";
import type { KeyPair } from "./certificates/kinds.ts";
import { Admin, certificateFile, pemOf } from "./haproxy/admin.ts";
import { endHaproxy, proxyFolder, retireOthers } from "./haproxy/process.ts";
import { INNER_FOLDER } from "./haproxy/setup.ts";
import { Proxy } from "./proxy.ts";

/* What a client and a task see of each other's failures. See decision 0098. */

const [HOST, SERVICE, TASK, NOBODY] = [ownHost(), ownHost(), ownHost(), ownHost()];
const PORT = 18_000;
const SHOP = `https://shop.test:${HTTPS}`;
const VERSIONS = ["--http1.1", "--http2"];
const TLS = { host: HOST, port: HTTPS, servername: "shop.test", rejectUnauthorized: false };
const dataDir = mkdtempSync(join(tmpdir(), "orch-requests-"));
const folder = proxyFolder(dataDir);
const LARGE = join(dataDir, "large");
const directory = new Directory();
const overlay = { directory, silent: new Set<never>() };
const parts = { folder, publish: HOST, overlay, accessLog: NO_LOG, log() {} };
let proxy: Proxy;
let pair: KeyPair;
/** The requests that have reached the task, except those for `/`. */
let arrived: IncomingMessage[] = [];

/** How a task can fail before it has answered. */
const DEATHS: Record<string, (socket: Socket) => void> = {
  closes: (socket) => socket.end(),
  resets: (socket) => socket.resetAndDestroy(),
  "closes-in-headers": (socket) => socket.end("HTTP/1.1 200 OK\r\nContent-"),
  "resets-in-headers": (socket) => socket.write("HTTP/1.1 2", () => socket.resetAndDestroy()),
  "closes-after-hints": (socket) => socket.end("HTTP/1.1 103 Early Hints\r\n\r\n"),
};
const HEAD = "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n";
const ACTS: typeof DEATHS = {
  ...DEATHS,
  "closes-in-body": (socket) => socket.end(HEAD),
  "resets-in-body": (socket) => socket.write(HEAD, () => socket.resetAndDestroy()),
  refuses: (socket) => socket.end("HTTP/1.1 413 Too Large\r\nContent-Length: 0\r\n\r\n"),
  streams: (socket) => socket.write(HEAD),
  waits: () => {},
};
/** With their names and line ends, these have 30 kB. */
const MANY = Array.from({ length: 990 }, (_, i) => [`h${1_000 + i}`, "v".repeat(21)] as const);
const used = new WeakSet<Socket>();

/** The path names the act. With the query `early`, the task does not wait for the body. */
function answer(incoming: IncomingMessage, response: ServerResponse): void {
  const { socket } = incoming;
  const [name = "", query] = (incoming.url ?? "").slice(1).split("?");
  const [act, isUsed] = [ACTS[name], used.has(socket)];
  used.add(socket);
  if (name !== "" && name !== "favicon.ico") arrived.push(incoming);
  // An idle timeout that fires just as the next request is on its way looks like this.
  if (name === "idle" && isUsed) return void socket.destroy();
  if (name === "many") response.setHeaders(new Map(MANY));
  if (query === "early") act?.(socket);
  else incoming.on("end", () => (act ? act(socket) : response.end("fine")));
  incoming.resume();
}

const servers = [SERVICE, TASK].map((host) => ({
  host,
  server: createServer({ maxHeaderSize: 65_536 }, answer),
}));

function setTask(...addresses: string[]): Promise<void> {
  const routes = [{ domain: "shop.test", path: "/", port: PORT }];
  const rows = [
    service("shop.web", SERVICE, { routes }),
    ...addresses.map((each) => task("shop.web", each)),
  ];
  directory.apply(allRows(rows), true);
  return proxy.followRows();
}

async function supply(to: Proxy, settings: object = {}): Promise<void> {
  expect((await to.supply(supplyOf({ "shop.test": pair }, settings))).problem).toBeNull();
}

/** Returns the statuses of requests that share one connection. */
function statuses(paths: readonly string[], ...words: string[]): Promise<string> {
  const urls = paths.flatMap((path) => ["-o", "/dev/null", SHOP + path]);
  return curlVia(HOST, ...words, ...urls).then((output) => output.trim());
}

/** Opens an HTTP/1.1 connection. The function sends a POST on it, and returns the status. */
async function keptConnection(): Promise<(path: string) => Promise<number | string>> {
  const socket = connectTls(TLS);
  const agent = Object.assign(new Agent({ keepAlive: true }), { createConnection: () => socket });
  onTestFinished(() => void socket.destroy());
  const post = (path: string): Promise<number | string> =>
    new Promise((resolve) => {
      request({ agent, path, method: "POST", host: "shop.test" }, (response) => {
        response.resume().on("end", () => setImmediate(resolve, response.statusCode ?? 0));
      })
        .on("error", ({ message }) => resolve(message))
        .end("a=1");
    });
  expect(await post("/")).toBe(200);
  return post;
}

beforeAll(async () => {
  need("haproxy", "curl", "openssl");
  pair = selfSigned("shop.test");
  writeFileSync(LARGE, Buffer.alloc(3_000_000));
  for (const { host, server } of servers) await once(server.listen(PORT, host), "listening");
  proxy = new Proxy(parts);
});

beforeEach(async () => {
  arrived = [];
  await setTask(TASK);
  await supply(proxy);
});

afterAll(async () => {
  await proxy?.close(false);
  await endHaproxy(folder, "kill");
  for (const { server } of servers) server.close().closeAllConnections();
  rmSync(dataDir, { recursive: true });
});

const BODIES = {
  none: ["-X", "DELETE"],
  small: ["-d", "a=1"],
  large: ["--data-binary", `@${LARGE}`],
};
/** Each has a label, the arguments of curl, and the requests that use its connection first. */
const CLIENTS = VERSIONS.flatMap((version) =>
  Object.entries(BODIES).flatMap(([size, body]) =>
    [[], ["/", "/"]].map((before) => ({
      label: `${version}, body ${size}, after ${before.length}`,
      words: [version, ...body],
      before,
    })),
  ),
);

/** Returns the clients whose request did not arrive once, or got no fitting outcome. */
async function misled(path: string, fits: RegExp, ...more: string[]): Promise<readonly string[]> {
  const found: string[] = [];
  const isOld = (await new Admin(folder).info()).version.startsWith("2.");
  for (const { label, words, before } of CLIENTS) {
    arrived = [];
    const outcome = await statuses([...before, path], ...words, ...more);
    // HAProxy 2.6 can drop a client whose upload is cut off. Only the last attempt may be whole.
    const isCutOff = isOld && path.endsWith("?early") && words.includes(`@${LARGE}`);
    const isRight = isCutOff
      ? arrived.length > 0 && arrived.slice(0, -1).every(({ complete }) => !complete)
      : arrived.length === 1 && fits.test(outcome);
    if (!isRight) found.push(`${label}: arrived ${arrived.length} times, ${outcome}`);
  }
  return found;
}

test.for(Object.keys(DEATHS).flatMap((name) => [`/${name}`, `/${name}?early`]))(
  "a request arrives once, and gets a 502, if its task %s",
  async (path) => expect(await misled(path, /^(200 200 )?502$/)).toEqual([]),
);

test("so does a GET, if the ingress reuses no connection", async () => {
  await supply(proxy, { reusesConnections: false });
  expect(await misled("/closes", /^(200 200 )?502$/, "-X", "GET")).toEqual([]);
});

test("so does a request that goes to another task, because the first refuses", async () => {
  await setTask(NOBODY, TASK);
  expect(await misled("/closes", /^(200 200 )?502$/)).toEqual([]);
});

test.for(["/closes-in-body", "/resets-in-body"])(
  "a request arrives once, and fails, if its task %s",
  async (path) => expect(await misled(path, /502$|^curl: \((18|55|56|92)\)/)).toEqual([]),
);

// HAProxy 3.0 may then read the rest of an upload, and leave the client to its timeout (28).
test.for(["/closes-in-body?early", "/resets-in-body?early"])(
  "a request arrives once, and fails, if its task %s",
  async (path) =>
    expect(await misled(path, /502$|^curl: \((18|28|55|56|92)\)/, "-m", "5")).toEqual([]),
);

test("a task can answer before it has read the body", async () => {
  expect(await misled("/refuses?early", /413$/)).toEqual([]);
});

test("a small body is not answered before it has arrived", async () => {
  const session = connectHttp2(`https://${HOST}:${HTTPS}`, TLS);
  onTestFinished(() => session.destroy());
  const to = (path: string, more = {}) =>
    session.request({ ":authority": "shop.test", ":path": path, ...more }).resume();
  const post = to("/closes?early", { ":method": "POST", "content-length": 3 });
  const answered = once(post, "response");
  for (let later = 0; later < 3; later++) await once(to("/"), "response");
  expect(arrived).toHaveLength(0);
  post.end("a=1");
  expect([(await answered)[0][":status"], arrived.length]).toEqual([502, 1]);
});

/** Returns the status or Chromium's error, and how often the request has reached the task. */
async function postFrom(page: Page, name: string, bytes: number): Promise<readonly unknown[]> {
  const path = `/${name}?${randomUUID()}`;
  const sent = page.waitForRequest(SHOP + path);
  await page.evaluate(
    `fetch("${path}", { method: "POST", body: "x".repeat(${bytes}) }).then(String, String)`,
  );
  const outcome = (await (await sent).response())?.status() ?? (await sent).failure()?.errorText;
  // Chromium cancels its requests whenever another test adds a network device to this machine.
  // If it was still connecting, the error is another one.
  const { length } = arrived.filter(({ url }) => url === path);
  const isUnsent = outcome === "net::ERR_SOCKET_NOT_CONNECTED" && length === 0;
  if (outcome === "net::ERR_NETWORK_CHANGED" || isUnsent) return postFrom(page, name, bytes);
  return [outcome, length];
}

test("Chromium sends a request once, and gets a 502", async () => {
  const browser = await launchBrowser(`MAP shop.test ${HOST}`);
  onTestFinished(() => browser.close());
  const page = await vi.waitFor(
    async () => {
      // The error page of a failed navigation would interrupt the next one in the same tab.
      const tab = await browser.newPage({ ignoreHTTPSErrors: true });
      expect((await tab.goto(SHOP))?.status()).toBe(200);
      return tab;
    },
    { timeout: 90_000, interval: 1_000 },
  );
  const protocol = "performance.getEntriesByType('navigation')[0].nextHopProtocol";
  expect(await page.evaluate(protocol)).toBe("h2");
  for (const name of Object.keys(DEATHS))
    for (const bytes of [3, 3_000_000]) {
      const [status, arrivals] = await postFrom(page, name, bytes);
      expect([name, bytes, status, arrivals]).toEqual([name, bytes, 502, 1]);
    }
});

test("a task that closes idle connections fails no request", async () => {
  for (const version of VERSIONS) {
    arrived = [];
    const outcome = await statuses(["/idle", "/idle", "/idle"], version, "-d", "a=1");
    expect([outcome, arrived.length]).toEqual(["200 200 200", 3]);
  }
});

test.for(VERSIONS.flatMap((version) => ["/waits", "/streams"].map((path) => [version, path])))(
  "a task learns that its client has left (%s, %s)",
  async ([version = "", path]) => {
    const words = ["-sk", version, "--connect-to", `::${HOST}:`, `${SHOP}/`, SHOP + path];
    const client = spawn("curl", words);
    await expect.poll(() => arrived).toHaveLength(1);
    client.kill();
    await expect.poll(() => arrived[0]?.socket.destroyed).toBe(true);
  },
);

test("a client also leaves by cancelling a stream, or by closing its half", async () => {
  const session = connectHttp2(`https://${HOST}:${HTTPS}`, TLS);
  onTestFinished(() => session.destroy());
  const stream = session.request({ ":authority": "shop.test", ":path": "/waits" });
  const socket = connectTls(TLS).on("error", () => {});
  socket.resume().write("GET /waits HTTP/1.1\r\nHost: shop.test\r\n\r\n");
  await expect.poll(() => arrived).toHaveLength(2);
  stream.close(constants.NGHTTP2_CANCEL);
  socket.end();
  await expect.poll(() => arrived.map((each) => each.socket.destroyed)).toEqual([true, true]);
});

test("a health check that closes its half gets its answer", async () => {
  const check = connect(HTTP, HOST).end("GET /.well-known/orch/health HTTP/1.0\r\n\r\n");
  expect(await text(check)).toContain("This node serves.");
});

test.for(VERSIONS)("1,000 headers with 30 kB pass in both directions (%s)", async (version) => {
  const headers = MANY.flatMap(([name, value]) => ["-H", `${name}: ${value}`]);
  const output = await curlVia(HOST, version, "-i", ...headers, `${SHOP}/many`);
  expect(output.match(/^h\d+: v+/gm)).toHaveLength(MANY.length);
  expect(arrived[0]?.headers).toMatchObject(Object.fromEntries(MANY));
});

test("no other user can reach an inner socket, where the client's address is believed", async () => {
  need("root");
  const { pid } = await new Admin(folder).info();
  const sockets = execFileSync("ss", ["-Hlxp"], { encoding: "utf8" })
    .split("\n")
    .filter((line) => line.includes(`pid=${pid},`))
    .map((line) => line.split(/\s+/)[4]?.replace(/\.\d+\.tmp$/, "") ?? "");
  expect(sockets.filter((name) => name.startsWith("@"))).toEqual([]);
  const inner = sockets.filter((name) => name !== "admin.sock");
  expect(inner).not.toEqual([]);
  // HAProxy itself runs as the second user.
  const codes = (name: string) =>
    [0, 65_534].map((uid) => {
      const words = ["-s", "--unix-socket", join(folder, name), "http://shop.test/"];
      return spawnSync("curl", ["-o", "/dev/null", "-H", "Host: other.test", ...words], { uid })
        .status;
    });
  for (const name of inner) expect(codes(name)).toEqual([0, 7]);
});

test("a connection from before a reload is served, and gets a 502 too", async () => {
  const [first, second] = [await keptConnection(), await keptConnection()];
  await supply(proxy, { loadBalancers: [NOBODY] });
  expect([await first("/pay"), await second("/closes"), arrived.length]).toEqual([200, 502, 2]);
});

test("a request that has reached the inner hop just before a reload is served", async () => {
  const socket = connect(join(folder, INNER_FOLDER, "hop.sock"));
  onTestFinished(() => void socket.destroy());
  const headers = { host: "shop.test", expect: "100-continue", "content-length": 1 };
  const slow = request({ createConnection: () => socket, method: "POST", headers });
  await once(slow, "continue");
  await proxy.reload();
  const [late] = await once(slow.end("a"), "response");
  expect([late.statusCode, await text(late)]).toEqual([200, "fine"]);
});

test("no request fails when the configuration of the last release is replaced, or comes back", async () => {
  const file = join(await releaseFolder("7169a39"), "node/features/ingress/proxy.ts");
  const released: { Proxy: typeof Proxy } = await import(file);
  const change = async (next: Proxy): Promise<void> => {
    const post = await keptConnection();
    // This request begins before the change, and reaches its task after it.
    const headers = { host: "shop.test", expect: "100-continue", "content-length": 1 };
    const slow = request({ createConnection: () => connectTls(TLS), method: "POST", headers });
    await once(slow, "continue");
    const changed = new AbortController();
    const load = VERSIONS.map(async (version) => {
      const seen = new Set<string>();
      do seen.add(await statuses(["/", "/", "/"], version, "-d", "a=1"));
      while (!changed.signal.aborted);
      return [...seen];
    });
    await proxy.close(false);
    proxy = next;
    await supply(proxy).finally(() => changed.abort());
    expect(await post("/")).toBe(200);
    const [late] = await once(slow.end("a"), "response");
    expect([late.statusCode, await text(late)]).toEqual([200, "fine"]);
    expect(await Promise.all(load)).toEqual([["200 200 200"], ["200 200 200"]]);
  };
  await change(new released.Proxy(parts));
  await change(new Proxy(parts));
  expect(await statuses(["/closes"], "--http2")).toBe("502");
});

test("a request arrives once, and gets a 504, if its task stays silent", async () => {
  // The same configuration, with a timeout that a test can wait for.
  const config = readFileSync(join(folder, "haproxy.cfg"), "utf8");
  writeFileSync(join(folder, "short.cfg"), config.replace("server 1h", "server 1s"));
  writeFileSync(join(folder, certificateFile("shop.test")), pemOf(pair));
  await proxy.close(false);
  const words = [
    "-D",
    "-f",
    "short.cfg",
    "-f",
    "pools.cfg",
    "-p",
    "pid",
    "-x",
    "admin.sock",
    "-C",
    folder,
  ];
  execFileSync("haproxy", words, { env: { PATH: PROGRAM_PATH } });
  await retireOthers(folder);
  const posts = VERSIONS.map((version) => statuses(["/", "/waits"], version, "-d", "a=1"));
  expect([await Promise.all(posts), arrived.length]).toEqual([["200 504", "200 504"], 2]);
  await endHaproxy(folder, "kill");
  proxy = new Proxy(parts);
});
