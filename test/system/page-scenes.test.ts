import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { Client } from "../../cli/client/client.ts";
import { parseHost } from "../../cli/client/endpoint.ts";
import { servePage } from "../../cli/ui/server.ts";
import { type ApiHandler, sendEvents, sendJson, TestApi } from "../fixtures/api.ts";
import { launchBrowser } from "../fixtures/page.ts";
import { clusterView, jobView, nodeView, taskView } from "../fixtures/views.ts";

/* The page in a real browser, with answers that a small real cluster does not give. */

let browser: Browser;

beforeAll(async () => {
  browser = await launchBrowser();
});

afterAll(() => browser?.close());

async function open(path: string, answers: Readonly<Record<string, ApiHandler>>): Promise<Page> {
  const api = await TestApi.start({
    "GET /v1/cluster": sendJson(clusterView()),
    "GET /v1/events": sendEvents("none"),
    "GET /v1/jobs": sendJson([jobView()]),
    "*": sendJson([]),
    ...answers,
  });
  const endpoints = [parseHost(api.host, null)];
  const client = new Client({ endpoints, timeoutMs: 30_000, onConnected: () => undefined });
  const server = await servePage(client, { port: 0, isReadOnly: true, command: ["orch"] });
  const page = await browser.newPage();
  onTestFinished(async () => {
    await page.close();
    server.close();
    await client.close();
    await api.stop();
  });
  await page.goto(`${server.url}#/${path}`);
  return page;
}

function textOf(page: Page, selector: string): ReturnType<typeof expect.poll<string>> {
  return expect.poll(async () => (await page.locator(selector).allInnerTexts()).join("\n"));
}

function many<T>(length: number, make: (n: number) => T): readonly T[] {
  return Array.from({ length }, (_, n) => make(n));
}

test("the page says when it leaves out dots or events", async () => {
  const event = (n: number): string => {
    const nothing = { job: null, task: null, node: null, config: null, to: null, message: "" };
    const time = new Date().toISOString();
    return `data: ${JSON.stringify({ ...nothing, index: n + 1, nth: 1, type: "cluster", time })}\n\n`;
  };
  const page = await open("", {
    "GET /v1/nodes": sendJson(many(25, (n) => nodeView({ id: `id${n}`, name: `n${n}` }))),
    "GET /v1/tasks": sendJson(
      many(98, (n) => taskView({ id: `t${n}`, nodeName: n < 50 ? "n0" : "n1" })),
    ),
    "GET /v1/events": (_seen, response) => void response.write(many(2_001, event).join("")),
  });
  await textOf(page, ".picture small").toBe("and 2 more");
  await page.getByRole("link", { name: "Events" }).click();
  await textOf(page, ".notice").toContain("only the last 2,000 events");
});
