import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { Clock, worstFirst } from "../../conditions/condition.ts";
import { proxyConditions } from "../../conditions/ingress.ts";
import { jobConditions } from "../../conditions/jobs.ts";
import { type ApiHandler, sendJson } from "../fixtures/api.ts";
import { barriers, launchBrowser } from "../fixtures/page.ts";
import { openScene, textOf } from "../fixtures/page-scene.ts";
import {
  certificateView,
  domainView,
  ingressView,
  jobView,
  loggedRequest,
  nodeView,
  taskView,
} from "../fixtures/views.ts";

/* The page in a real browser, with answers that a small real cluster does not give. */

let browser: Browser;

beforeAll(async () => {
  browser = await launchBrowser();
});

afterAll(() => browser?.close());

function open(path: string, answers: Readonly<Record<string, ApiHandler>>): Promise<Page> {
  return openScene(browser, path, answers);
}

function many<T>(length: number, make: (n: number) => T): readonly T[] {
  return Array.from({ length }, (_, n) => make(n));
}

function event(n: number): string {
  const nothing = { job: null, task: null, node: null, config: null, to: null, message: "" };
  const time = new Date().toISOString();
  return `data: ${JSON.stringify({ ...nothing, index: n + 1, nth: 1, type: "cluster", time })}\n\n`;
}

function inDays(days: number): string {
  return new Date(Date.now() + days * 86_400_000).toISOString();
}

test("the page says when it leaves out dots or events", async () => {
  const page = await open("", {
    "GET /v1/nodes": sendJson(many(25, (n) => nodeView({ id: `id${n}`, name: `n${n}` }))),
    "GET /v1/tasks": sendJson(
      many(98, (n) => taskView({ id: `t${n}`, nodeName: n < 50 ? "n0" : "n1" })),
    ),
    "GET /v1/events": (_seen, response) => void response.write(many(2_001, event).join("")),
  });
  await expect.poll(textOf(page, ".picture small")).toBe("and 2 more");
  await page.getByRole("link", { name: "Events" }).click();
  await expect.poll(textOf(page, ".notice")).toContain("only the last 2,000 events");
});

test("among 1,000 domains, those in trouble come first, and are findings", async () => {
  const certificate = certificateView({ expiresAt: inDays(60.5) });
  const domains = [
    ...many(998, (n) =>
      domainView({ domain: `d${n}.example.com`, certificate, job: n > 0 ? "other" : "hello" }),
    ),
    domainView({
      domain: "old.example.com",
      certificate: certificateView({ expiresAt: inDays(9.5) }),
      problem: { message: "The authority limits the orders of this account", hint: "Wait." },
      nextAttemptAt: inDays(0.1),
    }),
    domainView({
      path: "/api",
      state: "failing",
      certificate: null,
      problem: {
        message: "The name points to an address that is no node",
        hint: "Correct its <b>DNS</b> record.",
      },
    }),
  ];
  const taken = { message: "Port 443 is taken", hint: "`ss -ltnp` names the program." };
  const ingress = ingressView({}, { state: "failing", version: null, problem: taken });
  const facts = { job: jobView(), tasks: [], routes: domains.filter(({ job }) => job === "hello") };
  const conditions = [
    ...jobConditions(facts, new Clock(Date.now())),
    ...proxyConditions(ingress.proxies),
  ];
  const page = await open("", {
    "GET /v1/conditions": sendJson(worstFirst(conditions)),
    "GET /v1/domains": sendJson(domains),
    "GET /v1/ingress": sendJson(ingress),
  });
  await expect
    .poll(textOf(page, ".findings li"))
    .toMatch(
      /proxy of n1 fails.*Port 443.*shop.example.com\/api is not served.*no node.*old.example.com is at risk.*limits the orders/s,
    );
  await page.getByRole("link", { name: "Domains" }).click();
  await expect
    .poll(textOf(page, "[aria-label=routes] tbody tr:nth-child(-n+3)"))
    .toMatch(
      /^shop.example.com\/api\s+failing\s+hello.web:8000\s+1\s+0\/s\s+requests\s+The name.*<b>DNS<\/b>.*\nold.*in 9 d.*Next attempt: in 2 h.\nd0.*in 60 d\s*$/,
    );
  const link = page.getByRole("link", { name: "shop.example.com/api" });
  expect(await link.getAttribute("href")).toBe("https://shop.example.com/api");
  expect(await link.getAttribute("rel")).toBe("noreferrer");
  await expect
    .poll(textOf(page, "[aria-label=proxies] tbody tr"))
    .toMatch(/^n1\s+failing\s+Port 443.*\nn0\s+serving\s+2.6.12/);
  await page.getByRole("searchbox").fill("example.com/api");
  await expect.poll(textOf(page, ".toolbar")).toContain("1 of 1,000 routes");
  expect(await barriers(page)).toEqual([]);
  await page.setViewportSize({ width: 340, height: 700 });
  expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBe(340);
  await page.getByRole("link", { name: "hello.web" }).click();
  await expect
    .poll(textOf(page, "section[aria-label=Routes] td:first-child"))
    .toBe("shop.example.com/api\nold.example.com\nd0.example.com");
});

test("the access log shows a visitor's markup as text, and names a missing proxy", async () => {
  const request = loggedRequest({ path: "/<img/src=x>" });
  const proxies = [{ node: "n1", beginsAt: null, nextMs: null, dropped: 7, missing: "It is down" }];
  const asked: string[] = [];
  const page = await open("domains", {
    "GET /v1/domains": sendJson([domainView()]),
    "GET /v1/ingress": sendJson(ingressView({})),
    "GET /v1/requests": ({ url }, response) => {
      const entries = url.includes("after=") ? [{ proxies }] : [request, { proxies }];
      asked.push(url);
      response.end(entries.map((entry) => `${JSON.stringify(entry)}\n`).join(""));
    },
  });
  await page.getByRole("link", { name: "requests", exact: true }).click();
  await page.getByRole("link", { name: "Server errors" }).click();
  await page.locator("[aria-current=page]", { hasText: "Server errors" }).waitFor();
  await page.getByRole("searchbox").fill("img");
  await page.getByRole("button", { name: "Search" }).click();
  await expect.poll(() => asked.at(-1)).toMatch(/shop.example.com&grep=img&status=5xx.*after=/);
  await expect
    .poll(textOf(page, ".output .stderr"))
    .toMatch(/^\S+ n0 502 .*shop.example.com\/<img\/src=x> hello.web.1 task=t-1 id=id-1[^\n]*$/);
  expect(await textOf(page, ".notice")()).toMatch(/n1 are missing: It is down.*n1 left out/s);
  expect([await page.locator("main img").count(), await barriers(page)]).toEqual([0, []]);
});

test("Domains has the route of the published page", async () => {
  const { certificate, problem, nextAttemptAt } = domainView();
  const own = { domain: "orch.test", url: "https://orch.test", state: "serving" };
  const page = await open("domains", {
    "GET /v1/ingress": sendJson({
      ...ingressView({}),
      page: { ...own, certificate, problem, nextAttemptAt },
    }),
  });
  await expect
    .poll(textOf(page, "[aria-label=routes] tbody"))
    .toMatch(/^orch.test\s+serving\s+the published page/);
});

test("a job shows its copies, backups and snapshots, and what was proven", async () => {
  const at = inDays(-0.1);
  const proof = { job: "hello", provenAt: at, tookMs: 7_000, omitted: ["db"], failure: null };
  const copies = [{ nodeName: "n2", nodeStatus: "ready", generation: "a", at }];
  const volume = (name: string, backup: object, job = "hello"): object => ({
    name,
    shortName: name,
    slot: 1,
    job,
    nodeName: "n1",
    nodeStatus: "ready",
    tasks: [],
    createdAt: at,
    copies,
    operations: [],
    backups: [{ target: "far", at, ...backup }],
  });
  const failed = { ...proof, provenAt: null, failure: "The check has failed" };
  const mirror = { state: "catching-up", nodeName: "n3", percent: 40, message: "" };
  const volumes = [
    volume("files", { proof }),
    { ...volume("rows", { proof: failed, onNode: "n1" }), mirror },
    volume("foreign", {}, "other"),
  ];
  const snapshot = { id: 41, at, version: 3, isComplete: true, hasWorked: true, bytes: 2_048 };
  const page = await open("jobs/hello", {
    "GET /v1/volume-data": sendJson({ volumes, kept: [] }),
    "GET /v1/jobs/hello/snapshots": sendJson([
      { ...snapshot, lacking: ["rows"], volumes: [{ shortName: "files", nodeName: "n1" }] },
    ]),
  });
  const rows = "[aria-label=volumes] tbody tr";
  await expect
    .poll(textOf(page, `${rows}:first-child`))
    .toMatch(/^files.*n2 2 h ago.*far 2 h ago\s+proven 2 h ago in 7 s \(without db\)/s);
  expect(await textOf(page, `${rows}:last-child`)()).toMatch(
    /^rows.*n3 catching-up 40 %.*not proven.*The check has failed.*on a disk of n1/s,
  );
  expect(await textOf(page, "[aria-label=snapshots] tbody")()).toMatch(
    /^41\s+2 h ago\s+3\s+manual\s+partial\s+2 KiB\s+files on n1\s+It lacks rows/,
  );
  expect(await barriers(page)).toEqual([]);
});

test("a long output has pages, keeps the reader's place, and leads from a line to its context", async () => {
  const all = many(2_500, (n) => {
    const time = new Date(1e12 + n * 1_000).toISOString();
    return { task: "c-1", slot: "hello.web.1", stream: "stdout", time, text: `line ${n}` };
  });
  const node = { node: "a", nodeName: "n1", status: "answered", slots: ["hello.web.1"] };
  const page = await open("logs/hello?until=2020-01-01T00:00:00Z", {
    "GET /v1/jobs/hello": sendJson(jobView()),
    "GET /v1/output": sendJson([{ ...node, beginsAt: null, lostUntil: null, diskFullAt: null }]),
    "GET /v1/output/a": ({ url }, response) => {
      const query = new URL(url, "http://node").searchParams;
      const [sinceMs, untilMs] = [query.get("since") ?? 0, query.get("until") ?? 9e12].map((it) =>
        new Date(Number(it) || it).getTime(),
      );
      const lines = all.filter(
        ({ time }) => Date.parse(time) >= (sinceMs ?? 0) && Date.parse(time) < (untilMs ?? 0),
      );
      response.end(lines.map((line) => `${JSON.stringify(line)}\n`).join(""));
    },
  });
  const ends = async (): Promise<unknown> => {
    const texts = await page.locator(".output bdi").allTextContents();
    return [texts[0], texts.at(-1)];
  };
  await expect.poll(ends).toEqual(["line 2200", "line 2499"]);
  const more = page.getByRole("button", { name: "Show earlier lines" });
  const topPx = async (): Promise<number> =>
    (await page.getByText("line 2200").boundingBox())?.y ?? NaN;
  await more.scrollIntoViewIfNeeded();
  const beforePx = await topPx();
  await more.click();
  await expect.poll(ends).toEqual(["line 1600", "line 2499"]);
  expect(Math.abs((await topPx()) - beforePx)).toBeLessThan(40);
  await more.click();
  await page.getByRole("link", { name: "Earlier lines" }).click();
  await expect.poll(ends).toEqual(["line 1201", "line 1500"]);
  await page.locator(".output > div", { hasText: "line 1400" }).getByRole("link").click();
  await expect.poll(ends).toEqual(["line 1301", "line 1500"]);
  expect(await textOf(page, ".hit bdi")()).toBe("line 1400");
  expect(
    await page.locator(".hit").evaluate((hit) => hit.getBoundingClientRect().top - innerHeight / 2),
  ).toBeCloseTo(0, -2);
  await page.getByRole("link", { name: "Later lines" }).click();
  await expect.poll(ends).toEqual(["line 1401", "line 1600"]);
});

test("without an ingress the view says how to begin", async () => {
  const page = await open("domains", {});
  await expect.poll(textOf(page, ".empty")).toMatch(/x-orch: \{domain.*orch ingress enable/s);
});
