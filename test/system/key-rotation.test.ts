import { createHash } from "node:crypto";
import { cpSync, globSync, mkdirSync, readFileSync, rmdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import { SealingKey } from "../../node/features/secrets/sealing-key.ts";
import { openedFile } from "../fixtures/opened-files.ts";
import { patient, RealCluster, type RealNode } from "../fixtures/real-cluster.ts";

const SECRET = "hunter2-x7Qp9";
const READER = `
services:
  web:
    command: [sh, -c, 'sha256sum <$$ORCH_FILES/run/secrets/db; exec sleep 3600']
    stop_grace_period: 0s
    secrets: [db]
secrets: {db: {external: true}}
`;

let cluster: RealCluster;

function fileOf(node: RealNode, name: "sealing.key" | "admin.token"): string {
  return readFileSync(join(node.dataDir, name), "utf8").trim();
}

async function set(node: RealNode, name: string): Promise<void> {
  const headers = { "content-type": "application/octet-stream" };
  const options = { method: "PUT", headers, body: SECRET } as const;
  expect(await node.request(`/v1/secrets/${name}`, options)).toMatchObject({ status: 200 });
}

/** The files of the log and the snapshots with a value that this key has sealed. */
function filesSealedWith({ dataDir }: RealNode, keyId: string): readonly string[] {
  const hasValue = new RegExp(`${keyId}[\\w-]{20}`);
  return globSync(join(dataDir, "{log,snapshots}/*")).filter((path) =>
    hasValue.test(openedFile(path).toString("latin1")),
  );
}

function withToken(node: RealNode, token: string, path = "/v1/nodes"): Promise<Response> {
  return fetch(`http://${node.api}${path}`, { headers: { authorization: `Bearer ${token}` } });
}

async function follower(): Promise<RealNode> {
  const manager = await cluster.manager();
  const others = cluster.running.filter((node) => node !== manager);
  return present(others[0], "three nodes run");
}

/** A backup with secrets opens every version of every secret. */
async function expectAllOpen(node: RealNode): Promise<void> {
  const secrets = { key: Buffer.alloc(32, 1).toString("base64url"), salt: "salt" };
  const headers = { "content-type": "application/json" };
  const options = { method: "POST", headers, body: JSON.stringify({ secrets }) } as const;
  const { status, text } = await node.request("/v1/cluster/backup", options);
  expect([status, text.trim().split("\n").at(-1)]).toEqual([
    200,
    expect.stringContaining("sha256"),
  ]);
}

beforeAll(async () => {
  cluster = await RealCluster.start({ nodes: 3 });
  await set(cluster.node(1), "db");
  await cluster.put(cluster.node(1), "early", READER);
}, 120_000);

afterAll(() => cluster.stop());

test("keys are replaced beside writes and a task, and a node that was off catches up", async () => {
  const [task] = await cluster.settled("early", 1);
  const node = present(
    cluster.nodes.find(({ id }) => id === task?.node),
    "a node runs the task",
  );
  const off = present(
    cluster.nodes.findLast((each) => each !== node),
    "three nodes run",
  );
  const old = { key: fileOf(node, "sealing.key"), token: fileOf(node, "admin.token") };
  const offToken = fileOf(off, "admin.token");
  const oldId = present(new SealingKey(node.dataDir).find(null), "it holds the log").id;
  expect(filesSealedWith(node, oldId)).not.toEqual([]);
  await off.end("SIGKILL");
  const stream = (await withToken(node, old.token, "/v1/events")).text();
  const state = { isRotating: true };
  const writes = (async () => {
    for (let i = 0; state.isRotating; i++) await set(node, `during${i % 20}`);
  })();
  const host = ["--host", `http://${node.api}`, "--token-file", join(node.dataDir, "admin.token")];
  const first = await Promise.all([1, 2].map(() => node.orch("key", "rotate", "sealing")));
  const all = await node.orch("key", "rotate", ...host);
  state.isRotating = false;
  await writes;
  expect([...first, all]).toMatchObject([{ code: 0 }, { code: 0 }, { code: 0 }]);
  expect(all.stderr).toContain(`${off.name} is down. When it returns, it deletes the old sealing`);
  const key = fileOf(node, "sealing.key");
  expect(key).toMatch(/^[\w-]{43} 3$/);
  expect(key).not.toContain(old.key);
  await stream;
  expect((await withToken(node, old.token)).status).toBe(401);
  expect((await withToken(node, fileOf(node, "admin.token"))).status).toBe(200);
  expect(await node.get("/v1/secrets/db")).toMatchObject({ version: 1 });
  expect(await cluster.settled("early", 1)).toMatchObject([{ id: task?.id }]);

  await off.restart();
  await vi.waitFor(async () => {
    expect(fileOf(off, "sealing.key")).toBe(key);
    expect((await withToken(off, offToken)).status).toBe(401);
    expect(cluster.nodes.flatMap((each) => filesSealedWith(each, oldId))).toEqual([]);
  }, patient);
  await expectAllOpen(node);
  await cluster.put(node, "late", READER);
  const hash = createHash("sha256").update(SECRET).digest("hex");
  await vi.waitFor(
    async () => expect((await node.orch("logs", "late")).stdout).toContain(hash),
    patient,
  );
}, 180_000);

test("a log holder that cannot store the new key takes no entry that needs it", async () => {
  const [stuck, manager] = [await follower(), await cluster.manager()];
  // No file can be written in the place of a folder.
  const draft = join(stuck.dataDir, "sealing.key.tmp");
  mkdirSync(draft);
  const failed = await manager.orch("key", "rotate", "sealing");
  expect(failed.code).not.toBe(0);
  expect(failed.stderr).toContain(`${stuck.name}: Cannot store the sealing key`);
  await set(manager, "unseen");
  expect((await stuck.request("/v1/secrets/unseen?consistency=stale")).status).toBe(404);
  rmdirSync(draft);
  await vi.waitFor(async () => {
    expect(fileOf(stuck, "sealing.key")).toBe(fileOf(manager, "sealing.key"));
    expect((await stuck.request("/v1/secrets/unseen?consistency=stale")).status).toBe(200);
  }, patient);
}, 120_000);

test("a rotation does not succeed while an old log has a key, and names what is left", async () => {
  const node = await follower();
  const aside = join(node.dataDir, "old-log-2026");
  cpSync(join(node.dataDir, "sealing.key"), join(aside, "sealing.key"));
  const { code, stderr } = await node.orch("key", "rotate", "sealing", "admin-token");
  expect(code).not.toBe(0);
  expect(stderr).toContain(aside);
  expect(stderr).toContain("`orch key rotate sealing admin-token`");
  rmSync(aside, { recursive: true });
  expect(await node.orch("key", "rotate", "sealing")).toMatchObject({ code: 0 });
}, 120_000);

test("demoting a log holder says which secrets it knew, and it deletes its key", async () => {
  const [node, manager] = [await follower(), await cluster.manager()];
  const { code, stderr } = await manager.orch("node", "demote", node.name);
  expect(code).toBe(0);
  expect(stderr).toMatch(/held the log, so it knew .*:\n {2}db\n[^]*`orch key rotate`/);
  await vi.waitFor(() => expect(() => fileOf(node, "sealing.key")).toThrow("ENOENT"), patient);
  const removed = await manager.orch("node", "rm", "--force", "--json", node.name);
  expect(JSON.parse(removed.stdout)).toEqual({ version: null, changed: true });
}, 120_000);
