import { createHash, randomBytes, randomUUID } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { Pool } from "undici";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { formatApiToken } from "../../io/api-token.ts";
import { present } from "../../lib/assert.ts";
import type { Route } from "../../node/api/call.ts";
import { ROUTES } from "../../node/api/routes/all.ts";
import { ROUTE_RULES } from "../../node/core/access/routes.ts";
import { filesUnder, openedFile } from "../fixtures/opened-files.ts";
import { orch, spawnOrch } from "../fixtures/orch-process.ts";
import { patient, RealCluster, sleepers } from "../fixtures/real-cluster.ts";
import { Receivers } from "../fixtures/receivers.ts";

/* Three real nodes: the full members n1 and n2, and the worker n3. Tests run in order. */

/** It is in every value that the role view must not see. */
const MARK = "marked-value";
/** The message of the last event of the setup. */
const LAST_EVENT = "lastlabel";

let cluster: RealCluster;
let receivers: Receivers;
const pools = new Map<string, Pool>();
const tokens = new Map<string, string>();
const secrets: Buffer[] = [];

/** A job whose names all begin with `name`. Only its service `web` runs. */
function composeOf(name: string, release: number): string {
  const value = `${MARK}-${release}`;
  const web = {
    command: ["sh", "-c", `echo output of ${name}; exec sleep 3600`, value],
    environment: { PLAIN: value },
    deploy: { placement: { constraints: ["node.name == n1"] } },
  };
  const idle = {
    image: "localhost/none:1",
    pull_policy: "never",
    expose: [80],
    deploy: { replicas: 0 },
    environment: { PLAIN: value },
    labels: { plain: value },
    healthcheck: { test: ["CMD", "echo", value] },
    post_start: [{ command: ["echo", value], environment: { PLAIN: value } }],
    configs: [`${name}-file`],
    "x-orch": { domain: { name: `${name}.test`, headers: { "X-Plain": value } } },
  };
  const configs = { [`${name}-file`]: { content: value } };
  return JSON.stringify({ services: { web, [`${name}-idle`]: idle }, configs });
}

const WISH = { entrypoint: null, workingDir: null, user: null, hasTerminal: false };
const ONE_OFF = { ...WISH, service: "web", command: ["echo", MARK], environment: { PLAIN: MARK } };

/** Sends a request, and like the CLI sends it again during an election. A text is sent as bytes. */
function send(via: string, token: string | null, path: string, method = "GET", body?: unknown) {
  const isBytes = typeof body === "string";
  const headers = {
    "idempotency-key": randomUUID(),
    ...(token !== null && { authorization: `Bearer ${(tokens.get(token) ?? token).trim()}` }),
    ...(body !== undefined && {
      "content-type": `application/${isBytes ? "octet-stream" : "json"}`,
    }),
  };
  const sent = isBytes ? body : (JSON.stringify(body) ?? null);
  const attempt = async () => {
    const pool = present(pools.get(via), "the node runs");
    const answer = await pool.request({ method, path, headers, body: sent });
    let said = "";
    for await (const piece of answer.body) {
      said += String(piece);
      // The stream has no end, and on a worker it has no events of other nodes.
      if (path === "/v1/events" && (said.includes(LAST_EVENT) || via.startsWith("n3"))) break;
    }
    if (answer.statusCode >= 500) throw new Error(`${method} ${path}: ${said}`);
    return { status: answer.statusCode, said };
  };
  return vi
    .waitFor(attempt, { ...patient, timeout: 2 * patient.timeout })
    .catch((cause: unknown) => {
      throw new Error(`${method} ${path} at ${via} as ${token}`, { cause });
    });
}

async function asAdmin(method: string, path: string, body?: unknown) {
  const { status, said } = await send("n1 socket", null, path, method, body);
  if (status !== 200) throw new Error(`${path}: ${said}`);
  return JSON.parse(said);
}

/** Makes a token without the CLI, which would take a second for each. */
async function addToken(name: string, rights: object): Promise<void> {
  const secret = randomBytes(32);
  const digest = createHash("sha256").update(secret).digest("hex");
  const { fingerprint } = await asAdmin("PUT", `/v1/tokens/${name}`, { digest, ...rights });
  tokens.set(name, formatApiToken({ secret, fingerprint }));
  secrets.push(secret);
}

beforeAll(async () => {
  [cluster, receivers] = [await RealCluster.start({ nodes: 3 }), await Receivers.start()];
  for (const { name, api, socketPath } of cluster.nodes) {
    pools.set(name, new Pool(`http://${api}`));
    pools.set(`${name} socket`, new Pool("http://localhost", { connect: { socketPath } }));
  }
  await addToken("expired", { role: "admin", lifetimeMs: 1_000 });
  const demoted = await cluster.node(1).orch("node", "demote", "n3");
  if (demoted.code !== 0) throw new Error(demoted.stderr);
  for (const name of ["shop", "alien"])
    for (const release of [1, 2])
      await asAdmin("PUT", `/v1/jobs/${name}`, { compose: composeOf(name, release) });
  await asAdmin("POST", "/v1/jobs/alien/one-off", ONE_OFF);
  await asAdmin("PUT", "/v1/configs/shop", MARK);
  await asAdmin("PUT", "/v1/secrets/shop", MARK);
  await asAdmin("PUT", "/v1/receivers/r", { url: `${receivers.httpUrl}/${MARK}`, skipsTest: true });
  await addToken("view", { role: "view" });
  // The one-off command of the job alien has a name that fits the second pattern.
  await addToken("view-shop", { role: "view", jobs: ["shop", "alien-*"] });
  const grants = ["process", "domain=shop.test", "image=localhost/*"];
  await addToken("deploy", {
    role: "deploy",
    jobs: ["shop", "alien-*"],
    grants: [...grants, "snapshots", "site", "build"],
  });
  await addToken("admin", { role: "admin" });
  await addToken("revoked", { role: "admin" });
  await asAdmin("DELETE", "/v1/tokens/revoked");
  tokens.set("unknown", formatApiToken({ secret: randomBytes(32), fingerprint: "0".repeat(64) }));
  tokens.set("malformed", tokens.get("admin")?.slice(0, -1) ?? "");
  tokens.set("admin.token", readFileSync(join(cluster.node(2).dataDir, "admin.token"), "utf8"));
  await Promise.all([cluster.settled("shop", 1), cluster.settled("alien", 1)]);
  await asAdmin("POST", "/v1/nodes/n1/labels", { labels: { [LAST_EVENT]: "1" } });
  await vi.waitUntil(async () => (await send("n1", "expired", "/v1/jobs")).status === 401, patient);
}, 180_000);

afterAll(async () => {
  await Promise.all([...pools.values()].map((pool) => pool.destroy()));
  receivers.stop();
  await cluster.stop();
});

interface Sample {
  readonly path: string;
  readonly body?: unknown;
}

const HASH = `sha256:${"0".repeat(64)}`;

/** A request about a job. What could change a machine gets a parameter that no handler accepts. */
function sampleOf(route: Route, job: string): Sample {
  const path = route.path
    .replace(/(nodes|output|why-not)\/{\w+}/, ROUTE_RULES[route.id]?.worker ? "$1/n3" : "$1/n1")
    .replace("tasks/{id}", `tasks/${job}.web.1`)
    .replace("{upload}/{hash}", `${randomUUID()}/${HASH}?offset=0`)
    .replace("snapshots/{id}", "snapshots/1")
    .replace("{program}", "haproxy")
    .replace("networks/{name}", `networks/${job}_default`)
    .replaceAll(/{\w+}/g, job);
  if (isDisarmed(route)) return { path: `${path}?unknown=1` };
  const submission = { compose: composeOf(job, 2) };
  const special: Record<string, Partial<Sample>> = {
    listOutput: { path: `${path}?job=${job}` },
    searchOutput: { path: `${path}?job=${job}` },
    getUsageHistory: { path: `${path}?of=job&name=${job}` },
    getJobDiff: { path: `${path}?values=true` },
    removeJob: { path: `${path}?force=true` },
    endLogin: { body: { login: "a" } },
    changeVariables: { body: { values: {}, deploys: false } },
    putJob: { body: submission },
    planJob: { body: submission },
    adviseOnImages: { body: { job: submission, offers: [], pull: false } },
    planScaling: { body: { replicas: { web: 1 } } },
    scaleJob: { body: { replicas: { web: 1 } } },
    createOneOff: { body: ONE_OFF },
    triggerJob: { body: { service: "web" } },
    // Its own name is taken, so nothing is cloned.
    cloneJob: { body: { name: job } },
    renameJob: { body: { name: job } },
    allowClone: { body: { permissions: ["outbound"], isAllowed: false } },
    findArtifacts: { body: { keys: [], blobs: [] } },
  };
  return { path, ...special[route.id] };
}

function isDisarmed({ id, method, query }: Route): boolean {
  const isRisky = id === "checkMachines" || (method !== "GET" && ROUTE_RULES[id]?.role === "admin");
  if (isRisky && query.safeParse({ unknown: "1" }).success) throw new Error(`${id} would run`);
  return isRisky;
}

async function ask(via: string, token: string | null, route: Route, job = "shop") {
  const { path, body } = sampleOf(route, job);
  if (route.id !== "startOneOff") return send(via, token, path, route.method, body);
  // This route takes no slot.
  const { id } = await asAdmin("GET", `/v1/tasks/${job}.web.1`);
  return send(via, token, `/v1/tasks/${id}/start`, route.method);
}

const READS = ROUTES.filter(({ method }) => method === "GET");

test("view finds no marked value in any answer, although an admin does", async () => {
  const { token: joinToken } = await asAdmin("GET", "/v1/nodes/token");
  const marks = [MARK, Buffer.from(MARK).toString("base64url"), joinToken];
  const leaking = async (token: string): Promise<readonly string[]> => {
    const ids = [];
    for (const route of token === "admin" ? READS : ROUTES) {
      const { said } = await ask("n2", token, route);
      if (marks.some((mark) => said.includes(mark))) ids.push(route.id);
    }
    return ids;
  };
  expect(await leaking("admin")).toEqual(
    expect.arrayContaining(["getJoinToken", "listDomains", "listJobs", "getJobDiff", "getConfig"]),
  );
  expect([await leaking("view"), await leaking("view-shop")]).toEqual([[], []]);
});

/** The routes whose answers name the job alien. */
const naming = async (token: string): Promise<readonly string[]> => {
  const ids = [];
  for (const job of ["shop", "alien-"])
    for (const route of READS) {
      const { said } = await ask("n2", token, route, job);
      // A refusal repeats the name that was asked for, and the token's pattern.
      if (/alien(?!-[*".\\_])/.test(said)) ids.push(route.id);
    }
  return ids;
};

const output = async (token: string, query: string): Promise<string> =>
  (await send("n2", token, `/v1/output/n1?${query}`)).said;

test("a token for one job finds no name of another job, also in no suggestion", async () => {
  expect(await naming("admin")).toEqual(
    expect.arrayContaining(["listJobs", "listTasks", "listServices", "listDomains", "watchEvents"]),
  );
  expect([await naming("view-shop"), await naming("deploy")]).toEqual([[], []]);
  const { id } = await asAdmin("GET", "/v1/tasks/alien.web.1");
  await expect.poll(() => output("view", `task=${id}`), patient).toContain("output of alien");
  for (const query of [`task=${id}`, `job=shop&task=${id}`, "job=shop&slot=alien.web.1"])
    expect(await output("deploy", query)).not.toContain("output of alien");
});

type Verdict = "allowed" | "hidden" | "unauthorized" | "forbidden";

function verdictFor(role: "view" | "deploy", isLimited: boolean, { id }: Route): Verdict {
  const rule = ROUTE_RULES[id];
  const isHighEnough = rule?.role === "anyone" || rule?.role === "view" || rule?.role === role;
  // Only the token with the role deploy has the grant site.
  const isBeyond = rule?.reach === "all jobs" || (rule?.site !== undefined && role === "view");
  return isHighEnough && !(isLimited && isBeyond) ? "allowed" : "forbidden";
}

function verdictOf({ id }: Route, { status, said }: { status: number; said: string }): Verdict {
  if (status === 401 || status === 403) return status === 401 ? "unauthorized" : "forbidden";
  // The job has no data or repository and is no clone, so a caller who sees it finds none of them.
  if (
    status === 404 &&
    /has no (?:snapshot|data for a|record of a volume|build log)|have no volume|is no clone|follows no/.test(
      said,
    )
  )
    return "allowed";
  return status === 404 && ROUTE_RULES[id]?.reach === "own jobs" ? "hidden" : "allowed";
}

const stranger = ({ open }: Route): Verdict => (open ? "allowed" : "unauthorized");
const onWorker = ({ id }: Route): Verdict => (ROUTE_RULES[id]?.worker ? "allowed" : "forbidden");

const CALLERS: readonly [via: string, token: string | null, (route: Route) => Verdict][] = [
  ["n2", null, stranger],
  ["n2", "malformed", stranger],
  ["n2", "unknown", stranger],
  ["n2", "expired", stranger],
  ["n2 socket", "revoked", stranger],
  ["n2 socket", "view", (route) => verdictFor("view", false, route)],
  ["n2", "view-shop", (route) => verdictFor("view", true, route)],
  ["n2", "deploy", (route) => verdictFor("deploy", true, route)],
  ["n2", "admin", () => "allowed"],
  ["n2", "admin.token", () => "allowed"],
  ["n2 socket", "an-old-admin-token", () => "allowed"],
  ["n3 socket", null, onWorker],
  ["n3", "admin", (route) => (onWorker(route) === "allowed" ? stranger(route) : "forbidden")],
];

/** The reads come first, and the job is removed last. */
const IN_ORDER = [...READS, ...ROUTES.filter((route) => !READS.includes(route))].toSorted(
  (a, b) => Number(a.id === "removeJob") - Number(b.id === "removeJob"),
);

test("every route treats every caller as the table says", async () => {
  const counts = [];
  for (const [via, token, expected] of CALLERS) {
    const found: Record<string, unknown> = {};
    for (const route of IN_ORDER) found[route.id] = verdictOf(route, await ask(via, token, route));
    if (found["removeJob"] === "allowed") await runShopAgain();
    const table = Object.fromEntries(ROUTES.map((route) => [route.id, expected(route)]));
    expect({ via, token, found }).toEqual({ via, token, found: table });
    const allowed = Object.values(found).filter((each) => each === "allowed").length;
    counts.push(
      `${token ?? "no token"} at ${via}: ${allowed} allowed, ${ROUTES.length - allowed} refused`,
    );
  }
  process.stdout.write(`${ROUTES.length} routes\n${counts.join("\n")}\n`);
}, 240_000);

async function runShopAgain(): Promise<void> {
  for (const release of [1, 2])
    await vi.waitFor(
      () => asAdmin("PUT", "/v1/jobs/shop", { compose: composeOf("shop", release) }),
      patient,
    );
  await cluster.settled("shop", 1);
}

test("deploy is refused at every route about a foreign job, which stays as it is", async () => {
  const before = await asAdmin("GET", "/v1/tasks?job=alien&all=true");
  const aimed = ROUTES.filter((route) => sampleOf(route, "alien").path.includes("alien"));
  const served = [];
  for (const route of aimed) {
    const { status } = await ask("n2", "deploy", route, "alien");
    if (status !== 403 && status !== 404) served.push([route.id, status]);
  }
  expect(served).toEqual([]);
  expect(await asAdmin("GET", "/v1/tasks?job=alien&all=true")).toEqual(before);
  process.stdout.write(`deploy, about a foreign job: ${aimed.length} refused\n`);
});

test("each kind of bad token gets its own refusal", async () => {
  const refusals = ["malformed", "unknown", "expired", "revoked"].map(
    async (token) => JSON.parse((await send("n2", token, "/v1/jobs")).said).message,
  );
  expect(await Promise.all(refusals)).toEqual([
    "The token is cut off or mistyped",
    "This cluster does not know the token",
    expect.stringMatching(/^The token "expired" expired at 20/),
    'The token "revoked" was revoked',
  ]);
});

function environmentOf(token: string): Readonly<Record<string, string>> {
  return { ORCH_HOST: `http://${cluster.node(2).api}`, ORCH_TOKEN: tokens.get(token) ?? "" };
}

test("a pipeline's commands work with a deploy token, and the history names it", async () => {
  const flags = "--role deploy --job app --allow process --expires 30d -q".split(" ");
  const created = await cluster.node(1).orch("token", "create", "ci", ...flags);
  expect(created).toEqual({ code: 0, stdout: expect.stringMatching(/^\S+\n$/), stderr: "" });
  tokens.set("ci", created.stdout.trim());
  const file = join(cluster.folder, "compose.yaml");
  writeFileSync(file, `name: app\n${sleepers(1)}`);
  const run = async (line: string): Promise<string> => {
    const done = await orch(line.split(" "), environmentOf("ci"));
    expect({ line, ...done }).toMatchObject({ code: 0 });
    expect(done.stderr).not.toContain("token");
    return done.stdout;
  };
  for (const line of [`run -f ${file}`, "scale app.web=2", "restart app", "rollback app"])
    await run(line);
  const reads = ["job history app", "events", "ps", "logs app", "exec app.web.1 echo inside"];
  const others = ["task run app.web echo once", `plan -f ${file}`, "job diff app", "node ls"];
  expect(await Promise.all([...reads, ...others].map(run))).toEqual(
    [
      "token ci",
      "by token ci",
      "app.web.1",
      "up app.web.1",
      "inside",
      "once",
      "app",
      "app",
      "n3",
    ].map((said) => expect.stringContaining(said)),
  );
  // `orch down` succeeds for a project without a job, but must not for a job that is only hidden.
  const project = { COMPOSE_FILE: file, COMPOSE_PROJECT_NAME: "alien" };
  expect(await orch(["down"], { ...environmentOf("ci"), ...project })).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('is not for the job "alien"'),
  });
  for (const line of ["stop app", "down app"]) await run(line);
  expect((await cluster.node(1).orch("job", "history", "alien")).stdout).toContain("admin on n1");
}, 240_000);

test("`orch status` shows a token for one job the nodes, and no problem of another job", async () => {
  const compose = JSON.stringify({ services: { web: { command: ["false"], restart: "no" } } });
  await asAdmin("PUT", "/v1/jobs/aliens", { compose });
  await expect
    .poll(() => send("n2", "view", "/v1/conditions"), patient)
    .toMatchObject({ said: expect.stringContaining('"task-failed"') });
  const { stdout } = await orch(["status", "--json"], environmentOf("view-shop"));
  expect(JSON.parse(stdout)).toMatchObject({ nodes: { all: 3 }, conditions: expect.any(Array) });
  expect(stdout).not.toContain("alien");
});

test("revoking ends the streams and commands of a token on another node", async () => {
  const words = [
    ["events", "--follow"],
    ["logs", "-f", "shop.web.1"],
    ["exec", "shop.web.1", "sh", "-c", "echo shop; exec cat"],
  ];
  const ends = [];
  for (const each of words) {
    const child = spawnOrch(each, environmentOf("deploy"), "pipe");
    let said = "";
    child.stdout?.on("data", (piece) => (said += String(piece)));
    ends.push(text(present(child.stderr, "it is piped")));
    await expect.poll(() => said, patient).toContain("shop");
  }
  expect(await cluster.node(1).orch("token", "revoke", "deploy")).toMatchObject({ code: 0 });
  expect(await Promise.all(ends)).toEqual(
    words.map(() => expect.stringContaining('The token "deploy" was revoked')),
  );
  expect((await cluster.node(1).orch("token", "ls")).stdout).toMatch(/^deploy .* revoked /m);
}, 120_000);

test("no file of a node has the secret of a token", () => {
  const stored = Buffer.concat(filesUnder(cluster.folder).map(openedFile));
  const forms = secrets.flatMap((secret) => [
    secret,
    ...(["hex", "base64", "base64url"] as const).map((form) => secret.toString(form)),
  ]);
  expect([...forms, "orchapi1-"].filter((form) => stored.includes(form))).toEqual([]);
  expect(
    stored.includes(
      createHash("sha256")
        .update(secrets[0] ?? "")
        .digest("hex"),
    ),
  ).toBe(true);
});
