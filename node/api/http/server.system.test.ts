import { createHash, randomUUID } from "node:crypto";
import { stat } from "node:fs/promises";
import { connect } from "node:net";
import { join } from "node:path";
import * as fc from "fast-check";
import { Client, Pool } from "undici";
import { z } from "zod";
import { afterEach, beforeEach, expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { canaried } from "../../../test/fixtures/canary-cluster.ts";
import { snapshotsOf } from "../../../state/job-snapshots/snapshots.ts";
import { database, DataScene } from "../../../test/fixtures/data-scenes.ts";
import { type ErrorCode, ERRORS, type Fault, OrchError } from "../../../lib/errors.ts";
import type { Answer } from "../../../contract/route.ts";
import { idOf, jobPut, jobSpec, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { ADMIN_TOKEN, ApiServer } from "../../../test/fixtures/api-server.ts";
import { ingressView } from "../../../test/fixtures/views.ts";
import { newLeaf, newRoot } from "../../features/ingress/certificates/signing.ts";
import { ROUTES } from "../routes/all.ts";
import { faultSchema } from "../../../contract/common.ts";
import { jobPutSchema } from "../../../contract/jobs/jobs.ts";
import { localSchema } from "../../../contract/local.ts";
import { oneOffSchema } from "../../../contract/jobs/one-off.ts";
import { taskSchema } from "../../../contract/tasks.ts";
import { type Api, startApi } from "./server.ts";
import { SEALED } from "../../../test/fixtures/secrets.ts";
import { CloneScene } from "../../../test/fixtures/clone-scenes.ts";

const CODES: readonly ErrorCode[] = [
  "invalid",
  "not-found",
  "conflict",
  "version-mismatch",
  "cannot-place",
  "forbidden",
  "no-manager",
  "unknown",
  "overloaded",
  "unreachable",
  "bug",
];
const OCTETS = { "content-type": "application/octet-stream" };
const COMPOSE = `name: shop
services: { web: { image: nginx, deploy: { replicas: 2 } } }
`;

const WITH_DATA = `volumes: { files: }
services:
  db:
    { image: nginx, volumes: ["files:/data"], deploy: { placement: { constraints: [node.name == d] } } }
`;

let server: ApiServer;
let remote: Pool;

beforeEach(async () => {
  server = await ApiServer.start({ host: "127.0.0.1", port: 0 });
  remote = new Pool(server.api.addresses.url ?? "");
});

afterEach(async () => {
  await remote.destroy();
  await server.stop();
});

interface Reply {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly text: string;
  readonly body: unknown;
}

async function call(
  method: "GET" | "PUT" | "POST" | "DELETE" | "HEAD",
  path: string,
  body?: unknown,
  headers: Readonly<Record<string, string>> = {},
  pool: Pool = server.pool,
): Promise<Reply> {
  const type = body === undefined ? {} : { "content-type": "application/json" };
  const response = await pool.request({
    method,
    path,
    headers: { ...type, ...headers },
    body: body === undefined ? null : typeof body === "string" ? body : JSON.stringify(body),
  });
  const text = await response.body.text();
  return { status: response.statusCode, headers: response.headers, text, body: jsonOf(text) };
}

function jsonOf(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function expectFault(reply: Reply, code: ErrorCode): Fault {
  const parsed = faultSchema.parse(reply.body);
  expect([parsed.code, reply.status]).toEqual([code, ERRORS[code].status]);
  expect(reply.headers["content-type"]).toBe("application/json; charset=utf-8");
  return parsed;
}

async function submit(): Promise<string> {
  expect((await call("PUT", "/v1/jobs/-", { compose: COMPOSE })).status).toBe(200);
  return taskSchema.parse((await call("GET", "/v1/tasks/shop.web.1")).body).id;
}

type Example = Readonly<{ path: string; body?: unknown; headers?: Record<string, string> }>;

/** A node in memory has no installation, so only a drill sees this route succeed. */
const NEED_A_MACHINE: Record<string, ErrorCode> = {
  upgradeNode: "conflict",
  getComposeFiles: "conflict",
};

const HASH = `sha256:${createHash("sha256").update("blob").digest("hex")}`;
const REPOSITORY = { url: "http://127.0.0.1:9/r.git" };
const UPLOAD = randomUUID();
const ABOUT = { kind: "image", name: "app", key: HASH, architecture: "x64", createdMs: null };
const ARTIFACT_EXAMPLES: Record<string, Example> = {
  adviseOnImages: {
    path: "/v1/jobs/shop/images",
    body: { job: { compose: COMPOSE }, offers: [], pull: false },
  },
  findArtifacts: { path: "/v1/artifacts/find", body: { keys: [HASH], blobs: [HASH] } },
  uploadBlob: { path: `/v1/uploads/${UPLOAD}/${HASH}?offset=0`, body: "blob", headers: OCTETS },
  putArtifact: {
    path: "/v1/artifacts",
    body: { ...ABOUT, origin: "push", blobs: [HASH], upload: UPLOAD },
  },
  deleteImage: { path: "/v1/images?name=app" },
  upgradeNode: {
    path: "/v1/nodes/a/upgrade",
    body: { step: "install", artifact: HASH, version: "1+a", startMs: 1 },
  },
};

async function commandExamples(): Promise<Record<string, Example>> {
  const services = {
    s: { image: "nginx", "x-orch": { schedule: "0 0 1 1 *" } },
    web: { image: "nginx", deploy: { placement: { constraints: ["node.name == a"] } } },
  };
  await call("PUT", "/v1/jobs/yearly", { compose: JSON.stringify({ services }) });
  const wish = { entrypoint: null, command: null, environment: {}, workingDir: null, user: null };
  const createOneOff = {
    path: "/v1/jobs/yearly/one-off",
    body: { service: "web", ...wish, hasTerminal: false },
  };
  const { name } = oneOffSchema.parse(
    (await call("POST", createOneOff.path, createOneOff.body)).body,
  );
  const { id } = taskSchema.parse((await call("GET", `/v1/tasks/${name}.one-off.1`)).body);
  return {
    createOneOff,
    startOneOff: { path: `/v1/tasks/${id}/start` },
    triggerJob: { path: "/v1/jobs/yearly/trigger", body: { service: "s" } },
    removeVolume: { path: "/v1/nodes/a/volumes/old" },
  };
}

/** The authority is the internal one, so nothing leaves the machine. */
async function ingressExamples(): Promise<Record<string, Example>> {
  // No node meets this. Otherwise a real HAProxy would take ports 80 and 443, and outlive the test.
  const constraints = [{ attribute: "node.name", operator: "==", value: "nobody" }];
  const web = {
    image: "shop",
    expose: [80],
    deploy: { replicas: 0 },
    "x-orch": { domain: "a.test" },
  };
  await call("PUT", "/v1/jobs/site", { compose: JSON.stringify({ services: { web } }) });
  const own = await newLeaf(await newRoot(Date.now()), "own.test", Date.now());
  return {
    putIngress: { path: "/v1/ingress", body: { ...ingressView().settings, constraints } },
    addCertificate: { path: "/v1/certificates", body: own },
    deleteCertificate: { path: "/v1/certificates/own.test" },
    renewCertificate: { path: "/v1/certificates/a.test/renew" },
  };
}

test("every answer matches its schema in the document", async () => {
  for (const name of ["b", "c", "d"]) server.world.join(name, server.machine);
  const id = await submit();
  const paths: Record<string, Example> = {
    ...ARTIFACT_EXAMPLES,
    ...(await commandExamples()),
    ...(await ingressExamples()),
    getNetwork: { path: "/v1/networks/shop_default" },
    labelNode: { path: "/v1/nodes/a/labels", body: { labels: { disk: "ssd", old: null } } },
    getNodeProgram: { path: "/v1/nodes/a/programs/haproxy" },
    installNodeProgram: { path: "/v1/nodes/a/programs/haproxy" },
    renameNode: { path: "/v1/nodes/a/rename", body: { name: "a" } },
    adoptVolume: { path: "/v1/nodes/a/volumes", body: { volume: "old", slot: 1, job: "shop" } },
    rebalance: { path: "/v1/rebalance", body: { tasks: [id] } },
    putJoinToken: { path: "/v1/nodes/token", body: { secret: "A".repeat(43) } },
    changeVariables: { path: "/v1/jobs/later/variables", body: { values: { A: "1" } } },
    putRepository: { path: "/v1/jobs/later/git", body: REPOSITORY },
    deleteRepository: { path: "/v1/jobs/later/git" },
    deployBranch: { path: "/v1/jobs/followed/git/deploy" },
    putJob: { path: "/v1/jobs/again", body: { compose: COMPOSE } },
    planJob: { path: "/v1/jobs/planned/plan", body: { compose: COMPOSE } },
    planScaling: { path: "/v1/jobs/shop/scale/plan", body: { replicas: { web: 3 } } },
    planRollback: { path: "/v1/jobs/shop/rollback/plan?to=1" },
    scaleJob: { path: "/v1/jobs/shop/scale", body: { replicas: { web: 3 } } },
    restartTask: { path: "/v1/tasks/shop.web.2/restart" },
    stopJob: { path: "/v1/jobs/shop/stop", body: { service: "web" } },
    removeJob: { path: "/v1/jobs/again?force=true" },
    getSecret: { path: "/v1/secrets/db" },
    putSecret: { path: "/v1/secrets/db", body: "x", headers: OCTETS },
    deleteSecret: { path: "/v1/secrets/db" },
    restoreSecret: { path: "/v1/secrets/back/restore", body: SEALED },
    putRegistry: { path: "/v1/registries/r.io", body: { kind: "helper", helper: "pass" } },
    deleteRegistry: { path: "/v1/registries/r.io" },
    getConfig: { path: "/v1/configs/app" },
    getVolume: { path: "/v1/volumes/data_files" },
    planForget: { path: "/v1/volumes/data_files/forget" },
    forgetVolume: { path: "/v1/volumes/data_files/forget" },
    putConfig: { path: "/v1/configs/app", body: "x", headers: OCTETS },
    deleteConfig: { path: "/v1/configs/app" },
    restoreJob: {
      path: "/v1/jobs/back/restore",
      body: { spec: jobSpec("back", serviceSpec("web")), stopped: [], version: 3 },
    },
    restoreNetwork: { path: "/v1/networks/back/restore", body: { isInternal: true } },
    restoreConfig: { path: "/v1/configs/back/restore", body: { data: "YQ", version: 3 } },
    transferManager: { path: "/v1/cluster/transfer", body: { node: "a" } },
    leaveCluster: { path: "/v1/nodes/b/leave" },
    removeNode: { path: "/v1/nodes/c?force=true" },
  };
  for (const path of ["/v1/configs/app", "/v1/secrets/db"]) await call("PUT", path, "a", OCTETS);
  await call("PUT", "/v1/jobs/followed/git", REPOSITORY);
  await call("PUT", "/v1/jobs/data", { compose: WITH_DATA });
  // A volume can be forgotten only if no task uses it.
  await call("DELETE", "/v1/nodes/d?force=true");
  const rest = ROUTES.filter(
    (route) =>
      !(route.id in { ...DATA_EXAMPLES, ...CLONE_EXAMPLES }) && !NEED_A_REPOSITORY.has(route.id),
  );
  for (const route of rest.filter(({ answer }) => !/events|channel/u.test(answer.kind))) {
    const named = route.path.replace(/(nodes|why-not).{\w+}/, "$1/a").replace("{name}", "shop");
    await expectDeclared(route, paths[route.id] ?? { path: named.replace("{id}", id) });
  }
  expect(rest.map((route) => route.id)).toEqual(expect.arrayContaining(Object.keys(paths)));
});

/** The bodies, in an order in which the requests succeed. */
const DATA_EXAMPLES: Record<string, unknown> = {
  promoteJob: {},
  setNodeRole: { role: "member" },
  getWorkerToken: undefined,
  rotateConnectionKey: {},
  getConnectionKey: undefined,
  copyVolume: {},
  moveVolume: { node: "c" },
  planRecovery: undefined,
  recoverVolume: { node: "b", generation: "in-place", despiteOwner: true },
  runBackup: {},
  restoreVolume: {
    slot: 1,
    target: "t",
    snapshot: "0".repeat(64),
    at: "2020-01-01T00:00:00Z",
    others: [],
  },
  getVolumeData: undefined,
  listVolumeOperations: undefined,
  cancelVolumeOperation: undefined,
  pruneVolumeData: { kept: [] },
  listBackupTargets: undefined,
  listRequests: undefined,
  removeBackupTarget: undefined,
  putFailover: { address: null, hook: null },
  planReboots: undefined,
  rebootNodes: { nodes: ["c"], force: true, limitMs: 600_000 },
  listReboots: undefined,
  cancelReboots: {},
  getWhatIf: undefined,
  rotateSealingKey: {},
  rotateAdminTokens: {},
  getApiCa: undefined,
  createToken: { digest: "0".repeat(64), role: "view" },
  listTokens: undefined,
  revokeToken: undefined,
  endLogin: { login: "a" },
  rotateApiCa: {},
  putReceiver: { url: "http://127.0.0.1:9/", skipsTest: true },
  listReceivers: undefined,
  muteReceivers: { forMs: 1_000 },
  testReceiver: {},
  deleteReceiver: undefined,
  listOutput: undefined,
  searchOutput: undefined,
};
const CLONE_EXAMPLES: Record<string, unknown> = {
  setDegradedPolicy: { policy: "report" },
  putPage: { domain: null },
  backUpJob: {},
  acceptBackups: undefined,
  acceptVolume: {},
  getTakeOver: undefined,
  createJobSnapshot: undefined,
  listJobSnapshots: undefined,
  planSnapshotRestore: undefined,
  restoreJobSnapshot: {},
  removeJobSnapshot: undefined,
  getClone: undefined,
  allowClone: { permissions: ["schedules"], isAllowed: true },
  removeClone: undefined,
};
/** test/system/backups.test.ts and drills call these, with a real repository or registry. */
const NEED_A_REPOSITORY = new Set([
  "getRunLog",
  "listOutdatedImages",
  "addBackupTarget",
  "cloneJob",
  "renameJob",
  "verifyBackup",
  "listSnapshots",
  "planVolumeRestore",
  "restoreCluster",
]);

test("every answer in a cluster with data matches its schema in the document", async () => {
  const scene = new DataScene().startOnB(database({ copies: 1 }));
  scene.world.machines.get(idOf("c"))?.deliver({ kind: "new-facts", facts: { bootId: "first" } });
  const keep = { last: 1, daily: 0, weekly: 0, monthly: 0 };
  scene.write({
    kind: "backup-target-put",
    target: { name: "t", repository: "/t", everyMs: null, keep },
  });
  await server.stop();
  server = await ApiServer.of(scene.world, scene.a);
  for (const image of ["v1", "v2"]) {
    scene.write(jobPut("t", canaried(image)));
    scene.world.pass(8_000);
  }
  for (const [id, body] of Object.entries(DATA_EXAMPLES)) {
    const route = present(
      ROUTES.find((each) => each.id === id),
      "it is a route",
    );
    const path = route.path
      .replace("volumes/{name}", "volumes/j_files")
      .replace("{id}/role", "a/role")
      .replace(/^.v1.output.*/, (whole) => `${whole.replace("{id}", "a")}?job=j`)
      .replace(/{\w+}/, "t");
    await expectDeclared(route, {
      path: id === "planRecovery" ? `${path}?from=b&generation=in-place` : path,
      body,
    });
    server.pass(10_000);
  }
  expect(scene.places).toBe("b");
});

test("every answer in a cluster with a clone matches its schema in the document", async () => {
  const scene = new CloneScene().startOnB(database());
  scene.begin().reach();
  const keep = { last: 1, daily: 0, weekly: 0, monthly: 0 };
  scene.write({
    kind: "backup-target-put",
    target: { name: "j", repository: "/j", everyMs: null, keep },
  });
  await server.stop();
  server = await ApiServer.of(scene.world, scene.a);
  const snapshots = () => snapshotsOf(scene.a.node.replica.state, "j");
  for (const [id, body] of Object.entries(CLONE_EXAMPLES)) {
    const route = present(
      ROUTES.find((each) => each.id === id),
      "it is a route",
    );
    const snapshot = String(snapshots()[0]?.id);
    const path = route.path
      .replace("volumes/{name}", "volumes/j_files")
      .replace("{name}/clone", "k/clone")
      .replace("{id}", snapshot)
      .replace("restore-plan", `restore-plan?snapshot=${snapshot}`)
      .replace(/{\w+}/, "j");
    await expectDeclared(route, { path, body });
    server.pass(10_000);
  }
  expect([scene.places, snapshots()]).toEqual(["b", []]);
});

async function expectDeclared(
  route: (typeof ROUTES)[number],
  { path, body, headers }: Example,
): Promise<void> {
  const reply = await call(route.method, path, body, headers);
  const { code } = reply.status === 200 ? {} : faultSchema.parse(reply.body);
  expect([route.id, code]).toEqual([route.id, NEED_A_MACHINE[route.id]]);
  expect(reply.headers["cache-control"]).toBe("no-store");
  const answer = code === undefined ? route.answer : { kind: "text" as const };
  expect(declared(answer, reply)).toEqual(said(answer, reply));
}

/** Returns the answer without the fields that its schema does not declare. */
function declared(answer: Answer, reply: Reply): unknown {
  if (answer.kind !== "one" && answer.kind !== "list" && answer.kind !== "lines")
    return said(answer, reply);
  const schema = answer.kind === "one" ? answer.schema : z.array(answer.schema);
  return schema.parse(said(answer, reply));
}

function said(answer: Answer, reply: Reply): unknown {
  return answer.kind === "lines" ? reply.text.split("\n").slice(0, -1).map(jsonOf) : reply.body;
}

test("an answer names its log index and the manager", async () => {
  const reply = await call("GET", "/v1/jobs");
  const { id, appliedIndex } = server.backend.local();
  expect(reply.headers["orch-index"]).toBe(String(appliedIndex));
  expect(reply.headers["orch-manager"]).toBe(id);
});

test("the job's name comes from the URL, the file or the default, and a repetition changes nothing", async () => {
  const own = await call("PUT", "/v1/jobs/-", { compose: COMPOSE });
  expect(own.body).toEqual({ version: 1, changed: true, name: "shop", warnings: [] });
  const again = await call("PUT", "/v1/jobs/-", { compose: COMPOSE });
  expect(again.body).toEqual({ version: 1, changed: false, name: "shop", warnings: [] });
  const other = await call("PUT", "/v1/jobs/other", { compose: COMPOSE.replace("2", "0") });
  expect(other.body).toMatchObject({ name: "other", warnings: [{ line: 2 }] });
  const nameless = { compose: "services: { a: { image: b } }", defaultName: "my folder" };
  expect((await call("PUT", "/v1/jobs/-", nameless)).body).toMatchObject({ name: "myfolder" });
});

test("the refusal of a wrong file lists the position of every problem", async () => {
  const compose = "services:\n  web:\n    image: a\n    buld: .\n    replica: 2\n";
  const reply = await call("PUT", "/v1/jobs/shop", { compose, file: "my.yaml" });
  const { message, details } = expectFault(reply, "invalid");
  expect(message).toContain("my.yaml:4:5");
  expect(details["problems"]).toMatchObject([
    { line: 4, column: 5 },
    { line: 5, column: 5 },
  ]);
});

test("If-Match makes the submission of a job conditional", async () => {
  const body = { compose: COMPOSE };
  const created = await call("PUT", "/v1/jobs/shop", body, { "if-match": "0" });
  expect(created.status).toBe(200);
  expectFault(await call("PUT", "/v1/jobs/shop", body, { "if-match": "0" }), "version-mismatch");
  const changed = { compose: COMPOSE.replace("2", "3") };
  const replaced = await call("PUT", "/v1/jobs/shop", changed, { "if-match": '"1"' });
  expect(replaced.body).toMatchObject({ version: 2, changed: true });
  expectFault(await call("PUT", "/v1/jobs/shop", body, { "if-match": "any" }), "invalid");
});

test("a write is done once per idempotency key; without a key each request gets its own", async () => {
  const key = { "idempotency-key": "k 1" };
  const first = await call("PUT", "/v1/jobs/-", { compose: COMPOSE }, key);
  const second = await call("PUT", "/v1/jobs/-", { compose: COMPOSE }, key);
  expect(second.body).toEqual(first.body);
  expect(first.body).toMatchObject({ version: 1, changed: true });
  const other = await call("PUT", "/v1/jobs/-", { compose: COMPOSE.replace("2", "3") }, key);
  expectFault(other, "conflict");
  expect(first.headers["idempotency-key"]).toBe("k 1");
  await call("POST", "/v1/jobs/shop/stop");
  await call("POST", "/v1/jobs/shop/stop");
  const keys = server.backend.asked.flatMap((request) =>
    request.kind === "write" ? [request.key] : [],
  );
  expect(new Set(keys).size).toBe(3);
  for (const bad of ["", "x".repeat(129), "k\u00e9"]) {
    const reply = await call("POST", "/v1/jobs/shop/stop", undefined, { "idempotency-key": bad });
    expectFault(reply, "invalid");
  }
});

test("query parameters reach the backend", async () => {
  await call("GET", "/v1/tasks?job=a&service=b&node=c&all=true&consistency=stale");
  expect(server.backend.asked.at(-1)).toEqual({
    kind: "read",
    stale: true,
    query: { kind: "tasks", job: "a", service: "b", node: "c", all: true },
  });
  await call("GET", "/v1/jobs/a%2Fb");
  expect(server.backend.asked.at(-1)).toMatchObject({
    stale: false,
    query: { kind: "job", job: "a/b" },
  });
});

test.each([
  "/v1/tasks?jbo=shop",
  "/v1/tasks?job=",
  "/v1/tasks?job=a&job=b",
  "/v1/tasks?all=maybe",
  "/v1/jobs?consistency=weak",
  "/v1/jobs?timeout=11m",
  "/v1/jobs?timeout=x",
  "/v1/events?since=soon",
  "/v1/tasks/1-0/logs?tail=-1",
  "/v1/tasks/1-0/logs?since=soon",
  "/v1/jobs/%zz",
  `/v1/jobs/${"x".repeat(600)}`,
  "/v1/nodes/%",
])("GET %s is refused as invalid", async (path) => {
  expect(expectFault(await call("GET", path), "invalid").message).not.toBe("");
});

test.each([
  ["PUT", "/v1/jobs/-", "{", {}],
  ["PUT", "/v1/jobs/-", "", {}],
  ["PUT", "/v1/jobs/-", undefined, {}],
  ["PUT", "/v1/jobs/-", "null", {}],
  ["PUT", "/v1/jobs/-", '{"compose":"a: b","__proto__":{"x":1}}', {}],
  ["PUT", "/v1/jobs/Shop", { compose: COMPOSE }, {}],
  ["PUT", "/v1/jobs/-", "compose=x", { "content-type": "application/x-www-form-urlencoded" }],
  ["PUT", "/v1/jobs/-", COMPOSE, { "content-type": "text/plain" }],
  ["POST", "/v1/jobs/a/stop", { servce: "b" }, {}],
  ["POST", "/v1/tasks/a/stop", { now: true }, {}],
] as const)("%s %s with %j is refused as invalid", async (method, path, body, headers) => {
  expect(expectFault(await call(method, path, body, headers), "invalid").message).not.toBe("");
});

test.each([
  ["GET", "/", ""],
  ["GET", "/v2/jobs", ""],
  ["POST", "/v1/jobs/shop", "GET, PUT and DELETE"],
  ["POST", "/v1/nodes", "GET"],
  ["HEAD", "/v1/events", ""],
] as const)("%s %s is not there", async (method, path, known) => {
  const reply = await call(method, path);
  expect(reply.status).toBe(404);
  if (method === "HEAD") return;
  expectFault(reply, "not-found");
  expect(reply.text).toContain(known);
});

test("a body above the limit is refused and counted", async () => {
  const reply = await call("PUT", "/v1/jobs/-", { compose: "x".repeat(4 * 1024 * 1024) });
  expectFault(reply, "too-large");
  expect(server.api.counters).toMatchObject({
    requests: 1,
    refused: 1,
    tooLarge: 1,
    unauthorized: 0,
  });
  expect((await call("GET", "/healthz")).status).toBe(200);
});

test("every refusal has its status, and a temporary one has Retry-After", async () => {
  for (const code of CODES) {
    server.backend.failWith = code;
    const reply = await call("GET", "/v1/jobs");
    expectFault(reply, code);
    const wait = ["no-manager", "overloaded", "unreachable"].includes(code) ? "1" : undefined;
    expect(reply.headers["retry-after"]).toBe(wait);
  }
});

test("if the backend does not answer, a read fails with no-manager and a write with unknown", async () => {
  server.backend.failWith = "silence";
  const read = call("GET", "/v1/jobs?timeout=50ms");
  const write = call("POST", "/v1/jobs/a/stop", undefined, { "orch-timeout": "50" });
  expect(expectFault(await read, "no-manager").message).toContain("50 ms");
  expect(expectFault(await write, "unknown").hint).toContain("Idempotency-Key");
});

test("the fault for a bug has no stack trace", async () => {
  server.backend.failWith = "throw";
  const { details } = expectFault(await call("GET", "/v1/jobs"), "bug");
  expect(details).toEqual({});
});

test("TCP needs the token, and the socket does not", async () => {
  const { url } = server.api.addresses;
  expect(url).toMatch(/^http:\/\/127\.0\.0\.1:\d+$/);
  for (const headers of [{}, { authorization: "Bearer wrong" }]) {
    for (const path of [
      "/v1/jobs",
      "/readyz",
      "/metrics",
      "/debug/raft",
      "/v1/openapi.json",
      "/x",
    ]) {
      const reply = await call("GET", path, undefined, headers, remote);
      expect(expectFault(reply, "unauthorized").hint).toContain(join(server.folder, "admin.token"));
      expect(reply.headers["www-authenticate"]).toBe("Bearer");
    }
  }
  expect(server.api.counters).toMatchObject({ unauthorized: 12, refused: 12 });
  expect(server.backend.asked).toEqual([]);
  const authorization = `Bearer ${ADMIN_TOKEN}`;
  expect((await call("GET", "/v1/jobs", undefined, { authorization }, remote)).status).toBe(200);
  expect((await call("GET", "/v1/jobs")).status).toBe(200);
});

test("/healthz needs no token, and shows only the node's identity", async () => {
  const reply = await call("GET", "/healthz", undefined, {}, remote);
  const { id, clusterId: cluster, addresses } = server.backend.local();
  expect(reply.body).toEqual({ status: "ok", id, cluster, addresses });
});

test("a web page of another site is refused even with the token", async () => {
  const authorization = `Bearer ${ADMIN_TOKEN}`;
  for (const foreign of [
    { host: "evil.example:7401" },
    { origin: "http://evil.example" },
    { origin: "null" },
  ]) {
    for (const path of ["/v1/jobs", "/healthz"]) {
      const headers = { authorization, ...foreign };
      expectFault(await call("GET", path, undefined, headers, remote), "forbidden");
    }
  }
  expect(server.backend.asked).toEqual([]);
  const own = { authorization, origin: "http://localhost:3000", host: "localhost:7401" };
  expect((await call("GET", "/v1/jobs", undefined, own, remote)).status).toBe(200);
});

test("/readyz shows whether the node is ready", async () => {
  expect((await call("GET", "/readyz")).status).toBe(200);
  server.backend.isReady = false;
  const reply = await call("GET", "/readyz");
  expect(reply.status).toBe(503);
  expect(localSchema.parse(reply.body)).toMatchObject({ ready: false });
});

test("the metrics include the counters of the API", async () => {
  await call("GET", "/nowhere");
  const { text, headers } = await call("GET", "/metrics");
  expect(headers["content-type"]).toContain("text/plain; version=0.0.4");
  expect(text).toContain("\norch_api_requests_total 2\n");
  expect(text).toContain("\norch_api_refused_total 1\n");
});

test("data that is not HTTP gets an error and is counted", async () => {
  const text = await rawExchange("hello\r\n\r\n");
  expect(text).toMatch(/^HTTP\/1\.1 400 /);
  expect(faultSchema.parse(jsonOf(text.split("\r\n\r\n")[1] ?? "")).code).toBe("invalid");
  const large = await rawExchange(`GET / HTTP/1.1\r\nHost: a\r\nx: ${"y".repeat(40_000)}\r\n\r\n`);
  expect(large).toMatch(/^HTTP\/1\.1 413 /);
  expect(server.api.counters).toMatchObject({ requests: 2, refused: 2, tooLarge: 1 });
});

test("a client that does not complete its headers is disconnected", async () => {
  const text = await rawExchange("GET /healthz HTTP/1.1\r\nHost: a\r\n");
  expect(text).toMatch(/^HTTP\/1\.1 400 /);
});

/** Sends bytes over the socket, and returns what the node sends until it closes the connection. */
async function rawExchange(bytes: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect(server.api.addresses.socketPath);
    let text = "";
    socket.setEncoding("utf8");
    socket.on("data", (part: string) => {
      text += part;
    });
    socket.on("error", reject);
    socket.on("close", () => resolve(text));
    socket.write(bytes);
  });
}

test("every body is answered with 200 or a fault", async () => {
  const paths = ["/v1/jobs/-", "/v1/jobs/shop"];
  const body = fc.oneof(
    fc.string(),
    fc.json(),
    fc.record({ compose: fc.string() }).map((value) => JSON.stringify(value)),
    fc
      .tuple(fc.nat(COMPOSE.length), fc.string(), fc.nat(9))
      .map(([at, text, cut]) => COMPOSE.slice(0, at) + text + COMPOSE.slice(at + cut))
      .map((compose) => JSON.stringify({ compose, defaultName: "a" })),
  );
  await fc.assert(
    fc.property(body, fc.constantFrom(...paths), async (text, path) => {
      const reply = await call("PUT", path, text);
      const shape = reply.status === 200 ? jobPutSchema : faultSchema;
      expect(shape.safeParse(reply.body).success).toBe(true);
      expect([200, 400, 413]).toContain(reply.status);
    }),
    { numRuns: 200 },
  );
});

test("only the owner can use the socket, and close removes it", async () => {
  const { socketPath } = server.api.addresses;
  expect((await stat(socketPath)).mode & 0o777).toBe(0o600);
  await server.api.close();
  await expect(stat(socketPath)).rejects.toThrow("ENOENT");
});

test("if the port is in use, the error names the flag, and no socket is left behind", async () => {
  const port = Number(new URL(server.api.addresses.url ?? "").port);
  const socketPath = join(server.folder, "second.sock");
  const second = startApi({
    backend: server.backend,
    socketPath,
    tcp: { host: "127.0.0.1", port },
    adminToken: { value: ADMIN_TOKEN, replaced: new AbortController().signal },
    orchVersion: "0.1.0",
  });
  const reason = await faultOfStart(second);
  expect(reason).toMatchObject({ code: "port-in-use" });
  expect(`${reason.message} ${reason.hint}`).toMatch(new RegExp(`127.0.0.1:${port}.*--api`));
  await expect(stat(socketPath)).rejects.toThrow("ENOENT");
});

test.each(["0.0.0.0", "::", "192.0.2.1", "node.example"])(
  "listening on %s is refused",
  async (host) => {
    const second = startApi({
      backend: server.backend,
      socketPath: join(server.folder, "second.sock"),
      tcp: { host, port: 0 },
      adminToken: { value: ADMIN_TOKEN, replaced: new AbortController().signal },
      orchVersion: "0.1.0",
    });
    const reason = await faultOfStart(second);
    expect(reason.code).toBe("invalid");
    expect(reason.message).toContain("without TLS");
  },
);

async function faultOfStart(starting: Promise<Api>): Promise<OrchError["fault"]> {
  try {
    await (await starting).close();
  } catch (error) {
    if (error instanceof OrchError) return error.fault;
    throw error;
  }
  throw new Error("it started");
}

test("close ends waiting requests, and does not wait for idle connections", async () => {
  server.backend.failWith = "silence";
  const client = new Client("http://localhost", {
    connect: { socketPath: server.api.addresses.socketPath },
  });
  const waiting = client.request({ method: "GET", path: "/v1/jobs?timeout=10m" });
  const ended = waiting.then(
    () => "answered",
    () => "cut",
  );
  await expect.poll(() => server.backend.asked.length).toBe(1);
  await server.api.close();
  expect(await ended).toBe("cut");
  await client.destroy();
});
