import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { endHaproxy, proxyFolder } from "../../node/features/ingress/haproxy/process.ts";
import { findProcesses } from "../../runtime/daemon/processes.ts";
import { barriers, launchBrowser } from "../fixtures/page.ts";
import { textOf } from "../fixtures/page-scene.ts";
import { curlVia, HTTP, HTTPS } from "../fixtures/proxy.ts";
import { RealCluster, type RealNode, sleepers } from "../fixtures/real-cluster.ts";
import { need } from "../needs/need.ts";

// Covers: cli/published-page/ cli/commands/https/page cli/ui/ node/features/ingress/page
// Covers: node/features/ingress/haproxy/page state/apply/ingress/page web/ web/parts/

/* The page on a domain, with real nodes, proxies and a browser. The tests build on each other. */

const DOMAIN = "orch.site.test";
const SIBLING = "shop.site.test";
const VALUE = "the-value-of-a-variable";
const patient = { timeout: 60_000 } as const;

let cluster: RealCluster;
let browser: Browser;
/** The node that gets the browser's new connections, like the holder of a floating address. */
let holder: RealNode;
let url: string;
const tokens = new Map<string, string>();
const wires = new Set<Socket>();
const address = createServer((visitor) => {
  const proxy = connect(HTTPS, holder.publish);
  for (const wire of [visitor, proxy]) wires.add(wire.on("error", () => visitor.destroy()));
  visitor.pipe(proxy).pipe(visitor);
});

beforeAll(async () => {
  need("haproxy");
  browser = await launchBrowser("MAP *.site.test 127.0.0.1");
  cluster = await RealCluster.start({ nodes: 3 });
  holder = await cluster.manager();
  await once(address.listen(0, "127.0.0.1"), "listening");
  const bound = address.address();
  url = `https://${DOMAIN}:${typeof bound === "object" ? bound?.port : 0}/`;
  for (const job of ["shop", "payroll"])
    await cluster.put(holder, job, `${sleepers(1)}    environment: {NOTE: ${VALUE}-${job}}\n`);
});

afterAll(async () => {
  await browser?.close();
  address.close();
  for (const wire of wires) wire.destroy();
  for (const node of cluster?.nodes ?? []) await kill(node);
  await cluster?.stop();
});

async function kill(node: RealNode): Promise<void> {
  await node.end("SIGKILL");
  await endHaproxy(proxyFolder(node.dataDir), "kill");
}

async function orch(line: string): Promise<string> {
  const { code, stdout, stderr } = await holder.orch(...line.split(" "));
  return code === 0 ? stdout.trim() : `${code} ${stderr}`;
}

function runSite(job: string, domain: string): Promise<string> {
  const web = { image: "shop", expose: [80], deploy: { replicas: 0 }, "x-orch": { domain } };
  const file = join(cluster.folder, "compose.yaml");
  writeFileSync(file, JSON.stringify({ name: job, services: { web } }));
  return orch(`run --no-wait ${file}`);
}

/** The pids of the page's servers, whose parents are this cluster's nodes. */
async function servers(): Promise<readonly number[]> {
  const nodes = cluster.running.map(({ pid }) => `PPid:\t${pid}\n`);
  const all = await findProcesses((words) => words.at(-1) === "page-server");
  const isOwn = (pid: number): boolean =>
    nodes.some((line) => readFileSync(`/proc/${pid}/status`, "utf8").includes(line));
  return all.map(({ pid }) => pid).filter(isOwn);
}

interface Visitor {
  readonly page: Page;
  /** Everything that has arrived on its WebSockets. */
  readonly received: () => string;
}

async function visit(name: string | null): Promise<Visitor> {
  const context = await browser.newContext({ ignoreHTTPSErrors: true });
  const [page, errors, frames] = [
    await context.newPage(),
    new Array<string>(),
    new Array<string>(),
  ];
  page.setDefaultTimeout(patient.timeout);
  page.on("pageerror", ({ message }) => errors.push(message));
  page.on("websocket", (socket) =>
    socket.on("framereceived", (it) => frames.push(String(it.payload))),
  );
  onTestFinished(async () => {
    await context.close();
    expect(errors).toEqual([]);
  });
  await page.goto(url);
  if (name !== null) {
    await logIn(page, present(tokens.get(name), "the token exists"));
    await page.getByText("Live", { exact: true }).waitFor();
  }
  return { page, received: () => frames.join("\n") };
}

async function logIn(page: Page, token: string): Promise<void> {
  await page.getByLabel("Token").fill(token);
  await page.getByRole("button", { name: "Log in" }).click();
}

async function shows(page: Page, path: string, text: string): Promise<void> {
  await page.goto(`${url}#/${path}`);
  await expect.poll(textOf(page, "main"), patient).toContain(text);
}

async function act(page: Page, button: string): Promise<void> {
  await page.getByRole("button", { name: button, exact: true }).click();
  await page.locator("dialog button[type=submit]").click();
  await page.getByRole("dialog").waitFor({ state: "hidden" });
}

test("the page is off until it is published, and then every proxy serves it over HTTPS", async () => {
  expect(await orch(`page publish ${DOMAIN}`)).toMatch(/^1 .*needs the ingress/s);
  await orch(`ingress enable --internal-ca --http-port ${HTTP} --https-port ${HTTPS}`);
  await runSite("site", SIBLING);
  expect(await orch("page publish a.test/orch")).toMatch(/^64 .*Invalid domain/s);
  expect(await orch(`page publish ${SIBLING}`)).toMatch(/^1 .*already goes to site.web/s);
  expect(await servers()).toEqual([]);

  expect(await orch(`page publish ${DOMAIN}`)).toBe(`https://${DOMAIN}:${HTTPS}`);
  for (const { publish } of cluster.nodes) {
    expect(await curlVia(publish, `https://${DOMAIN}:${HTTPS}/`)).toMatch(/<title>orch.* 200$/s);
    expect(await curlVia(publish, `http://${DOMAIN}:${HTTP}/login`)).toBe(" 308");
    const challenge = `http://${DOMAIN}:${HTTP}/.well-known/acme-challenge/word`;
    expect(await curlVia(publish, challenge)).toMatch(/^word\.\S+ 200$/);
  }
  expect(await servers()).toHaveLength(3);
  expect(await orch("ingress status")).toContain(`https://${DOMAIN}:${HTTPS}, serving`);
  expect(await orch(`cert renew ${DOMAIN} --quiet`)).toBe(DOMAIN);
  expect(await runSite("other", `${DOMAIN}/api`)).toMatch(/^1 .*page is published there/s);
  const roles = { anna: "view", ben: "deploy --job shop --allow process", cleo: "admin" };
  for (const [name, role] of Object.entries(roles))
    tokens.set(name, await orch(`token create ${name} --role ${role}`));
});

test("without a token there is only the login, and a node's admin token is none", async () => {
  const { page, received } = await visit(null);
  await shows(page, "jobs/shop", "Log in to orch");
  await page.locator("input:focus").waitFor();
  await logIn(page, readFileSync(join(holder.dataDir, "admin.token"), "utf8").trim());
  await expect.poll(textOf(page, "[role=alert]"), patient).toContain("cut off or mistyped");
  expect(await barriers(page)).toEqual([]);
  expect([await page.evaluate(opens, url), received()]).toEqual([false, ""]);
  await page.context().clearCookies();
  await logIn(page, "any");
  await expect.poll(textOf(page, "[role=alert]"), patient).toContain("Allow cookies");
});

test("a token whose pattern matches no job is told so", async () => {
  tokens.set("dora", await orch("token create dora --role view --job shpo*"));
  const { page } = await visit("dora");
  for (const path of ["", "jobs"]) await shows(page, path, "only for shpo*, and no job matches");
  expect(await textOf(page, "main")()).not.toContain("orch run");
});

test("an action that the token lacks a grant for gets no preview", async () => {
  tokens.set("emil", await orch("token create emil --role deploy --job shop"));
  const { page } = await visit("emil");
  await shows(page, "jobs/shop", "Services");
  await page.getByRole("button", { name: "Scale shop.web" }).click();
  await page.getByLabel("Replicas").fill("2");
  await expect.poll(textOf(page, "dialog .notice.bad"), patient).toContain("process");
});

/** Runs in the browser. Whether the page's WebSocket opens. */
function opens(page: string): Promise<boolean> {
  const socket = new WebSocket(`${page.replace("https", "wss")}live`);
  return new Promise((resolve) => {
    for (const event of ["open", "close"])
      socket.addEventListener(event, () => resolve(event === "open"));
  });
}

test("the role view sees all jobs and their logs, but no values and no actions", async () => {
  const { page, received } = await visit("anna");
  await shows(page, "jobs", "payroll");
  await shows(page, "logs/shop", "up shop.web.1");
  await shows(page, "jobs/shop/history", "Your token may not read them");
  await shows(page, "what-if", "node");
  await shows(page, "jobs/shop", "Your token may not read these values");
  expect(await page.getByRole("button", { name: /Restart|Scale|Roll back/ }).count()).toBe(0);
  expect(await barriers(page)).toEqual([]);
  expect(received()).not.toContain(VALUE);
});

test("a token for one job changes that job, and sees nothing of an admin's page", async () => {
  const [admin, { page, received }] = [await visit("cleo"), await visit("ben")];
  await shows(admin.page, "jobs/payroll", "Services");
  await shows(page, "jobs/shop", "Services");
  await page.getByRole("button", { name: "Show environment values" }).click();
  await page.getByText(`${VALUE}-shop`).waitFor();
  await act(page, "Restart shop.web");
  await shows(page, "jobs/shop/history", "token ben");
  await shows(page, "events", "shop");
  await shows(page, "storage", "Volumes");
  expect(await textOf(page, "main")()).not.toContain("Images");
  await shows(page, "domains", "Proxies");
  await shows(page, "requests", 'The token "ben"');
  await shows(page, "what-if", "is only for shop");
  await shows(page, "nodes/n1", "Reserved CPU");
  expect(await page.getByRole("button", { name: /Drain/ }).count()).toBe(0);
  await shows(page, "", "n3");
  expect(admin.received()).toContain("payroll");
  expect(received()).not.toMatch(/payroll|shop\.site\.test/);
  await shows(page, "jobs/payroll", "There is no job payroll");
});

test("an admin drains a node, and logging out ends all tabs", async () => {
  const { page } = await visit("cleo");
  await shows(page, "nodes/n3", "Reserved CPU");
  await act(page, "Drain n3");
  await act(page, "Undrain n3");
  await shows(page, "requests", `${DOMAIN}/login`);
  const second = await page.context().newPage();
  await shows(second, "storage", "Images");
  const copies = await page.context().cookies();
  await page.route("**/logout", (route) => route.abort(), { times: 1 });
  await page.getByRole("button", { name: "Log out" }).click();
  await expect
    .poll(textOf(page, "body"), patient)
    .toMatch(/^The logout has failed\s+You are still logged in/);
  await page.getByRole("button", { name: "Try again" }).click();
  for (const tab of [page, second]) await tab.getByLabel("Token").waitFor();
  await page.context().addCookies(copies);
  expect(await page.evaluate(opens, url)).toBe(false);
});

test("a site on a sibling domain can neither use the login, nor end it, nor frame the page", async () => {
  const { page } = await visit("cleo");
  const site = await page.context().newPage();
  await site.goto(url.replace(DOMAIN, SIBLING));
  expect([await page.evaluate(opens, url), await site.evaluate(opens, url)]).toEqual([true, false]);
  await site.setContent(`<iframe src="${url}"></iframe><form method="post" action="${url}logout">`);
  expect(await site.frames().at(-1)?.title()).not.toContain("· orch");
  const answer = site.waitForResponse(`${url}logout`);
  await site.evaluate("document.forms[0].submit()");
  expect((await answer).status()).toBe(403);
  await page.reload();
  await page.getByText("cleo (admin)").waitFor();
});

test("revoking a token ends its login and its stream of logs", async () => {
  const { page } = await visit("anna");
  await shows(page, "logs/payroll", "up payroll.web.1");
  await orch("token revoke anna");
  await page.getByLabel("Token").waitFor();
  expect(await textOf(page, "[role=alert]")()).toContain('The token "anna" was revoked');
});

test("a node starts a server again that has died or hangs", async () => {
  const before = await servers();
  for (const { logPath } of cluster.nodes)
    expect(readFileSync(logPath, "utf8")).not.toContain("The page's server has ended");
  for (const [at, pid] of before.entries()) process.kill(pid, at === 0 ? "SIGSTOP" : "SIGKILL");
  const fresh = async (): Promise<number> =>
    new Set(await servers()).difference(new Set(before)).size;
  await expect.poll(fresh, patient).toBe(3);
  for (const { publish } of cluster.nodes)
    await expect
      .poll(() => curlVia(publish, `https://${DOMAIN}:${HTTPS}/`), patient)
      .toMatch(/ 200$/);
  const logs = cluster.nodes.map(({ logPath }) => readFileSync(logPath, "utf8"));
  expect(logs.filter((log) => log.includes("has ended: it hung"))).toHaveLength(1);
});

test("a login outlives the manager that has made it, but not `orch page unpublish`", async () => {
  holder = await cluster.manager();
  const { page } = await visit("ben");
  // A machine that loses power closes no connection.
  for (const wire of wires)
    wire
      .unpipe()
      .removeAllListeners("error")
      .on("error", () => undefined);
  await kill(holder);
  holder = present(cluster.running[0], "two nodes run");
  await page.getByText("Not current").waitFor();
  await shows(page, "jobs/shop", "Services");
  await page.getByText("Live", { exact: true }).waitFor();
  await page.getByText("ben (deploy)").waitFor();

  await page.getByRole("button", { name: "Show environment values" }).click();
  await page.getByText(`${VALUE}-shop`).waitFor();
  expect(await orch("page unpublish")).toBe("");
  await expect.poll(textOf(page, "main"), patient).toBe("Loading…");
  await expect.poll(servers, patient).toEqual([]);
  for (const { publish } of cluster.running)
    expect(await curlVia(publish, `https://${DOMAIN}:${HTTPS}/`)).toContain("unrecognized name");
  expect(await orch(`page publish ${DOMAIN}`)).toBe(`https://${DOMAIN}:${HTTPS}`);
  await page.getByLabel("Token").waitFor();
  const logs = cluster.nodes.map(({ logPath }) => readFileSync(logPath, "utf8"));
  const requests = await holder.orch("domain", "logs", DOMAIN, "-n", "1000");
  expect(requests.stdout).toContain("/login");
  expect([...logs, requests.stdout].join()).not.toContain("orchapi1-");
});
