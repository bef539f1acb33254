import { createHash } from "node:crypto";
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import { patient, RealCluster, type RealNode } from "../fixtures/real-cluster.ts";

const SECRET = "hunter2-x7Qp9";
const HASH = createHash("sha256").update(SECRET).digest("hex");

const READER = `
services:
  web:
    command: [sh, -c, 'sha256sum <$$ORCH_FILES/run/secrets/db; exec sleep 3600']
    stop_grace_period: 0s
    secrets: [db]
secrets: {db: {external: true}}
`;

function keyOf(node: RealNode): string {
  return readFileSync(join(node.dataDir, "sealing.key"), "utf8");
}

function set(node: RealNode, content: string): Promise<{ status: number; text: string }> {
  const headers = { "content-type": "application/octet-stream" };
  return node.request("/v1/secrets/db", { method: "PUT", headers, body: content });
}

/**
 * Runs a job on the node's cluster that reads the secret, and waits for the hash that it prints.
 */
async function reads(made: RealCluster, node: RealNode, job: string): Promise<void> {
  expect(await made.put(node, job, READER)).toMatchObject({ status: 200 });
  await vi.waitFor(async () => {
    expect((await node.orch("logs", job)).stdout).toContain(HASH);
  }, patient);
}

test("every log holder has the key, so one survivor keeps the secrets; if all have lost it, the error says so", async () => {
  const made = await RealCluster.start({ nodes: 3, spare: 1 });
  onTestFinished(() => made.stop());
  const [first, second, survivor, newcomer] = [1, 2, 3, 4].map((n) => made.node(n));
  const all = [first, second, survivor].map((node) => present(node, "three nodes run"));
  const [, , last] = all;
  const node = present(last, "three nodes run");
  expect(new Set(all.map(keyOf)).size).toBe(1);
  expect(await set(node, SECRET)).toMatchObject({ status: 200 });
  await vi.waitFor(async () => {
    expect((await node.orch("secret", "ls", "--quiet")).stdout).toBe("db\n");
  }, patient);

  await Promise.all(all.map((each) => each.end("SIGKILL")));
  const recover = ["cluster", "recover", "--data-dir", node.dataDir, "--yes"];
  const recovered = await node.orch(...recover);
  expect(recovered).toMatchObject({ code: 0 });
  expect(recovered.stdout).not.toContain("Set all secrets again");
  await node.restart();
  await reads(made, node, "one");

  // A new standby gets the key.
  const { token } = await node.get<{ token: string }>("/v1/nodes/token");
  const standby = present(newcomer, "there is a spare node");
  standby.spawn("join", node.listen, "--token", token);
  await standby.ready();
  await vi.waitFor(() => expect(keyOf(standby)).toBe(keyOf(node)), patient);

  // A log holder that has lost its key gets it from the other log holder.
  await standby.end("SIGKILL");
  rmSync(join(standby.dataDir, "sealing.key"));
  await standby.restart();
  await vi.waitFor(() => expect(keyOf(standby)).toBe(keyOf(node)), patient);

  await Promise.all([node, standby].map((each) => each.end("SIGKILL")));
  for (const each of [node, standby]) rmSync(join(each.dataDir, "sealing.key"));
  await Promise.all([node, standby].map((each) => each.restart()));
  await vi.waitFor(async () => {
    const refused = await set(node, SECRET);
    expect(refused.text).toContain("No log holder has the key that opens the secrets");
    expect(refused).toMatchObject({ status: 409 });
  }, patient);

  await Promise.all([node, standby].map((each) => each.end("SIGKILL")));
  expect((await node.orch(...recover)).stdout).toContain("Set all secrets again");
  await node.restart();
  expect(await set(node, SECRET)).toMatchObject({ status: 200 });
  await reads(made, node, "two");
}, 240_000);
