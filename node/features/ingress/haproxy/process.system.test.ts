import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from "vitest";
import { outputOf } from "../../../../io/programs.ts";
import { present } from "../../../../lib/assert.ts";
import { ownHost } from "../../../../test/fixtures/loopback.ts";
import { need } from "../../../../test/needs/need.ts";
import { haproxyProgram } from "../../../../test/needs/newer.ts";
import { pathOf } from "../../../../test/needs/programs.ts";

need("haproxy", "curl", "openssl");
const OWN = present(pathOf("haproxy"), "HAProxy is there");
const scratch = mkdtempSync(join(tmpdir(), "orch-haproxy-"));
// orch reads PATH when its modules load.
process.env["PATH"] = `${scratch}:${process.env["PATH"]}`;
const { Directory } = await import("../../../../state/overlay/directory.ts");
const { allRows, service, task } = await import("../../../../test/fixtures/named-rows.ts");
const { curlVia, HTTPS, NO_LOG, selfSigned, supplyOf } =
  await import("../../../../test/fixtures/proxy.ts");
const { Proxy } = await import("../proxy.ts");
const { Admin } = await import("./admin.ts");
const { endHaproxy, isOutdated } = await import("./process.ts");

const [HOST, WEB, PORT] = [ownHost(), ownHost(), 18_000];
const SUPPLY = supplyOf({ "shop.test": selfSigned("shop.test") });
const folder = join(scratch, "proxy");
const web = createServer((_, response) => response.end("shop"));
let proxy: InstanceType<typeof Proxy>;

const sh = (script: string) => outputOf("sh", ["-ec", script], { cwd: scratch });
const visit = (path = "", ...words: string[]) =>
  curlVia(HOST, ...words, `https://shop.test:${HTTPS}/${path}`);
const running = () => new Admin(folder).info();

/** `command` gets the arguments of HAProxy. */
function install(command: string): void {
  writeFileSync(join(scratch, "haproxy"), `#!/bin/sh\n${command} "$@"\n`, { mode: 0o755 });
}

async function startNode(): Promise<void> {
  const overlay = { directory: new Directory(), silent: new Set<never>() };
  const routes = [{ domain: "shop.test", path: "/", port: PORT }];
  const rows = [service("shop.web", WEB, { routes }), task("shop.web", WEB)];
  overlay.directory.apply(allRows(rows), true);
  proxy = new Proxy({ folder, publish: HOST, overlay, accessLog: NO_LOG, log() {} });
  await proxy.followRows();
}

/** Makes requests on new and on used connections meanwhile, and returns each kind of answer. */
async function answersDuring(change: () => Promise<unknown>): Promise<readonly string[]> {
  const [answers, over] = [new Set<string>(), new AbortController()];
  const visitors = ["--http1.1", "--http2"].map(async (version) => {
    while (!over.signal.aborted)
      answers.add((await visit("[1-20]", version)).replace(/^(?:shop 200){20}$/, "served"));
  });
  await change().finally(() => over.abort());
  await Promise.all(visitors);
  return [...answers];
}

beforeAll(async () => {
  await once(web.listen(PORT, WEB), "listening");
});
beforeEach(startNode);
afterEach(async () => {
  await proxy.close(false);
  await endHaproxy(folder, "kill");
});
afterAll(() => {
  web.close();
  rmSync(scratch, { recursive: true });
});

test("Debian's oldest HAProxy is refused with a remedy", async () => {
  install(haproxyProgram("oldest"));
  expect((await proxy.supply(SUPPLY)).problem).toMatchObject({
    message: expect.stringMatching(/2\.2\S* is too old, because orch needs 2\.6/),
    hint: expect.stringMatching(/upgrade the distribution/i),
  });
});

test("Debian's newest HAProxy serves, and warns of nothing", async () => {
  // With this flag, a warning is an error. It announces what a later version will refuse.
  install(`${haproxyProgram("newest")} -dW`);
  expect((await proxy.supply(SUPPLY)).problem).toBeNull();
  expect(await visit()).toBe("shop 200");
});

test("a HAProxy whose OpenSSL was replaced is reloaded once, and no request fails", async () => {
  const update = `cp --remove-destination $(ldd ${OWN} | grep -o '/[^ ]*libssl[^ ]*') .`;
  await sh(update);
  install(`LD_LIBRARY_PATH=${scratch} ${OWN}`);
  await proxy.supply(SUPPLY);
  const { pid } = await running();
  const answers = await answersDuring(async () => {
    await sh(update);
    await expect.poll(async () => (await running()).pid).not.toBe(pid);
    await proxy.report();
  });
  expect(answers).toEqual(["served"]);
  expect(await isOutdated((await running()).pid)).toBe(false);
});
