import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { promisify } from "node:util";
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test } from "vitest";
import type { LoggedRequest, RouteCounts } from "../../../contract/requests.ts";
import type { Route } from "../../../state/ingress/routes.ts";
import { Directory } from "../../../state/overlay/directory.ts";
import { MAX_TRUSTED_PROXIES } from "../../../state/schemas/ingress/ingress.ts";
import { type Cdn, startCdn } from "../../../test/fixtures/cdn.ts";
import { guardsOf, LOGINS, PASSWORD } from "../../../test/fixtures/guards.ts";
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
import type { KeyPair } from "./certificates/kinds.ts";
import { probeAddresses } from "./certificates/probe.ts";
import { endHaproxy, proxyFolder } from "./haproxy/process.ts";
import { Proxy } from "./proxy.ts";
import { withStandIns } from "./stand-in.ts";
import { AccessLog } from "./traffic/access-log.ts";

/* How a real HAProxy finds the visitor and the route: behind a CDN, by HTTP, and by a wildcard. */

const [HOST, EDGE, VISITOR, BALANCER] = [ownHost(), ownHost(), ownHost(), ownHost()];
const [WEB, ANY, NOBODY] = [ownHost(), ownHost(), ownHost()];
const [WEB_1, ANY_1] = [ownHost(), ownHost()];
const PORT = 18_000;
const SHOP = `https://shop.test:${HTTPS}`;
const PLAIN_SHOP = `http://shop.test:${HTTP}`;
const FILLERS = Array.from({ length: MAX_TRUSTED_PROXIES - 3 }, (_, i) => `2001:db8:f:${i}::/64`);
const TRUSTED = [...FILLERS, "198.51.100.0/24", "2001:db8:cd::/48", EDGE];
const dataDir = mkdtempSync(join(tmpdir(), "orch-visitors-"));
const folder = proxyFolder(dataDir);
const directory = new Directory();
const accessLog = new AccessLog(join(dataDir, "access-log"));
let proxy: Proxy;
let pairs: Record<string, KeyPair | null>;
let deaths = 0;

/** Answers with its name and the headers that say where a request is from. */
function answer(name: string, request: IncomingMessage, response: ServerResponse): void {
  const { url, headers, socket } = request;
  const told = ["for", "proto", "port"].map((each) => headers[`x-forwarded-${each}`]);
  if (url?.endsWith("/dies")) deaths += Number(socket.destroy().destroyed);
  else response.end(url === "/headers" ? JSON.stringify(headers) : [name, ...told].join(" "));
}

const servers = Object.entries({ WEB, WEB_1, ANY, ANY_1 }).map(([name, host]) => ({
  host,
  server: createServer((request, response) => answer(name, request, response)),
}));

function route(domain: string, more: Partial<Route> = {}): Route {
  return { domain, path: "/", port: PORT, ...more };
}

function setRoutes(routes: readonly Route[], ...anyTasks: string[]): Promise<void> {
  const any = service("apps.any", ANY, { routes: [route("*.apps.test")] });
  const web = service("shop.web", WEB, { routes });
  const tasks = (anyTasks.length > 0 ? anyTasks : [ANY_1]).map((each) => task("apps.any", each));
  directory.apply(allRows([web, task("shop.web", WEB_1), any, ...tasks]), true);
  return proxy.followRows();
}

async function supply(settings: object = { trustedProxies: TRUSTED }, plan = {}): Promise<void> {
  expect(
    (await proxy.supply(await withStandIns(supplyOf(pairs, settings, plan)))).problem,
  ).toBeNull();
}

function from(sender: string, url: string, ...headers: readonly string[]): Promise<string> {
  const words = ["--interface", sender, "--path-as-is", "-w", " %{http_code}%{redirect_url}"];
  return curlVia(HOST, ...words, ...headers.flatMap((header) => ["-H", header]), url);
}

function at(host: string, path = "/"): Promise<string> {
  return curlVia(HOST, "--http1.1", "-H", `Host: ${host}`, `https://a.apps.test:${HTTPS}${path}`);
}

async function countsOf(name: string): Promise<RouteCounts | undefined> {
  return (await proxy.freshCounts()).find((each) => each.route === name);
}

async function logged(grep: string, domain: string | null = null): Promise<readonly string[]> {
  await proxy.freshCounts();
  const pieces = await Array.fromAsync(accessLog.read({ ...ALL_REQUESTS, grep, domain }));
  return pieces.flatMap((piece) => (piece.kind === "requests" ? piece.requests.map(brief) : []));
}

function brief({ client, scheme, domain, status }: Omit<LoggedRequest, "node">): string {
  return `${client} ${scheme} ${domain} ${status}`;
}

async function cdnTo(scheme: "http" | "https", forcesHttps = false): Promise<Cdn> {
  const origin = { scheme, host: HOST, port: scheme === "http" ? HTTP : HTTPS };
  const cdn = await startCdn(EDGE, origin, forcesHttps);
  onTestFinished(() => cdn.close());
  return cdn;
}

/** What the manager's probe says about a domain that points at `EDGE`. Empty if it passes. */
async function probed(
  domain: string,
  { httpPort, httpsPort }: Omit<Cdn, "close">,
): Promise<string> {
  const target = {
    domain,
    port: httpPort,
    thumbprint: "THUMB-print_1",
    nodeAddresses: new Set([HOST]),
  };
  const { problem } = await probeAddresses(target, [EDGE], () => Promise.resolve(HOST), httpsPort);
  return problem === null ? "" : `${problem.message}. ${problem.hint}`;
}

beforeAll(async () => {
  need("haproxy", "curl", "openssl");
  const [shop, any] = [selfSigned("shop.test"), selfSigned("*.apps.test")];
  const uncertified = { "own.apps.test": null, "stopped.apps.test": null, "lan.test": null };
  pairs = { "shop.test": shop, "*.apps.test": any, ...uncertified };
  for (const { host, server } of servers) await once(server.listen(PORT, host), "listening");
  const overlay = { directory, silent: new Set<never>() };
  proxy = new Proxy({ folder, publish: HOST, overlay, accessLog, log() {} });
});

beforeEach(async () => {
  await setRoutes([route("shop.test"), route("own.apps.test", { path: "/api" })]);
  await supply();
});

afterAll(async () => {
  await proxy?.close(false);
  await accessLog.close();
  await endHaproxy(folder, "kill");
  for (const { server } of servers) server.close().closeAllConnections();
  rmSync(dataDir, { recursive: true });
});

test.for<[lines: readonly string[], client: string]>([
  [[], EDGE],
  [["203.0.113.7"], "203.0.113.7"],
  [["10.0.0.1, 203.0.113.7"], "203.0.113.7"],
  [["10.0.0.1,203.0.113.7 , 198.51.100.9, 2001:db8:cd::1"], "203.0.113.7"],
  [["10.0.0.1", "203.0.113.7", "198.51.100.9"], "203.0.113.7"],
  [["198.51.100.8, 198.51.100.9"], "198.51.100.8"],
  [["203.0.113.7:4711"], "203.0.113.7"],
  [["::FFFF:203.0.113.7"], "203.0.113.7"],
  [["10.0.0.1, 2001:DB8:0::7"], "2001:db8::7"],
  [["[2001:db8::7]:4711, [2001:db8:cd::1], 198.51.100.9:80"], "2001:db8::7"],
  [['10.0.0.1, "', "203.0.113.7"], "203.0.113.7"],
  [['10.0.0.1, "\\, 203.0.113.7'], "203.0.113.7"],
  [[`${"1,".repeat(10_000)}203.0.113.7`], "203.0.113.7"],
  [["10.0.0.1, unknown, 198.51.100.9"], "198.51.100.9"],
  ...[
    "unknown",
    "10.1",
    "10.0.0.256",
    "010.0.0.1",
    "10.0.0.2 x",
    ":::",
    '"10.0.0.2"',
    "%[src]",
  ].map((junk): [string[], string] => [[`10.0.0.1, ${junk}`], EDGE]),
])("the visitor is the last address that is not trusted (%#)", async ([lines, client]) => {
  const headers = lines.map((line) => `X-Forwarded-For: ${line}`);
  expect(await from(EDGE, SHOP, ...headers)).toBe(`WEB_1 ${client} https ${HTTPS} 200`);
});

test.for(["--http1.1", "--http2"])("visitors share a proxy's connection (%s)", async (version) => {
  const requests = ["203.0.113.1", "203.0.113.2", ""].map((address) =>
    ["-k", version, "--interface", EDGE, "--connect-to", `::${HOST}:`, "-w", " %{num_connects},"]
      .concat("-H", `X-Forwarded-For: ${address}`, SHOP)
      .concat(address === "" ? [] : "--next"),
  );
  expect((await curlVia(HOST, ...requests.flat())).replaceAll(/WEB_1 | https \d+/g, "")).toBe(
    `203.0.113.1 1,203.0.113.2 0,${EDGE} 0,`,
  );
});

test("no other sender can forge an address or a scheme, for the task or in the log", async () => {
  const names = ["X-Forwarded-For", "X-Real-IP", "CF-Connecting-IP", "True-Client-IP"];
  const forged = [...names.map((name) => `${name}: 198.51.100.9`), "X-Forwarded-Proto: https"];
  expect(await from(VISITOR, `${SHOP}/headers`, ...forged)).not.toContain("198.51");
  expect(await from(EDGE, `${SHOP}/headers`, ...forged)).toContain('"cf-connecting-ip":"198.51');
  expect(await from(VISITOR, `${SHOP}/forged`, ...forged)).toContain(`WEB_1 ${VISITOR} https`);
  expect(await from(VISITOR, `${PLAIN_SHOP}/forged`, ...forged)).toBe(` 308${SHOP}/forged`);
  await expect
    .poll(() => logged("/forged"))
    .toEqual([`${VISITOR} https shop.test 200`, `${VISITOR} http shop.test 308`]);
});

test("a proxy is trusted by the address that a load balancer names", async () => {
  await supply({ trustedProxies: [BALANCER, EDGE], loadBalancers: [BALANCER] });
  const via = (sender: string): Promise<string> => {
    const socket = connect({ host: HOST, port: HTTP, localAddress: BALANCER });
    const headers = "Host: shop.test\r\nX-Forwarded-For: 10.0.0.1\r\nX-Forwarded-Proto: https";
    socket.write(`PROXY TCP4 ${sender} ${HOST} 1 80\r\nGET / HTTP/1.0\r\n${headers}\r\n\r\n`);
    return text(socket);
  };
  expect(await via(EDGE)).toContain("WEB_1 10.0.0.1 https 443");
  expect(await via(VISITOR)).toContain(" 308 ");
});

test.for(["http", "https"] as const)("a CDN that fetches by %s causes no loop", async (scheme) => {
  const { httpPort, httpsPort } = await cdnTo(scheme);
  const ports = [`:80:${EDGE}:${httpPort}`, `:443:${EDGE}:${httpsPort}`];
  const words = ["-sSkL", "-m", "20", "--interface", VISITOR, "-H", "X-Forwarded-For: 10.0.0.1"]
    .concat(ports.flatMap((port) => ["--connect-to", port]))
    .concat(`http://shop.test/via-${scheme}`);
  expect((await promisify(execFile)("curl", words)).stdout).toBe(`WEB_1 ${VISITOR} https 443`);
  await expect
    .poll(() => logged(`/via-${scheme}`))
    .toEqual([`${VISITOR} http shop.test 308`, `${VISITOR} https shop.test 200`]);
});

test("a tunnel is served without a certificate, and with the visitor's port", async () => {
  const headers = ["X-Forwarded-Proto: https", "Host: own.apps.test:8443"];
  expect(await from(EDGE, `${PLAIN_SHOP}/api`, ...headers)).toBe(`WEB_1 ${EDGE} https 8443 200`);
  expect(await from(EDGE, `${PLAIN_SHOP}/api/../b`, ...headers)).toMatch(/ 400$/);
});

test("only a route with plain HTTP is served on that port, under the rules of HTTPS", async () => {
  const plain = { hasPlainHttp: true } as const;
  const secure = route("shop.test", { path: "/admin" });
  await setRoutes([route("lan.test", plain), route("shop.test", plain), secure]);
  await supply({});
  const lan = `http://lan.test:${HTTP}`;
  const forged = ["X-Forwarded-For: 10.0.0.1", "X-Forwarded-Proto: https"];
  expect(await from(VISITOR, `${lan}/plain`, ...forged)).toBe(`WEB_1 ${VISITOR} http ${HTTP} 200`);
  expect(await from(VISITOR, SHOP)).toBe(`WEB_1 ${VISITOR} https ${HTTPS} 200`);
  expect(await from(VISITOR, `${PLAIN_SHOP}/admin`)).toBe(` 308${SHOP}/admin`);
  expect(await from(VISITOR, `${lan}/plain/%2e./admin`)).toMatch(/ 400$/);
  for (const version of ["--http1.1", "--http2-prior-knowledge"]) {
    deaths = 0;
    const urls = version === "--http1.1" ? [lan, `${lan}/dies`] : [`${lan}/dies`];
    const answers = await curlVia(HOST, version, "-d", "a=1", ...urls);
    expect([answers.slice(-3), deaths]).toEqual(["502", 1]);
  }
  await expect
    .poll(() => logged("/plain"))
    .toEqual([`${VISITOR} http lan.test 200`, `${VISITOR} http lan.test 400`]);
  await expect.poll(() => countsOf("lan.test")).toMatchObject({ requests: 4, errors: 2 });
});

test("a guard stops a request that was still waiting for its body", async () => {
  await setRoutes([route("lan.test", { hasPlainHttp: true })]);
  await supply({});
  const socket = connect({ host: HOST, port: HTTP, localAddress: VISITOR });
  const headers =
    "Host: lan.test\r\nExpect: 100-continue\r\nContent-Length: 1\r\nConnection: close";
  socket.write(`POST / HTTP/1.1\r\n${headers}\r\n\r\n`);
  await once(socket, "readable");
  const routes = [route("lan.test", { hasPlainHttp: true, allow: [EDGE] })];
  await setRoutes(routes);
  await supply({}, { guards: guardsOf(routes, LOGINS) });
  socket.write("a");
  expect((await text(socket)).match(/(?<=^HTTP\/1.1 )\d+/gm)).toEqual(["100", "403"]);
});

test("guards hold on the port for HTTP, behind a proxy, and beside a wildcard", async () => {
  const plain = { hasPlainHttp: true } as const;
  const routes = [
    route("lan.test", { ...plain, allow: ["203.0.113.0/24"] }),
    route("own.apps.test", { ...plain, password: PASSWORD }),
    route("*.apps.test", { ...plain, path: "/admin", allow: [VISITOR] }),
  ];
  await setRoutes(routes);
  await supply({ trustedProxies: TRUSTED }, { guards: guardsOf(routes, LOGINS) });
  const [lan, claim] = [`http://lan.test:${HTTP}`, "X-Forwarded-For: 203.0.113.7"];
  expect(await from(EDGE, lan, claim)).toBe(`WEB_1 203.0.113.7 http ${HTTP} 200`);
  expect(await from(EDGE, lan, `${claim}, 192.0.2.1`)).toMatch(/ 403$/);
  expect(await from(VISITOR, lan, claim, "X-Real-IP: 203.0.113.7")).toMatch(/ 403$/);
  const own = `own.apps.test:${HTTP}`;
  expect(await from(VISITOR, `http://${own}/admin`)).toMatch(/ 401$/);
  expect(await from(VISITOR, `http://ben:sha@${own}`)).toMatch(/^WEB_1 /);
  expect(await from(VISITOR, `http://a.apps.test:${HTTP}/admin`)).toMatch(/^WEB_1 /);
  const answers = ["/admin", "/%61dmin", "//admin"].map((path) =>
    from(EDGE, `http://a.apps.test:${HTTP}${path}`, "X-Forwarded-Proto: https"),
  );
  expect((await Promise.all(answers)).map((it) => it.slice(-3))).toEqual(["403", "403", "400"]);
});

test("both ports answer the challenges of known domains", async () => {
  const path = "/.well-known/acme-challenge/a-B_9";
  for (const origin of [SHOP, PLAIN_SHOP]) {
    expect(await from(VISITOR, origin + path)).toBe("a-B_9.THUMB-print_1 200");
    expect(await from(EDGE, origin + path, "X-Forwarded-Proto: http")).toContain("THUMB");
    expect(await from(VISITOR, origin + path, "Host: other.test")).toMatch(/ 404$/);
  }
});

test("a first challenge that a CDN sends to HTTPS passes with a stand-in", async () => {
  await setRoutes([route("lan.test")]);
  const cdn = await cdnTo("https", true);
  expect(await probed("lan.test", cdn)).toMatch(/redirects the challenge to https.* status 525/);
  await supply({}, { awaited: ["lan.test"] });
  expect(await probed("lan.test", cdn)).toBe("");
  expect(await from(VISITOR, `http://lan.test:${HTTP}`)).toContain("no certificate yet");
  const real = selfSigned("lan.test");
  await proxy.supply(supplyOf({ ...pairs, "lan.test": real }));
  const served = await curlVia(HOST, "-w", "%{certs}", `https://lan.test:${HTTPS}`);
  expect(served).toContain(real.chain.split("\n")[2]);
});

test("the probe names the flag if a CDN's visitors would end in a loop", async () => {
  const cdn = await cdnTo("http", true);
  expect(await probed("lan.test", cdn)).toBe("");
  await supply({});
  expect(await probed("lan.test", cdn)).toMatch(/in a loop.*--trusted-proxy/);
});

test.for([
  [`http://shop.test:${HTTP}PATH`, /^$/],
  ["PATH", /redirects in a loop.*--trusted-proxy/],
  [`http://shop.test:${HTTP}/login`, /to http:..shop.test:\d+, and changes its path/],
  [`http://${HOST}:${HTTP}PATH`, /changes its path or name/],
  ["ftp://shop.test/", /another server answers/],
] as const)("the probe judges a redirect to %s", async ([to, words]) => {
  const server = createServer(({ url = "" }, response) => {
    response.writeHead(302, { location: to.replace("PATH", url) }).end();
  });
  onTestFinished(() => void server.close());
  await once(server.listen(PORT, EDGE), "listening");
  expect(await probed("lan.test", { httpPort: PORT, httpsPort: PORT })).toMatch(words);
});

test("a wildcard gets one label, and no domain that a service has", async () => {
  for (const host of ["a.apps.test", "B-1.Apps.Test.:443"])
    expect(await at(host)).toMatch(/^ANY_1 /);
  expect(await at("own.apps.test", "/api")).toMatch(/^WEB_1 /);
  await setRoutes([route("early.apps.test")]);
  const taken = [
    "early.apps.test",
    "own.apps.test",
    "OWN.apps.test.",
    "stopped.apps.test",
    "stopped.apps.test:1",
  ];
  const odd = ["apps.test", ".apps.test", "a.b.apps.test", "*.apps.test", "own%2eapps.test"];
  for (const host of [...taken, ...odd, "a/b.apps.test", "a@own.apps.test", "a, own.apps.test"])
    expect([host, await at(host)]).toEqual([host, expect.stringMatching(/ 40[04]$/)]);
  expect(await from(VISITOR, `http://b.apps.test:${HTTP}/x`)).toBe(
    ` 308https://b.apps.test:${HTTPS}/x`,
  );
});

test("a wildcard's requests are tried again, counted and logged", async () => {
  const before = (await countsOf("*.apps.test"))?.requests ?? 0;
  await setRoutes([route("shop.test")], NOBODY, ANY);
  for (const name of ["a", "b"])
    expect(await from(VISITOR, `https://${name}.apps.test:${HTTPS}/again`)).toMatch(/^ANY /);
  await from(VISITOR, `${SHOP}/again`);
  await expect.poll(() => countsOf("*.apps.test")).toMatchObject({ requests: before + 2 });
  await expect
    .poll(() => logged("/again", "*.apps.test"))
    .toEqual([`${VISITOR} https a.apps.test 200`, `${VISITOR} https b.apps.test 200`]);
});
