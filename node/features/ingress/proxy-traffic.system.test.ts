import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import type { RouteCounts } from "../../../contract/requests.ts";
import { sum } from "../../../lib/collections.ts";
import { Directory } from "../../../state/overlay/directory.ts";
import { ownHost } from "../../../test/fixtures/loopback.ts";
import { allRows, service, task } from "../../../test/fixtures/named-rows.ts";
import { curlVia, HTTPS, selfSigned, supplyOf } from "../../../test/fixtures/proxy.ts";
import { need } from "../../../test/needs/need.ts";
import type { KeyPair } from "./certificates/kinds.ts";
import { Admin } from "./haproxy/admin.ts";
import { endHaproxy, proxyFolder } from "./haproxy/process.ts";
import { Proxy } from "./proxy.ts";

/* What a real HAProxy counts and logs. See decision 0109. */

const [HOST, SERVICE, TASK, EMPTY] = [ownHost(), ownHost(), ownHost(), ownHost()];
const PORT = 18_000;
const SHOP = `https://shop.test:${HTTPS}`;
const SLOW_MS = 300;
const dataDir = mkdtempSync(join(tmpdir(), "orch-traffic-"));
const folder = proxyFolder(dataDir);
const directory = new Directory();
const parts = { folder, publish: HOST, overlay: { directory, silent: new Set<never>() }, log() {} };
const web = task("shop.web", TASK);
let proxy: Proxy;
let pair: KeyPair;

/** The last segment of the path names the status or the act. The body has the request's id. */
function answer({ url = "", socket, headers }: IncomingMessage, response: ServerResponse): void {
  const act = url.split("/").at(-1);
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
  proxy = new Proxy(parts);
  await supply();
  return async () => {
    await proxy.close(false);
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

test("the counts go on after a reload, a restart of the node, and a crash of HAProxy", async () => {
  await visit("/", "/500");
  await proxy.reload();
  await visit("/", "/500");
  await countsAgain(2);
  await proxy.close(false);
  await visit("/", "/500");
  proxy = new Proxy(parts);
  await supply();
  await countsAgain(3);
  process.kill((await new Admin(folder).info()).pid, "SIGKILL");
  await expect.poll(() => visit("/.well-known/orch/health"), { timeout: 20_000 }).toBe(" 200");
  await visit("/", "/500");
  await countsAgain(4);
});
