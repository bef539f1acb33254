import {
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { backupText } from "../../node/features/streams/backup.ts";
import { ClusterState } from "../../state/cluster.ts";
import type { Finished } from "../../test/fixtures/api.ts";
import { orch, sendJson, TestApi } from "../../test/fixtures/api.ts";
import { jobPut, serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import { PASSPHRASE } from "../../test/releases/recorded.ts";

let api: TestApi | null = null;
let folder = "";
let lines: string[] = [];

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), "orch-b-"));
  const state = new ClusterState();
  const envelope = { timeMs: 1, key: null, since: null };
  const found = { clusterId: "c1", joinSecret: "s", featureLevel: 1 } as const;
  state.apply(1, { command: { kind: "cluster-init", ...found }, ...envelope });
  for (const [at, name] of ["app", "web"].entries()) {
    const command = { kind: "config-put", name, data: "YQ", ifVersion: null } as const;
    state.apply(2 + at, { command, ...envelope });
  }
  lines = [];
  for await (const line of backupText(state.freeze(), { index: 3, orchVersion: "0.1.0" }, null))
    lines.push(`${line}\n`);
});

afterEach(async () => {
  await api?.stop();
  api = null;
  rmSync(folder, { recursive: true, force: true });
});

/**
 * Runs a backup from a node that sends `text` and then ends the answer or breaks the connection.
 */
async function backedUp(
  text: string,
  end: "ends" | "breaks",
  file: string,
  flags: readonly string[] = ["--plain"],
): Promise<Finished> {
  api = await TestApi.start({
    "POST /v1/cluster/backup": (_seen, response) => {
      response.writeHead(200, { "content-type": "application/x-ndjson" });
      response.write(text, () => (end === "ends" ? response.end() : response.destroy()));
    },
  });
  return orch(["cluster", "backup", file, ...flags], { ORCH_HOST: api.host });
}

test("a complete backup replaces the file, which only its owner can read", async () => {
  const file = join(folder, "b");
  writeFileSync(file, "an older one", { mode: 0o644 });
  expect(await backedUp(lines.join(""), "ends", file)).toMatchObject({ code: 0, stdout: "" });
  expect(readFileSync(file, "utf8")).toBe(lines.join(""));
  expect(statSync(file).mode & 0o777).toBe(0o600);
  expect(readdirSync(folder)).toEqual(["b"]);
});

test("without a passphrase or --plain, there is no backup", async () => {
  const refused = await backedUp(lines.join(""), "ends", join(folder, "b"), []);
  expect(refused).toMatchObject({ code: 64, stderr: expect.stringContaining("--plain") });
  expect(readdirSync(folder)).toEqual([]);
});

test.for<[string, (text: string) => string, string | null, string]>([
  ["whole", (text) => text, "words", "would restore config app"],
  ["saved with CRLF", (text) => text.replaceAll("\n", "\r\n"), "words", "would restore config"],
  ["whole", (text) => text, "other words", "has another passphrase"],
  ["whole", (text) => text, null, "needs a passphrase"],
  ["cut off after a line", (text) => text.replace(/.*\n$/, ""), "words", "is cut off after"],
  ["changed", (text) => text.replace(/\n(.{30})./, "\n$1"), "words", "line 2 of the backup"],
])("a restore of a sealed backup that is %s (case %#)", async ([, change, passphrase, said]) => {
  const [file, phrase] = [join(folder, "b"), join(folder, "phrase")];
  const flags = ["--passphrase-file", phrase];
  writeFileSync(phrase, "words\n");
  expect(await backedUp(lines.join(""), "ends", file, flags)).toMatchObject({ code: 0 });
  expect(readFileSync(file, "utf8")).not.toContain('"app"');
  await api?.stop();
  const paths = ["jobs", "configs", "secrets"];
  api = await TestApi.start(
    Object.fromEntries(paths.map((path) => [`GET /v1/${path}`, sendJson([])])),
  );
  writeFileSync(file, change(readFileSync(file, "utf8")));
  writeFileSync(phrase, passphrase ?? "");
  const restore = ["cluster", "restore", file, "--dry-run", ...(passphrase === null ? [] : flags)];
  const done = await orch(restore, { ORCH_HOST: api.host });
  expect(done.stdout + done.stderr).toContain(said);
  expect(done.code === 0).toBe(said.startsWith("would"));
});

test("two simultaneous backups to one file succeed, and the file is complete", async () => {
  const file = join(folder, "b");
  const waiting: (() => void)[] = [];
  api = await TestApi.start({
    "POST /v1/cluster/backup": (_seen, response) => {
      response.writeHead(200, { "content-type": "application/x-ndjson" });
      response.write(lines[0]);
      waiting.push(() => response.end(lines.slice(1).join("")));
      // The first backup ends only after the second has begun.
      if (waiting.length === 2) for (const finish of waiting) finish();
    },
  });
  const backup = ["cluster", "backup", file, "--plain"];
  const environment = { ORCH_HOST: api.host };
  const both = await Promise.all([orch(backup, environment), orch(backup, environment)]);
  expect(both.map(({ code }) => code)).toEqual([0, 0]);
  expect(readFileSync(file, "utf8")).toBe(lines.join(""));
  expect(readdirSync(folder)).toEqual(["b"]);
});

test.each<[string, (all: readonly string[]) => string, "ends" | "breaks", number, string]>([
  ["breaks off", (all) => all.slice(0, 2).join(""), "breaks", 69, "broke"],
  ["ends too soon", (all) => all.slice(0, -1).join(""), "ends", 1, "cut off after"],
  [
    "ends with the node's fault",
    (all) =>
      `${all[0] ?? ""}${JSON.stringify({ fault: { code: "no-manager", message: "nobody", hint: "", details: {} } })}\n`,
    "ends",
    75,
    "nobody",
  ],
  ["has another head", (all) => all.join("").replace('"0.1.0"', '"0.2.0"'), "ends", 1, "hash"],
])(
  "a backup that %s creates no file, and does not change an older one",
  async (_, change, end, code, said) => {
    const fresh = join(folder, "fresh");
    const failed = await backedUp(change(lines), end, fresh);
    expect(failed).toMatchObject({ code, stdout: "" });
    expect(failed.stderr).toContain(said);
    expect(readdirSync(folder)).toEqual([]);
    await api?.stop();
    const old = join(folder, "old");
    writeFileSync(old, "an older one");
    expect(await backedUp(change(lines), end, old)).toMatchObject({ code });
    expect(readFileSync(old, "utf8")).toBe("an older one");
    expect(readdirSync(folder)).toEqual(["old"]);
  },
);

test("a missing folder is reported, and nothing is created", async () => {
  const file = join(folder, "no", "b");
  const failed = await backedUp(lines.join(""), "ends", file);
  expect(failed).toMatchObject({ code: 1 });
  expect(failed.stderr).toContain("ENOENT");
  expect(existsSync(file)).toBe(false);
});

test("restore sends the missing items, continues after a refusal, and then fails", async () => {
  const file = join(folder, "b");
  writeFileSync(file, lines.join(""));
  api = await TestApi.start({
    "GET /v1/jobs": sendJson([]),
    "GET /v1/configs": sendJson([]),
    "GET /v1/secrets": sendJson([]),
    "GET /v1/configs/web": sendJson({ name: "web", version: 1 }),
    "POST /v1/configs/app/restore": sendJson(
      { code: "too-large", message: "no room", details: {}, hint: "" },
      413,
    ),
    "POST /v1/configs/web/restore": sendJson({ version: 1, changed: true }),
  });
  const restore = ["cluster", "restore", file];
  const done = await orch(restore, { ORCH_HOST: api.host });
  expect(done.code).toBe(1);
  expect(done.stdout).toBe(
    "failed config app, version 1: no room\nrestored config web, version 1\n",
  );
  expect(done.stderr).toContain("1 of 2 jobs, configs and secrets could not be restored");
  const keys = (): (string | undefined)[] =>
    present(api, "it runs").seen.flatMap(({ method, key }) => (method === "POST" ? [key] : []));
  await orch(restore, { ORCH_HOST: api.host });
  // A refused write is sent with its old key first. The refusal may be a cached answer, so it is
  // then retried with a new key.
  const [app, fresh, web, ...again] = keys();
  expect(again).toEqual([app, expect.any(String), web]);
  expect(again).not.toContain(fresh);
  expect(app).toMatch(/^restore-[0-9a-f]{32}-config-app$/);
});

test.each([
  ["ends with a line feed", (text: string) => text],
  ["ends without one", (text: string) => text.trimEnd()],
  ["was saved with CRLF", (text: string) => text.replaceAll("\n", "\r\n")],
])("a backup whose jobs contain U+2028 and U+2029 is restored if it %s", async (_, change) => {
  const service = serviceSpec("web", { environment: { TEXT: "a\u2028b\u2029c\u0085d" } });
  const state = new ClusterState();
  const envelope = { timeMs: 1, key: null, since: null };
  const found = { clusterId: "c1", joinSecret: "s", featureLevel: 1 } as const;
  state.apply(1, { command: { kind: "cluster-init", ...found }, ...envelope });
  state.apply(2, { command: jobPut("shop", service), ...envelope });
  const text: string[] = [];
  for await (const line of backupText(state.freeze(), { index: 2, orchVersion: "0.1.0" }, null))
    text.push(`${line}\n`);
  expect(text.join("")).toContain("\u2028");
  const file = join(folder, "b");
  writeFileSync(file, change(text.join("")));
  api = await TestApi.start({
    "GET /v1/jobs": sendJson([]),
    "GET /v1/configs": sendJson([]),
    "GET /v1/secrets": sendJson([]),
  });
  const environment = { ORCH_HOST: api.host };
  expect(await orch(["cluster", "restore", file, "--dry-run"], environment)).toMatchObject({
    code: 0,
    stdout: "would restore job shop, version 1\n",
  });
});

test("restore sends networks and labels", async () => {
  const cluster = new TestCluster();
  const labels = { team: "a" };
  cluster.apply({ kind: "config-put", name: "app", data: "YQ", ifVersion: null, labels });
  cluster.apply({ kind: "network-create", network: { name: "back", isInternal: true, labels } });
  const text = backupText(cluster.state.freeze(), { index: 2, orchVersion: "0.1.0" }, null);
  const file = join(folder, "b");
  for await (const line of text) writeFileSync(file, `${line}\n`, { flag: "a" });
  const paths = ["jobs", "configs", "secrets", "networks", "configs/app", "networks/back"];
  api = await TestApi.start({
    ...Object.fromEntries(paths.map((path) => [`GET /v1/${path}`, sendJson([])])),
    "POST /v1/configs/app/restore": sendJson({ version: 1, changed: true }),
    "POST /v1/networks/back/restore": sendJson({ version: 2, changed: true }),
  });
  await orch(["cluster", "restore", file], { ORCH_HOST: api.host });
  const bodies = api.seen
    .filter(({ method }) => method === "POST")
    .map(({ body }) => JSON.parse(body));
  expect(bodies).toEqual([
    { data: "YQ", version: 1, labels },
    { isInternal: true, labels },
  ]);
});

test.for([
  [PASSPHRASE, 0, "would restore"],
  ["another one", 1, "the backup has another passphrase"],
] as const)("a dry run with the passphrase %j exits with %i", async ([passphrase, code, text]) => {
  const paths = ["jobs", "configs", "secrets", "networks"];
  api = await TestApi.start(
    Object.fromEntries(paths.map((path) => [`GET /v1/${path}`, sendJson([])])),
  );
  const backup = join(import.meta.dirname, "../../test/releases/42d1f2c/backup.jsonl");
  writeFileSync(join(folder, "phrase"), passphrase);
  const flags = ["--dry-run", "--passphrase-file", join(folder, "phrase")];
  const done = await orch(["cluster", "restore", backup, ...flags], { ORCH_HOST: api.host });
  expect(done.stdout + done.stderr).toContain(text);
  expect(done.code).toBe(code);
});
