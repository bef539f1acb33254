import { expect, onTestFinished, test } from "vitest";
import {
  type ApiHandler,
  finished,
  ORCH,
  orch,
  sendEvents,
  sendJson,
  TestApi,
} from "../../test/fixtures/api.ts";
import { spawnOrch } from "../../test/fixtures/orch-process.ts";
import { jobView, nodeView, taskView } from "../../test/fixtures/views.ts";
import { need } from "../../test/needs/need.ts";

/* What the CLI says with a token, and on a worker without one. */

async function serve(answers: Readonly<Record<string, ApiHandler>>): Promise<TestApi> {
  const api = await TestApi.start(answers);
  onTestFinished(() => api.stop());
  return api;
}

function refuse(code: string, details: object, status: number): ApiHandler {
  return sendJson({ code, message: "refused", hint: "", details }, status);
}

function writesOf(api: TestApi): readonly string[] {
  return api.seen.flatMap(({ method, url }) => (method === "GET" ? [] : url));
}

test.each([
  ["stays", /would stop: its volume.*--with-data.*Nothing was changed/s, []],
  ["moves", /is leaving/, ["/v1/nodes/w/leave"]],
])("a worker whose task %s asks before it leaves only if it must", async (step, said, writes) => {
  need("script");
  const tasks = [{ task: "t", slot: "shop.web.1", step, message: "its volume v is on n1" }];
  const api = await serve({
    "GET /healthz": sendJson({ id: "w" }),
    "GET /v1/nodes/w": sendJson(nodeView({ id: "w" })),
    "GET /v1/nodes/w/drain": sendJson({ tasks }),
    "POST /v1/nodes/w/leave": sendJson({ changed: true }),
    "*": refuse("forbidden", { isWorker: true }, 403),
  });
  const words = ["-qec", `${ORCH} node leave --no-wait`, "/dev/null"];
  const child = spawnOrch(words, { ORCH_HOST: api.host }, "pipe", "script");
  child.stdout?.on("data", (piece) => String(piece).includes("[y/N]") && child.stdin?.write("n\n"));
  expect((await finished(child)).stdout).toMatch(said);
  expect(writesOf(api)).toEqual(writes);
});

test.each([
  ["--token", "", /^Warning: --token is empty/],
  ["--token-file", "/dev/null", /^Warning: The file \/dev\/null is empty/],
  ["--token", "old", /^$/],
])("%s '%s' works on the socket, and warns if it is empty", async (flag, value, said) => {
  const api = await serve({ "GET /v1/jobs": sendJson([jobView()]) });
  const done = await orch(["job", "ls", "-q", flag, value], { ORCH_HOST: api.host });
  expect(done).toMatchObject({ code: 0, stderr: expect.stringMatching(said) });
});

test("`down -v` says that it needs an admin, and changes nothing", async () => {
  const api = await serve({
    "GET /v1/jobs": sendJson([jobView()]),
    "GET /v1/engine-volumes": refuse("forbidden", { token: "ci", role: "deploy" }, 403),
  });
  const done = await orch(["down", "hello", "-v", "--yes"], { ORCH_HOST: api.host });
  expect(done).toMatchObject({ code: 77, stderr: expect.stringContaining("needs an admin") });
  expect(writesOf(api)).toEqual([]);
});

test.each([
  ["--allow", "", "Give a grant"],
  ["--expires", "99999999999999d", "from 1s to 36500d"],
  ["--expires", "36501d", "from 1s to 36500d"],
])("`token create %s '%s'` says what is allowed", async (flag, value, said) => {
  const api = await serve({});
  const words = ["token", "create", "x", "--role", "deploy", "--job", "a", flag, value];
  const done = await orch(words, { ORCH_HOST: api.host });
  expect(done).toMatchObject({ code: 64, stderr: expect.stringContaining(said) });
});

test.each([
  ["unauthorized", 401, 77],
  ["not-found", 404, 1],
])("`task run` that breaks with %s (%i) exits with %i", async (code, status, exit) => {
  const api = await serve({
    "GET /v1/jobs/hello": sendJson(jobView()),
    "POST /v1/jobs/hello/one-off": sendJson({ name: "once" }),
    "GET /v1/events": sendEvents("once"),
    "GET /v1/tasks": sendJson([
      taskView({ id: "t", state: "preparing", image: null, previous: null }),
    ]),
    "POST /v1/tasks/t/start": refuse(code, {}, status),
  });
  const done = await orch(["task", "run", "hello.web", "true"], { ORCH_HOST: api.host });
  expect(done).toMatchObject({ code: exit, stderr: expect.stringContaining("may still run") });
});
