import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import type { ProxyLog } from "../../../../contract/requests.ts";
import { ALL_REQUESTS } from "../../../../test/fixtures/proxy.ts";
import { AccessLog } from "./access-log.ts";
import { clusterRequests, type ReadNode, type RequestQuery } from "./cluster-log.ts";
import { scopeOf } from "./own-requests.ts";

const START_MS = Date.now() - 60_000;
const PROXIES = [
  { node: "a", name: "a", state: "serving" },
  { node: "b", name: "b", state: "serving" },
] as const;
let folder: string;
let logs: Record<"a" | "b", AccessLog>;

/** A line as HAProxy writes it. */
function line(afterMs: number, path: string, status = 200, domain = "shop.test"): string {
  const rest = `10.0.0.1\tGET\thttps\t${domain}\t\\/${path}\tshop.web.1/t-1\tid-${path}\t--\ttask`;
  return `${START_MS + afterMs}\t3\t=${status}\t${rest}`;
}

const readNode: ReadNode = async function* (node, filter) {
  if (node === "a" || node === "b") return yield* logs[node].read(filter);
  if (node === "hung") await new Promise(() => {});
  throw new Error("It is down");
};

async function read(
  query: Partial<RequestQuery> = {},
  proxies: Parameters<typeof clusterRequests>[0] = PROXIES,
): Promise<{ paths: string; proxies: readonly ProxyLog[]; after: Map<string, number> }> {
  const asked = { ...ALL_REQUESTS, after: null, ...query };
  const { signal } = new AbortController();
  const entries = await Array.fromAsync(clusterRequests(proxies, readNode, asked, signal));
  const ends = entries.flatMap((entry) => ("proxies" in entry ? entry.proxies : []));
  return {
    paths: entries.map((entry) => ("path" in entry ? entry.path : "")).join(""),
    proxies: ends,
    after: new Map(ends.map(({ node, nextMs }) => [node, nextMs ?? 0])),
  };
}

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "orch-access-"));
  logs = { a: new AccessLog(join(folder, "a")), b: new AccessLog(join(folder, "b")) };
  logs.a.take([line(1, "one"), line(30, "three", 502), line(50, "=500", 200, "blog.test")]);
  logs.b.take([line(20, "two", 404), line(40, "four", 500, "blog.test")]);
});

afterEach(async () => {
  await Promise.all([logs.a.close(), logs.b.close()]);
  rmSync(folder, { recursive: true });
});

test.each<[Partial<RequestQuery>, string]>([
  [{}, "/one/two/three/four/=500"],
  [{ tail: 2 }, "/four/=500"],
  [{ tail: 0 }, ""],
  [{ statuses: ["5xx"] }, "/three/four"],
  [{ statuses: ["404", "502"] }, "/two/three"],
  [{ domain: "shop.test", statuses: ["5xx"] }, "/three"],
  [{ domain: "blog.test" }, "/four/=500"],
  [{ grep: "shop.test/t" }, "/two/three"],
  [{ grep: "https://shop.test/o" }, "/one"],
  [{ grep: "id=id-two" }, "/two"],
  [{ statuses: ["404"] }, "/two"],
  [{ grep: "id-four" }, "/four"],
  [
    { since: { kind: "at", ms: START_MS + 20 }, until: { kind: "at", ms: START_MS + 40 } },
    "/two/three",
  ],
])("the proxies are merged by time, and filtered by %j", async (query, paths) => {
  expect((await read(query)).paths).toBe(paths);
});

test("a later read has each new line once, even one with an old time or after a restart", async () => {
  const first = await read({ tail: 0 });
  logs.a.take([line(50, "same"), line(-5_000, "late")]);
  const second = await read({ tail: 0, after: first.after });
  expect(second.paths).toBe("/same/late");
  await logs.b.close();
  logs.b = new AccessLog(join(folder, "b"));
  const third = await read({ after: second.after });
  logs.b.take([line(60, "new")]);
  expect([third.paths, (await read({ after: third.after })).paths]).toEqual(["", "/new"]);
});

test("proxies that fail or hang are named, and the others are still read", async () => {
  const { paths, proxies } = await read({}, [
    { node: "down", name: "down", state: "unknown" },
    { node: "hung", name: "hung", state: "serving" },
    { node: "worker", name: "worker", state: "off" },
    { node: "b", name: "b", state: "off" },
  ]);
  expect(paths).toBe("/two/four");
  expect(proxies.map(({ node, missing }) => [node, missing])).toEqual([
    ["down", "It is down"],
    ["hung", "It did not answer in time"],
    ["b", null],
  ]);
});

test("lines that were left out are reported once, and only for their time", async () => {
  logs.a.take(["5 events dropped"]);
  logs.a.noteSkipped(30);
  logs.a.noteSkipped(2);
  const { proxies, after } = await read({ statuses: ["5xx"] });
  expect(proxies[0]?.dropped).toBe(37);
  expect((await read({ after })).proxies[0]?.dropped).toBe(0);
  expect((await read({ until: { kind: "at", ms: START_MS + 10 } })).proxies[0]?.dropped).toBe(0);
});

test("errors are still found when the other lines of their time are gone", async () => {
  await logs.a.close();
  rmSync(join(folder, "a", "lines"), { recursive: true });
  logs.a = new AccessLog(join(folder, "a"));
  logs.a.take([line(60, "five")]);
  const { paths, proxies } = await read({ statuses: ["5xx"] });
  expect(paths).toBe("/three/four");
  expect(JSON.stringify(proxies[0])).toContain(new Date(START_MS + 30).toISOString());
});

test("a token gets the lines of its tasks, and the proxy's own answers for its routes", async () => {
  const routes = [
    ["blog", "shop.test", "/blog"],
    ["shop", "shop.test", "/"],
    ["shop", "shop.test", "/blog/cart"],
    ["blog", "*.sites.test", "/"],
    ["shop", "shop.sites.test", "/api"],
    ["blog", "both.test", "/"],
    ["shop", "both.test", "/"],
  ].map(([job = "", domain = "", path = ""]) => ({ job, domain, path }));
  const unserved = (domain: string, path: string): string =>
    line(60, path, 503, domain).replace("shop.web.1/t-1", "-");
  logs.a.take([
    line(55, "blog/a").replace("shop.web", "blog2.web"),
    // The route has been another job's.
    line(56, "blog/earlier"),
    ...["blog", "blog/b", "blogs", "blog/cart/1", "x"].map((path) => unserved("shop.test", path)),
    unserved("a.sites.test", "c"),
    ...["shop.sites.test", "both.test", "other.test", "page.sites.test"].map((domain) =>
      unserved(domain, "no"),
    ),
  ]);
  const scope = scopeOf(["blog*"], routes, "page.sites.test");
  expect((await read({ scope })).paths).toBe("/blog/a/blog/blog/b/c");
  expect((await read({ scope, tail: 1 })).paths).toBe("/c");
  expect((await read({ scope, grep: "earlier" })).paths).toBe("");
});
