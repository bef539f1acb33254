import { createHash } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { connect as connectHttp2, constants } from "node:http2";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { connect } from "node:tls";
import * as fc from "fast-check";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import type { Route } from "../../../state/ingress/routes.ts";
import { Directory } from "../../../state/overlay/directory.ts";
import { headerValueSchema, MAX_HEADER_BYTES } from "../../../state/schemas/ingress/ingress.ts";
import { BCRYPT, guardsOf, LOGINS, PASSWORD } from "../../../test/fixtures/guards.ts";
import { ownHost } from "../../../test/fixtures/loopback.ts";
import { allRows, service, task } from "../../../test/fixtures/named-rows.ts";
import { launchBrowser } from "../../../test/fixtures/page.ts";
import { curlVia, HTTP, HTTPS, selfSigned, supplyOf } from "../../../test/fixtures/proxy.ts";
import { releaseFolder } from "../../../test/fixtures/releases.ts";
import { need } from "../../../test/needs/need.ts";
import type { KeyPair } from "./certificates/kinds.ts";
import { Admin } from "./haproxy/admin.ts";
import { proxyFolder } from "./haproxy/process.ts";
import { Proxy } from "./proxy.ts";

/* Guards, redirects, headers and stripped prefixes, as a visitor and a task see them. */

const [HOST, SERVICE, TASK, NOBODY] = [ownHost(), ownHost(), ownHost(), ownHost()];
const PORT = 18_000;
const SHOP = `https://shop.test:${HTTPS}`;
const dataDir = mkdtempSync(join(tmpdir(), "orch-options-"));
const folder = proxyFolder(dataDir);
const directory = new Directory();
const logged: string[] = [];
const accessLog = {
  take: (lines: readonly string[]) => void logged.push(...lines),
  noteSkipped() {},
};
const overlay = { directory, silent: new Set<never>() };
const parts = { folder, publish: HOST, overlay, accessLog, log() {} };
const LONG = { timeout: 20_000 };
const SEEN = ["x-forwarded-prefix", "x-forwarded-user", "authorization", "x-original-url"];
let proxy: Proxy;
let pairs: Record<string, KeyPair>;

function answer({ url = "", headers }: IncomingMessage, response: ServerResponse): void {
  response.setHeaders(new Map(Object.entries({ server: "shop", "x-frame-options": "ALLOW" })));
  response.setHeader("content-type", "text/html");
  if (url === "/large") response.end("x".repeat(200_000));
  else if (url === "/script")
    response.end("<title>safe</title><script>document.title='ran'</script>");
  else response.end([url, ...SEEN.flatMap((name) => headers[name] ?? [])].join(" "));
}

const servers = [SERVICE, TASK].map((host) => ({ host, server: createServer(answer) }));

const routeOf = (route: Partial<Route>): Route => ({
  domain: "shop.test",
  path: "/",
  port: PORT,
  ...route,
});

function setRows(routes: readonly Partial<Route>[], tasks = [TASK]): Promise<void> {
  const row = service("shop.web", SERVICE, { routes: routes.map(routeOf) });
  directory.apply(allRows([row, ...tasks.map((each) => task("shop.web", each))]), true);
  return proxy.followRows();
}

async function setPlan(
  routes: readonly Partial<Route>[],
  logins = LOGINS,
  settings = {},
): Promise<void> {
  const guards = guardsOf(routes.map(routeOf), logins);
  expect((await proxy.supply(supplyOf(pairs, settings, { guards }))).problem).toBeNull();
}

async function serve(routes: readonly Partial<Route>[], tasks = [TASK]): Promise<void> {
  await setPlan(routes);
  await setRows(routes, tasks);
}

const get = (path: string, ...words: string[]): Promise<string> =>
  curlVia(HOST, "--path-as-is", "-g", ...words, SHOP + path);
const status = (path: string, ...words: string[]): Promise<number> =>
  get(path, "-o", "/dev/null", ...words).then(Number);
const head = (path: string, ...words: string[]): Promise<string> =>
  get(path, "-D", "-", "-o", "/dev/null", ...words);
const pidOf = async (): Promise<number> => (await new Admin(folder).info()).pid;

/** Sends a request that curl would correct, and returns the whole response. */
function raw(request: string, servername = "shop.test"): Promise<string> {
  const socket = connect({ host: HOST, port: HTTPS, servername, rejectUnauthorized: false });
  socket.write(`${request}\r\nConnection: close\r\n\r\n`);
  return text(socket);
}

beforeAll(async () => {
  need("haproxy", "curl", "openssl");
  pairs = { "shop.test": selfSigned("shop.test"), "www.shop.test": selfSigned("www.shop.test") };
  for (const { host, server } of servers) await once(server.listen(PORT, host), "listening");
  proxy = new Proxy(parts);
});

afterAll(async () => {
  await proxy?.close(true);
  for (const { server } of servers) server.close().closeAllConnections();
  rmSync(dataDir, { recursive: true, force: true });
});

const ADMIN = { path: "/admin", password: PASSWORD };
const WWW = { domain: "www.shop.test", redirect: "shop.test" };

test("a redirect keeps the path and the query, and needs no task", async () => {
  await serve([{}, { ...WWW, headers: { "x-robots-tag": "none" } }], []);
  for (const version of ["--http1.1", "--http2"]) {
    const got = await curlVia(
      HOST,
      version,
      "-i",
      "-d",
      "a",
      `https://www.shop.test:${HTTPS}/a%20b/?c=%2F&d`,
    );
    expect(got).toContain(`location: ${SHOP}/a%20b/?c=%2F&d\r\n`);
    expect(got).toMatch(/x-robots-tag: none\r\n.* 308$/s);
  }
  expect(await raw("GET //a HTTP/1.1\r\nHost: www.shop.test")).toContain(
    "location: https://shop.test//a\r\n",
  );
  await setRows([{ ...WWW, hasPlainHttp: true }]);
  const plain = await curlVia(HOST, "-i", `http://www.shop.test:${HTTP}/`);
  expect(plain).toContain(`location: http://shop.test:${HTTP}/\r\n`);
});

test("a redirect leads to plain HTTP only if its target has no HTTPS", async () => {
  const domains = { "lan.test": null, "*.lan.test": null, "new.test": null };
  const plain = ["lan.test", "*.lan.test", "shop.test"].map((domain) => ({
    domain,
    hasPlainHttp: true as const,
  }));
  await proxy.supply(supplyOf({ ...pairs, ...domains }));
  for (const [redirect, origin] of Object.entries({
    "lan.test": `http://lan.test:${HTTP}`,
    "a.lan.test": `http://a.lan.test:${HTTP}`,
    "new.test": `https://new.test:${HTTPS}`,
    "shop.test": SHOP,
  })) {
    await setRows([...plain, { domain: "new.test" }, { ...WWW, redirect }]);
    const got = await curlVia(HOST, "-i", `https://www.shop.test:${HTTPS}/a?b`);
    expect(got).toContain(`location: ${origin}/a?b\r\n`);
  }
});

test("a route that sets or removes cookies stays sticky", async () => {
  for (const value of ["a=b", ""]) {
    await serve([{ isSticky: true, headers: { "set-cookie": value } }]);
    expect((await head("/")).match(/(?<=^set-cookie: )[^=]+/gm)).toEqual(
      value === "" ? ["orch-task"] : ["a", "orch-task"],
    );
  }
});

const shown = async (path: string): Promise<string | undefined> =>
  (await head(path)).match(/^(?:x-frame-options|server): [^\r]*| \d+(?![^])/gm)?.join("");

test("headers replace and remove those of the task, and are on the proxy's own answers", async () => {
  const headers = { "x-frame-options": "DENY", server: "" };
  const routes = [
    { headers },
    { ...ADMIN, headers },
    { path: "/inner", allow: ["10.0.0.0/8"], headers },
    { path: "/plain" },
  ];
  await serve(routes);
  expect(await Promise.all(["/", "/admin", "/inner"].map(shown))).toEqual(
    [200, 401, 403].map((code) => `x-frame-options: DENY ${code}`),
  );
  expect(await shown("/plain")).toBe("server: shopx-frame-options: ALLOW 200");
  await setRows(routes, []);
  expect(await shown("/")).toBe("x-frame-options: DENY 503");
  await setRows([{ headers, port: PORT + 1 }]);
  expect(await shown("/")).toBe("x-frame-options: DENY 503");
});

test("any printable value arrives as it is, and changes without a reload", async () => {
  await serve([{}]);
  const pid = await pidOf();
  const unit = fc.constantFrom(
    ...Array.from(`"' #;,\\$%[]{}|<-ü😀a`),
    "%[src]",
    "${HOME}",
    "\\r\\n",
    "<<",
  );
  const values = fc.string({ unit, minLength: 1 }).map((value) => value.trim() || "-");
  await fc.assert(
    fc.property(values, async (value) => {
      await setRows([{ headers: { "cache-control": headerValueSchema.parse(value) } }]);
      expect(await raw("GET / HTTP/1.1\r\nHost: shop.test")).toContain(
        `\r\ncache-control: ${value}\r\n`,
      );
    }),
    { numRuns: 60, examples: [["-"]] },
  );
  expect(await pidOf()).toBe(pid);
});

test("the longest headers fit beside a large body", async () => {
  const name = "content-security-policy";
  const value = "a".repeat(MAX_HEADER_BYTES - name.length);
  await serve(["/", "/a", "/b", "/c", "/d"].map((path) => ({ path, headers: { [name]: value } })));
  for (const version of ["--http1.1", "--http2"])
    expect(await head("/large", version)).toMatch(new RegExp(`${name}: ${value}\r\n.* 200$`, "s"));
});

test("an unusual header needs one reload, and none to go or when the node restarts", async () => {
  const routes = [{ headers: { "x-own_1": "a" } }];
  await serve(routes);
  expect(await head("/")).toContain("x-own_1: a\r\n");
  const pid = await pidOf();
  await proxy.close(false);
  proxy = new Proxy(parts);
  await setPlan(routes);
  expect(await head("/")).toContain("x-own_1: a\r\n");
  await serve([{}]);
  expect(await head("/")).not.toContain("x-own");
  expect(await pidOf()).toBe(pid);
});

test("a password lets in its users, and the task learns only their names", async () => {
  await serve([{}, ADMIN]);
  expect(await head("/admin")).toMatch(/www-authenticate: Basic realm="shop.test\/admin".* 401$/s);
  for (const login of ["anna:a b:#ü", "ben:sha"])
    expect(await get("/admin/x", "-u", login, "-H", "X-Forwarded-User: root")).toBe(
      `/admin/x ${login.split(":")[0]} 200`,
    );
  const sha = createHash("sha1").update("sha").digest("base64");
  for (const login of ["anna:sha", "anna:", ":", "Anna:a b:#ü", `ben:{SHA}${sha}`, `ben:${sha}`])
    expect(await status("/admin", "-u", login)).toBe(401);
  for (const value of ["Basic", "Basic !", "Bearer a", "Basic YQ=="])
    expect(await status("/admin", "-H", `Authorization: ${value}`)).toBe(401);
  expect(await get("/", "-H", "Authorization: Bearer a")).toBe("/ Bearer a 200");
  const pid = await pidOf();
  await setPlan([{}, ADMIN], "anna:new");
  expect([
    await status("/admin", "-u", "ben:sha"),
    await status("/admin", "-u", "anna:new"),
  ]).toEqual([401, 200]);
  expect(await pidOf()).toBe(pid);
});

test("bcrypt is checked once for a login, and wrong passwords pause only new logins", async () => {
  await setPlan([ADMIN], `${LOGINS}\ncleo:${BCRYPT}`);
  await setRows([ADMIN]);
  expect(await get("/admin", "-u", "cleo:slow")).toBe("/admin cleo 200");
  const urls = Array.from({ length: 20 }, () => ["-o", "/dev/null", `${SHOP}/admin`]).flat();
  expect(await curlVia(HOST, "-u", "cleo:wrong", ...urls)).toMatch(/^ 401( 401| 429)* 429/);
  expect([
    await status("/admin", "-u", "cleo:slow"),
    await status("/admin", "-u", "ben:sha"),
    await status("/admin"),
  ]).toEqual([200, 200, 401]);
  await setPlan([ADMIN]);
  expect(await status("/admin", "-u", "cleo:slow")).toBe(401);
  expect(readFileSync(join(folder, "logins.map"), "utf8")).not.toMatch(/anna|#ü/);
});

test("an unknown name starts no pause, and a known one does not pause all users", async () => {
  const fast = Array.from({ length: 95 }, (_, i) => `u${i}:${BCRYPT.replace("10", "04")}`);
  await setPlan([ADMIN], [LOGINS, `cleo:${BCRYPT}`, `dora:${BCRYPT}`, ...fast].join("\n"));
  await setRows([ADMIN]);
  const logins = ["nobody:a", "nobody:a", "ben:a", "cleo:wrong", "dora:slow"];
  const urls = logins.map((login) => `https://${login}@shop.test:${HTTPS}/admin`);
  expect(await curlVia(HOST, ...urls.flatMap((url) => ["-o", "/dev/null", url]))).toBe(
    " 401 401 401 401 200",
  );
});

test("a route is closed until its secret has arrived, and the report says what is applied", async () => {
  await serve([{}]);
  await setRows([{}, ADMIN]);
  const early = (await proxy.report()).applied;
  expect([
    await status("/admin", "-u", "ben:sha"),
    await status("/Admin"),
    await status("/"),
  ]).toEqual([503, 403, 200]);
  await setPlan([{}, ADMIN]);
  const { applied } = await proxy.report();
  expect(applied).toEqual([["shop.test/admin", expect.any(String)]]);
  expect(applied).not.toEqual(early);
});

test("a guard outlasts its service's row, and a restart of the node without a manager", async () => {
  const routes = [{}, ADMIN, { path: "/team", password: PASSWORD }];
  await serve(routes);
  const expected = async (): Promise<void> => {
    await setRows(routes.toSpliced(1, 1));
    const got = [status("/admin"), status("/team"), status("/team", "-u", "ben:sha"), status("/")];
    expect(await Promise.all(got)).toEqual([403, 401, 200, 200]);
  };
  await expected();
  await proxy.close(false);
  proxy = new Proxy(parts);
  await expected();
});

test("the HAProxy of an older release runs until there is a plan, and is then replaced", async () => {
  const released: { Proxy: typeof Proxy } = await import(
    join(await releaseFolder("75d1a11"), "node/ingress/proxy.ts")
  );
  await proxy.close(true);
  proxy = new released.Proxy(parts);
  await expect.poll(async () => (await proxy.supply(supplyOf(pairs))).problem, LONG).toBeNull();
  await proxy.close(false);
  proxy = new Proxy(parts);
  const pid = await pidOf();
  const routes = [{}, ADMIN];
  await setRows(routes);
  expect(await pidOf()).toBe(pid);
  await setPlan(routes);
  expect([await status("/admin"), await status("/")]).toEqual([401, 200]);
});

test("only the allowed addresses get in", async () => {
  const allow = [
    "192.0.2.7",
    "198.51.100.64/27",
    "10.9.9.9/9",
    "2001:db8:8000::/33",
    "::1",
    "::ffff:203.0.113.0/120",
  ];
  const routes = [{ allow }, { path: "/4", allow: ["0.0.0.0/0"] }, { path: "/6", allow: ["::/0"] }];
  await setPlan(routes, LOGINS, { trustedProxies: ["127.0.0.0/8"] });
  await setRows(routes);
  const from = (path: string, addresses: string): Promise<number[]> =>
    Promise.all(addresses.split(" ").map((each) => status(path, "-H", `X-Forwarded-For: ${each}`)));
  const inside =
    "192.0.2.7 198.51.100.64 198.51.100.95 10.127.255.255 2001:db8:ffff::1 ::1 ::ffff:192.0.2.7 203.0.113.9";
  const outside =
    "192.0.2.6 198.51.100.63 198.51.100.96 10.128.0.0 2001:db8:7fff::1 ::2 c000:207:: 2002:c000:207::1 ::c000:207 0.0.0.1";
  expect(await from("/", inside)).toEqual(inside.split(" ").map(() => 200));
  expect(await from("/", outside)).toEqual(outside.split(" ").map(() => 403));
  expect([
    await from("/4", "192.0.2.1 2001:db8::1"),
    await from("/6", "192.0.2.1 2001:db8::1"),
  ]).toEqual([
    [200, 403],
    [403, 200],
  ]);
  await serve(routes);
  expect([...(await from("/", "192.0.2.7")), await status("/4")]).toEqual([403, 200]);
});

const SPELLINGS =
  String.raw`/Admin /%61dmin /%2561dmin /admin%2fx /admin%2Fx /%2fadmin //admin /./admin /%2e/admin
  /.//./admin/ /admin;x /admin;x/y /;x/admin /;x%2fy/admin /admin%3bx /admin\x /\admin /admin%5cx /admin. /admin%20
  /%20admin /admin%09 /admin%00 /admin%3fx /admin%23x /x/../admin /x/..;/admin /x/..%5cadmin /x\..\admin /x/%252e%252e/admin
  /x/.%09./admin //x/admin /%2561dmin/%25 /%61dmin/%zz /%61dmin/%%% /admin/open/..%5cx /ADMIN/open /gr%c3%b6%c3%9fe /größe
  admin x/admin *`.split(/\s+/);

const codeOf = async (path: string): Promise<string> =>
  `${path} ${(await raw(`GET ${path} HTTP/1.1\r\nHost: shop.test`)).slice(9, 12)}`;

/** A path that HTTP/2 forbids gets a reset, which counts as a 400. */
async function http2CodeOf(path: string): Promise<string> {
  const options = { servername: "shop.test", rejectUnauthorized: false };
  const session = connectHttp2(`https://${HOST}:${HTTPS}`, options).on("error", () => {});
  const stream = session.request({
    ":authority": "shop.test",
    ":path": Buffer.from(path).toString("latin1"),
  });
  const code = await once(stream, "response").then(
    ([headers]) => String(headers[":status"]),
    (error: unknown) =>
      stream.rstCode === constants.NGHTTP2_PROTOCOL_ERROR ? "400" : String(error),
  );
  session.destroy();
  return `${path} ${code}`;
}

test.for([
  ["HTTP/1.1", codeOf],
  ["HTTP/2", http2CodeOf],
] as const)("no other spelling of a path gets around a guard over %s", async ([, ask]) => {
  await serve([
    {},
    ADMIN,
    { path: "/admin/open" },
    { path: "/x" },
    { path: "/gr%C3%B6%C3%9Fe", password: PASSWORD },
  ]);
  // Over HTTP/2, HAProxy turns `*` into `/`, for its rules and for the task.
  const got = await Promise.all(
    SPELLINGS.filter((path) => path !== "*" || ask === codeOf).map(ask),
  );
  expect(got.filter((line) => !/ 40[013]$/.test(line))).toEqual([]);
  const open =
    "/ /administrator /x/admin /admin/open /admin/open/A%20b /100%25 /a%2Fb /a//b /a;b /a..b /?/admin /%C3%B6".split(
      " ",
    );
  expect(await Promise.all(open.map(ask))).toEqual(open.map((path) => `${path} 200`));
  expect(await get("/admin/A;b", "-u", "ben:sha", "-H", "X-Original-URL: /")).toBe(
    "/admin/A;b ben 200",
  );
  await serve([{ password: PASSWORD }, { path: "/x" }]);
  expect(await ask("*")).toMatch(/ 40[01]$/);
});

test("no other spelling of the host gets around a guard", async () => {
  await serve([{}, ADMIN, { domain: "www.shop.test" }]);
  const requests = [
    ...["SHOP.test", "shop.test.", "shop.test:1", "shop.test.:443"].map(
      (host) => `/admin HTTP/1.1\r\nHost: ${host}`,
    ),
    "/admin HTTP/1.1\r\nHost: www.shop.test\r\nHost: shop.test",
    "/admin HTTP/1.1\r\nHost: shop.test\r\nHost: www.shop.test",
    "/admin HTTP/1.1\r\nHost: www.shop.test:@shop.test",
    "https://shop.test/admin HTTP/1.1\r\nHost: shop.test",
    "https://shop.test/Admin HTTP/1.1\r\nHost: shop.test",
    "https://shop.test/admin HTTP/1.1\r\nHost: www.shop.test",
    "https://shop.test/admin HTTP/1.0",
  ];
  for (const request of requests)
    for (const servername of Object.keys(pairs))
      expect(`${await raw(`GET ${request}`, servername)} ${request}`).toMatch(
        /^HTTP\/1.. 40[0134]/,
      );
});

test("a task gets the path without the prefix, also at the second attempt", async () => {
  const api = { path: "/a.pi/v+1", stripsPrefix: true, password: PASSWORD } as const;
  const routes = [api, { path: "/a.pi/v+1/x", port: PORT + 1 }, { port: PORT + 1 }];
  const paths = {
    "": "/",
    "/": "/",
    "?a=/b": "/?a=/b",
    "/a.pi/v+1/%20?c": "/a.pi/v+1/%20?c",
    "//x/y": "/x/y",
    "/\\b//c": "/b//c",
  };
  for (const tasks of [[TASK], [NOBODY, TASK]]) {
    await serve(routes, tasks);
    for (const version of ["--http1.1", "--http2"])
      for (const [sent, seen] of Object.entries(paths))
        expect(
          await get(api.path + sent, version, "-u", "ben:sha", "-H", "X-Forwarded-Prefix: /b"),
        ).toBe(`${seen} ${api.path} ben 200`);
  }
  const counts = await proxy.freshCounts();
  expect(counts.find(({ route }) => route === "shop.test/a.pi/v+1")?.requests).toBe(24);
  await expect.poll(() => logged.filter((line) => line.includes("v+1")).length, LONG).toBe(24);
});

test("Chromium follows a redirect, logs in, and obeys a header", async () => {
  const headers = { "content-security-policy": "script-src 'none'; img-src 'self' data:" };
  await serve([{ password: PASSWORD, headers }, WWW]);
  const browser = await launchBrowser(`MAP *.test ${HOST}`);
  onTestFinished(() => browser.close());
  const httpCredentials = { username: "anna", password: "a b:#ü" };
  const page = await browser.newPage({ ignoreHTTPSErrors: true, httpCredentials });
  const open = () =>
    page.goto(`https://www.shop.test:${HTTPS}/script`).then((got) => got?.status(), String);
  await expect.poll(open, LONG).toBe(200);
  expect([page.url(), await page.title()]).toEqual([`${SHOP}/script`, "safe"]);
});
