import { afterEach, describe, expect, test } from "vitest";
import {
  finished,
  startOrch,
  orch,
  sendEvents,
  sendJson,
  TestApi,
} from "../../test/fixtures/api.ts";
import type { ApiHandler } from "../../test/fixtures/api.ts";
import { jobView, nodeView, taskView } from "../../test/fixtures/views.ts";

// Tests the commands that wait for a change and follow the event stream. The real program talks to
// a real server.

const apis: TestApi[] = [];

afterEach(async () => {
  await Promise.all(apis.splice(0).map((api) => api.stop()));
});

async function serve(answers: Readonly<Record<string, ApiHandler>>): Promise<TestApi> {
  const api = await TestApi.start(answers);
  apis.push(api);
  return api;
}

function count(api: TestApi, path: string): number {
  return api.seen.filter(({ method, url }) => `${method} ${url}` === path).length;
}

const RUN = ["run", "--name", "hello", "--image", "web"];
const PENDING = jobView({ status: "pending" }, { running: 0 });

/** Accepts the submitted job. The answer says that the job was stored at log index 41. */
const submitted: ApiHandler = (_seen, response) => {
  response.writeHead(200, { "orch-index": "41" });
  response.end(JSON.stringify({ version: 1, changed: true, name: "hello", warnings: [] }));
};

test("a job that does not change is read once at the start and once when the time is up", async () => {
  const api = await serve({
    "PUT /v1/jobs/hello": submitted,
    "GET /v1/jobs/hello": sendJson(PENDING),
    "GET /v1/tasks": sendJson([taskView({ state: "pending", message: "no room" })]),
    "GET /v1/events": sendEvents("other", 42, 43),
  });
  const done = await orch([...RUN, "--timeout", "2s"], { ORCH_HOST: api.host });
  expect(done.code).toBe(1);
  expect(done.stderr).toContain("Error: Job hello is not running after 2 s\n");
  expect(count(api, "GET /v1/jobs/hello")).toBe(2);
  expect(count(api, "GET /v1/events?since=41")).toBe(1);
});

test("a broken event stream continues on the next node after the last event", async () => {
  let isRunning = false;
  const reads: Record<string, ApiHandler> = {
    "PUT /v1/jobs/hello": submitted,
    "GET /v1/jobs/hello": (...args) => sendJson(isRunning ? jobView() : PENDING)(...args),
    "GET /v1/tasks": (...args) =>
      sendJson([taskView(isRunning ? {} : { state: "starting" })])(...args),
  };
  const first = await serve({
    ...reads,
    "GET /v1/events": (seen, response, request) => {
      if (seen.headers["last-event-id"] === undefined) {
        void sendEvents("hello", 42)(seen, response, request);
        setTimeout(() => request.socket.destroy(), 50);
      } else request.socket.destroy();
    },
  });
  const second = await serve({
    ...reads,
    "GET /v1/events": (...args) => {
      isRunning = true;
      return sendEvents("hello", 43)(...args);
    },
  });
  const done = await orch(RUN, { ORCH_HOST: `${first.host},${second.host}` });
  expect(done.code).toBe(0);
  const stream = second.seen.find(({ url }) => url.startsWith("/v1/events"));
  expect(stream?.headers["last-event-id"]).toBe("42");
});

/** A cluster in which n1 stays a voter until `isGone` returns true. */
async function removing(isGone: () => boolean, events: ApiHandler): Promise<TestApi> {
  const gone = { code: "not-found", message: "no such node", details: {}, hint: "" };
  const node = nodeView({ id: "n1-id", name: "n1" });
  return serve({
    "GET /v1/nodes/n1": sendJson(node),
    "GET /v1/volumes": sendJson([]),
    "DELETE /v1/nodes/n1-id": sendJson({ version: null, changed: true }),
    "GET /v1/nodes/n1-id": (...args) => (isGone() ? sendJson(gone, 404) : sendJson(node))(...args),
    "GET /v1/events": events,
  });
}

test("a node counts as removed only when it is no longer a member", async () => {
  let isGone = false;
  const api = await removing(
    () => isGone,
    (_seen, response) => {
      isGone = true;
      response.writeHead(200, { "content-type": "text/event-stream" });
      const event = { index: 42, type: "node", node: "n1-id" };
      response.write(`id: 42\ndata: ${JSON.stringify(event)}\n\n`);
    },
  );
  const done = await orch(["node", "rm", "n1", "--force"], { ORCH_HOST: api.host });
  expect(done).toEqual({
    code: 0,
    stdout: "",
    stderr: "n1: still a voter\nNode n1 was removed.\n",
  });
  expect(count(api, "GET /v1/nodes/n1-id")).toBe(2);
});

test("a removal that takes too long is an error, which says that the removal goes on", async () => {
  const api = await removing(() => false, sendEvents("other", 42));
  const words = ["node", "rm", "n1", "--force", "--timeout", "1s"];
  const done = await orch(words, { ORCH_HOST: api.host });
  expect(done.code).toBe(75);
  expect(done.stderr).toContain("Error: Node n1 is still a member after 1 s (still a voter)\n");
  expect(done.stderr).toContain("Its removal goes on");
  expect(done.stderr).not.toContain("was removed");
});

test("a leaving node says at the end of its event stream that it has left", async () => {
  const removed = { code: "removed", message: "gone", details: {}, hint: "" };
  const api = await serve({
    "GET /healthz": sendJson({ id: "n1-id" }),
    "GET /v1/volumes": sendJson([]),
    "GET /v1/nodes": sendJson(["n1-id", "n2-id", "n3-id"].map((id) => nodeView({ id }))),
    "GET /v1/nodes/n1-id": sendJson(nodeView({ id: "n1-id", name: "n1" })),
    "POST /v1/nodes/n1-id/leave": sendJson({ version: null, changed: true }),
    "GET /v1/events": (_seen, response) => {
      response.end(`event: fault\ndata: ${JSON.stringify(removed)}\n\n`);
    },
  });
  const done = await orch(["node", "leave"], { ORCH_HOST: api.host });
  expect(done).toMatchObject({ code: 0, stdout: "" });
  expect(done.stderr).toContain("Node n1 has left the cluster.\n");
  expect(done.stderr).toContain("only one of them votes");
});

/** Answers with the first value once, and then with the second one. */
function changing(first: unknown, second: unknown): ApiHandler {
  let reads = 0;
  return (...args) => {
    reads += 1;
    return sendJson(reads === 1 ? first : second)(...args);
  };
}

/** The answers for a command that ends only if it notices a change. */
type Waiting = (events: ApiHandler) => Readonly<Record<string, ApiHandler>>;

const runs: Waiting = (events) => ({
  "PUT /v1/jobs/hello": submitted,
  "GET /v1/jobs/hello": changing(PENDING, jobView()),
  "GET /v1/tasks": changing([taskView({ state: "starting" })], [taskView()]),
  "GET /v1/events": events,
});

const leaves: Waiting = (events) => {
  const gone = { code: "removed", message: "gone", details: {}, hint: "" };
  const node = nodeView({ id: "n1-id", name: "n1" });
  let reads = 0;
  return {
    "GET /v1/nodes/n1": sendJson(node),
    "GET /v1/volumes": sendJson([]),
    "POST /v1/nodes/n1-id/leave": sendJson({ version: null, changed: true }),
    "DELETE /v1/nodes/n1-id": sendJson({ version: null, changed: true }),
    "GET /v1/nodes/n1-id": (...args) => {
      reads += 1;
      return (reads === 1 ? sendJson(node) : sendJson(gone, 403))(...args);
    },
    "GET /v1/events": events,
  };
};

/** A second task starts. Both tasks end when the command reads the second task's output. */
const logs: Waiting = (events) => {
  const ended = { state: "complete", finishedAt: "2026-01-31T12:00:02.000Z" } as const;
  const [first, second] = [{ id: "c-1" }, { id: "c-2", slot: "hello.web.2" }];
  let tasks = [taskView(first)];
  const end = Promise.withResolvers<void>();
  let reads = 0;
  return {
    "GET /v1/jobs/hello": sendJson(jobView()),
    "GET /v1/tasks": (...args) => {
      reads += 1;
      if (reads === 2) tasks = [taskView(first), taskView(second)];
      return sendJson(tasks)(...args);
    },
    "GET /v1/tasks/c-1/logs": (_seen, response) => {
      response.flushHeaders();
      void end.promise.then(() => response.end());
    },
    "GET /v1/tasks/c-2/logs": (_seen, response) => {
      tasks = [taskView({ ...first, ...ended }), taskView({ ...second, ...ended })];
      response.end();
      end.resolve();
    },
    "GET /v1/events": events,
  };
};

const overloaded = sendJson(
  { code: "overloaded", message: "too many streams", details: {}, hint: "" },
  429,
);

describe.concurrent.each([
  ["the event stream brings nothing", sendEvents("other")],
  ["the node refuses the event stream for now", overloaded],
  ["the event stream fails", sendJson({ code: "bug", message: "", details: {}, hint: "" }, 500)],
] as const)("although %s", (_, events) => {
  // If the command does not notice the change, it waits for longer than this test may take.
  test.each([
    [RUN, runs],
    [["node", "leave", "n1"], leaves],
    [["node", "rm", "n1", "--force"], leaves],
    [["logs", "hello", "--follow"], logs],
  ] as const)("orch %j notices a change, and ends at once", async (words, answers) => {
    const api = await TestApi.start(answers(events));
    try {
      const done = await orch([...words, "--timeout", "10m"], { ORCH_HOST: api.host });
      expect(done).toMatchObject({ code: 0 });
    } finally {
      await api.stop();
    }
  });
});

test("the progress shows waiting tasks whatever their messages say, but no task that ended before", async () => {
  const message = "the last attempt failed and was stopped";
  const old = { state: "failed", message: "old", finishedAt: "2026-01-31T12:00:02.000Z" } as const;
  const api = await serve({
    "PUT /v1/jobs/hello": submitted,
    "GET /v1/jobs/hello": changing(PENDING, jobView()),
    "GET /v1/tasks": changing(
      [taskView({ id: "a-1", ...old }), taskView({ state: "starting", message })],
      [taskView({ id: "a-1", ...old }), taskView()],
    ),
    "GET /v1/events": sendEvents("hello", 42),
  });
  const done = await orch(RUN, { ORCH_HOST: api.host });
  expect(done.stderr).toContain(`hello.web.1 starting on n1: ${message}\n`);
  expect(done.stderr).not.toContain("old");
});

const RUNNING = {
  "PUT /v1/jobs/hello": submitted,
  "GET /v1/jobs/hello": sendJson(jobView()),
  "GET /v1/tasks": sendJson([taskView()]),
  "GET /v1/events": sendEvents("other"),
};
const LISTENERS = "GET /v1/jobs/hello/listeners";

/** The answer for the tasks c-1, c-2 and so on, which publish port 8080. */
function listening(...lists: readonly (readonly number[] | null)[]): unknown {
  return lists.map((ports, i) => ({ task: `c-${i + 1}`, service: "web", ports }));
}

describe("published ports", () => {
  // A task with this start stays young, however long the tests take.
  const startedAt = "2999-01-01T00:00:00.000Z";
  const two = sendJson([taskView(), taskView({ id: "c-2", slot: "hello.web.2", startedAt })]);

  test("a task that has run for minutes without the port gets only a note", async () => {
    const tasks = sendJson([taskView(), taskView({ id: "c-2", slot: "hello.web.2" })]);
    const answer = sendJson(listening([8_080], []));
    const api = await serve({ ...RUNNING, "GET /v1/tasks": tasks, [LISTENERS]: answer });
    const done = await orch(RUN, { ORCH_HOST: api.host });
    expect([done.code, count(api, LISTENERS)]).toEqual([0, 1]);
    expect(done.stderr).toContain("hello.web.2 does not listen on port 8080 yet.");
  });

  test("the port of a route counts too, although it is not published", async () => {
    const routes = [80, 3_000].map((port) => ({ domain: "a.example", path: `/${port}`, port }));
    const services = jobView().services.map((service) => Object.assign(service, { routes }));
    const api = await serve({
      ...RUNNING,
      "GET /v1/jobs/hello": sendJson(jobView({ services })),
      "GET /v1/tasks": sendJson([taskView({ ports: [] })]),
      [LISTENERS]: sendJson(listening([3_000])),
    });
    const { stderr } = await orch(RUN, { ORCH_HOST: api.host });
    expect(stderr).toContain(
      "Nothing listens on port 80 of hello.web yet. It listens on port 3000.",
    );
  });

  test("a task must open the port on which another task of its service listens", async () => {
    const answer = changing(listening([8_080], []), listening([8_080], [8_080]));
    const api = await serve({ ...RUNNING, "GET /v1/tasks": two, [LISTENERS]: answer });
    const done = await orch(RUN, { ORCH_HOST: api.host });
    expect(done.code).toBe(0);
    expect(done.stderr).toContain("hello.web.2 does not listen on port 8080 yet.\n");
    expect(count(api, LISTENERS)).toBe(2);
  });

  test("a port that was closed does not count as open when its node falls silent", async () => {
    const answer = changing(listening([8_080], []), listening([8_080], null));
    const api = await serve({ ...RUNNING, "GET /v1/tasks": two, [LISTENERS]: answer });
    const done = await orch([...RUN, "--timeout", "2s"], { ORCH_HOST: api.host });
    expect(done.code).toBe(1);
    expect(done.stderr).toContain(
      "not ready after 2 s\n  hello.web is starting: hello.web.2 does not listen on port",
    );
  });

  test("a restarted slot must open the port that it had before", async () => {
    let id = "c-1";
    const api = await serve({
      ...RUNNING,
      "GET /v1/tasks": (...args) => sendJson([taskView({ id, startedAt })])(...args),
      "GET /v1/tasks/hello.web.1": sendJson(taskView()),
      [LISTENERS]: changing(listening([8_080]), listening(null, [])),
      "*": (...args) => {
        if (args[0].method === "POST") id = "c-2";
        sendJson({ version: null, changed: true })(...args);
      },
    });
    const done = await orch(["restart", "hello.web.1", "--timeout", "1s"], { ORCH_HOST: api.host });
    expect(done.code).toBe(1);
    expect(done.stderr).toContain("hello.web.1 does not listen on port 8080 yet");
  });

  test.each([
    [[], "Nothing listens on port 8080 of hello.web yet."],
    [[80], "Nothing listens on port 8080 of hello.web yet. It listens on port 80."],
    [[8_080], undefined],
    [null, undefined],
  ])("a service that listens on %j delays nothing, and gets the note %j", async (ports, text) => {
    const api = await serve({ ...RUNNING, [LISTENERS]: sendJson(listening(ports)) });
    const done = await orch(RUN, { ORCH_HOST: api.host });
    expect(done.code).toBe(0);
    expect(/Nothing listens.*/.exec(done.stderr)?.[0]).toBe(text);
    expect(count(api, LISTENERS)).toBe(1);
  });

  test.each([{ ports: [] }, { healthy: true }])("nobody is asked about %j", async (task) => {
    const api = await serve({ ...RUNNING, "GET /v1/tasks": sendJson([taskView(task)]) });
    expect(await orch(RUN, { ORCH_HOST: api.host })).toMatchObject({ code: 0 });
    expect(count(api, LISTENERS)).toBe(0);
  });
});

/** A diff in which one key of one service differs. */
function diff(service: string, key: string, change = "changed"): unknown {
  return { from: 0, services: [{ service, change, keys: [{ key, from: "a", to: "b" }] }] };
}

test.each([
  ["the same key", diff("web", "image"), diff("web", "image"), true],
  ["the whole service", diff("web", "image"), diff("web", "", "removed"), true],
  ["a removal", diff("web", "", "removed"), diff("web", "image", "added"), true],
  ["another service", diff("web", "image"), diff("db", "image"), false],
  ["the replicas", diff("web", "image"), diff("web", "deploy.replicas"), false],
  ["new replicas", diff("web", "deploy.replicas", "added"), diff("web", "deploy.replicas"), false],
  ["a restart", diff("web", "forced updates"), diff("web", "forced updates"), false],
])("a later version that changes %s", async (_, own, later, isReplaced) => {
  const api = await serve({
    ...RUNNING,
    "GET /v1/jobs/hello": sendJson(jobView({ version: 2 })),
    "GET /v1/jobs/hello/diff": (...args) =>
      sendJson(args[0].url.includes("from=1") ? later : own)(...args),
  });
  const done = await orch(RUN, { ORCH_HOST: api.host });
  expect(done.stderr.includes("version 1 was replaced by version 2")).toBe(isReplaced);
  expect(done.code === 0).toBe(!isReplaced);
});

test("an automatic rollback is a failed update, and no conflict", async () => {
  const rollout = { kind: "rollback", version: 2, updated: 0, message: "", failure: "x" } as const;
  const job = (state: "running" | "done"): unknown =>
    jobView(
      { version: 2, updatedAt: new Date().toISOString() },
      { rollout: { ...rollout, state } },
    );
  const api = await serve({
    ...RUNNING,
    "GET /v1/jobs/hello": changing(job("running"), job("done")),
    "GET /v1/jobs/hello/diff": sendJson(diff("web", "image")),
    "GET /v1/events": sendEvents("hello", 42),
  });
  expect((await orch(RUN, { ORCH_HOST: api.host })).stderr).toContain("was rolled back");
});

test.each([
  ["just now must first last longer than before", 0, 1],
  ["long ago delays nothing", 60_000, 0],
])("a task that has failed %s", async (_, agoMs, code) => {
  const ago = (ms: number): string => new Date(Date.now() - agoMs - ms).toISOString();
  const task = taskView({ attempts: 2, exitCode: 1, createdAt: ago(900_000), startedAt: ago(0) });
  const api = await serve({ ...RUNNING, "GET /v1/tasks": sendJson([task]) });
  const done = await orch([...RUN, "--timeout", "2s"], { ORCH_HOST: api.host });
  expect(done.code).toBe(code);
  expect(done.stderr.includes("hello.web.1 has ended before")).toBe(code === 1);
});

test("Ctrl-C ends the wait, and says that the deployment goes on", async () => {
  const api = await serve({ ...RUNNING, "GET /v1/jobs/hello": sendJson(PENDING) });
  const child = startOrch(RUN, { ORCH_HOST: api.host });
  const done = finished(child);
  await expect.poll(() => count(api, "GET /v1/jobs/hello")).toBeGreaterThan(0);
  child.kill("SIGINT");
  expect((await done).stderr).toContain("The deployment goes on");
  expect(child.signalCode).toBe("SIGINT");
});
