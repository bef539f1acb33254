import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import type { ServerResponse } from "node:http";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { eventText, orch, sendEvents, sendJson, TestApi } from "../../test/fixtures/api.ts";
import type { ApiHandler } from "../../test/fixtures/api.ts";
import { clusterView, jobView, nodeView, taskView } from "../../test/fixtures/views.ts";

// Runs the real program as a child process against a real server.

const apis: TestApi[] = [];
let folder = "";

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), "orch-cli-test-"));
});

afterEach(async () => {
  await Promise.all(apis.splice(0).map((api) => api.stop()));
  await rm(folder, { recursive: true, force: true });
});

async function serve(answers: Readonly<Record<string, ApiHandler>>): Promise<TestApi> {
  const api = await TestApi.start(answers);
  apis.push(api);
  return api;
}

function refuse(code: string, status: number): ApiHandler {
  return sendJson({ code, message: `it is ${code}`, details: { a: 1 }, hint: "do this" }, status);
}

const TASKS = [
  taskView({ id: "c-2", slot: "hello.web.10" }),
  taskView({
    id: "c-1",
    slot: "hello.web.2",
    state: "pending",
    nodeName: null,
    ports: [],
    message: "no room",
  }),
];

describe("reads", () => {
  test("ps prints a table, with --quiet only ids, and with --json the answer of the API", async () => {
    const api = await serve({ "GET /v1/tasks": sendJson(TASKS) });
    const environment = { ORCH_HOST: api.host };
    const table = await orch(["ps"], environment);
    expect(table).toMatchObject({ code: 0, stderr: "" });
    const lines = table.stdout.trimEnd().split("\n");
    expect(lines).toHaveLength(3);
    expect(lines[0]).toMatch(/^TASK {2}SLOT {10}STATE {4}NODE {2}AGE +PORTS +MESSAGE$/);
    expect(lines[1]).toMatch(/^c-1 {3}hello\.web\.2 {3}pending {2}- {5}\S+ +- +no room$/);
    expect(lines[2]).toMatch(
      /^c-2 {3}hello\.web\.10 {2}running {2}n1 {4}\S+ +127\.0\.0\.1:20000->8080$/,
    );
    expect(table.stdout).not.toContain("\u001b");

    expect((await orch(["ps", "-q"], environment)).stdout).toBe("c-1\nc-2\n");
    expect(JSON.parse((await orch(["--json", "ps"], environment)).stdout)).toEqual(TASKS);
    expect(JSON.parse((await orch(["ps", "--json"], environment)).stdout)).toEqual(TASKS);
  });

  test("tasks that wait for their restart do not count as running", async () => {
    const message = "2 of 3 not running; slot 1 is restarting in 5 s";
    const job = jobView({}, { running: 1, healthy: 1, desired: 3, message });
    const paused = { healthy: false, pause: "restart", attempts: 3 } as const;
    const task = taskView({ ...paused, message: "restarting in 5 s" });
    const api = await serve({
      "GET /v1/jobs": sendJson([job]),
      "GET /v1/jobs/hello": sendJson(job),
      "GET /v1/tasks": sendJson([task]),
    });
    const status = await orch(["job", "status", "hello"], { ORCH_HOST: api.host });
    expect(status.stdout).toMatch(/^web +1\/3 .*2 of 3 not running/mu);
    expect(status.stdout).toMatch(/ restarting \(3 starts\) /u);
    const jobs = await orch(["job", "ls"], { ORCH_HOST: api.host });
    expect(jobs.stdout).toMatch(/^hello .* 1\/3 /mu);
  });

  test("ps sends its flags as query parameters", async () => {
    const api = await serve({ "GET /v1/tasks": sendJson([]) });
    await orch(["ps", "hello.web", "--all", "--node", "n 1", "--host", api.host], {});
    expect(api.seen.map(({ url }) => url)).toEqual([
      "/v1/tasks?job=hello&service=web&all=true&node=n+1",
    ]);
  });

  test("nodes, jobs and the cluster are shown as tables", async () => {
    const cluster = clusterView();
    const api = await serve({
      "GET /v1/nodes": sendJson([nodeView({ manager: true })]),
      "GET /v1/nodes/n1": sendJson(nodeView()),
      "GET /v1/nodes/token": sendJson({ token: "orch-join-1" }),
      "PUT /v1/nodes/token": sendJson({ changed: true, version: null }),
      "GET /v1/jobs": sendJson([jobView()]),
      "GET /v1/jobs/hello": sendJson(jobView()),
      "GET /v1/tasks": sendJson([taskView()]),
      "GET /v1/cluster": sendJson(cluster),
    });
    const run = async (...words: string[]): Promise<string> => {
      const done = await orch(words, { ORCH_HOST: api.host });
      expect(done).toMatchObject({ code: 0, stderr: "" });
      return done.stdout;
    };
    expect(await run("node", "ls")).toMatch(
      /n1 +ready +voter, manager +0\.1\/2 +64\/4096 +1 +- +- +- +process/,
    );
    expect(JSON.parse(await run("node", "inspect", "n1"))).toEqual(nodeView());
    expect(await run("node", "token")).toBe("orch-join-1\n");
    expect(await run("node", "token", "--rotate")).toBe("orch-join-1\n");
    const put = api.seen.find(({ method }) => method === "PUT");
    expect(put).toMatchObject({ url: "/v1/nodes/token" });
    expect(JSON.parse(put?.body ?? "")).toEqual({ secret: expect.stringMatching(/^[\w-]{43}$/) });
    expect(await run("job", "ls")).toMatch(/hello +running +1 +1\/1 +\S+ +web/);
    expect(await run("job", "ls", "-q")).toBe("hello\n");
    expect(await run("job", "status", "hello")).toMatch(
      /^hello: running, version 1[\s\S]+web +1\/1[\s\S]+hello\.web\.1/,
    );
    expect(await run("cluster", "status")).toMatch(
      /Manager: +n1\n[\s\S]+Log: +index 40, term 2; 30 entries kept, snapshot at 20, 1m old\n +n2 \(standby\) has at least 39\nLevel: +feature level \d+\n/,
    );
    expect(JSON.parse(await run("cluster", "status", "--json"))).toEqual(cluster);
  });
});

describe("errors", () => {
  test("wrong usage ends with exit code 64 and a hint; with --json, the error is JSON", async () => {
    const typo = await orch(["pss"], {});
    expect(typo).toEqual({
      code: 64,
      stdout: "",
      stderr: "Error: Unknown command 'pss'\nHint: Did you mean `orch ps`?\n",
    });
    const json = await orch(["logs", "a..1", "--json"], {});
    expect(json.code).toBe(64);
    expect(JSON.parse(json.stderr)).toMatchObject({ code: "usage" });
  });

  test.each([
    ["conflict", 409, 1],
    ["forbidden", 403, 77],
    ["bug", 500, 70],
  ])("%s is printed with its hint and ends with its exit code", async (code, status, exit) => {
    const api = await serve({ "GET /v1/jobs/hello/spec": refuse(code, status) });
    const done = await orch(["job", "inspect", "hello"], { ORCH_HOST: api.host });
    expect(done).toEqual({
      code: exit,
      stdout: "",
      stderr: `Error: it is ${code}\nHint: do this\n`,
    });
    const json = await orch(["job", "inspect", "hello", "--json"], { ORCH_HOST: api.host });
    expect(JSON.parse(json.stderr)).toEqual({
      code,
      message: `it is ${code}`,
      details: { a: 1 },
      hint: "do this",
    });
  });

  test("if no node can be reached, the command ends at once with 69 and lists the addresses", async () => {
    const done = await orch(["ps"], { ORCH_HOST: `unix://${folder}/none.sock,http://127.0.0.1:1` });
    expect(done.code).toBe(69);
    expect(done.stderr).toContain(
      "none.sock (no such socket), http://127.0.0.1:1 (connection refused)",
    );
  });

  test("every problem of a file is listed", async () => {
    const problem = { path: "services.web", line: 2, column: 3, message: "bad", hint: "" };
    const problems = [problem, { ...problem, line: 5, message: "worse", hint: "drop it" }];
    const body = {
      code: "invalid",
      message: "c.yaml:2:3: bad",
      hint: "",
      details: { file: "c.yaml", problems },
    };
    const api = await serve({ "PUT /v1/jobs/-": sendJson(body, 400) });
    const file = join(folder, "c.yaml");
    await writeFile(file, "services: {}");
    const done = await orch(["run", file], { ORCH_HOST: api.host });
    expect(done.code).toBe(1);
    expect(done.stderr).toBe(
      "Error: c.yaml:2:3: bad\nAlso: c.yaml:5:3: services.web: worse (drop it)\n",
    );
  });
});

describe("which node", () => {
  test("the socket in the data folder is found, and gets no token", async () => {
    const api = await serve({ "GET /v1/jobs": sendJson([]) });
    expect((await orch(["job", "ls"], { ORCH_DATA_DIR: api.folder, ORCH_TOKEN: "t" })).code).toBe(
      0,
    );
    expect(api.seen[0]?.headers.authorization).toBeUndefined();
  });

  test("without another node, the cluster of orch dev is used, and stderr says so", async () => {
    const api = await serve({ "GET /v1/jobs": sendJson([]) });
    const pointer = join(folder, `orch-dev-${process.getuid?.() ?? 0}`);
    await mkdir(pointer);
    await writeFile(
      join(pointer, "current.json"),
      JSON.stringify({ hosts: [api.host], pid: process.pid }),
    );
    const done = await orch(["job", "ls"], { XDG_RUNTIME_DIR: folder });
    expect(done.code).toBe(0);
    expect(done.stderr).toBe(`Using the cluster of \`orch dev\` (pid ${process.pid})\n`);
    expect((await orch(["job", "ls", "--json"], { XDG_RUNTIME_DIR: folder })).stderr).toBe("");
  });
});

describe("writes", () => {
  const written = sendJson({ version: 2, changed: true });

  test("if the connection breaks, a write is repeated on the next node with the same key", async () => {
    const cut = await serve({
      "POST /v1/jobs/hello/stop": (_seen, _response, request) => {
        request.socket.destroy();
      },
    });
    const good = await serve({ "POST /v1/jobs/hello/stop": written });
    const done = await orch(["stop", "hello"], { ORCH_HOST: `${cut.host},${good.host}` });
    expect(done).toMatchObject({ code: 0, stderr: "Job hello is stopping.\n" });
    expect(cut.seen[0]?.key).toMatch(/^[0-9a-f-]{36}$/);
    expect(good.seen.map(({ key }) => key)).toEqual([cut.seen[0]?.key]);
  });

  test("after 503, a write is repeated with the same key until there is a manager", async () => {
    let calls = 0;
    const api = await serve({
      "POST /v1/jobs/hello/stop": (...args) => {
        calls += 1;
        return (calls < 3 ? refuse("no-manager", 503) : written)(...args);
      },
    });
    expect((await orch(["stop", "hello.web"], { ORCH_HOST: api.host })).code).toBe(0);
    expect(new Set(api.seen.map(({ key }) => key)).size).toBe(1);
    expect(api.seen.map(({ body }) => body)).toEqual(
      Array.from({ length: 3 }, () => '{"service":"web"}'),
    );
  });

  test("a write without a manager ends with exit code 75", async () => {
    const api = await serve({ "POST /v1/jobs/a/stop": refuse("no-manager", 503) });
    const refused = await orch(["stop", "a", "--timeout", "1s"], { ORCH_HOST: api.host });
    expect(refused).toMatchObject({ code: 75, stderr: "Error: it is no-manager\nHint: do this\n" });
  });

  const noManager = refuse("no-manager", 503);
  test.each<[string, ApiHandler, ApiHandler]>([
    ["nobody answers", () => undefined, () => undefined],
    ["the node does not know it either", refuse("unknown", 504), refuse("unknown", 504)],
    ["the connection breaks", (_seen, _response, { socket }) => void socket.destroy(), noManager],
  ])(
    "if a write may have been done, the error says how to check it: %s",
    async (_, first, later) => {
      let calls = 0;
      const api = await serve({
        "POST /v1/jobs/b/stop": (...args) => {
          calls += 1;
          return (calls === 1 ? first : later)(...args);
        },
      });
      const done = await orch(["stop", "b", "--timeout", "1s", "--json"], { ORCH_HOST: api.host });
      expect(done.code).toBe(75);
      const hint = expect.stringContaining("Before you repeat the command, check with `orch ps`");
      expect(JSON.parse(done.stderr)).toMatchObject({ code: "unknown", hint });
    },
  );

  test("--wait ends when the service's own tasks have ended, and fails if they do not", async () => {
    const other = taskView({ service: "db" });
    const answers = [[taskView({ state: "stopping" })], [taskView({ state: "stopped" }), other]];
    const api = await serve({
      "POST /v1/jobs/hello/stop": written,
      "GET /v1/nodes": sendJson([nodeView({ status: "down" })]),
      "GET /v1/tasks": (...request) => sendJson(answers.shift() ?? [other])(...request),
    });
    const stop = (target: string) =>
      orch(["stop", target, "--wait", "--timeout", "5s"], { ORCH_HOST: api.host });
    expect((await stop("hello.web")).stderr).toBe("Service hello.web has stopped.\n");
    expect(answers).toEqual([]);
    expect((await stop("hello.db")).stderr).toContain("hello.db is still stopping");
    answers.push([taskView({ state: "lost", node: nodeView().id })]);
    expect((await stop("hello.web")).stderr).toContain("may still run on");
  });

  test("a name can mean a job or a task, whichever exists; if both exist, the name is refused", async () => {
    const api = await serve({
      "GET /v1/tasks/c-1": sendJson(taskView()),
      "POST /v1/tasks/c-1/stop": written,
      "GET /v1/jobs/web-1": sendJson(jobView()),
      "POST /v1/jobs/web-1/stop": written,
      "GET /v1/tasks/x-1": sendJson(taskView()),
      "GET /v1/jobs/x-1": sendJson(jobView()),
      "GET /v1/tasks/hello.web.1": sendJson(taskView()),
    });
    const environment = { ORCH_HOST: api.host };
    expect((await orch(["stop", "c-1"], environment)).stderr).toBe(
      "Task c-1 (hello.web.1) is stopping.\n",
    );
    expect((await orch(["stop", "hello.web.1", "-q"], environment)).stdout).toBe("c-1\n");
    expect((await orch(["stop", "web-1"], environment)).stderr).toBe("Job web-1 is stopping.\n");
    expect((await orch(["stop", "x-1"], environment)).stderr).toContain(
      '"x-1" is the name of a job and of a task',
    );
  });
});

describe("run", () => {
  const put = sendJson({ version: 1, changed: true, name: "hello", warnings: [] });

  test("submits the file and its variables, waits until the job runs, and prints its URLs", async () => {
    let looks = 0;
    let stream: ServerResponse | null = null;
    const api = await serve({
      "PUT /v1/jobs/-": put,
      "GET /v1/events": (seen, response, request) => {
        stream = response;
        return sendEvents("hello", 1)(seen, response, request);
      },
      "GET /v1/jobs/hello": (...args) => {
        looks += 1;
        return sendJson(looks < 3 ? jobView({ status: "pending" }, { running: 0 }) : jobView())(
          ...args,
        );
      },
      "GET /v1/tasks": (...args) => {
        if (looks < 3) stream?.write(eventText("hello", looks + 1));
        return sendJson([looks < 3 ? taskView({ state: "starting" }) : taskView()])(...args);
      },
    });
    const file = join(folder, "compose.yaml");
    const compose = "services:\n  web:\n    command: [serve, $PORT, $FROM_FILE]\n";
    await writeFile(file, compose);
    await writeFile(join(folder, ".env"), "FROM_FILE=x\nPORT=overridden\n");
    const done = await orch(["run", file], { ORCH_HOST: api.host, PORT: "80", SECRET: "s" });
    expect(done.code).toBe(0);
    expect(done.stdout).toBe("http://127.0.0.1:20000/  hello.web.1 on n1\n");
    expect(done.stderr).toMatch(
      /^hello\.web\.1 starting on n1\nhello\.web\.1 running on n1\nJob hello runs \(version 1, 1 task, \d+\.\d s\)\.\n$/,
    );
    const body = api.seen.find(({ method }) => method === "PUT")?.body ?? "";
    const sent: unknown = JSON.parse(body);
    // The CLI names a file by a relative path if that is shorter.
    const named = expect.toBeOneOf([file, relative(".", file)]);
    expect(sent).toMatchObject({ document: { files: [named] }, file: named });
    expect(body).toMatch(/"serve".*"80".*"x"/);
    expect(body).not.toMatch(/SECRET|PORT|FROM_FILE/);
  });

  test("if the job cannot run, the command ends with 1 and the message of each failed task", async () => {
    const failed = taskView({
      state: "failed",
      exitCode: 3,
      message: "exit code 3",
      finishedAt: "2026-01-31T12:00:02.000Z",
    });
    const api = await serve({
      "PUT /v1/jobs/hello": put,
      "GET /v1/jobs/hello": sendJson(jobView({ status: "failed" }, { running: 0 })),
      "GET /v1/tasks": sendJson([failed]),
    });
    const done = await orch(
      ["run", "--name", "hello", "--image", "web", "--", "serve", "--port", "80"],
      { ORCH_HOST: api.host },
    );
    expect(done.code).toBe(1);
    expect(done.stderr).toContain(
      "Job hello does not run\n  hello.web.1 failed on n1: exit code 3.\n",
    );
    expect(api.seen[0]?.body).toContain(String.raw`\"--port\"`);
  });

  test("--no-wait returns at once, --json prints the job, and warnings go to stderr", async () => {
    const warning = {
      path: "services.web.build",
      line: 4,
      column: 5,
      message: "ignored",
      hint: "",
    };
    const api = await serve({
      "PUT /v1/jobs/hello": sendJson({
        version: 1,
        changed: true,
        name: "hello",
        warnings: [warning],
      }),
      "GET /v1/jobs/hello": sendJson(jobView()),
    });
    const words = ["run", "--no-wait", "--name", "hello", "--image", "web"];
    const plain = await orch(words, { ORCH_HOST: api.host });
    expect(plain).toEqual({
      code: 0,
      stdout: "",
      stderr:
        "Warning: orch run:4:5: services.web.build: ignored\nJob hello was submitted as version 1.\n",
    });
    const json = await orch([...words, "--json"], { ORCH_HOST: api.host });
    expect(JSON.parse(json.stdout)).toEqual(jobView());
    expect(json.stderr).toBe("");
  });
});

test("git add waits for its key also if somebody repeats the command meanwhile", async () => {
  const denied = { job: "shop", grants: [], branches: [], isListed: false, problem: "denied" };
  const last = { status: "failed", grants: [], version: null, job: "shop", cause: "it was read" };
  const listed = { ...denied, isListed: true, problem: null, branches: [{ job: "shop", last }] };
  const answers = [denied, denied, { ...denied, problem: null }, denied];
  const api = await serve({
    "GET /v1/repositories": (...call) => sendJson([answers.shift() ?? listed])(...call),
    "PUT /v1/jobs/shop/git": sendJson({ deployKey: "key" }),
    "POST /v1/jobs/shop/git/deploy": sendJson({}),
    "GET /v1/jobs/shop/git/log": sendJson({ log: "" }),
  });
  const words = ["git", "add", "shop", "git@host:shop.git", "--timeout", "1m"];
  expect((await orch(words, { ORCH_HOST: api.host })).stderr).toContain("it was read");
});
