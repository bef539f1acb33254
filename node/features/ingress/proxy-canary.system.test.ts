import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { Directory } from "../../../state/overlay/directory.ts";
import { ownHost } from "../../../test/fixtures/loopback.ts";
import { allRows, service, task } from "../../../test/fixtures/named-rows.ts";
import { curlVia, HTTPS, NO_LOG, selfSigned, supplyOf } from "../../../test/fixtures/proxy.ts";
import { need } from "../../../test/needs/need.ts";
import { proxyFolder } from "./haproxy/process.ts";
import { Proxy } from "./proxy.ts";

/* How a real HAProxy divides and counts the requests of a canary. See decision 0111. */

const [HOST, SERVICE, OLD, NEW, CLOSED] = [ownHost(), ownHost(), ownHost(), ownHost(), ownHost()];
const HOSTS = [OLD, SERVICE, NEW];
const PORT = 18_000;
const dataDir = mkdtempSync(join(tmpdir(), "orch-canary-"));
const directory = new Directory();
const overlay = { directory, silent: new Set<never>() };
const folder = proxyFolder(dataDir);
const proxy = new Proxy({ folder, publish: HOST, overlay, accessLog: NO_LOG, log() {} });
let waiting = 0;

/** The path says what the canary does. The old task, also at the service's address, works. */
const servers = HOSTS.map((host) =>
  createServer(({ url = "", socket }, response) => {
    const act = host === NEW ? url.slice(1).split("?")[0] : "";
    response.statusCode = Number(act) || 200;
    if (act === "dies") socket.destroy();
    else if (act === "waits") waiting += 1;
    else response.end(host === NEW ? "new" : "old");
  }),
);

async function divide(id: string | null, percent: number, address = NEW, more = {}): Promise<void> {
  const rows = [
    service("shop.web", SERVICE, {
      routes: [{ domain: "shop.test", path: "/", port: PORT, ...more }],
    }),
    task("shop.web", OLD),
    task("shop.web", address, { state: "unknown", ...(id && { canary: { id, percent } }) }),
  ];
  directory.apply(allRows(rows), true);
  await proxy.followRows();
}

function visit(path: string, count: number, ...words: string[]): Promise<string> {
  return curlVia(HOST, ...words, `https://shop.test:${HTTPS}${path}?[1-${count}]`);
}

async function tally() {
  return (await proxy.tallies()).tallies?.[0]?.[1];
}

beforeAll(async () => {
  need("haproxy", "curl", "openssl");
  await Promise.all(servers.map((server, at) => once(server.listen(PORT, HOSTS[at]), "listening")));
  await divide(null, 0);
  await proxy.supply(supplyOf({ "shop.test": selfSigned("shop.test") }));
});

afterAll(async () => {
  await proxy.close(true);
  for (const server of servers) server.close().closeAllConnections();
  rmSync(dataDir, { recursive: true, force: true });
});

test("a task on trial gets its share only while it is a canary, and both sides are counted", async () => {
  expect(await visit("/", 50)).not.toContain("new");
  await divide("a", 20);
  const reached = (await visit("/", 300)).match(/new 200/g)?.length ?? 0;
  // Six standard deviations.
  expect(Math.abs(reached - 60)).toBeLessThan(42);
  await expect.poll(tally).toEqual({
    canary: { requests: reached, errors: 0 },
    old: { requests: 300 - reached, errors: 0 },
  });
  await divide(null, 0);
  expect(await visit("/", 50)).not.toContain("new");
  expect(await proxy.tallies()).toEqual({});
});

test.each([
  ["500", 500, true],
  ["dies", 502, true],
  ["404", 404, false],
  ["501", 501, true],
])("the canary's answer %s is counted", async (act, status, isError) => {
  await divide(act, 50);
  const requests = (await visit(`/${act}`, 60, "-d", "a=1")).split(` ${status}`).length - 1;
  expect(requests).toBeGreaterThan(0);
  await expect.poll(tally).toEqual({
    canary: { requests, errors: isError ? requests : 0 },
    old: { requests: 60 - requests, errors: 0 },
  });
});

test("a request for which the visitor waits in vain is an error", async () => {
  await divide("waits", 100);
  await expect.poll(() => visit("/waits", 1, "-m", "0.5").then(() => waiting)).toBeGreaterThan(0);
  await expect.poll(async () => (await tally())?.canary.errors).toBeGreaterThanOrEqual(waiting);
  const { canary } = (await tally()) ?? {};
  expect(canary?.errors).toBe(canary?.requests);
});

test("an old task's answer in place of a canary that refuses counts against it", async () => {
  await divide("closed", 100, CLOSED);
  expect(await visit("/", 5)).toBe("old 200".repeat(5));
  await expect.poll(async () => (await tally())?.canary).toEqual({ requests: 5, errors: 5 });
});
