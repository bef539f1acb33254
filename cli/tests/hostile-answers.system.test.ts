import { spawn } from "node:child_process";
import { afterEach, beforeEach, expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { finished, ORCH, orch, sendJson, TestApi } from "../../test/fixtures/api.ts";
import type { Finished } from "../../test/fixtures/api.ts";
import { clusterView, configView, jobView, nodeView, taskView } from "../../test/fixtures/views.ts";
import { need } from "../../test/needs/need.ts";

// A hostile node answers with control characters. They must have no effect on the user's terminal.

const HOSTILE = "x\u001b[2J\u001b]0;owned\u0007\u009b2J\r\nroot\u202e";
const OBEYED = /[^\P{Cc}\n]|[\u200E\u200F\u2028-\u202E\u2066-\u2069]/u;
const TIME = /^\d{4}-\d\d-\d\dT/;

/** Adds hostile characters to every text in a value, except to times. */
function poisoned(value: unknown): unknown {
  if (typeof value === "string") return TIME.test(value) ? value : `${value}${HOSTILE}`;
  if (Array.isArray(value)) return value.map(poisoned);
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([key, inner]) => [key, poisoned(inner)]));
}

const EVENT = {
  index: 7,
  time: "2026-01-31T12:00:00.000Z",
  type: "node",
  node: "12D3KooWNode1",
  from: "down",
  to: "ready",
  message: "it is back",
};
const LINE = { stream: "stdout", time: EVENT.time, text: `\u001b[31mred\tcolumn${HOSTILE}` };

const ANSWERS = {
  "/v1/nodes": [nodeView()],
  "/v1/jobs": [jobView()],
  "/v1/jobs/hello": jobView(),
  "/v1/tasks": [taskView({ message: "failed" })],
  "/v1/configs": [configView()],
  "/v1/cluster": clusterView(),
};

let api: TestApi | null = null;

beforeEach(async () => {
  const reads = Object.entries(ANSWERS).map(([path, value]) => [
    `GET ${path}`,
    sendJson(poisoned(value)),
  ]);
  api = await TestApi.start({
    ...Object.fromEntries(reads),
    "GET /v1/events": (_seen, response) => {
      response.end(`id: 7\nevent: node\ndata: ${JSON.stringify(poisoned(EVENT))}\n\n`);
    },
    "GET /v1/tasks/c-1": sendJson(taskView()),
    "GET /v1/tasks/c-1/logs": (_seen, response) => response.end(`${JSON.stringify(LINE)}\n`),
    "*": sendJson(
      { code: "conflict", message: `no${HOSTILE}`, details: { HOSTILE }, hint: `go${HOSTILE}` },
      409,
    ),
  });
});

afterEach(() => api?.stop());

function run(...words: readonly string[]): Promise<Finished> {
  return orch(words, { ORCH_HOST: present(api, "the node answers").host });
}

test.each([
  "node ls",
  "job ls",
  "job status hello",
  "ps",
  "config ls",
  "cluster status",
  "events",
  "stop hello",
])("orch %s prints no control characters", async (words) => {
  const { stdout, stderr } = await run(...words.split(" "));
  expect(`${stdout}${stderr}`).toMatch(/\S/);
  expect(`${stdout}${stderr}`).not.toMatch(OBEYED);
});

test("--json prints the same value with escaped control characters", async () => {
  const nodes = await run("node", "ls", "--json");
  expect(JSON.parse(nodes.stdout)).toEqual(poisoned(ANSWERS["/v1/nodes"]));
  const events = await run("events", "--json");
  expect(JSON.parse(events.stdout)).toEqual(poisoned(EVENT));
  const refused = await run("stop", "hello", "--json");
  expect(JSON.parse(refused.stderr)).toMatchObject({ message: `no${HOSTILE}` });
  expect([nodes.stdout, events.stdout, refused.stderr].join("")).not.toMatch(OBEYED);
});

test("a file gets the output of a task unchanged", async () => {
  const { stdout } = await run("logs", "c-1", "-q");
  expect(stdout).toBe(`${LINE.text}\n`);
});

test("a terminal gets the output of a task with its colours and without other control characters", async () => {
  need("script");
  const { PATH = "", HOME = "" } = process.env;
  const env = { PATH, HOME, TERM: "xterm", ORCH_HOST: present(api, "the node answers").host };
  const words = ["-qefc", `${ORCH} logs c-1 -q`, "/dev/null"];
  const { stdout } = await finished(spawn("script", words, { env }));
  expect(stdout).toBe("\u001b[31mred\tcolumnx root \u001b[0m\r\n");
});
