import { execFile } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import type { Browser, Page } from "playwright-core";
import { request } from "undici";
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test } from "vitest";
import { WebSocket } from "ws";
import type { JobView } from "../../contract/jobs/jobs.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { barriers, launchBrowser, startUi, type Ui } from "../fixtures/page.ts";
import { RealCluster } from "../fixtures/real-cluster.ts";
import { need } from "../needs/need.ts";

/* The page in a real browser, with a real cluster. The tests build on each other. */

const MARKUP = `<img src=x onerror="document.title='hacked'"><b>bold</b>`;
const SECRET = "the-content-of-a-secret";
const VALUE = "the-value-of-a-variable";

let cluster: RealCluster;
let browser: Browser;
let ui: Ui;
let page: Page;
/** Everything that the page has received on its WebSocket. */
let received = "";
/** Errors, violations of the content security policy, and requests to other sites. */
const complaints: string[] = [];

beforeAll(async () => {
  browser = await launchBrowser();
  cluster = await RealCluster.start({ nodes: 3 });
  await cluster.voting(3);
  // The page begins on the manager, so that it must move when the manager is killed.
  ui = await startUi(
    [...new Set([await cluster.manager(), ...cluster.nodes])].map((node) => node.socketPath),
  );
  page = await browser.newPage();
  page.setDefaultTimeout(60_000);
  page.on("pageerror", (error) => complaints.push(error.message));
  page.on(
    "console",
    (line) =>
      line.type() === "error" &&
      !line.text().startsWith("WebSocket") &&
      complaints.push(line.text()),
  );
  page.on("request", (sent) => sent.url().startsWith(ui.url) || complaints.push(sent.url()));
  page.on("websocket", (socket) =>
    socket.on("framereceived", ({ payload }) => (received += payload.toString())),
  );
});

afterEach(() => {
  if (complaints.length > 0) throw new Error(complaints.splice(0).join("\n"));
});

afterAll(async () => {
  await browser?.close();
  await ui?.stop();
  await cluster?.stop();
});

async function deploy(command: string, release: string): Promise<void> {
  const file = join(cluster.folder, "compose.yaml");
  writeFileSync(join(cluster.folder, "key"), SECRET);
  const update_config = { monitor: "500ms", parallelism: 0, failure_action: "pause" };
  const web = {
    command: ["sh", "-c", command, "sh", MARKUP],
    environment: { RELEASE: release, NOTE: `${VALUE}-${release}` },
    secrets: ["key"],
    stop_grace_period: "1s",
    deploy: { replicas: 3, update_config },
  };
  writeFileSync(
    file,
    JSON.stringify({ name: "shop", services: { web }, secrets: { key: { file: "./key" } } }),
  );
  expect(await cluster.node(1).orch("run", "--no-wait", file)).toMatchObject({ code: 0 });
}

async function open(path: string, heading: string | RegExp): Promise<void> {
  await page.goto(`${ui.url}#/${path}`);
  // Otherwise the heading may still be that of the last view.
  await page.evaluate(() => new Promise(requestAnimationFrame));
  await page.getByRole("heading", { level: 1, name: heading }).waitFor();
}

function textOf(selector: string): ReturnType<typeof expect.poll<string>> {
  return expect.poll(async () => (await page.locator(selector).allInnerTexts()).join("\n"), {
    timeout: 60_000,
  });
}

async function search(text: string): Promise<void> {
  await page.getByRole("searchbox").fill(text);
  await page.getByRole("searchbox").press("Enter");
  await page.evaluate(() => new Promise(requestAnimationFrame));
}

/** Presses a button with the keyboard, checks the preview, and confirms it. */
async function act(
  button: string,
  effect: string,
  command: string,
  replicas?: string,
): Promise<void> {
  // On a busy machine the page may not be live for a moment, and its buttons are off then.
  await expect
    .poll(async () => {
      if (!(await page.locator("dialog form").isVisible()))
        await page.getByRole("button", { name: button, exact: true }).press("Enter");
      return page
        .locator("dialog form")
        .waitFor({ timeout: 5_000 })
        .then(() => true);
    })
    .toBe(true);
  if (replicas !== undefined) await page.getByLabel("Replicas").fill(replicas);
  await textOf("dialog").toContain(effect);
  await textOf("dialog .command code").toBe(command);
  await page.locator("dialog button[type=submit]").click();
  await page.getByRole("dialog").waitFor({ state: "hidden" });
}

async function status(url: string, headers: Record<string, string> = {}): Promise<number> {
  const response = await request(url, { headers });
  await response.body.dump();
  return response.statusCode;
}

function greets(url: string, from: string): Promise<boolean> {
  const socket = new WebSocket(url, { origin: from });
  return once(socket, "message").then(
    () => (socket.close(), true),
    () => false,
  );
}

test("an empty cluster says what to do, and a deployment appears by itself", async () => {
  await open("", "All is well");
  await textOf("main").toContain("Nothing runs yet");
  await textOf(".picture .role").toMatch(/^(?=.*manager)(?=.*voter)/s);

  await deploy('echo "$$1"; echo "slot $$ORCH_SLOT"; exec sleep 3600', "1");
  await textOf(".figures").toContain("3 of 3 tasks running");
  await page.locator(".picture").getByRole("link", { name: "shop.web.2" }).click();
  await textOf("main").toMatch(/shop\.web\.2 was placed on n\d/);
  await textOf("figcaption").toMatch(/Memory [\d.]+ MiB/);
  await expect.poll(() => page.title()).toMatch(/^\w+-\d+ · orch$/);
});

test("the page says who has deployed a job, and like `orch events` who has entered a task", async () => {
  await open("deployments", "Deployments");
  await textOf("tbody").toMatch(/shop.*deployed.*by admin on n1.*was submitted/s);

  expect(await cluster.node(1).orch("exec", "shop.web.1", "true")).toMatchObject({ code: 0 });
  await open("events", "Events");
  await textOf("tbody").toContain("exec of true (by admin on n1)");
  await expect
    .poll(async () => (await cluster.node(1).orch("events")).stdout)
    .toMatch(/shop\.web\.1.*by admin on n1 +exec of true/);
});

test("logs are merged and searchable, and markup stays text", async () => {
  await open("logs/shop", "Logs of shop");
  await textOf(".output").toMatch(
    /^(?=.*slot shop.web.1)(?=.*slot shop.web.2)(?=.*slot shop.web.3)/s,
  );
  await textOf(".output").toContain(MARKUP);
  expect(await page.locator(".output :is(img, b)").count()).toBe(0);
  await search("SLOT");
  await textOf(".toolbar").toMatch(/\D0 lines/);
  await search("slot shop.web.2");
  await textOf(".toolbar").toMatch(/\D1 line\. The record begins at \d\d:\d\d:\d\d\./);
  await page.reload();
  await textOf(".output mark").toBe("slot shop.web.2");
  expect(await page.locator(".notice").count()).toBe(0);
  // "To" includes the second that it names.
  const time = (await page.locator(".output time").getAttribute("datetime")) ?? "";
  const second = await page.evaluate((at) => new Date(at).toLocaleString("sv"), time);
  for (const end of ["From", "To"])
    await page
      .getByLabel(end, { exact: true })
      .evaluate((input, value) => Object.assign(input, { value }), second.replace(" ", "T"));
  await search("slot shop.web.2");
  expect(page.url()).toContain("until=");
  await textOf(".output bdi").toBe("slot shop.web.2");
  await page.locator(".output a").click();
  await textOf(".output .hit").toContain("slot shop.web.2");
  await textOf(".toolbar").toContain("6 lines");
  await open("logs/shop?since=2021-01-01T00:00:00Z&until=2020-01-02T00:00:00Z", "Logs of shop");
  await textOf(".notice").toContain('"From" is after "To"');
  await open("logs/shop?since=2020-01-01T00:00:00Z&until=2020-01-02T00:00:00Z", "Logs of shop");
  await textOf(".toolbar").toMatch(/^0 lines/);
  await open("logs/shop?since=2020-01-01T00:00:00Z&until=2200-01-01T00:00:00Z", "Logs of shop");
  await textOf(".toolbar").toContain("6 lines");

  expect(await cluster.node(1).orch("node", "label", "n1", "note=<b>x</b>")).toMatchObject({
    code: 0,
  });
  await open("nodes/n1", "n1");
  await textOf(".facts").toContain("note=<b>x</b>");
  await open("jobs/%3Cb%3E%", "There is no job");
});

test("a broken update is the first problem, and the page rolls it back", async () => {
  await open("", "All is well");
  await deploy("echo bad config; exit 3", "2");
  await textOf(".findings li:first-child").toMatch(
    /The update of shop.web has failed.*code 3.*orch rollback shop/s,
  );
  expect(await barriers(page)).toEqual([]);

  await page.getByRole("link", { name: "Read the output" }).first().click();
  await textOf(".output").toContain("bad config");

  await open("jobs/shop/history", "shop");
  await textOf("table[aria-label=differences]").toMatch(
    /environment.NOTE\s+\(hidden\)\s+\(hidden\)/,
  );
  await act("Roll back shop", "secrets of version 1", "orch rollback shop --to 1");
  await open("", "All is well");
  await open("logs/shop", "Logs of shop");
  await textOf(".output").toContain("bad config");
});

test("environments arrive only on request, and secrets never", async () => {
  await open("jobs/shop", "shop");
  expect(received).not.toContain(VALUE);
  await page.getByRole("button", { name: "Show environment values" }).click();
  await textOf("table[aria-label=variables]").toContain(`${VALUE}-1`);
  for (const form of [SECRET, Buffer.from(SECRET).toString("base64url")])
    expect(received).not.toContain(form);
});

test("scale and restart ask first, and are refused if the job has changed meanwhile", async () => {
  const job = (): Promise<JobView> => cluster.node(1).get<JobView>("/v1/jobs/shop");
  await page.getByRole("button", { name: "Restart shop.web" }).click();
  await textOf("dialog").toContain("restarts 3 tasks");
  expect(await barriers(page)).toEqual([]);
  expect(await cluster.node(1).orch("scale", "shop.web=2")).toMatchObject({ code: 0 });
  const { version } = await job();
  await page.locator("dialog button[type=submit]").click();
  await textOf("dialog .notice").toContain(`version ${version}`);
  await page.getByRole("button", { name: "Preview again" }).click();
  await textOf("dialog").toContain("restarts 2 tasks");
  await page.goBack();
  await page.getByRole("dialog").waitFor({ state: "hidden" });
  await open("jobs/shop", "shop");
  expect(await job()).toMatchObject({ version });

  await act("Scale shop.web", "from 2 to 3 replicas", "orch scale shop.web=3", "0.3e1");
  const before = (await cluster.settled("shop", 3)).map(({ id }) => id);
  await act("Restart shop.web", "restarts 3 tasks", "orch restart shop.web");
  await expect
    .poll(async () => (await cluster.settled("shop", 3)).filter(({ id }) => before.includes(id)))
    .toEqual([]);
});

test("the preview of a scaling is the cluster's plan", async () => {
  const file = join(cluster.folder, "few.yaml");
  const app = { command: "sleep 3600", deploy: { placement: { max_replicas_per_node: 1 } } };
  writeFileSync(file, JSON.stringify({ name: "few", services: { app } }));
  expect(await cluster.node(1).orch("run", "--no-wait", file)).toMatchObject({ code: 0 });
  await cluster.settled("few", 1);
  await open("jobs/few", "few");
  await page.getByRole("button", { name: "Scale few.app" }).click();
  for (const wrong of ["-1", "1.5"]) {
    await page.getByLabel("Replicas").fill(wrong);
    await textOf("dialog .notice").toContain("Give a whole number");
  }
  await page.getByLabel("Replicas").fill("5");
  await textOf("dialog").toMatch(/2 tasks will start.*2 tasks will find no node/s);
  await page.getByLabel("Replicas").fill("2");
  await textOf("dialog").toContain("1 task will start: few.app.2");
  await page.locator("dialog button[type=submit][aria-disabled=false]").waitFor();
  await page.getByLabel("Replicas").press("Enter");
  await cluster.settled("few", 2);
  expect(await cluster.node(1).orch("down", "few")).toMatchObject({ code: 0 });
});

test("a task that waits for its first health check is no problem", async () => {
  const file = join(cluster.folder, "slow.yaml");
  const app = { command: "sleep 3600", healthcheck: { test: "false", start_period: "1h" } };
  writeFileSync(file, JSON.stringify({ name: "slow", services: { app } }));
  expect(await cluster.node(1).orch("run", "--no-wait", file)).toMatchObject({ code: 0 });
  await open("", "Changes are under way");
  await textOf(".picture a.busy").toBe("slow.app.1 not healthy yet");
  expect(await cluster.node(1).orch("down", "slow")).toMatchObject({ code: 0 });
});

test("scrolling back pauses the output, and a button follows it again", async () => {
  const file = join(cluster.folder, "talk.yaml");
  const app = { command: ["sh", "-c", "seq 200; while sleep 0.1; do echo more; done"] };
  writeFileSync(file, JSON.stringify({ name: "talk", services: { app } }));
  expect(await cluster.node(1).orch("run", "--no-wait", file)).toMatchObject({ code: 0 });
  await open("logs/talk", "Logs of talk");
  await textOf(".output").toContain("more");
  await page.getByRole("log").press("Home");
  await page.getByRole("button", { name: "Paused. Follow again" }).waitFor();
  const [count, frames] = [await page.locator(".output bdi").count(), received.length];
  await expect.poll(() => received.slice(frames).split('"more"').length).toBeGreaterThan(5);
  expect(await page.locator(".output bdi").count()).toBe(count);
  await page.getByRole("button", { name: "Paused. Follow again" }).click();
  const hiddenPx = (): Promise<number> =>
    page.getByRole("log").evaluate((log) => log.scrollHeight - log.scrollTop - log.clientHeight);
  await expect.poll(hiddenPx).toBeLessThan(2);
  await page.getByRole("button", { name: "Pause", exact: true }).waitFor();
  expect(await cluster.node(1).orch("down", "talk")).toMatchObject({ code: 0 });
});

test("a drain empties a node, and can be undone", async () => {
  const name = (await cluster.settled("shop", 3))[0]?.nodeName;
  await open(`nodes/${name}`, `${name}`);
  await act(`Drain ${name}`, "will move to other nodes", `orch node drain ${name}`);
  await textOf("section[aria-label=Tasks]").toContain("There are no tasks");
  await textOf("h1, .findings strong").toMatch(/drained.*is drained/s);
  await act(`Undrain ${name}`, "takes new tasks again", `orch node undrain ${name}`);
  await textOf("h1").toContain("ready");
  expect((await cluster.settled("shop", 3)).map(({ nodeName }) => nodeName)).not.toContain(name);
});

test("no view has a barrier, or is wider than a phone", async () => {
  const [task] = await cluster.settled("shop", 3);
  const paths = [
    "",
    "jobs",
    "jobs/shop",
    "jobs/shop/history",
    "deployments",
    "deployments/shop",
    `tasks/${task?.id}`,
    "nodes",
    "nodes/n1",
    "domains",
    "logs",
    "logs/shop",
    "events",
    "storage",
    "what-if",
  ];
  for (const path of paths) {
    await open(path, /^(?!Loading)/);
    await page.setViewportSize({ width: 340, height: 700 });
    await expect
      .poll(() => page.evaluate(() => document.documentElement.scrollWidth), { message: path })
      .toBe(340);
    const heightsPx = await page
      .locator("main :is(button, .buttons a, .tabs a):visible")
      .evaluateAll((all) => all.map((each) => each.getBoundingClientRect().height));
    expect([path, heightsPx.filter((each) => each < 44)]).toEqual([path, []]);
    await page.setViewportSize({ width: 1280, height: 800 });
    expect(await barriers(page)).toEqual([]);
  }
  const planted = await page.evaluateHandle(() => {
    const pale = Object.assign(document.createElement("p"), { textContent: "Hard to read" });
    Object.assign(pale.style, { color: "#999", background: "#aaa" });
    pale.append(document.createElement("button"));
    return document.querySelector("main")?.appendChild(pale);
  });
  expect((await barriers(page)).join()).toMatch(/^(?=.*button-name)(?=.*color-contrast)/);
  await planted.evaluate((element) => element?.remove());
});

test("only the printed address, from its own site, reaches the page", async () => {
  const { origin, host } = new URL(ui.url);
  expect(await status(ui.url)).toBe(200);
  expect(await status(`${ui.url}v1/nodes/token`)).toBe(404);
  expect(await status(`${origin}/`)).toBe(403);
  expect(await status(`${origin}/${"0".repeat(32)}/`)).toBe(403);
  expect(await status(ui.url, { host: host.replace("127.0.0.1", "rebound.example") })).toBe(403);
  expect(await greets(`${ui.url}live`, origin)).toBe(true);
  expect(await greets(`${ui.url}live`, "http://127.0.0.1:1")).toBe(false);
  expect(await greets(`${origin}/live`, origin)).toBe(false);

  const taken = await cluster.node(1).orch("ui", "--no-open", "--port", new URL(ui.url).port);
  expect(taken).toMatchObject({
    code: 1,
    stdout: "",
    stderr: expect.stringContaining("another port"),
  });
});

test("--read-only refuses actions, and the browser's ticket works once for its own user", async () => {
  need("root", "setpriv", "curl");
  const opened = join(cluster.folder, "opened");
  writeFileSync(join(cluster.folder, "xdg-open"), `#!/bin/sh\necho "$1" >${opened}`, {
    mode: 0o755,
  });
  const PATH = `${cluster.folder}:${process.env["PATH"]}`;
  const other = await startUi([cluster.node(1).socketPath], ["--read-only"], {
    PATH,
    DISPLAY: ":0",
  });
  onTestFinished(async () => expect(await other.stop()).toBe(0));
  await expect.poll(() => readFileSync(opened, "utf8")).toContain("\n");
  const ticket = readFileSync(opened, "utf8").trim();
  expect(other.url).not.toContain(new URL(ticket).pathname);
  const curl = ["--reuid=65534", "curl", "-s", "--noproxy", "*", "-w", "%{http_code}", ticket];
  expect((await promisify(execFile)("setpriv", curl)).stdout).toMatch(/403$/);

  const tab = await browser.newPage();
  await tab.goto(`${ticket}#/jobs/shop`);
  await tab.getByText("read-only").waitFor();
  await tab.getByRole("heading", { name: "Services" }).waitFor();
  expect(await tab.getByRole("button", { name: /Scale|Restart|Roll back/ }).count()).toBe(0);
  expect((await tab.goto(ticket))?.status()).toBe(403);
  await tab.close();

  const socket = new WebSocket(`${other.url}live`);
  let answers = "";
  socket.on("message", (data: Buffer) => (answers += data.toString()));
  await once(socket, "open");
  socket.send(JSON.stringify({ kind: "preview", id: 1, action: { kind: "drain", node: "n1" } }));
  await expect.poll(() => answers).toContain("This page is read-only");
  socket.send(JSON.stringify({ kind: "confirm", id: 2, preview: 1 }));
  await expect.poll(() => answers).toContain("This preview is out of date");
  socket.send("nonsense");
  expect((await once(socket, "close"))[0]).toBe(1008);
});

test("after a kill of the manager, the page moves on and shows the tasks elsewhere", async () => {
  await cluster.node(1).orch("scale", "shop.web=6");
  await open("", "All is well");
  const manager = await cluster.manager();
  const card = `.picture li[aria-label=${manager.name}]`;
  await textOf(card).toContain("shop.web");
  await page.evaluate(`{
    const { animate } = Element.prototype;
    Element.prototype.animate = function (...words) {
      document.body.dataset.flown = this.dataset.slot;
      return animate.apply(this, words);
    };
  }`);
  const logs = await browser.newPage();
  await logs.goto(`${ui.url}#/logs/shop?grep=slot`);
  await cluster.settled("shop", 6);
  const lines = (): Promise<number> => logs.locator(".output bdi").count();
  await expect
    .poll(() => logs.locator(".output").innerText())
    .toMatch(/^(?=.*web\.4)(?=.*web\.5)(?=.*web\.6)/s);
  const before = await lines();
  await manager.end("SIGKILL");

  await textOf(".findings").toMatch(
    new RegExp(`Node ${manager.name} is down began .+\\s+It cannot be reached from n\\d`),
  );
  await textOf(card).toMatch(/down.*No tasks/s);
  await expect.poll(() => page.locator(".picture a.good").count()).toBe(6);
  expect(await page.locator("body").getAttribute("data-flown")).toContain("shop.web");
  await textOf(".link-state").toBe("Live");
  await textOf("table[aria-label=events]").toContain("starting → running");
  // The lines of the dead node stay, none comes twice, and those of the new tasks follow.
  const tasks = await cluster.running[0]?.get<TaskView[]>("/v1/tasks?job=shop&all=true");
  const lost = tasks?.filter(({ state }) => state === "lost").length ?? 0;
  await expect.poll(lines).toBe(before + lost);
  await logs.getByText(`There is no answer from ${manager.name}`).waitFor();
  await logs.close();
  await open("nodes", "Nodes");
  await textOf("tr:has(.badge.bad)").toMatch(/^n\d\s+down[^%]*$/);
  await open("", /problems/);
});

test("old data never looks current: without a manager, a node or `orch ui`", async () => {
  const [last, frozen] = cluster.running;
  frozen?.signal("SIGSTOP");
  await textOf(".banner").toContain(`No manager answers. This is only what ${last?.name} knows`);
  await textOf("h1").toBe("The present state is unknown");
  await textOf(".findings").toContain("The cluster has no quorum");
  expect(await barriers(page)).toEqual([]);
  await open("jobs/shop", "shop");
  expect(await page.getByRole("button", { name: "Scale shop.web" }).isDisabled()).toBe(true);
  await open("logs/shop", "Logs of shop");
  await textOf(".output").toContain("slot shop.web");
  await textOf(".notice").toMatch(new RegExp(`no answer from nodes .*${frozen?.name}`));
  frozen?.signal("SIGCONT");
  // The search is repeated when the node is back.
  await textOf(".notice").toMatch(/no answer from node n\d, so any/);
  await textOf(".link-state").toBe("Live");

  ui.child.kill("SIGSTOP");
  await textOf(".banner").toMatch(/orch ui does not answer. What you see is \d+ s old/);
  ui.child.kill("SIGCONT");
  await textOf(".link-state").toBe("Live");

  for (const node of cluster.running) await node.end("SIGKILL");
  await textOf(".banner").toMatch(/No node answers. What you see is \d+ s old/);
});
