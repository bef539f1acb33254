import type { Browser } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { DeploymentEntry } from "../../contract/git.ts";
import { fault } from "../../lib/errors.ts";
import { tooEarlyFault } from "../../state/feature-level.ts";
import { type ApiHandler, sendJson } from "../fixtures/api.ts";
import { barriers, launchBrowser } from "../fixtures/page.ts";
import { openScene, textOf } from "../fixtures/page-scene.ts";

/* The list of deployments and their build logs, in a real browser. */

const HOSTILE = '<img src=x onerror="document.title=1"> `a`';
const LIST = "GET /v1/deployments";
const LOG = "GET /v1/jobs/shop/git/log";

let browser: Browser;

beforeAll(async () => {
  browser = await launchBrowser();
});

afterAll(() => browser?.close());

/** By default the failed first commit of `shop`, which has no job record. */
function entry(over: Partial<DeploymentEntry> = {}): DeploymentEntry {
  return {
    job: "shop",
    version: null,
    status: "failed",
    commit: "0123abcd".repeat(5),
    isDirty: false,
    branch: "main",
    subject: "Add a basket",
    sender: "Anna",
    by: "git",
    time: new Date().toISOString(),
    cause: "The build has failed",
    run: 7,
    grants: [],
    ...over,
  };
}

function sendCurrent(value: () => unknown): ApiHandler {
  return (...args) => sendJson(value())(...args);
}

test("the list leads to a job's deployments and a build log, and all of it stays text", async () => {
  const hostile = entry({ branch: HOSTILE, subject: HOSTILE, sender: HOSTILE, cause: HOSTILE });
  const byHand = entry({ job: "hello", version: 1, status: "deployed", run: null });
  const all = [{ ...byHand, isDirty: true, by: "token ci", cause: "was submitted" }, hostile];
  const page = await openScene(browser, "", {
    [LIST]: (seen, ...rest) => {
      const wanted = new URL(seen.url, "http://node").searchParams.get("job");
      sendJson(all.filter(({ job }) => job === (wanted ?? job)))(seen, ...rest);
    },
    [LOG]: sendJson({ ...hostile, log: `step 1\n${HOSTILE}` }),
  });
  const section = page.getByLabel("Views").getByRole("link", { name: "Deployments" });
  await section.click();
  await expect
    .poll(textOf(page, "tbody tr:first-child"))
    .toMatch(
      /hello.*deployed.*0123abcd-dirty.*main.*basket.*Anna \(by token ci\).*ago.*submitted/s,
    );
  expect(await page.getByRole("link", { name: "Build log" }).count()).toBe(1);
  expect(await barriers(page)).toEqual([]);

  await page.getByRole("link", { name: "Build log" }).click();
  await expect.poll(textOf(page, ".output")).toBe(`step 1\n${HOSTILE}`);
  expect(await textOf(page, "h1")()).toBe("Deployments of shop");
  for (const title of ["Branch", "Subject", "Sender"])
    expect(await textOf(page, `td[data-title=${title}]`)()).toContain(HOSTILE);
  expect(await textOf(page, "section p")()).toContain("<img src=x");
  expect(await page.locator("img").count()).toBe(0);
  expect(await barriers(page)).toEqual([]);

  await section.click();
  await page.getByRole("link", { name: "hello" }).click();
  await expect.poll(textOf(page, ".tabs [aria-current]")).toBe("Deployments");
  expect(await page.locator("tbody tr, section").count()).toBe(1);
});

test("the view follows a build without an event or a reload", async () => {
  let run = { ...entry({ status: "building", cause: "on n1" }), log: "" };
  const page = await openScene(browser, "deployments/shop", {
    [LIST]: sendCurrent(() => [run]),
    [LOG]: sendCurrent(() => run),
  });
  await expect.poll(textOf(page, "section")).toMatch(/building\s+on n1.*when the build ends/s);
  run = { ...entry(), log: "npm: not found" };
  await expect.poll(textOf(page, "section")).toMatch(/The build has failed.*npm: not found/s);
  expect(await textOf(page, "td .badge.bad")()).toBe("failed");
});

test("each build of a commit shows its own log", async () => {
  const again = entry({ run: 9 });
  const page = await openScene(browser, "deployments/shop/7", {
    [LIST]: sendJson([again, entry()]),
    [LOG]: (request, ...rest) => {
      const log = `run ${new URL(request.url ?? "", "http://host").searchParams.get("run")}`;
      sendJson({ ...again, log })(request, ...rest);
    },
  });
  await expect.poll(textOf(page, ".output")).toBe("run 7");
  await page.getByRole("link", { name: "Build log" }).first().click();
  await expect.poll(textOf(page, ".output")).toBe("run 9");
  await page.goto(page.url().replace(/9$/, "3"));
  await expect.poll(textOf(page, "h1")).toBe("This build is gone");
});

test("a viewer without the right sees the cause, and why the log is missing", async () => {
  const page = await openScene(browser, "deployments/shop/7", {
    [LIST]: sendJson([entry()]),
    [LOG]: sendJson(fault("forbidden", "The role is too low", ""), 403),
  });
  await expect
    .poll(textOf(page, "section"))
    .toMatch(/The build has failed.*Your token may not read build logs/s);
});

test("a cluster that is too old says so", async () => {
  const refusal = tooEarlyFault({ level: 5, place: "" }, 4, null);
  const page = await openScene(browser, "deployments", { [LIST]: sendJson(refusal, 409) });
  await expect.poll(textOf(page, "h1")).toBe("This cluster is too old to list deployments");
  expect(await textOf(page, "main")()).toContain(refusal.hint.replaceAll("`", ""));
});

test("an event says who has entered a task, and the filter finds that user", async () => {
  const where = { job: "hello", slot: "hello.web.1", task: "c-1", node: null, config: null };
  const what = { type: "task", to: null, message: "exec of sh", time: new Date().toISOString() };
  const events = Array.from({ length: 20 }, (_, n) => {
    const by = n === 0 ? "token anna" : "admin on n1";
    return `data: ${JSON.stringify({ ...where, ...what, index: n + 1, nth: 1, by })}\n\n`;
  });
  const page = await openScene(browser, "events", {
    "GET /v1/events": (_seen, response) => void response.write(events.join("")),
  });
  await page.getByLabel("Filter").fill("anna");
  await expect.poll(textOf(page, "td[data-title=Message]")).toBe("exec of sh (by token anna)");
});
