import { once } from "node:events";
import type { ServerResponse } from "node:http";
import { Readable } from "node:stream";
import { setImmediate as turn } from "node:timers/promises";
import { afterEach, expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { orch, sendEvents, sendJson, startOrch, TestApi } from "../../test/fixtures/api.ts";
import type { ApiHandler } from "../../test/fixtures/api.ts";
import { jobView, nodeView, taskView } from "../../test/fixtures/views.ts";

// Tests the streams of logs and events. Runs the real program as a child process against a real
// server.

const apis: TestApi[] = [];

afterEach(async () => {
  await Promise.all(apis.splice(0).map((api) => api.stop()));
});

async function serve(answers: Readonly<Record<string, ApiHandler>>): Promise<TestApi> {
  const api = await TestApi.start(answers);
  apis.push(api);
  return api;
}

function logLine(time: number, text: string): string {
  return `${JSON.stringify({ stream: "stdout", time: new Date(time).toISOString(), text })}\n`;
}

function sendLines(response: ServerResponse, ...lines: string[]): void {
  response.writeHead(200, { "content-type": "application/x-ndjson" });
  for (const line of lines) response.write(line);
}

function event(index: number, over: object = {}): string {
  const body = {
    index,
    time: "2026-01-31T12:00:00.000Z",
    type: "task",
    job: "hello",
    service: "web",
    slot: "hello.web.1",
    task: "c-1",
    node: "12D3KooWNode1",
    from: "pending",
    to: "assigned",
    message: "most room",
    ...over,
  };
  return `id: ${index}\ndata: ${JSON.stringify(body)}\n\n`;
}

const two = [taskView(), taskView({ id: "c-2", slot: "hello.web.2" })];

test("the output of running and completed tasks is sorted by time", async () => {
  const completed = { ...two[1], state: "complete", finishedAt: "2026-01-31T12:00:02.000Z" };
  const api = await serve({
    "GET /v1/jobs/hello": sendJson(jobView()),
    "GET /v1/tasks": sendJson([two[0], completed]),
    "GET /v1/tasks/c-1/logs": (_seen, response) => {
      sendLines(response, logLine(1, "a"), logLine(5, "c"));
      response.end();
    },
    "GET /v1/tasks/c-2/logs": (_seen, response) => {
      sendLines(response, logLine(3, "b"));
      response.end();
    },
  });
  const done = await orch(["logs", "hello", "--tail", "5", "-t"], { ORCH_HOST: api.host });
  expect(done.stdout).toBe(
    [
      "hello.web.1 | 1970-01-01T00:00:00.001Z a",
      "hello.web.2 | 1970-01-01T00:00:00.003Z b",
      "hello.web.1 | 1970-01-01T00:00:00.005Z c\n",
    ].join("\n"),
  );
  expect(
    api.seen.filter(({ url }) => url.includes("/logs")).every(({ url }) => url.endsWith("?tail=5")),
  ).toBe(true);
});

test("replicas whose output is missing are named after the output, and the exit code is 1", async () => {
  const down = { code: "unreachable", message: "node n2 is down", details: {}, hint: "" };
  const lost = {
    slot: "hello.web.3",
    state: "lost",
    startedAt: "2026-01-31T12:00:00.000Z",
  } as const;
  const api = await serve({
    "GET /v1/jobs/hello": sendJson(jobView()),
    "GET /v1/tasks": sendJson([
      ...two,
      // This replica waits for the node that has the replica's data and output.
      taskView({ id: "c-3", ...lost }),
      taskView({ id: "c-4", slot: "hello.web.3", state: "pending", node: null, startedAt: null }),
    ]),
    "GET /v1/tasks/c-1/logs": (_seen, response) => {
      sendLines(response, logLine(1, "a"));
      response.end();
    },
    "GET /v1/tasks/c-2/logs": (_seen, response) => {
      sendLines(response, logLine(2, "b"), `${JSON.stringify({ fault: down })}\n`);
      response.end();
    },
    "GET /v1/tasks/c-3/logs": sendJson({ ...down, details: { isDown: true } }, 503),
  });
  const done = await orch(["logs", "hello", "--timeout", "1s"], { ORCH_HOST: api.host });
  expect(done.stdout).toBe("hello.web.1 | a\nhello.web.2 | b\n");
  expect(done.stderr).toContain("The output of hello.web.2 (task c-2) is missing: node n2 is down");
  expect(done.stderr).toContain("The output of hello.web.3 (task c-3) is missing: node n2 is down");
  expect(done.code).toBe(1);
});

test("the last line of a stream can be an error", async () => {
  const reason = { code: "unreachable", message: "node n2 is down", details: {}, hint: "wait" };
  const api = await serve({
    "GET /v1/tasks/c-1": sendJson(taskView()),
    "GET /v1/tasks/c-1/logs": (_seen, response) => {
      sendLines(response, logLine(1, "a"));
      response.end(`${JSON.stringify({ fault: { ...reason, code: "conflict" } })}\n`);
    },
  });
  const done = await orch(["logs", "c-1"], { ORCH_HOST: api.host });
  expect(done).toEqual({
    code: 1,
    stdout: "hello.web.1 | a\n",
    stderr: "Error: node n2 is down\nHint: wait\n",
  });
});

test("after a broken connection, following loses and repeats no line", async () => {
  let streams = 0;
  const api = await serve({
    "GET /v1/tasks/c-1": sendJson(taskView()),
    "GET /v1/tasks/c-1/logs": (_seen, response, request) => {
      streams += 1;
      if (streams === 1) {
        sendLines(response, logLine(1, "a"), logLine(2, "b"), "");
        setTimeout(() => request.socket.destroy(), 50);
        return;
      }
      sendLines(response, logLine(2, "b"), logLine(2, "c"), logLine(9, "d"));
      response.end();
    },
  });
  const done = await orch(["logs", "-f", "c-1"], { ORCH_HOST: api.host });
  expect(done.code).toBe(0);
  expect(done.stdout).toBe("hello.web.1 | a\nhello.web.1 | b\nhello.web.1 | c\nhello.web.1 | d\n");
  expect(api.seen.at(-1)?.url).toContain("since=1970-01-01T00%3A00%3A00.002Z");
});

const down = {
  code: "unreachable",
  message: "node n2 is down, and the output of c-1 is there",
  details: { node: "n2-id", isDown: true },
  hint: "wait",
};

test("if the node of a task is down, the command fails at once and does not try again", async () => {
  const api = await serve({
    "GET /v1/tasks/c-1": sendJson(taskView()),
    "GET /v1/tasks/c-1/logs": sendJson(down, 503),
  });
  const done = await orch(["logs", "c-1"], { ORCH_HOST: api.host });
  expect(done).toEqual({
    code: 69,
    stdout: "",
    stderr: `Error: ${down.message}\nHint: wait\n`,
  });
  expect(api.seen.filter(({ url }) => url.includes("/logs"))).toHaveLength(1);
});

test("following continues when the task's node is back", async () => {
  let asked = 0;
  const api = await serve({
    "GET /v1/tasks/c-1": sendJson(taskView()),
    "GET /v1/tasks/c-1/logs": (seen, response, request) => {
      asked += 1;
      if (asked > 1 && asked < 4) {
        sendJson(down, 503)(seen, response, request);
        return;
      }
      sendLines(response, logLine(1, "a"), ...(asked === 1 ? [] : [logLine(2, "b")]));
      if (asked === 1) setTimeout(() => request.socket.destroy(), 50);
      else response.end();
    },
  });
  const done = await orch(["logs", "-f", "c-1"], { ORCH_HOST: api.host });
  expect(done).toEqual({
    code: 0,
    stdout: "hello.web.1 | a\nhello.web.1 | b\n",
    stderr: "",
  });
});

test("following reads a task that has begun and ended between two looks", async () => {
  const short = taskView({ id: "c-2", state: "complete" });
  let looks = 0;
  const api = await serve({
    "GET /v1/events": sendEvents("hello"),
    "GET /v1/jobs/hello": sendJson(jobView()),
    "GET /v1/tasks": (...request) =>
      sendJson([taskView({ state: "complete" }), ...(looks++ === 0 ? [] : [short])])(...request),
    "GET /v1/tasks/c-1/logs": (_seen, response) => void response.end(logLine(1, "first")),
    "GET /v1/tasks/c-2/logs": (_seen, response) => void response.end(logLine(2, "short")),
  });
  const done = await orch(["logs", "-f", "-q", "hello"], { ORCH_HOST: api.host });
  expect(done).toEqual({ code: 0, stdout: "first\nshort\n", stderr: "" });
});

test.each([
  ["down-before", 0, "The search leaves out node n2"],
  ["silent", 1, "There is no answer from node n2"],
])("a search names a node that is %s, and says what is gone", async (status, code, said) => {
  const [beginsAt, lostUntil] = ["2026-01-30T00:00:00.000Z", "2026-01-31T00:00:00.000Z"];
  const line = { task: "a-1", slot: "hello.web.1", stream: "stdout", time: lostUntil, text: "x" };
  const api = await serve({
    "GET /v1/jobs/hello": sendJson(jobView()),
    "GET /v1/tasks": sendJson([]),
    "GET /v1/output": sendJson([
      { node: "a", nodeName: "n1", status: "answered", slots: [line.slot], beginsAt, lostUntil },
      { node: "b", nodeName: "n2", status, slots: [], beginsAt: null, lostUntil: null },
    ]),
    "GET /v1/output/a": (_seen, response) => void response.end(`${JSON.stringify(line)}\n`),
  });
  const done = await orch(["logs", "hello", "--grep", "x"], { ORCH_HOST: api.host });
  expect(done).toMatchObject({ code, stdout: "hello.web.1 | x\n" });
  for (const text of [said, `begins at ${beginsAt}`, `before ${lostUntil} may be missing`])
    expect(done.stderr).toContain(text);
});

test("following a job continues the output of a task after reading it has failed", async () => {
  let asked = 0;
  const api = await serve({
    "GET /v1/events": sendEvents("hello"),
    "GET /v1/jobs/hello": sendJson(jobView()),
    "GET /v1/tasks": (seen, response, request) =>
      sendJson([taskView({ state: asked < 3 ? "running" : "complete" })])(seen, response, request),
    "GET /v1/tasks/c-1/logs": (seen, response, request) => {
      asked += 1;
      if (asked === 2) {
        sendJson({ ...down, code: "conflict" }, 409)(seen, response, request);
        return;
      }
      sendLines(response, logLine(1, "a"), ...(asked === 1 ? [] : [logLine(2, "b")]));
      if (asked === 1) setTimeout(() => request.socket.destroy(), 50);
      else response.end();
    },
  });
  const done = await orch(["logs", "-f", "hello"], { ORCH_HOST: api.host });
  expect(done.stdout).toBe("hello.web.1 | a\nhello.web.1 | b\n");
  expect(done.stderr).toContain(down.message);
});

test("events prints the past events of a job and ends", async () => {
  const api = await serve({
    "GET /v1/nodes": sendJson([nodeView()]),
    "GET /v1/cluster": sendJson({ commitIndex: 8 }),
    "GET /v1/events": (_seen, response) => {
      response.writeHead(200, { "content-type": "text/event-stream" });
      response.write(`retry: 1000\n\n${event(7)}${event(8, { job: "other" })}`);
    },
  });
  const done = await orch(["events", "--job", "hello"], { ORCH_HOST: api.host });
  expect(done).toEqual({
    code: 0,
    stderr: "",
    stdout:
      "2026-01-31T12:00:00.000Z  #7      task hello.web.1 (c-1)  pending → assigned  on n1  most room\n",
  });
});

test("after a broken connection, following events continues after the last one", async () => {
  let streams = 0;
  const api = await serve({
    "GET /v1/events": (_seen, response, request) => {
      streams += 1;
      response.writeHead(200, { "content-type": "text/event-stream" });
      response.write(event(streams === 1 ? 7 : 9));
      if (streams === 1) setTimeout(() => request.socket.destroy(), 50);
    },
    "GET /v1/cluster": sendJson({ commitIndex: 8 }),
  });
  const child = startOrch(["events", "-f", "-q", "--since", "6"], { ORCH_HOST: api.host });
  let out = "";
  child.stdout?.on("data", (chunk: Buffer) => {
    out += chunk.toString();
    if (out === "7\n9\n") child.kill("SIGTERM");
  });
  await once(child, "exit");
  expect(out).toBe("7\n9\n");
  const asked = api.seen.map(({ url, headers }) => [url, headers["last-event-id"]]);
  expect(asked).toEqual([
    ["/v1/events?since=6", undefined],
    ["/v1/events?since=6", "7"],
  ]);
});

test.each([[[]], [["--follow"]], [["--json"]]])(
  "orch logs %j does not collect output for a slow reader",
  async (flags) => {
    const line = logLine(1, "x".repeat(100_000));
    let sentBytes = 0;
    function* endless(): Generator<string> {
      for (; ; sentBytes += line.length) yield line;
    }
    const api = await serve({
      "GET /v1/tasks/c-1": sendJson(taskView()),
      "GET /v1/tasks/c-1/logs": (_seen, response) => void Readable.from(endless()).pipe(response),
    });
    const child = startOrch(["logs", "c-1", ...flags], { ORCH_HOST: api.host });
    const stdout = present(child.stdout, "it is piped");
    await once(stdout, "readable");
    for (let turns = 0; turns < 100_000; turns++) await turn(stdout.read(1));
    child.kill("SIGKILL");
    expect(sentBytes).toBeGreaterThan(0);
    expect(sentBytes).toBeLessThan(20e6);
  },
);
