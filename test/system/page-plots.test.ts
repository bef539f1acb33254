import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { Lack, SeriesView, UsageHistoryView } from "../../contract/usage.ts";
import { present } from "../../lib/assert.ts";
import { type ApiHandler, sendJson } from "../fixtures/api.ts";
import { barriers, launchBrowser } from "../fixtures/page.ts";
import { openScene, textOf } from "../fixtures/page-scene.ts";
import { domainView, ingressView, jobView, nodeView } from "../fixtures/views.ts";

/* The plots of the page in a real browser, with a history that the test makes up. */

const MARKUP = `<img src=x onerror="document.title='hacked'"><b>bold</b>`;
const FROM_MS = Date.parse("2026-03-04T10:00:00Z");
const MINUTE_MS = 60_000;
const ROUTE = "shop.example.com";

let browser: Browser;

beforeAll(async () => {
  browser = await launchBrowser();
});

afterAll(() => browser?.close());

/** An hour in which the minutes 20 to 29 are a gap. */
function hour(value: (minute: number) => number): (number | null)[] {
  return Array.from({ length: 60 }, (_, at) => (at >= 20 && at < 30 ? null : value(at)));
}

const USED = { cpuMilli: hour((at) => 10 * at), memoryMib: hour(() => 64) };
const SERIES: Readonly<Record<string, readonly SeriesView[]>> = {
  job: [
    { name: "hello.web", figures: USED },
    { name: `hello.${MARKUP}`, figures: USED },
  ],
  node: [{ name: "n1", figures: USED }],
  route: [
    {
      name: ROUTE,
      figures: { requestsPerS: hour(() => 40), errorsPerS: hour(() => 1), p95Ms: hour(() => 120) },
    },
  ],
  routes: [{ name: ROUTE, figures: { requestsPerS: [40], errorsPerS: [1], p95Ms: [1_500] } }],
};

async function open(
  path: string,
  lacks: readonly Lack[] = [],
  asked: string[] = [],
): Promise<Page> {
  const usage: ApiHandler = (seen, response, request) => {
    const { searchParams } = new URL(seen.url, "http://node");
    asked.push(searchParams.toString());
    const series = SERIES[searchParams.get("of") ?? ""] ?? [];
    const from = new Date(FROM_MS).toISOString();
    const history: UsageHistoryView = { from, stepMs: MINUTE_MS, steps: 60, series, lacks };
    return sendJson(history)(seen, response, request);
  };
  const createdAt = new Date(FROM_MS + 45.5 * MINUTE_MS).toISOString();
  return openScene(browser, path, {
    "GET /v1/usage": usage,
    "GET /v1/nodes": sendJson([nodeView({ name: "n1" })]),
    "GET /v1/jobs": sendJson([jobView({ updatedAt: createdAt })]),
    "GET /v1/jobs/hello/history": sendJson([
      { version: 1, cause: "submitted", changed: ["web"], createdAt: "2026-03-01T00:00:00Z" },
      { version: 2, cause: MARKUP, changed: ["web"], createdAt },
    ]),
    "GET /v1/ingress": sendJson(ingressView()),
    "GET /v1/domains": sendJson([domainView(), domainView({ path: "/quiet" })]),
  });
}

/** Where the page has gone, with the range in minutes since the plot's beginning. */
async function destination(page: Page): Promise<readonly (string | number)[]> {
  await page.waitForURL(/since=/);
  const { pathname, searchParams } = new URL(new URL(page.url()).hash.slice(1), "http://page");
  const minutes = (key: string): number =>
    (Date.parse(searchParams.get(key) ?? "") - FROM_MS) / MINUTE_MS;
  return [pathname, minutes("since"), minutes("until")];
}

async function pointAt(page: Page, plot: string, minute: number): Promise<void> {
  const slider = page.getByRole("slider", { name: plot });
  await slider.scrollIntoViewIfNeeded();
  const { x, y, width } = present(await slider.boundingBox(), "the plot is shown");
  await page.mouse.move(x + (width * (minute + 0.5)) / 60, y + 40);
}

/** A part of the page that comes late can move the plot away, so the gesture is repeated. */
async function drag(page: Page, plot: string, from: number, to: number): Promise<void> {
  const attempt = async (): Promise<string> => {
    if (page.url().includes("since=")) return page.url();
    await pointAt(page, plot, from);
    await page.mouse.down();
    await pointAt(page, plot, to);
    await page.mouse.up();
    return page.evaluate<string>("location.href");
  };
  await expect.poll(attempt, { timeout: 30_000 }).toContain("since=");
}

test("a click and a drag lead to the logs of that time, and a gap has no value", async () => {
  const page = await open("jobs/hello");
  const caption = textOf(page, "section[aria-label=Usage] figcaption >> nth=0");
  await expect.poll(caption).toContain("0.59 cores");
  // The pointer follows the plot, which a late part of the page can move.
  const captionAt = (minute: number) => () => pointAt(page, "CPU of web", minute).then(caption);
  await expect.poll(captionAt(25)).toContain("not measured");
  await expect.poll(captionAt(10)).toContain("0.1 cores");
  await drag(page, "CPU of web", 10, 10);
  expect(await destination(page)).toEqual(["/logs/hello.web", 9.5, 11.5]);
  await page.goBack();
  await page.getByRole("slider", { name: "Requests of" }).waitFor();
  await drag(page, "Memory of web", 50, 35);
  expect(await destination(page)).toEqual(["/logs/hello.web", 35, 51]);
});

test("the keyboard finds a deployment and its logs, and markup stays text", async () => {
  const page = await open("jobs/hello", [{ node: MARKUP, reason: "unreachable" }]);
  const plot = page.getByRole("slider", { name: "CPU of web" });
  for (const key of ["PageDown", "ArrowRight"]) await plot.press(key);
  await expect
    .poll(() => plot.getAttribute("aria-valuetext"))
    .toContain(`0.45 cores, hello version 2: ${MARKUP}`);
  // Only `web` has changed, and only once in this hour.
  const usage = page.locator("section[aria-label=Usage]");
  expect(await usage.locator(".mark").allInnerTexts()).toEqual(["v2", "v2"]);
  expect(await usage.locator("h3").allInnerTexts()).toEqual(["web", MARKUP]);
  expect(await usage.locator(".notice").innerText()).toContain(`Node ${MARKUP} does not answer`);
  expect(await page.locator("main img, main b").count()).toBe(0);
  expect(await barriers(page)).toEqual([]);
  await page.setViewportSize({ width: 340, height: 700 });
  await expect.poll(() => page.evaluate(() => document.documentElement.scrollWidth)).toBe(340);
  for (const key of ["Shift+ArrowRight", "Shift+ArrowRight", "Enter"]) await plot.press(key);
  expect(await destination(page)).toEqual(["/logs/hello.web", 45, 48]);
});

test("routes have figures and plots, and the range holds in the next view", async () => {
  const asked: string[] = [];
  const page = await open("domains", [], asked);
  await expect
    .poll(textOf(page, "[aria-label=routes] tbody tr"))
    .toMatch(/40\/s\s+2\.5 %\s+1\.5 s.*\/quiet.*\s0\/s/s);
  await page.getByRole("button", { name: "24 h" }).click();
  await page.getByRole("combobox", { name: "Route" }).selectOption(ROUTE);
  await expect.poll(() => asked).toContain(`minutes=1440&step=4&of=route&name=${ROUTE}`);
  expect(await barriers(page)).toEqual([]);
  await page.getByRole("slider", { name: `5xx of ${ROUTE}` }).press("Enter");
  expect(await destination(page)).toEqual([`/requests/${ROUTE}`, 58.5, 60.5]);
  expect(page.url()).toContain("status=5xx");
  await page.evaluate(() => location.assign("#/nodes/n1"));
  await page.getByRole("slider", { name: "CPU of n1" }).waitFor();
  expect(asked).toContain("minutes=1440&step=1&of=node&name=n1");
});

test("the page says if the history cannot be read", async () => {
  const lacks = sendJson({ code: "not-found", message: "", hint: "", details: {} }, 404);
  const page = await openScene(browser, "", { "GET /v1/usage": lacks });
  await expect.poll(textOf(page, ".notice")).toContain("The history cannot be read");
});
