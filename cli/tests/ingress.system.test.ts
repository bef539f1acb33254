import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { about, advice } from "../../conditions/condition.ts";
import type { CertificateView, DomainView, PageView, ProxyView } from "../../contract/ingress.ts";
import {
  type ApiHandler,
  type Finished,
  orch,
  sendEvents,
  sendJson,
  TestApi,
} from "../../test/fixtures/api.ts";
import { jobView, nodeView, taskView } from "../../test/fixtures/views.ts";
import { enabledSettings } from "../ingress/settings.ts";

/* The real commands against a server that answers as a manager would. */

const SETTINGS = enabledSettings(null, { internalCa: true }, null);
const WRITTEN = { changed: true, version: 1 };
const LATER = "2999-01-01T00:00:00.000Z";
const CERTIFICATE: CertificateView = {
  name: "*.example.com",
  source: "own",
  names: ["*.example.com"],
  issuer: "Test",
  serial: "01",
  expiresAt: LATER,
  renewsAt: null,
};
const SERVED: DomainView = {
  domain: "shop.example.com",
  path: "/",
  url: "https://shop.example.com",
  job: "hello",
  service: "web",
  port: 80,
  healthyTasks: 2,
  state: "serving",
  certificate: CERTIFICATE,
  problem: null,
  nextAttemptAt: null,
};
const PROBLEM = { message: "The name points to no node", hint: "Correct its DNS record." };
const FAILED = { ...SERVED, state: "failing", problem: PROBLEM, nextAttemptAt: LATER } as const;

let api: TestApi;

afterEach(() => api.stop());

/** Answers with each value once, and then always with the last one. */
function inTurn(...values: unknown[]): ApiHandler {
  return (...call) => sendJson(values.length > 1 ? values.shift() : values[0])(...call);
}

/** Answers with the next value after each PUT. */
function afterPuts(...values: unknown[]): ApiHandler {
  return (...call) => sendJson(values[puts().length])(...call);
}

function ingress(...states: readonly ProxyView["state"][]): object {
  const proxies = states.map((state, i) => {
    const problem = state === "failing" ? { message: "Port 80 is taken", hint: "Free it." } : null;
    return { node: `id${i}`, name: `n${i}`, state, version: null, problem };
  });
  return { settings: SETTINGS, proxies };
}

function run(...words: readonly string[]): Promise<Finished> {
  return orch(words, { ORCH_HOST: api.host });
}

function puts(): readonly unknown[] {
  return api.seen.filter(({ method }) => method === "PUT").map(({ body }) => JSON.parse(body));
}

test.each([
  [["serving", "unknown"], 0, "No answer from n1"],
  [["serving", "failing"], 1, "n1: Port 80 is taken.\n  Free it."],
  [["unknown", "off"], 1, "no proxy serves"],
] as const)("`ingress enable` waits, and judges the proxies %j", async (states, code, words) => {
  const starting = ingress("starting", "starting");
  api = await TestApi.start({
    "GET /v1/ingress": inTurn(starting, starting, starting, ingress(...states)),
    "PUT /v1/ingress": sendJson(WRITTEN),
  });
  const done = await run("ingress", "enable");
  expect([done.code, done.stdout + done.stderr]).toEqual([code, expect.stringContaining(words)]);
  expect(puts()).toEqual([SETTINGS]);
});

test("`ingress enable` does not take an old failure for the result", async () => {
  // After the write, the manager shows a failed proxy as starting: see fleet.test.ts.
  const failing = ingress("failing");
  api = await TestApi.start({
    "GET /v1/ingress": inTurn(failing, failing, ingress("starting"), ingress("serving")),
    "PUT /v1/ingress": sendJson(WRITTEN),
  });
  expect((await run("ingress", "enable")).code).toBe(0);
});

test("`ingress enable --install` goes on beside a node that cannot be asked", async () => {
  api = await TestApi.start({
    "GET /v1/ingress": afterPuts(ingress("off", "off"), ingress("serving", "serving")),
    "GET /v1/nodes/id1/programs/haproxy": sendJson({ state: "missing" }),
    "POST /v1/nodes/id1/programs/haproxy": sendJson({ state: "installed", output: [] }),
    "PUT /v1/ingress": sendJson(WRITTEN),
  });
  expect(await run("ingress", "enable", "--install")).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/on n0: nothing at.*n1: installed haproxy/s),
  });
});

test("`ingress enable` keeps a setting that has changed during the installation", async () => {
  const changed = { ...ingress("serving"), settings: { ...SETTINGS, httpsPort: 8443 } };
  api = await TestApi.start({
    "GET /v1/ingress": inTurn(ingress("off"), changed),
    "GET /v1/nodes/id0/programs/haproxy": sendJson({ state: "missing" }),
    "POST /v1/nodes/id0/programs/haproxy": sendJson({ state: "installed", output: [] }),
    "PUT /v1/ingress": sendJson(WRITTEN),
  });
  expect((await run("ingress", "enable", "--install", "--http-port", "81")).code).toBe(0);
  expect(puts()).toEqual([{ ...SETTINGS, httpPort: 81, httpsPort: 8443 }]);
});

test("a worker gets HAProxy and a proxy only if `--worker` names it", async () => {
  const proxies = ["serving", "off"].map((state, i) => ({
    node: `id${i}`,
    name: `n${i}`,
    state,
    version: null,
    problem: null,
    isWorker: i === 1 || undefined,
  }));
  api = await TestApi.start({
    "GET /v1/ingress": sendJson({ settings: SETTINGS, proxies }),
    "GET /v1/nodes/id1/programs/haproxy": sendJson({ state: "missing" }),
    "POST /v1/nodes/id1/programs/haproxy": sendJson({ state: "installed", output: [] }),
    "PUT /v1/ingress": sendJson(WRITTEN),
  });
  const words = ["ingress", "enable", "--install", "--worker"];
  const enable = async (name: string) => (await run(...words, name)).stderr;
  expect(await enable("n7")).toContain('there is no node "n7"');
  expect(await enable("none")).not.toContain("installed haproxy");
  expect(await enable("n1")).toContain("n1: installed haproxy");
  expect(puts()).toEqual([SETTINGS, { ...SETTINGS, workers: ["id1"] }]);
});

test("a label that no node has changes nothing", async () => {
  api = await TestApi.start({
    "GET /v1/ingress": sendJson(ingress("serving")),
    "GET /v1/nodes": sendJson([nodeView({ labels: { edge: "true" } })]),
  });
  const done = await run("ingress", "enable", "--label", "edge=yes");
  expect([done.code, done.stderr, puts()]).toEqual([1, expect.stringContaining("no node has"), []]);
});

test("`ingress disable` needs --yes while a domain is served, and keeps the settings", async () => {
  const serving = ingress("serving");
  api = await TestApi.start({
    "GET /v1/ingress": inTurn(serving, serving, serving, ingress("off")),
    "GET /v1/domains": sendJson([SERVED]),
    "PUT /v1/ingress": sendJson(WRITTEN),
  });
  expect((await run("ingress", "disable")).stderr).toContain("take shop.example.com offline");
  expect((await run("ingress", "disable", "--yes")).code).toBe(0);
  expect(puts()).toEqual([{ ...SETTINGS, isEnabled: false }]);
});

test("`domain ls` explains each problem once", async () => {
  const other = { ...FAILED, url: "https://shop.example.com/api" };
  api = await TestApi.start({ "GET /v1/domains": sendJson([FAILED, other]) });
  const { stdout } = await run("domain", "ls");
  expect(stdout).toMatch(/^https:\/\/shop.example.com +hello.web +80 +2 +failing +in \d+d$/m);
  expect(stdout).toContain(`${FAILED.url} and ${other.url}: ${PROBLEM.message}.\n  Correct its`);
});

test("`cert add` names the domains that the certificate covers", async () => {
  api = await TestApi.start({
    "POST /v1/certificates": sendJson({ ...WRITTEN, certificate: CERTIFICATE }),
    "GET /v1/domains": sendJson([SERVED, { ...SERVED, domain: "a.b.example.com" }]),
  });
  const file = join(api.folder, "both.pem");
  writeFileSync(file, "-----BEGIN CERTIFICATE-----");
  const { stderr } = await run("cert", "add", file, file);
  expect(stderr).toMatch(/It serves shop.example.com.\n.*does not renew it/);
});

test.each([
  [{ ...SERVED, certificate: { ...CERTIFICATE, serial: "02" } }, 0, "has a new certificate"],
  [{ ...FAILED, nextAttemptAt: "2999-02-01T00:00:00.000Z" }, 1, PROBLEM.message],
])("`cert renew` waits for the result of the new attempt (%#)", async (result, code, words) => {
  api = await TestApi.start({
    "GET /v1/domains": inTurn([FAILED], [FAILED], [result]),
    "POST /v1/certificates/shop.example.com/renew": sendJson(WRITTEN),
  });
  const done = await run("cert", "renew", "https://Shop.example.com/");
  expect(done).toMatchObject({ code, stderr: expect.stringContaining(words) });
});

test("`cert renew` shows a known problem while it waits", async () => {
  api = await TestApi.start({
    "GET /v1/domains": inTurn(
      [FAILED],
      [FAILED],
      [{ ...SERVED, certificate: { ...CERTIFICATE, serial: "02" } }],
    ),
    "POST /v1/certificates/shop.example.com/renew": sendJson(WRITTEN),
  });
  expect((await run("cert", "renew", SERVED.domain)).stderr).toContain(PROBLEM.message);
});

test.each([200_000, 600_000])("`cert add` refuses a file of %i bytes", async (bytes) => {
  api = await TestApi.start({});
  const file = join(api.folder, "huge.pem");
  writeFileSync(file, "-----BEGIN CERTIFICATE-----".padEnd(bytes));
  expect((await run("cert", "add", file, file)).stderr).toContain("too large for a certificate");
});

test("`cert rm` needs --yes only for a certificate that serves", async () => {
  api = await TestApi.start({
    "GET /v1/domains": sendJson([
      { ...SERVED, certificate: { ...CERTIFICATE, name: "a.example" } },
    ]),
    "DELETE /v1/certificates/a.example": sendJson(WRITTEN),
    "DELETE /v1/certificates/b.example": sendJson(WRITTEN),
  });
  expect((await run("cert", "rm", "a.example")).stderr).toContain("take shop.example.com offline");
  expect(api.seen.map(({ method }) => method)).not.toContain("DELETE");
  expect((await run("cert", "rm", "a.example", "--yes")).code).toBe(0);
  expect((await run("cert", "rm", "b.example")).code).toBe(0);
});

test("`ingress enable` puts the settings back if the new ones stop all proxies", async () => {
  api = await TestApi.start({
    "GET /v1/ingress": afterPuts(ingress("serving"), ingress("failing"), ingress("serving")),
    "PUT /v1/ingress": sendJson(WRITTEN),
  });
  const done = await run("ingress", "enable", "--http-port", "22");
  expect([done.code, done.stderr]).toEqual([1, expect.stringMatching(/put back.*again on n0/s)]);
  expect(puts()).toEqual([{ ...SETTINGS, httpPort: 22 }, SETTINGS]);
});

const PAGE: PageView = {
  domain: "orch.example.com",
  url: "https://orch.example.com",
  state: "serving",
  certificate: { ...CERTIFICATE, name: "a.example" },
  problem: PROBLEM,
  nextAttemptAt: null,
};

test.each([
  ["domain ls", /^https:..orch.example.com +\(page\) +- +- +serving .*Correct its DNS/ms],
  ["domain ls --quiet", /^orch.example.com$/m],
  ["ingress disable", /take orch.example.com offline/],
  ["cert rm a.example", /take orch.example.com offline/],
  ["cert add FILE FILE", /It serves orch.example.com/],
  ["page publish orch.example.com", /on n1, so clients/],
])("`%s` knows the published page and its proxies", async (line, words) => {
  api = await TestApi.start({
    "GET /v1/ingress": sendJson({ ...ingress("serving", "failing"), page: PAGE }),
    "GET /v1/domains": sendJson([]),
    "POST /v1/certificates": sendJson({ ...WRITTEN, certificate: CERTIFICATE }),
    "PUT /v1/ingress/page": sendJson(WRITTEN),
  });
  const file = join(api.folder, "both.pem");
  writeFileSync(file, "-----BEGIN CERTIFICATE-----");
  const { stdout, stderr } = await run(...line.replaceAll("FILE", file).split(" "));
  expect(stdout + stderr).toMatch(words);
});

const RUN = ["run", "--name", "hello", "--image", "a", "--domain", SERVED.domain];
const WAITING = { ...SERVED, state: "waiting" } as const;

const GO_BACK = {
  deployment: {
    version: 1,
    firstVersion: 1,
    outcome: "failed",
    startedAt: "2026-01-31T12:00:00.000Z",
    finishedAt: "2026-01-31T12:00:09.000Z",
    failure: { code: "not-served", routeCode: "route-port-closed", cause: "c", task: null },
  },
  conditions: about("job", "hello", [
    {
      code: "route-port-closed",
      severity: "critical",
      summary: "s",
      cause: "c",
      remedy: advice("Go back", "rollback", "hello"),
    },
  ]),
} as const;

function startJob(routes: ApiHandler, more: Record<string, ApiHandler> = {}): Promise<TestApi> {
  return TestApi.start({
    "GET /v1/jobs/hello": sendJson(jobView()),
    "GET /v1/tasks": sendJson([taskView({ ports: [] })]),
    "GET /v1/events": sendEvents("hello"),
    "GET /v1/domains": routes,
    "PUT /v1/jobs/hello": sendJson({ ...WRITTEN, name: "hello", hasRoutes: true, warnings: [] }),
    ...more,
  });
}

test("`run` and `domain ls` name proxies that do not serve", async () => {
  api = await startJob(sendJson([SERVED, { ...FAILED, job: "b" }]), {
    "GET /v1/ingress": sendJson(ingress("serving", "failing", "unknown", "off")),
  });
  expect(await run(...RUN)).toEqual({
    code: 0,
    stdout: "https://shop.example.com  hello.web\n",
    stderr: expect.stringContaining("on n1 and n2, so clients"),
  });
  expect((await run("domain", "ls")).stderr).toContain("on n1 and n2, so clients");
});

test.each([
  [FAILED, GO_BACK, "not served", /runs, but an address.*Correct its DNS.*orch rollback hello/s],
  [FAILED, {}, "not served", /runs, but an address.*Correct its DNS.*`orch status` shows/s],
  [WAITING, {}, "not served yet", /runs, but an address.*certificate.*keeps running/s],
])("`run` fails if an address is not served (%#)", async (route, job, mark, words) => {
  api = await startJob(sendJson([route]), { "GET /v1/jobs/hello": sendJson(jobView(job)) });
  expect(await run(...RUN, "--timeout", "1s")).toEqual({
    code: 1,
    stdout: `https://shop.example.com  hello.web, ${mark}\n`,
    stderr: expect.stringMatching(words),
  });
});

test("`run` names a wrong port once, and fails with --json too", async () => {
  const problem = {
    message: "The service does not listen on port 8123. It listens on 80",
    hint: "",
  };
  const task = taskView({ ports: [] });
  const job = jobView({}, { routes: [{ domain: SERVED.domain, path: "/", port: 8123 }] });
  api = await startJob(sendJson([{ ...FAILED, problem }]), {
    "GET /v1/jobs/hello": sendJson(job),
    "GET /v1/jobs/hello/listeners": sendJson([{ task: task.id, service: "web", ports: [80] }]),
  });
  expect((await run(...RUN, "--timeout", "1s")).stderr.match(/port 8123/g)).toHaveLength(1);
  const done = await run(...RUN, "--timeout", "1s", "--json");
  expect([done.code, JSON.parse(done.stdout)]).toEqual([1, job]);
});

test.each([
  ["-d", FAILED, ["-d"]],
  ["an ingress that is off", { ...FAILED, state: "off" }, []],
  ["a service without replicas", { ...FAILED, service: "idle" }, []],
])("with %s, an address that is not served is only a note", async (_, route, flags) => {
  const idle = jobView({}, { name: "idle", replicas: 0, desired: 0, running: 0 });
  const job = jobView({ services: [...jobView().services, ...idle.services] });
  api = await startJob(sendJson([route]), { "GET /v1/jobs/hello": sendJson(job) });
  const done = await run(...RUN, ...flags);
  expect([done.code, done.stderr]).toEqual([0, expect.stringContaining(PROBLEM.hint)]);
});
