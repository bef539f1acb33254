import { spawn } from "node:child_process";
import { once } from "node:events";
import { chmodSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { createServer, type Server } from "node:http";
import { createServer as createTcpServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test } from "vitest";
import { WebSocket, WebSocketServer } from "ws";
import { Directory } from "../../../state/overlay/directory.ts";
import type { EndpointRow, ServiceRow } from "../../../state/overlay/rows.ts";
import { ownHost } from "../../../test/fixtures/loopback.ts";
import { allRows, service, task } from "../../../test/fixtures/named-rows.ts";
import { until } from "../../../test/fixtures/node-process.ts";
import {
  curlVia,
  HTTP,
  HTTPS,
  NO_LOG,
  selfSigned,
  supplyOf,
} from "../../../test/fixtures/proxy.ts";
import { need } from "../../../test/needs/need.ts";
import type { KeyPair } from "./certificates/kinds.ts";
import { Admin } from "./haproxy/admin.ts";
import { endHaproxy, proxyFolder } from "./haproxy/process.ts";
import { Proxy } from "./proxy.ts";

const [HOST, NOBODY, API, API_1] = [ownHost(), ownHost(), ownHost(), ownHost()];
const [WEB, WEB_1, WEB_2] = [ownHost(), ownHost(), ownHost()];
const PORT = 18_000;
const dataDir = mkdtempSync(join(tmpdir(), "orch-proxy-"));
const folder = proxyFolder(dataDir);
const directory = new Directory();
const servers: Server[] = [];
const lines: string[] = [];
let proxy: Proxy;
let endStream = () => {};

const SHOP = service("shop.web", WEB, { routes: [{ domain: "shop.test", path: "/", port: PORT }] });
const SHOP_API = service("shop.api", API, {
  routes: [{ domain: "shop.test", path: "/api", port: PORT }],
});
const ROWS = [SHOP, task("shop.web", WEB_1), SHOP_API, task("shop.api", API_1)];

const supply = (...words: Parameters<typeof supplyOf>) => proxy.supply(supplyOf(...words));

function newProxy() {
  const overlay = { directory, silent: new Set<never>() };
  return new Proxy({
    folder,
    publish: HOST,
    overlay,
    accessLog: NO_LOG,
    log: (line) => lines.push(line),
  });
}

function setRows(rows: readonly (ServiceRow | EndpointRow)[]) {
  directory.apply(allRows(rows), true);
  return proxy.followRows();
}

const curl = (url: string, ...words: string[]) => curlVia(HOST, ...words, url);
const shop = (path = "/", ...words: string[]) =>
  curl(`https://shop.test:${HTTPS}${path}`, ...words);
const plain = (domain: string, path: string) =>
  curl(`http://${domain}:${HTTP}${path}`, "-w", " %{http_code} %{redirect_url}");
const served = (domain: string) => curl(`https://${domain}:${HTTPS}/`, "-w", "%{certs}");
const pid = async () => (await new Admin(folder).info()).pid;
const body = (pair: KeyPair) => pair.chain.split("\n")[2];

let first: KeyPair;

beforeAll(async () => {
  need("haproxy", "curl", "openssl");
  first = selfSigned("shop.test");
  for (const [name, host] of Object.entries({ WEB, WEB_1, WEB_2, API_1 })) {
    const server = createServer((request, response) => {
      if (request.url === "/headers") return response.end(JSON.stringify(request.headers));
      if (request.url !== "/stream")
        return void text(request).then((sent) => response.end(name + sent));
      endStream = () => response.end("last");
      return response.write("first");
    });
    new WebSocketServer({ server }).on("connection", (ws) => ws.on("message", (m) => ws.send(m)));
    servers.push(server.listen(PORT, host));
    await once(server, "listening");
  }
  proxy = newProxy();
});

beforeEach(async () => {
  await setRows(ROWS);
  const { problem } = await supply({ "shop.test": first });
  if (problem !== null) throw new Error(problem.message);
});

afterAll(async () => {
  await proxy?.close(false);
  await endHaproxy(folder, "kill");
  for (const server of servers) server.close().closeAllConnections();
  rmSync(dataDir, { recursive: true });
});

test("the longest path wins, by whole segments, over HTTP/1.1 and HTTP/2", async () => {
  for (const version of ["--http1.1", "--http2"]) {
    const paths = ["/", "/api", "/api/", "/api/v1?x=1", "/apix", "/x/api"];
    const answers = await Promise.all(paths.map((path) => shop(path, version)));
    expect(answers.join()).toBe("WEB_1 200,API_1 200,API_1 200,API_1 200,WEB_1 200,WEB_1 200");
  }
  expect(await shop("/", "-w", " %{http_version}")).toBe("WEB_1 2");
  expect(await shop("/", "-H", "Host: SHOP.Test.")).toBe("WEB_1 200");
  for (const host of ["other.test", "shop.test/api", "other.test,shop.test"])
    expect(await shop("/x", "--http1.1", "-H", `Host: ${host}`)).toMatch(/ 40[04]$/);
});

test("a request that a task could read as one for another host or path is refused", async () => {
  for (const path of ["/api/../admin", "/api/%2E%2e/admin", "/api/..", "/api/..%2fadmin"])
    expect(await shop(path, "--path-as-is")).toMatch(/ 400$/);
  expect(await shop("/api/..a/b..?x=/../", "--path-as-is")).toBe("API_1 200");
  const headers = ["Host: shop.test:x@evil.test", "Host: shop.test:1, evil.test"];
  for (const header of [...headers, "Connection: close, X-Forwarded-For"])
    expect(await shop("/", "--http1.1", "-H", header)).toMatch(/ 400$/);
});

test("a client cannot forge its address", async () => {
  const forged = ["X-Forwarded-For", "X_Forwarded_For", "X-Real-IP", "X-Client-IP", "Forwarded"]
    .concat("X-Forwarded-Proto", "X-Forwarded-Host", "X-Forwarded-Port", "X-Forwarded-Prefix")
    .flatMap((name) => ["-H", `${name}: forged`]);
  const answer = await shop("/headers", "--interface", NOBODY, "-w", "", ...forged);
  expect(answer).not.toContain("forged");
  expect(JSON.parse(answer)).toMatchObject({
    "x-forwarded-for": NOBODY,
    "x-real-ip": NOBODY,
    "x-forwarded-proto": "https",
    "x-forwarded-host": `shop.test:${HTTPS}`,
  });
});

test("plain HTTP redirects, answers challenges of known domains, and tells the health", async () => {
  await supply({ "shop.test": first, "new.test": null });
  expect(await plain("shop.test", "/a?b=c")).toBe(` 308 https://shop.test:${HTTPS}/a?b=c`);
  expect(await plain("new.test", "/")).toContain(" 404");
  const routes = [{ domain: "new.test", path: "/", port: PORT }];
  await setRows([...ROWS, service("new.web", NOBODY, { routes })]);
  expect(await plain("new.test", "/")).toContain("no certificate yet.\n 503");
  const challenge = "/.well-known/acme-challenge/";
  expect(await plain("new.test", `${challenge}a-B_9`)).toBe("a-B_9.THUMB-print_1 200 ");
  expect(await plain("new.test", `${challenge}<b>`)).not.toContain("THUMB");
  expect(await plain("other.test", `${challenge}a`)).toContain(" 404");
  expect(await plain(HOST, "/.well-known/orch/health")).toContain(" 200");
  await supply({ "shop.test": first }, {}, { isHealthy: false });
  expect(await plain(HOST, "/.well-known/orch/health")).toContain(" 503");
});

test("the health address fails when the node has long ceased to look after HAProxy", async () => {
  await proxy.close(false);
  const pastS = Math.floor(Date.now() / 1_000) - 5;
  await new Admin(folder).perform([`set map node.map until ${pastS}`]);
  expect(await plain(HOST, "/.well-known/orch/health")).toContain(" 503");
  expect(await shop()).toBe("WEB_1 200");
  proxy = newProxy();
  await proxy.report();
  expect(await plain(HOST, "/.well-known/orch/health")).toContain(" 200");
});

test("a folder that others may write to is not used", async () => {
  await proxy.close(false);
  chmodSync(folder, 0o777);
  proxy = newProxy();
  const report = await supply({ "shop.test": first });
  chmodSync(folder, 0o700);
  expect([report.version, report.problem?.message]).toEqual([
    null,
    `${folder} belongs to another user`,
  ]);
});

test("requests follow the rows, and turn to another task if one refuses", async () => {
  const others = [SHOP_API, task("shop.api", API_1)];
  await setRows([SHOP, task("shop.web", WEB_1), task("shop.web", WEB_2), ...others]);
  const many = async () => new Set((await shop("/[1-40]")).match(/WEB_\d/g));
  expect(await many()).toEqual(new Set(["WEB_1", "WEB_2"]));
  await setRows([SHOP, task("shop.web", WEB_1, { state: "draining" }), task("shop.web", WEB_2)]);
  expect(await many()).toEqual(new Set(["WEB_2"]));
  expect(await shop("/api")).toBe("WEB_2 200");
  await setRows([SHOP, task("shop.web", NOBODY), task("shop.web", WEB)]);
  expect(await shop("/[1-4]", "-d", " with a body")).toBe("WEB with a body 200".repeat(4));
  await setRows([SHOP, SHOP_API, task("shop.api", NOBODY)]);
  expect(await shop()).toBe("The service has no healthy task.\n 503");
  expect(await shop("/api")).toBe("The service does not answer on its port.\n 503");
});

test("certificates come, change and go without a reload, and a bad one harms no other", async () => {
  const [before, second, other] = [await pid(), selfSigned("shop.test"), selfSigned("other.test")];
  const bad = { key: first.key, chain: other.chain };
  const report = await supply({ "bad.test": bad, "other.test": other, "shop.test": second });
  expect(report).toMatchObject({
    problem: null,
    refused: [[expect.anything(), expect.anything()]],
  });
  expect(await served("shop.test")).toContain(body(second));
  expect(await served("other.test")).toContain(body(other));
  await supply({ "shop.test": bad });
  expect(await served("shop.test")).toContain(body(second));
  expect(await served("other.test")).toContain("unrecognized name");
  await supply({ "bad.test": first, "other.test": other, "shop.test": first });
  expect(await served("other.test")).toContain(body(other));
  expect(await served("bad.test")).toContain(body(first));
  expect(await pid()).toBe(before);
});

test("a WebSocket and a stream stay open through changes and a reload", async () => {
  const options = { rejectUnauthorized: false, servername: "shop.test" };
  const ws = new WebSocket(`wss://${HOST}:${HTTPS}/`, {
    ...options,
    headers: { host: "shop.test" },
  });
  await once(ws, "open");
  const url = `https://shop.test:${HTTPS}/stream`;
  const stream = spawn("curl", ["-skN", "--connect-to", `::${HOST}:`, url]).stdout.setEncoding(
    "utf8",
  );
  expect(await once(stream, "data")).toEqual(["first"]);
  const before = await pid();
  await setRows([SHOP, task("shop.web", WEB_2)]);
  await supply({ "shop.test": first }, { loadBalancers: [NOBODY] });
  expect(await pid()).not.toBe(before);
  expect(await shop("/", "--interface", NOBODY, "--haproxy-protocol")).toBe("WEB_2 200");
  expect(await shop("/", "--haproxy-protocol")).not.toContain("200");
  endStream();
  expect(await once(stream, "data")).toEqual(["last"]);
  ws.send("still here");
  expect(String((await once(ws, "message"))[0])).toBe("still here");
  ws.close();
});

test("a taken port is named, and the running HAProxy goes on", async () => {
  const taker = createTcpServer().listen(HTTP + 1, HOST);
  await once(taker, "listening");
  const { problem } = await supply({ "shop.test": first }, { httpPort: HTTP + 1 });
  expect(problem?.message).toBe(
    `Port ${HTTP + 1} is taken by orch itself (process ${process.pid})`,
  );
  expect(await shop()).toBe("WEB_1 200");
  taker.close();
});

test("the service that publishes a port is named", async () => {
  const port = HTTP + 2;
  const script = `require("net").createServer().listen(${port}, "${HOST}", () => console.log())`;
  const agent = spawn(process.execPath, ["-e", script, "orch-agent"]);
  onTestFinished(() => void agent.kill());
  await once(agent.stdout, "data");
  const ports = [{ host: port, container: 80, protocol: "tcp" }] as const;
  await setRows([...ROWS, service("old.site", NOBODY, { ports })]);
  const { problem } = await supply({ "shop.test": first }, { httpPort: port });
  expect(problem?.message).toContain("taken by the service old.site,");
});

test("a full file system is named", async () => {
  const file = join(folder, "haproxy.cfg");
  rmSync(file);
  symlinkSync("/dev/full", file);
  const { problem } = await supply({ "shop.test": first }, { httpPort: HTTP + 3 });
  rmSync(file);
  expect(problem?.message).toContain(`cannot be written to ${folder}: ENOSPC`);
  expect(problem?.hint).toContain("Free some space");
});

test("the status of a frozen HAProxy does not wait for it", async () => {
  const frozen = await pid();
  process.kill(frozen, "SIGSTOP");
  const round = setRows([SHOP, task("shop.web", WEB_2)]);
  const message = async (patienceMs?: number) => (await proxy.status(patienceMs)).problem?.message;
  try {
    expect(await message(), "one late answer may be a busy machine").toBeUndefined();
    expect(await message(0)).toBe("HAProxy does not answer");
    await expect.poll(() => message()).toBe("HAProxy does not answer");
  } finally {
    process.kill(frozen, "SIGCONT");
  }
  await round;
  expect([(await proxy.status()).problem, await pid()]).toEqual([null, frozen]);
});

test("a HAProxy that is killed comes back with its keys, which stay in no file", async () => {
  const before = await pid();
  process.kill(before, "SIGKILL");
  const isBack = async () => ((await pid().catch(() => before)) === before ? null : true);
  await until(() => lines.join("\n"), isBack, 20_000);
  await proxy.report();
  expect(await shop()).toBe("WEB_1 200");
  const files = readdirSync(folder, { withFileTypes: true }).filter((file) => file.isFile());
  for (const { name } of files)
    expect(readFileSync(join(folder, name), "utf8")).not.toContain("KEY");
});

test("a bad certificate does not keep HAProxy from starting", async () => {
  await proxy.supply({ plan: null, pairs: new Map() });
  const isClosed = async () => (await shop()).includes("curl: (7)") || null;
  await until(() => "The port is still open", isClosed, 20_000);
  const bad = { key: first.key, chain: selfSigned("bad.test").chain };
  const report = await supply({ "bad.test": bad, "shop.test": first });
  expect(report).toMatchObject({
    problem: null,
    refused: [[expect.anything(), expect.anything()]],
  });
  expect(await shop()).toBe("WEB_1 200");
});

test("the next process of the node adopts HAProxy, and changes nothing before it knows", async () => {
  const before = await pid();
  await proxy.close(false);
  directory.apply(allRows([]), true);
  proxy = newProxy();
  expect((await proxy.report()).version).toMatch(/^\d/);
  expect(await shop()).toBe("WEB_1 200");
  await setRows([SHOP, task("shop.web", WEB_2)]);
  expect(await shop()).toBe("WEB_2 200");
  await supply({ "shop.test": first });
  expect(await pid()).toBe(before);
});
