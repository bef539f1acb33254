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
  await page.getByLabel("With the text").fill("img");
  await page.getByRole("button", { name: "Look up" }).click();
  await expect.poll(() => asked.at(-1)).toMatch(/shop.example.com&grep=img&status=5xx.*after=/);
  await expect
    .poll(textOf(page, ".output .stderr"))
    .toMatch(/^\S+ n0 502 .*shop.example.com\/<img\/src=x> hello.web.1 task=t-1 id=id-1[^\n]*$/);
  expect(await textOf(page, ".notice")()).toMatch(/n1 are missing: It is down.*n1 left out/s);
  expect([await page.locator("main img").count(), await barriers(page)]).toEqual([0, []]);
});

test("without an ingress the view says how to begin", async () => {
  const page = await open("domains", {});
  await expect.poll(textOf(page, ".empty")).toMatch(/x-orch: \{domain.*orch ingress enable/s);
});
