import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { connect as connectHttp2 } from "node:http2";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { connect as connectTls } from "node:tls";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import type { LoggedRequest, RouteCounts } from "../../../contract/requests.ts";
import { readFileText } from "../../../io/files.ts";
import { mapParallel } from "../../../io/parallel.ts";
import { sum } from "../../../lib/collections.ts";
import { Directory } from "../../../state/overlay/directory.ts";
import { ownHost } from "../../../test/fixtures/loopback.ts";
import { allRows, service, task } from "../../../test/fixtures/named-rows.ts";
import {
  ALL_REQUESTS,
  curlVia,
  HTTP,
  HTTPS,
  selfSigned,
  supplyOf,
} from "../../../test/fixtures/proxy.ts";
import { need } from "../../../test/needs/need.ts";
import { PROGRAM_PATH } from "../overlay/command.ts";
import type { KeyPair } from "./certificates/kinds.ts";
import { Admin, certificateFile, pemOf } from "./haproxy/admin.ts";
import { LINES_PER_SECOND, RING_BYTES } from "./haproxy/logging.ts";
import { endHaproxy, proxyFolder } from "./haproxy/process.ts";
import { Proxy } from "./proxy.ts";
import { AccessLog } from "./traffic/access-log.ts";

/* What a real HAProxy counts and logs. See decision 0109. */

const [HOST, SERVICE, TASK, EMPTY] = [ownHost(), ownHost(), ownHost(), ownHost()];
const PORT = 18_000;
const SHOP = `https://shop.test:${HTTPS}`;
const TLS = { host: HOST, port: HTTPS, servername: "shop.test", rejectUnauthorized: false };
const PATIENT = { timeout: 20_000 };
const SLOW_MS = 300;
const dataDir = mkdtempSync(join(tmpdir(), "orch-traffic-"));
const folder = proxyFolder(dataDir);
const directory = new Directory();
const overlay = { directory, silent: new Set<never>() };
const web = task("shop.web", TASK);
let proxy: Proxy;
let accessLog: AccessLog;
let pair: KeyPair;

/** The last segment of the path names the status or the act. The body has the request's id. */
function answer({ url = "", socket, headers }: IncomingMessage, response: ServerResponse): void {
  const act = url.split("?")[0]?.split("/").at(-1);
  const end = (): unknown => response.end(headers["x-request-id"]);
  response.statusCode = Number(act) || 200;
  if (act === "dies") socket.destroy();
  else if (act === "slow") setTimeout(end, SLOW_MS);
  else if (act !== "waits") end();
}

const server = createServer(answer);

async function supply(settings: object = {}): Promise<void> {
  await proxy.followRows();
  expect((await proxy.supply(supplyOf({ "shop.test": pair }, settings))).problem).toBeNull();
}

function visit(...paths: readonly string[]): Promise<string> {
  return curlVia(HOST, ...paths.flatMap((path) => ["-o", "/dev/null", SHOP + path]));
}

async function countsOf(route: string): Promise<RouteCounts | undefined> {
  return (await proxy.freshCounts()).find((each) => each.route === route);
}

/** Waits until the counts show `times` visits of `/` and of `/500`. */
async function countsAgain(times: number): Promise<void> {
  const expected = { requests: 2 * times, errors: times };
  await expect.poll(() => countsOf("shop.test")).toMatchObject(expected);
}

/** A process that nobody has reaped has no command line. */
function isAlive(pid: number): boolean {
  return Boolean(readFileText(`/proc/${pid}/cmdline`));
}

async function startNode(): Promise<void> {
  accessLog = new AccessLog(join(dataDir, "access-log"));
  proxy = new Proxy({ folder, publish: HOST, overlay, accessLog, log() {} });
  await supply();
}

async function stopNode(): Promise<void> {
  await proxy.close(false);
  await accessLog.close();
}

async function logged(): Promise<{ requests: Omit<LoggedRequest, "node">[]; dropped: number }> {
  await proxy.freshCounts();
  const pieces = await Array.fromAsync(accessLog.read(ALL_REQUESTS));
  return {
    requests: pieces.flatMap((piece) => (piece.kind === "requests" ? piece.requests : [])),
    dropped: sum(pieces.map((piece) => (piece.kind === "dropped" ? piece.count : 0))),
  };
}

async function accountedFor(): Promise<number> {
  const { requests, dropped } = await logged();
  return requests.length + dropped;
}

async function untilLogged(count: number): Promise<Omit<LoggedRequest, "node">[]> {
  await expect.poll(async () => (await logged()).requests, PATIENT).toHaveLength(count);
  return (await logged()).requests;
}

/** Replaces HAProxy with one whose configuration differs in one text. */
async function restartWith(before: string | RegExp, after: string): Promise<void> {
  await stopNode();
  const config = readFileText(join(folder, "haproxy.cfg")) ?? "";
  writeFileSync(join(folder, "other.cfg"), config.replaceAll(before, after));
  writeFileSync(join(folder, certificateFile("shop.test")), pemOf(pair));
  const words = [
    "-D",
    "-f",
    "other.cfg",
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
  await startNode();
}

/** Sends these bytes on a connection of their own, and returns the status. */
async function sendRaw(head: string): Promise<number> {
  const socket = connectTls(TLS);
  socket.write(Buffer.from(`${head}\r\nConnection: close\r\n\r\n`, "latin1"));
  return Number((await text(socket)).split(" ")[1]);
}

/** Sends requests as fast as one connection allows. */
async function flood(path: string, count: number): Promise<void> {
  const session = connectHttp2(`https://${HOST}:${HTTPS}`, TLS);
  await mapParallel(Array.from({ length: count }), 50, () =>
    once(session.request({ ":path": path, ":authority": "shop.test" }).resume(), "close"),
  );
  session.close();
}

beforeAll(async () => {
  need("haproxy", "curl", "openssl");
  pair = selfSigned("shop.test");
  await once(server.listen(PORT, TASK), "listening");
  const route = (path: string) => ({ domain: "shop.test", path, port: PORT });
  const rows = [
    service("shop.web", SERVICE, { routes: [route("/"), route("/a=b")] }),
    service("shop.empty", EMPTY, { routes: [route("/empty")] }),
    web,
  ];
  directory.apply(allRows(rows), true);
});

beforeEach(async () => {
  await startNode();
  return async () => {
    await stopNode();
    rmSync(join(dataDir, "access-log"), { recursive: true, force: true });
    await endHaproxy(folder, "kill");
  };
});

afterAll(() => {
  server.close().closeAllConnections();
  rmSync(dataDir, { recursive: true, force: true });
});

test("each answer counts once for its route, also if HAProxy gives it itself", async () => {
  const paths = ["/", "/404", "/500", "/501", "/dies", "/a=b/200", "/empty/x"];
  expect(await visit(...paths)).toBe(" 200 404 500 501 502 200 503");
  await visit("/.well-known/orch/health");
  await expect.poll(() => countsOf("shop.test")).toMatchObject({ requests: 5, errors: 2 });
  expect(await countsOf("shop.test/a=b")).toMatchObject({ requests: 1, errors: 0 });
  expect(await countsOf("shop.test/empty")).toMatchObject({ requests: 1, errors: 1 });
  const { errors = [] } = await proxy.status();
  expect(errors.map(({ route }) => route).toSorted()).toEqual(["shop.test", "shop.test/empty"]);
});

test("a slow answer is in a bucket above its delay", async () => {
  await visit("/slow");
  await expect.poll(() => countsOf("shop.test")).toMatchObject({ requests: 1 });
  // The seventh bucket begins at 250 ms.
  expect(sum((await countsOf("shop.test"))?.buckets.slice(6) ?? [])).toBe(1);
});

test("counts and log go on after a reload, a restart of the node, and a crash of HAProxy", async () => {
  await visit("/", "/500");
  await untilLogged(2);
  const old = await new Admin(folder).info();
  await proxy.reload();
  await expect.poll(() => isAlive(old.pid), PATIENT).toBe(false);
  await visit("/", "/500");
  await countsAgain(2);
  await untilLogged(4);
  await stopNode();
  await visit("/", "/500");
  await startNode();
  await countsAgain(3);
  await untilLogged(6);
  process.kill((await new Admin(folder).info()).pid, "SIGKILL");
  await expect.poll(() => visit("/.well-known/orch/health"), PATIENT).toBe(" 200");
  await visit("/", "/500");
  await countsAgain(4);
  await untilLogged(8);
});

test("a line has the client, the path without its query, the task and the task's id", async () => {
  const [id] = (await curlVia(HOST, `${SHOP}/slow?token=secret`, "-d", "a=1")).split(" ");
  const [line] = await untilLogged(1);
  expect(id).toMatch(/^[\da-f-]{36}$/);
  expect(line).toMatchObject({ method: "POST", domain: "shop.test", path: "/slow", status: 200 });
  expect(line).toMatchObject({ id, task: web.task, slot: `shop.web.${web.slot}`, failure: null });
  expect(line?.client).toMatch(/^127\./);
  expect(line?.durationMs).toBeGreaterThanOrEqual(SLOW_MS - 50);
});

test("a visitor with a 502 gets the id, and the line says what the task did", async () => {
  const id = /^x-request-id: (\S+)/m.exec(await curlVia(HOST, "-i", `${SHOP}/dies`))?.[1];
  const expected = { status: 502, id, task: web.task, failure: "task-closed" };
  expect(await untilLogged(1)).toMatchObject([expected]);
});

test("the proxy's own answers are logged, and health checks and handshakes are not", async () => {
  await visit("/.well-known/orch/health", "/empty");
  await curlVia(HOST, `https://other.test:${HTTPS}/`);
  await curlVia(HOST, `http://shop.test:${HTTP}/a`);
  await curlVia(HOST, `${SHOP}/b`, "-H", "Host: other.test");
  expect((await untilLogged(3)).toSorted((a, b) => a.status - b.status)).toMatchObject([
    { status: 308, scheme: "http", path: "/a", task: null, id: null },
    { status: 404, scheme: "https", domain: "other.test", task: null },
    { status: 503, path: "/empty", task: null },
  ]);
});

test("a client that gives up is no server error, and its line names the task", async () => {
  const socket = connectTls(TLS);
  socket.write("GET /waits HTTP/1.1\r\nHost: shop.test\r\n\r\n");
  await once(server, "request");
  socket.destroy();
  const expected = { status: 499, task: web.task, failure: "client-left" };
  expect(await untilLogged(1)).toMatchObject([expected]);
  expect((await countsOf("shop.test"))?.errors ?? 0).toBe(0);
});

test("what a client sends stays text in its own field of its own line", async () => {
  const heads = [
    `GET /<b>"a"\\/'%0d%0a%[src] HTTP/1.1\r\nHost: shop.test\r\nX-Request-Id: a\t=500 <i>`,
    "GET /host HTTP/1.1\r\nHost: a\t=500\t\u001B[2J \u009B\u00FF\u007F",
    "GET /own HTTP/1.1\r\nHost: shop.test\r\nX-Request-Id: from-balancer.1",
    `GET /${"\\".repeat(5_000)} HTTP/1.1\r\nHost: ${"\u00FF".repeat(5_000)}`,
    "GET /\u001B[2J\n1700000000000\t1\t=500 HTTP/1.1\r\nHost: shop.test",
  ];
  const statuses: number[] = [];
  for (const head of heads) {
    statuses.push(await sendRaw(head));
    await untilLogged(statuses.length);
  }
  const lines = await untilLogged(heads.length);
  expect(lines.map(({ status }) => status)).toEqual(statuses);
  // HAProxy 3.0 refuses such hosts before it has a path.
  const orRefused = (at: number, line: object): object =>
    statuses[at] === 400 && lines[at]?.path === "" ? { domain: "" } : line;
  expect(lines).toMatchObject([
    { path: `/<b>"a"\\/'%0d%0a%[src]`, id: expect.stringMatching(/^[\da-f-]{36}$/) },
    orRefused(1, { path: "/host", domain: "a%09=500%09%1B[2j%20%9B%FF%7F" }),
    { id: "from-balancer.1" },
    orRefused(3, { path: `/${"\\".repeat(999)}`, domain: "%FF".repeat(255) }),
    { status: 400, path: "" },
  ]);
  expect(JSON.stringify(lines)).toMatch(/^[!-~]+$/);
});

test("without the log, requests are still counted and get an id", async () => {
  await supply({ hasAccessLog: false });
  expect(await curlVia(HOST, `${SHOP}/500`)).toMatch(/^[\da-f-]{36} 500$/);
  await supply();
  await visit("/");
  await countsAgain(1);
  expect(await untilLogged(1)).toMatchObject([{ status: 200 }]);
});

test("in a flood, each request is logged or counted as left out, and errors are kept", async () => {
  // A machine that is too busy for 1,000 requests in a second must reach the limit too.
  await restartWith(`ge ${LINES_PER_SECOND} `, "ge 5 ");
  await Promise.all([flood("/", 500), flood("/../x", 500), flood("/500", 100)]);
  await expect.poll(accountedFor, PATIENT).toBe(1_100);
  const { requests, dropped } = await logged();
  expect([requests.filter(({ status }) => status === 500).length, dropped > 0]).toEqual([
    100,
    true,
  ]);
  expect(await countsOf("shop.test")).toMatchObject({ requests: 600, errors: 100 });
});

test("HAProxy serves while no node reads, and later says how many lines it has dropped", async () => {
  await restartWith(`size ${RING_BYTES}`, "size 65536");
  await visit("/");
  await untilLogged(1);
  await stopNode();
  await flood("/empty", 1_000);
  let sent = 1_001;
  await startNode();
  // The ring reports its losses before the next line that it has room for.
  const hasReported = async (): Promise<boolean> => {
    sent += 1;
    await visit("/");
    return (await logged()).dropped > 0;
  };
  await expect.poll(hasReported, PATIENT).toBe(true);
  await expect.poll(accountedFor, PATIENT).toBeGreaterThanOrEqual(sent);
  // The full ring may also have dropped the line with which the node has nudged it.
  expect(await accountedFor()).toBeLessThanOrEqual(sent + 1);
  expect(await countsOf("shop.test/empty")).toMatchObject({ requests: 1_000 });
});

test("lines that are left out while no node runs are reported once", async () => {
  await restartWith(`ge ${LINES_PER_SECOND} `, "ge 5 ");
  for (const total of [200, 400]) {
    await stopNode();
    await flood("/", 200);
    await startNode();
    await expect.poll(accountedFor, PATIENT).toBe(total);
  }
});

test("requests that are open during a reload are reported as left out", async () => {
  await visit("/");
  await untilLogged(1);
  const answered = visit("/waits");
  const response = await new Promise<ServerResponse>((resolve) => {
    server.once("request", (_request, open) => resolve(open));
  });
  const old = await new Admin(folder).info();
  await proxy.reload();
  response.end();
  expect(await answered).toBe(" 200");
  await expect.poll(() => isAlive(old.pid), PATIENT).toBe(false);
  await visit("/404");
  await expect.poll(async () => (await logged()).requests.at(-1)?.status, PATIENT).toBe(404);
  expect(await accountedFor()).toBe(3);
});

test("a route that takes the reserve is refused, and the others are served", async () => {
  // The same rules, with limits that three requests reach.
  await restartWith(/(?<=sc0_trackers gt )\d+/g, "3");
  const open: ServerResponse[] = [];
  const hold = (_request: unknown, response: ServerResponse): unknown => open.push(response);
  server.on("request", hold);
  const waiting = [1, 2, 3].map(() => visit("/waits"));
  await expect.poll(() => open).toHaveLength(3);
  server.off("request", hold);
  expect(await visit("/", "/a=b/")).toBe(" 503 200");
  for (const response of open) response.end();
  expect([...(await Promise.all(waiting)), await visit("/")].join("")).toBe(" 200".repeat(4));
});
