import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import {
  type ClientHttp2Session,
  connect,
  constants,
  createSecureServer,
  createServer as createHttp2Server,
  type Http2ServerRequest,
  type Http2ServerResponse,
} from "node:http2";
import { createServer as createHttpsServer } from "node:https";
import { createServer as createTcpServer, type Server, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { TLSSocket } from "node:tls";
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { type Protocol, PROTOCOLS, type Route } from "../../../state/ingress/routes.ts";
import { Directory } from "../../../state/overlay/directory.ts";
import type { EndpointRow, ServiceRow } from "../../../state/overlay/rows.ts";
import { answerCall, type Call, startCall } from "../../../test/fixtures/grpc.ts";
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
import { need } from "../../../test/needs/need.ts";
import { endHaproxy, proxyFolder } from "./haproxy/process.ts";
import { Proxy } from "./proxy.ts";

/* Which task gets a request, and in which protocol. See decision 0115. */

const [HOST, SECOND_HOST, SERVICE, NOBODY] = [ownHost(), ownHost(), ownHost(), ownHost()];
const [A, B, C, SILENT] = [ownHost(), ownHost(), ownHost(), ownHost()];
const PORTS = { http: 18_000, https: 18_001, grpc: 18_002, grpcs: 18_003 };
const SHOP = `https://shop.test:${HTTPS}`;
const dataDir = mkdtempSync(join(tmpdir(), "orch-tasks-"));
const directory = new Directory();
const overlay = { directory, silent: new Set<never>() };
const folders = [HOST, SECOND_HOST].map((host) => proxyFolder(join(dataDir, host)));
const proxies: Proxy[] = [];
const servers: Server[] = [];
/** The open connections of all tasks. */
const sockets = new Set<Socket>();
let calls: Http2ServerRequest[] = [];

function listen(host: string, protocol: Protocol, tls: object): Promise<unknown> {
  const page = (
    request: IncomingMessage | Http2ServerRequest,
    response: ServerResponse | Http2ServerResponse,
  ): void => {
    const name = request.socket instanceof TLSSocket ? ` for ${request.socket.servername}` : "";
    response.setHeader("set-cookie", "own=1");
    const body = /^\/(\d+\/)?how$/.test(request.url ?? "") ? protocol + name : host;
    request.resume().on("end", () => response.end(body));
  };
  const either = (request: Http2ServerRequest, response: Http2ServerResponse): void => {
    if (!request.url.startsWith("/Notes/")) return page(request, response);
    calls.push(request);
    answerCall(request, response);
  };
  const server: Server = {
    http: () => createServer(page),
    https: () => createHttpsServer(tls, page),
    grpc: () => createHttp2Server(either),
    grpcs: () => createSecureServer(tls, either),
  }[protocol]();
  server.on("connection", (socket) =>
    sockets.add(socket.on("close", () => sockets.delete(socket))),
  );
  servers.push(server);
  return once(server.listen(PORTS[protocol], host), "listening");
}

function routeOf(protocol: Protocol, more: Partial<Route> = {}): Route {
  const route = { domain: "shop.test", path: "/", port: PORTS[protocol], ...more };
  return protocol === "http" ? route : { ...route, protocol };
}

function web(routes: readonly Route[], ...tasks: string[]): (ServiceRow | EndpointRow)[] {
  return [service("shop.web", SERVICE, { routes }), ...tasks.map((each) => task("shop.web", each))];
}

async function setRows(rows: readonly (ServiceRow | EndpointRow)[]): Promise<void> {
  directory.apply(allRows(rows), true);
  for (const proxy of proxies) await proxy.followRows();
}

beforeAll(async () => {
  need("haproxy", "curl", "openssl");
  const [pair, own] = [selfSigned("shop.test"), selfSigned("localhost")];
  for (const host of [SERVICE, A, B, C])
    for (const protocol of PROTOCOLS) await listen(host, protocol, { ...own, cert: own.chain });
  for (const [at, publish] of [HOST, SECOND_HOST].entries()) {
    const folder = folders[at] ?? "";
    const proxy = new Proxy({ folder, publish, overlay, accessLog: NO_LOG, log() {} });
    proxies.push(proxy);
    const { problem } = await proxy.supply(supplyOf({ "shop.test": pair }));
    if (problem !== null) throw new Error(problem.message);
  }
});

beforeEach(() => void (calls = []));

afterAll(async () => {
  for (const proxy of proxies) await proxy.close(false);
  for (const folder of folders) await endHaproxy(folder, "kill");
  for (const server of servers) server.close();
  for (const socket of sockets) socket.destroy();
  rmSync(dataDir, { recursive: true });
});

const WAYS = { "a task": [A], "a second attempt": [NOBODY, A] };

test.for(Object.entries(WAYS))("%s gets a request in the route's protocol", async ([, tasks]) => {
  for (const protocol of PROTOCOLS) {
    await setRows(web([routeOf(protocol)], ...tasks));
    const answer = protocol.endsWith("s") ? `${protocol} for shop.test` : protocol;
    for (const version of ["--http1.1", "--http2"])
      expect(await curlVia(HOST, version, "-d", "a=1", `${SHOP}/how`)).toBe(`${answer} 200`);
  }
});

test.for(PROTOCOLS)("in an update to %s, each old task keeps its protocol", async (wanted) => {
  for (const own of PROTOCOLS.filter((each) => each !== wanted)) {
    const old = task("shop.web", B, {
      routePorts: [{ wanted: PORTS[wanted], own: PORTS[own] }],
      routeProtocols: [{ route: "shop.test/", own: own === "http" ? null : own }],
    });
    await setRows([...web([routeOf(wanted)], A), old]);
    const output = await curlVia(HOST, "-w", " %{http_code}\n", `${SHOP}/[1-30]/how`);
    const answers = output.replaceAll(" for shop.test", "").trim().split("\n");
    expect(new Set(answers)).toEqual(new Set([`${own} 200`, `${wanted} 200`]));
  }
});

function oldTask(address: string, own: Protocol, more: Partial<EndpointRow> = {}): EndpointRow {
  const routeProtocols = [{ route: "shop.test/", own: own === "http" ? null : own }];
  return task("shop.web", address, { routeProtocols, ...more });
}

/** The different answers to 12 POSTs at once. */
async function posted(): Promise<readonly string[]> {
  const words = ["-d", "a=1", "-Z", "--no-progress-meter", "-w", "", `${SHOP}/[1-12]/how`];
  const answers = (await curlVia(HOST, ...words)).replaceAll(" for shop.test", "");
  return [...new Set(answers.split(/(?=http|grpc)/))];
}

test("in an update to grpc, a request leaves an old task whose handshake hangs", async () => {
  const silent = createTcpServer((socket) => socket.on("error", () => {}).resume());
  servers.push(silent);
  await once(silent.listen(PORTS.https, SILENT), "listening");
  const route = routeOf("grpc", { port: PORTS.https });
  await setRows([...web([route]), oldTask(SILENT, "https"), oldTask(B, "https")]);
  expect(await posted()).toEqual(["https"]);
});

describe.for(PROTOCOLS)("a second attempt in an update to %s", (wanted) => {
  const others = PROTOCOLS.filter((each) => each !== wanted);

  test.for(others)("reaches an old task with %s, if another task refuses", async (own) => {
    const route = routeOf(wanted, { port: PORTS[own] });
    for (const refusing of [task("shop.web", NOBODY), oldTask(NOBODY, own)]) {
      await setRows([...web([route]), refusing, oldTask(B, own)]);
      expect(await posted()).toEqual([own]);
    }
  });

  test.for(others)("reaches a new task, if one with %s refuses or drains", async (own) => {
    const routePorts = [{ wanted: PORTS[wanted], own: PORTS[own] }];
    const row = service("shop.web", NOBODY, { routes: [routeOf(wanted)] });
    const draining = oldTask(B, own, { routePorts, state: "draining" });
    for (const rest of [[oldTask(NOBODY, own)], [task("shop.web", NOBODY), draining]]) {
      await setRows([row, task("shop.web", A), ...rest]);
      expect(await posted()).toEqual([wanted]);
    }
  });
});

const BOTH = { ":method": "POST", ":authority": "shop.test", ":path": "/Notes/Both" };

function open(): ClientHttp2Session {
  const tls = { servername: "shop.test", rejectUnauthorized: false };
  const session = connect(`https://${HOST}:${HTTPS}`, tls);
  onTestFinished(() => session.destroy());
  return session;
}

function start(method: string): Call {
  return startCall(dataDir, method, "-authority", "shop.test", `${HOST}:${HTTPS}`);
}

function call(method: string, ...notes: string[]): Promise<string> {
  const started = start(method);
  for (const note of notes) started.send(note);
  return started.end();
}

describe.for([
  ["grpc", "a task"],
  ["grpcs", "a task"],
  ["grpc", "a second attempt"],
] as const)("%s to %s", ([protocol, way]) => {
  beforeEach(() => setRows(web([routeOf(protocol)], ...WAYS[way])));

  test("all kinds of calls get their messages and trailers", async () => {
    expect(await call("One", "a")).toBe("a | notes: 1 | OK");
    expect(await call("Down", "abc")).toBe("a b c | notes: 1 | OK");
    expect(await call("Up", "a", "b")).toBe("a+b | notes: 2 | OK");
    expect(await call("Both")).toBe(" | notes: 0 | OK");
    expect(await call("One", "sized")).toBe("sized | notes: 1 | OK");
    const scheme = protocol === "grpc" ? "http" : "https";
    const headers = { te: "trailers", ":scheme": scheme, ":authority": "shop.test" };
    expect(calls[0]?.headers).toMatchObject(headers);
  });

  test("an error keeps its code, with or without a message before it", async () => {
    expect(await call("Both", "fail")).toBe(
      "fail | notes: 1 | ERROR: Code: NotFound Message: sorry",
    );
    expect(await call("One", "refuse")).toContain("PermissionDenied");
  });

  test("an early error is one frame, also while the client's stream is open", async () => {
    const session = open();
    const refused = async (): Promise<string> => {
      const stream = session.request(BOTH);
      stream.write("\0\0\0\0\x08\n\x06refuse");
      const [headers, flags] = await once(stream, "response");
      stream.destroy();
      const isLast = (flags & constants.NGHTTP2_FLAG_END_STREAM) !== 0;
      return `${headers["content-type"]} ${headers["grpc-status"]} ${isLast}`;
    };
    const answers = await Promise.all(Array.from({ length: 30 }, refused));
    expect(new Set(answers)).toEqual(new Set(["application/grpc 7 true"]));
  });

  test("both sides take turns, also across a reload, and the task may end first", async () => {
    const talk = start("Both");
    for (const note of ["a", "b", "stop"]) {
      talk.send(note);
      await expect.poll(() => talk.notes).toContain(note);
      if (note === "a") await proxies[0]?.reload();
    }
    await expect.poll(() => calls[0]?.stream.closed).toBe(true);
    expect(await talk.end()).toBe("a b stop | notes: 3 | OK");
  });

  test("a call arrives once, and fails, if its task dies", async () => {
    expect([await call("One", "die"), calls.length]).toEqual([expect.stringContaining("502"), 1]);
  });

  // A task that is to stop waits for every connection of a proxy. See decision 0091.
  test("a connection to a task ends with its call, while the client's stays", async () => {
    const session = open();
    const [ended, unanswered, held] = [1, 2, 3].map(() => session.request(BOTH).resume());
    held?.end("\0\0\0\0\x06\n\x04hold");
    await once(held ?? session, "data");
    await expect.poll(() => [calls.length, sockets.size]).toEqual([3, 3]);
    ended?.end();
    await expect.poll(() => sockets.size).toBe(2);
    for (const stream of [unanswered, held]) stream?.close(constants.NGHTTP2_CANCEL);
    await expect.poll(() => sockets.size).toBe(0);
    expect(session.closed).toBe(false);
  });

  test("a task learns that its client has left", async () => {
    const talk = start("Both");
    talk.send("a");
    await expect.poll(() => talk.notes).toEqual(["a"]);
    talk.kill();
    await expect.poll(() => calls[0]?.stream.destroyed).toBe(true);
  });
});

/** Returns the tasks that have answered 30 requests, and the cookies that the proxy has set. */
async function visit(cookie: string, path = "", host = HOST): Promise<Record<string, string[]>> {
  const words = ["-i", "-w", "\n", "-H", `Cookie: ${cookie}`, `${SHOP}${path}/[1-30]`];
  const output = await curlVia(host, ...words);
  const all = (form: RegExp): string[] => [...new Set(output.match(form))].toSorted();
  expect(output.match(/^set-cookie: own=1/gm)).toHaveLength(30);
  return { tasks: all(/^127\..*/gm), cookies: all(/(?<=^set-cookie: )orch-task.*/gm) };
}

/** Returns the cookie of the first visitor of `path`, and the task that has answered. */
async function arrive(path = "/"): Promise<readonly [string, string]> {
  const words = ["-i", "-w", "", SHOP + path];
  const output = await curlVia(HOST, ...words);
  return [/orch-task=\w+/.exec(output)?.[0] ?? "", output.split("\n").at(-1) ?? ""];
}

describe("sticky", () => {
  const STICKY = routeOf("http", { isSticky: true });
  const API = [
    service("shop.api", NOBODY, { routes: [{ ...STICKY, path: "/api/v1" }] }),
    task("shop.api", C),
    task("shop.api", SERVICE),
  ];

  beforeEach(() => setRows([...web([STICKY], A, B), ...API]));

  test("a visitor keeps a task on each proxy, across scaling and reloads", async () => {
    const [cookie, own] = await arrive();
    const kept = { tasks: [own], cookies: [] };
    expect(await visit(`a=1; ${cookie}; b=2`)).toEqual(kept);
    expect(await visit(cookie, "", SECOND_HOST)).toEqual(kept);
    await setRows(web([STICKY], SERVICE, A, B, C));
    await proxies[0]?.reload();
    expect(await visit(cookie)).toEqual(kept);
    await setRows(web([STICKY], ...[A, B].filter((each) => each !== own)));
    const { tasks, cookies } = await visit(cookie);
    expect([tasks?.includes(own), cookies?.length]).toEqual([false, 1]);
  });

  test("a cookie wins over the share of a canary, on both sides", async () => {
    await setRows(web([STICKY], A));
    const [old] = await arrive();
    const canary = (percent: number): EndpointRow =>
      task("shop.web", B, { state: "unknown", canary: { id: "c", percent } });
    await setRows([...web([STICKY], A), canary(100)]);
    const [young] = await arrive();
    expect(await visit(old)).toEqual({ tasks: [A], cookies: [] });
    await setRows([...web([STICKY], A), canary(1)]);
    expect(await visit(young)).toEqual({ tasks: [B], cookies: [] });
    // The canary is promoted, or rolled back.
    await setRows(web([STICKY], A, B));
    expect(await visit(young)).toEqual({ tasks: [B], cookies: [] });
    await setRows(web([STICKY], A));
    expect(await visit(young)).toEqual({ tasks: [A], cookies: [expect.stringContaining(old)] });
  });

  test("any other cookie reaches the route's own tasks, and is replaced", async () => {
    const [foreign] = await arrive("/api/v1");
    const values = ["", "0", `${C}:18000`, `${NOBODY}:18000/0`, '"%[src] x', "x".repeat(10_000)];
    const cookie = expect.stringMatching(
      /^orch-task=[\da-f]{16}; Path=\/; HttpOnly; SameSite=Lax; Secure$/,
    );
    const others = ["", foreign, `${foreign}@${NOBODY}:18000`];
    for (const sent of [...others, ...values.map((value) => `orch-task=${value}`)])
      expect(await visit(sent)).toEqual({ tasks: [A, B].toSorted(), cookies: [cookie, cookie] });
  });

  test("a cookie also counts for the service's sticky route above its own", async () => {
    await setRows(web([STICKY, { ...STICKY, path: "/admin" }], A));
    expect(await curlVia(HOST, "-i", `${SHOP}/admin`)).toMatch(/orch-task=\w+; Path=\/;/);
  });

  test("over plain HTTP, the cookie is not Secure", async () => {
    await setRows(web([{ ...STICKY, hasPlainHttp: true }], A));
    expect(await curlVia(HOST, "-i", `http://shop.test:${HTTP}/`)).toMatch(/SameSite=Lax\r\n/);
  });

  test("no cookie names a task that has refused, or one of a route that is not sticky", async () => {
    await setRows(web([STICKY], A));
    const [own] = await arrive();
    await setRows(web([STICKY], NOBODY, A));
    expect(await visit("")).toEqual({ tasks: [A], cookies: [expect.stringContaining(own)] });
    await setRows(web([STICKY, routeOf("http", { path: "/free", hasPlainHttp: true })], A, B));
    const [cookie] = await arrive();
    expect(await visit(cookie, "/free")).toEqual({ tasks: [A, B].toSorted(), cookies: [] });
  });

  test("Chromium keeps one task for each of two routes of a domain", async () => {
    const browser = await launchBrowser(`MAP shop.test ${HOST}`);
    onTestFinished(() => browser.close());
    const page = await browser.newPage({ ignoreHTTPSErrors: true });
    // Chromium cancels its requests whenever another test adds a network device to this machine.
    const read = async (path: string): Promise<string> => {
      await expect.poll(() => page.goto(SHOP + path).then((got) => got?.ok(), String)).toBe(true);
      return page.innerText("body");
    };
    const seen = new Set<string>();
    for (let i = 0; i < 8; i++) seen.add(`${await read("/api/v1/x")} ${await read("/")}`);
    expect(seen.size).toBe(1);
    expect(await page.evaluate("document.cookie")).toBe("own=1");
    const cookies = (await page.context().cookies()).filter(({ name }) => name === "orch-task");
    expect(cookies.map(({ path }) => path).toSorted()).toEqual(["/", "/api/v1"]);
  });
});
