import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import type { Route } from "../../../state/ingress/routes.ts";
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
import { need } from "../../../test/needs/need.ts";
import type { KeyPair } from "./certificates/kinds.ts";
import { Admin } from "./haproxy/admin.ts";
import { endHaproxy, proxyFolder } from "./haproxy/process.ts";
import { BACKENDS_PER_BLOCK } from "./haproxy/servers.ts";
import { Proxy } from "./proxy.ts";

/* What a real HAProxy does about sick tasks, repeated requests and greedy routes. */

const [HOST, SERVICE, VISITOR] = [ownHost(), ownHost(), ownHost()];
const [A, B, C, NOBODY] = [ownHost(), ownHost(), ownHost(), ownHost()];
const PORT = 18_000;
const SHOP = `https://shop.test:${HTTPS}`;
const VERSIONS = ["--http1.1", "--http2"];
const dataDir = mkdtempSync(join(tmpdir(), "orch-health-"));
const folder = proxyFolder(dataDir);
const directory = new Directory();
const overlay = { directory, silent: new Set<never>() };
const proxy = new Proxy({ folder, publish: HOST, overlay, accessLog: NO_LOG, log() {} });
/** What a task does with every request. Otherwise the path says it. */
const troubles = new Map<string, string>();
const uses = new WeakMap<object, number>();
let arrived: string[] = [];
let hasHints = false;
let pair: KeyPair;

function answer({ url = "", socket }: IncomingMessage, response: ServerResponse): void {
  const act = troubles.get(socket.localAddress ?? "") ?? url.slice(1).split("?")[0];
  uses.set(socket, (uses.get(socket) ?? 0) + 1);
  arrived.push(url);
  response.statusCode = Number(act) || 200;
  if (hasHints && act !== "waits") response.writeEarlyHints({ link: "</a.css>; rel=preload" });
  if (act === "kills" || (act === "idle" && uses.get(socket) !== 1)) socket.destroy();
  else if (act === "uses") response.end(String(uses.get(socket)));
  else if (act === "late") setTimeout(() => response.writeHead(400).end(), 1_200);
  else if (act === "streams") response.write("a");
  else if (act !== "waits") response.end(socket.localAddress);
}

const servers = [A, B, C].map((host) => ({ host, server: createServer(answer) }));

function rowsOf(more: Partial<Route>, ...tasks: string[]): Parameters<typeof allRows>[0] {
  const routes = [{ domain: "shop.test", path: "/", port: PORT, ...more }];
  return [service("shop.web", SERVICE, { routes }), ...tasks.map((each) => task("shop.web", each))];
}

function setRows(rows: Parameters<typeof allRows>[0]): Promise<void> {
  directory.apply(allRows(rows), true);
  return proxy.followRows();
}

async function supply(settings: object = {}): Promise<void> {
  expect((await proxy.supply(supplyOf({ "shop.test": pair }, settings))).problem).toBeNull();
}

const visit = (path: string, ...words: string[]) => curlVia(HOST, ...words, SHOP + path);
const times = (path: string) => arrived.filter((url) => url === path).length;

beforeAll(async () => {
  need("haproxy", "curl", "openssl");
  pair = selfSigned("shop.test");
  for (const { host, server } of servers) await once(server.listen(PORT, host), "listening");
});

beforeEach(async () => {
  arrived = [];
  hasHints = false;
  troubles.clear();
  await setRows(rowsOf({}, A, B, C));
  await supply();
});

afterAll(async () => {
  await proxy.close(false);
  await endHaproxy(folder, "kill");
  for (const { server } of servers) server.close().closeAllConnections();
  rmSync(dataDir, { recursive: true });
});

test.for(VERSIONS)(
  "only GET and HEAD share connections, if nobody forbids it (%s)",
  async (version) => {
    const isShared = async (...words: string[]) =>
      /[2-9]/.test(await visit("/uses?[1-8]", version, "-w", "", ...words));
    await setRows(rowsOf({}, A));
    await expect.poll(() => isShared()).toBe(true);
    // Idle connections are there to be taken, also right after a GET of the same client.
    const post = [
      "--next",
      "-sk",
      version,
      "--connect-to",
      `::${HOST}:`,
      "-d",
      "a=1",
      `${SHOP}/uses?[1-3]`,
    ];
    expect(await curlVia(HOST, version, `${SHOP}/?[1-3]`, ...post)).toMatch(/ 200111$/);
    await setRows(rowsOf({ reusesConnections: false }, A));
    expect(await isShared()).toBe(false);
    await setRows(rowsOf({}, A));
    await supply({ reusesConnections: false });
    expect(await isShared()).toBe(false);
    // The settings of an ingress from before release 0.4.0 lack the field.
    await supply({ reusesConnections: undefined });
    expect(await isShared()).toBe(true);
  },
);

test("a task that arrives while HAProxy runs shares connections too", async () => {
  const routes = [{ domain: "shop.test", path: "/", port: PORT }];
  await setRows([service("late.web", C, { routes }), task("late.web", A)]);
  await expect.poll(() => visit("/uses?[1-8]", "-w", "")).toMatch(/[2-9]/);
});

test.for(VERSIONS)(
  "a GET outlasts a task that closes its idle connection (%s)",
  async (version) => {
    await setRows(rowsOf({}, A));
    const urls = Array.from({ length: 6 }, () => `${SHOP}/idle`);
    expect(await curlVia(HOST, version, ...urls)).toBe(`${A} 200`.repeat(6));
  },
);

test.for(VERSIONS)("a GET that kills its worker is repeated at most once (%s)", async (version) => {
  const path = `/kills?${version}`;
  expect(await curlVia(HOST, version, `${SHOP}/?[1-9]`, SHOP + path)).toMatch(/ 502$/);
  expect(times(path)).toBeLessThanOrEqual(2);
});

test.for([{}, { isSticky: true }] as const)(
  "it never reaches both of two tasks (%o)",
  async (options) => {
    await setRows(rowsOf(options, A, B));
    for (const version of VERSIONS) {
      const path = `/kills?two${version}${Object.keys(options).join()}`;
      expect(await curlVia(HOST, version, `${SHOP}/?[1-9]`, SHOP + path)).toMatch(/ 502$/);
      expect(times(path)).toBe(1);
    }
  },
);

test("nor does Chromium repeat it more often", async () => {
  const browser = await launchBrowser(`MAP shop.test ${HOST}`);
  onTestFinished(() => browser.close());
  let attempt = 0;
  // Chromium cancels its requests whenever another test adds a network device to this machine.
  const path = await vi.waitFor(
    async () => {
      const [tab, killer] = [
        await browser.newPage({ ignoreHTTPSErrors: true }),
        `/kills?${attempt++}`,
      ];
      for (let warm = 0; warm < 3; warm++) await tab.goto(SHOP);
      expect(await tab.evaluate(`fetch("${killer}").then(({ status }) => status)`)).toBe(502);
      return killer;
    },
    { timeout: 90_000, interval: 1_000 },
  );
  expect(times(path)).toBeLessThanOrEqual(2);
});

test.for([
  ["500", 500],
  ["waits", 0],
] as const)(
  "a task that %s gets no visitors, even with a cookie, until it works",
  async ([act, status]) => {
    await setRows(rowsOf({ isSticky: true }, A));
    const cookie = ["-b", /orch-task=\w+/.exec(await visit("/", "-i"))?.[0] ?? ""];
    await setRows(rowsOf({ isSticky: true }, A, B, C));
    // Interim answers must hide neither a lost request nor a status.
    hasHints = true;
    await visit("/?[1-30]", ...cookie);
    troubles.set(A, act);
    const sick = async () =>
      visit("/", "-m", "1", ...cookie).then(async () => (await proxy.report()).sick);
    const out = { task: task("shop.web", A).task, status, siblings: "work", isOut: true };
    await expect.poll(sick, { timeout: 60_000 }).toMatchObject([out]);
    expect(await visit("/?[1-9]", ...cookie)).not.toContain(A);
    // Without HAProxy, nobody would find the task well again.
    expect((await proxy.supply({ plan: null, pairs: new Map() })).sick).toBeUndefined();
    await expect.poll(() => visit("/")).toContain("curl: (7)");
    await supply();
    troubles.clear();
    await expect.poll(() => visit("/?[1-9]"), { timeout: 60_000 }).toContain(A);
    expect((await proxy.report()).sick).toBeUndefined();
  },
);

test("only requests that several clients abandon without an answer are errors", async () => {
  const kinds = ["h1", "h2", "post", "one", "hasty", "late", "streams", "unchecked"];
  const routes = kinds.map((kind) => ({
    domain: "shop.test",
    path: `/${kind}`,
    port: PORT,
    stripsPrefix: true as const,
    ...(kind === "unchecked" && { isChecked: false as const }),
  }));
  await setRows([service("shop.web", SERVICE, { routes }), task("shop.web", A)]);
  const many = ["-Z", "--parallel-immediate", "-m", "3"];
  const alone = async () => {
    for (let i = 0; i < 3; i++) await visit("/one/waits", "-m", "1.5");
  };
  await Promise.all([
    visit("/h1/waits?[1-6]", ...many, "--http1.1"),
    visit("/h2/waits?[1-6]", ...many, "--http2"),
    visit("/post/waits?[1-6]", ...many, "-d", "a=1"),
    visit("/hasty/waits?[1-6]", ...many, "-m", "0.6"),
    visit("/late/late?[1-6]", ...many),
    visit("/streams/streams?[1-6]", ...many),
    visit("/unchecked/waits?[1-6]", ...many),
    alone(),
  ]);
  const failing = async () => {
    await proxy.freshCounts();
    const { errors = [] } = await proxy.report();
    return errors.filter(({ route, unanswered }) => unanswered && route.includes("/"));
  };
  const names = async () => (await failing()).map(({ route }) => route).toSorted();
  await expect.poll(names).toEqual(["shop.test/h1", "shop.test/h2", "shop.test/post"]);
  const working = (await proxy.report()).working?.map(([route]) => route);
  expect(working).toEqual(expect.arrayContaining(["shop.test/late", "shop.test/streams"]));
  expect(working).not.toContain("shop.test/one");
});

test("the routes of a stopped service answer 503, and other paths 404", async () => {
  const routes = ["shop.test", "new.test"].map((domain) => ({ domain, path: "/api" }));
  await proxy.supply(supplyOf({ "shop.test": pair, "new.test": null }, {}, { routes }));
  await setRows([]);
  for (const origin of [SHOP, `http://new.test:${HTTP}`])
    expect(await curlVia(HOST, `${origin}/{api,api/a,apix,}`)).toBe(
      "The service is stopped.\n 503".repeat(2) + "No service has this address.\n 404".repeat(2),
    );
});

const statuses = (client: string, ...words: string[]) =>
  visit("/?[1-4]", "-o", "/dev/null", "-H", `X-Forwarded-For: ${client}`, ...words);

test("a route limits each visitor's requests, also behind a trusted proxy", async () => {
  await setRows(rowsOf({ requestsPerMinute: 3 }, A));
  await supply({ trustedProxies: [VISITOR] });
  for (const client of ["203.0.113.1", "203.0.113.2", "2001:db8::1"])
    expect(await statuses(client, "--interface", VISITOR)).toBe(" 200 200 200 429");
  expect(await statuses("2001:db8::2", "--interface", VISITOR)).toBe(" 429".repeat(4));
  expect(await statuses("203.0.113.3")).toBe(" 200 200 200 429");
  expect(await statuses("203.0.113.4")).toBe(" 429".repeat(4));
});

const shown = (path: string) => visit(path, "-d", "a=1", "-w", "%{http_code} %{content_type}");

test("a route's page stands for the proxy's own errors, and stays text", async () => {
  const page = `<p class="a">Zurück %[src] \\ $HOME</p>`.padEnd(7_990, "x");
  const html = (status: number) => `${page} !\n${status} text/html; charset=utf-8`;
  const outagePage = `${page}\n!`;
  for (const tasks of [[], [NOBODY]]) {
    await setRows(rowsOf({ outagePage }, ...tasks));
    expect(await shown("/")).toBe(html(503));
  }
  await setRows(rowsOf({ outagePage }, A));
  expect([await shown("/kills"), await shown("/503")]).toEqual([html(502), `${A}503 `]);
});

test("more services than backends are all served", async () => {
  const many = Array.from({ length: BACKENDS_PER_BLOCK + 1 }, (_, at) => {
    const routes = [{ domain: "shop.test", path: `/s${at}`, port: PORT }];
    return [service(`j.s${at}`, `10.0.${at >> 8}.${at % 256}`, { routes }), task(`j.s${at}`, A)];
  });
  const { pid } = await new Admin(folder).info();
  await setRows(many.slice(0, 1_000).flat());
  expect([await visit("/s999"), (await new Admin(folder).info()).pid]).toEqual([`${A} 200`, pid]);
  await setRows(many.flat());
  expect(await visit(`/s{0,999,${BACKENDS_PER_BLOCK}}`)).toBe(`${A} 200`.repeat(3));
});
