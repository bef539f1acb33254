import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import type { JobView } from "../../contract/jobs/jobs.ts";
import type { LocalView } from "../../contract/local.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { TaskView } from "../../contract/tasks.ts";
import type { RealNode } from "../fixtures/real-cluster.ts";
import { patient, RealCluster, sleepers } from "../fixtures/real-cluster.ts";

// Covers: cli/backup/ cli/commands/cluster/ consensus/ node/core/views/configs/
// Covers: node/features/streams/backup node/host/ state/apply/configs/ state/configs/

/**
 * The usual tasks of an operator, on one cluster of three nodes. The tests depend on their order: a
 * fourth node joins in one of them, and in the last two all nodes but one leave.
 */

let cluster: RealCluster;
/** A second cluster, which has one node. */
let small: RealCluster;
let folder = "";

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), "orch-t-"));
  cluster = await RealCluster.start({ nodes: 3, spare: 1 });
  small = await RealCluster.start({ nodes: 1, isEphemeral: false });
});

afterAll(async () => {
  await cluster.stop();
  await small.stop();
  rmSync(folder, { recursive: true, force: true });
});

async function notManager(): Promise<RealNode> {
  const manager = await cluster.manager();
  return present(
    cluster.running.find((node) => node !== manager),
    "several nodes run",
  );
}

test("backup and restore: a new cluster gets all jobs and configs, and a second restore changes nothing", async () => {
  const asked = await notManager();
  await cluster.put(asked, "shop", sleepers(2));
  await cluster.put(asked, "shop", sleepers(3));
  await cluster.put(asked, "idle", sleepers(1));
  await asked.orch("stop", "idle");
  const content = join(folder, "app.conf");
  writeFileSync(content, "a=1\n");
  await asked.orch("config", "set", "app", content);
  await cluster.settled("shop", 3);
  const file = join(folder, "b.jsonl");
  const made = await asked.orch("cluster", "backup", file, "--plain");
  expect(made).toMatchObject({ code: 0, stdout: "" });
  expect(made.stderr).toContain("2 jobs, 1 config and 0 secrets of");
  expect(statSync(file).mode & 0o777).toBe(0o600);
  expect(existsSync(`${file}.tmp`)).toBe(false);
  const text = readFileSync(file, "utf8");
  const { token } = await asked.get<{ token: string }>("/v1/nodes/token");
  const secret = present(token.split("-")[2], "a token has a secret");
  expect(text.toLowerCase()).not.toContain(secret.toLowerCase());
  expect(text).toContain('"joinSecret":""');
  const piped = await asked.orch("cluster", "backup", "-", "--plain");
  expect(piped.code).toBe(0);
  expect(piped.stdout.split("\n").length).toBe(text.split("\n").length);

  const fresh = small.node(1);
  const plan = await fresh.orch("cluster", "restore", file, "--dry-run", "--json");
  expect(JSON.parse(plan.stdout)).toMatchObject([
    { kind: "config", name: "app", outcome: "would restore" },
    { kind: "job", name: "shop", outcome: "would restore", version: 2 },
    { kind: "job", name: "idle", outcome: "would restore", version: 1 },
  ]);
  expect(await fresh.get<JobView[]>("/v1/jobs")).toEqual([]);
  expect(await fresh.orch("cluster", "restore", file)).toMatchObject({ code: 0 });
  await small.settled("shop", 3);
  expect(await fresh.get<JobView>("/v1/jobs/shop")).toMatchObject({ version: 2 });
  expect(await fresh.get<JobView>("/v1/jobs/idle")).toMatchObject({
    version: 1,
    status: "stopped",
  });
  expect((await fresh.orch("config", "get", "app")).stdout).toBe("a=1\n");
  const again = await fresh.orch("cluster", "restore", file, "--json");
  expect(again.code).toBe(0);
  expect(JSON.parse(again.stdout).map(({ outcome }: { outcome: string }) => outcome)).toEqual(
    Array.from({ length: 3 }, () => "skipped"),
  );
  // A config that was removed after a restore can be restored again from the same backup.
  await fresh.orch("config", "rm", "app");
  expect(await fresh.orch("cluster", "restore", file)).toMatchObject({ code: 0 });
  expect((await fresh.orch("config", "get", "app")).stdout).toBe("a=1\n");

  for (const broken of [text.slice(0, -20), text.replace('"shop"', '"shap"'), "", text + text]) {
    writeFileSync(content, broken);
    const refused = await fresh.orch("cluster", "restore", content);
    expect(refused).toMatchObject({ code: 1, stdout: "" });
    expect(refused.stderr).toContain("Use another backup");
  }
});

test("transfer: another node becomes the manager, and an impossible transfer is refused with a reason", async () => {
  const before = await cluster.manager();
  const target = await notManager();
  const done = await target.orch("cluster", "transfer", target.name);
  expect(done).toMatchObject({
    code: 0,
    stdout: "",
    stderr: `Node ${target.name} is the manager now. Before, it was ${before.name}.\n`,
  });
  expect(await cluster.manager()).toBe(target);
  const again = await before.orch("cluster", "transfer", target.id, "--json");
  expect(JSON.parse(again.stdout)).toEqual({ from: target.id, manager: target.id, changed: false });
  const any = await before.orch("cluster", "transfer", "-q");
  expect(any.code).toBe(0);
  expect(any.stdout.trim()).not.toBe(target.id);

  const manager = await cluster.manager();
  const { log } = await manager.get<LocalView>("/debug/raft");
  expect(log).toMatchObject({ baseIndex: 0, snapshotIndex: 0, snapshotAt: null, transferee: null });
  expect(log.voters.toSorted()).toEqual(["n1", "n2", "n3"]);
  expect(log.followers).toHaveLength(2);
  for (const follower of log.followers) {
    expect(follower).toMatchObject({ votes: true, state: "replicate", active: true });
    expect(follower.match).toBeGreaterThan(0);
  }
  const status = await before.orch("cluster", "status");
  expect(status.stdout.match(/ \(voter\) has \d+/g)).toHaveLength(2);
  const figures = await manager.metrics();
  expect(figures["orch_leader_changes_total"]).toBeGreaterThanOrEqual(2);
  expect(figures["orch_raft_apply_lag"]).toBe(0);
  expect(figures["orch_disk_write_seconds_count"]).toBeGreaterThan(0);
  expect(figures["orch_raft_log_entries"]).toBe(log.entries);

  // A paused node can't take over. The command reports this within an election timeout, and writes
  // continue.
  const frozen = await notManager();
  frozen.signal("SIGSTOP");
  const late = await manager.orch("cluster", "transfer", frozen.name);
  frozen.signal("SIGCONT");
  expect(late).toMatchObject({ code: 1 });
  expect(late.stderr).toContain("did not take over in time, so this node remains the manager");
  expect(await cluster.put(manager, "after", sleepers(0))).toMatchObject({ status: 200 });
  const unknown = await before.orch("cluster", "transfer", "nobody");
  expect(unknown).toMatchObject({ code: 1 });
  expect(unknown.stderr).toContain("There is no node nobody in this cluster");
});

test("transfer in a cluster of one voter is refused", async () => {
  const alone = await small.node(1).orch("cluster", "transfer");
  expect(alone).toMatchObject({ code: 1 });
  expect(alone.stderr).toContain("There is no other voter that could take over");
});

test("stop: the last line of the log says how many tasks keep running, and how to end them", async () => {
  const node = small.node(1);
  const tasks = await small.settled("shop", 3);
  expect(await node.end("SIGTERM")).toBe(0);
  expect(node.logEnd()).toMatch(/3 tasks of this node keep running\. .*`orch node leave`.*$/u);
  expect(small.processes("shop")).toHaveLength(3);
  await node.restart();
  const after = await small.settled("shop", 3);
  expect(after.map(({ id }) => id)).toEqual(tasks.map(({ id }) => id));
  await node.orch("stop", "shop");
  await small.settled("shop", 0);
  await node.end("SIGTERM");
  expect(node.logEnd()).toMatch(/Stopping: SIGTERM$/u);
  await node.restart();
});

test("rotate: the old token is no longer valid, and a node that was away comes back without a token", async () => {
  const away = await notManager();
  const before = (await away.orch("node", "token", "-q")).stdout.trim();
  await away.end("SIGKILL");
  const asked = await notManager();
  const rotated = await asked.orch("node", "token", "--rotate", "-q");
  expect(rotated.code).toBe(0);
  const after = rotated.stdout.trim();
  expect(after).not.toBe(before);
  expect((await (await cluster.manager()).orch("node", "token", "-q")).stdout.trim()).toBe(after);
  await away.restart();
  await vi.waitFor(async () => {
    const nodes = await asked.get<readonly NodeView[]>("/v1/nodes");
    expect(nodes.map(({ status }) => status)).toEqual(["ready", "ready", "ready"]);
  }, patient);
  const joiner = cluster.node(4);
  joiner.spawn("join", asked.listen, "--token", before);
  expect(await joiner.ended()).toBe(77);
  expect(joiner.logEnd()).toMatch(/token|secret/u);
  joiner.spawn("join", asked.listen, "--token", after);
  await joiner.ready();
});

test("leave: a manager gives up its tasks and its vote first, and then its process ends with 0", async () => {
  expect(cluster.running).toHaveLength(4);
  await cluster.runAnew("shop", 4);
  const leaver = await cluster.manager();
  const left = await leaver.orch("node", "leave");
  expect(left).toMatchObject({ code: 0, stdout: "" });
  expect(left.stderr).toMatch(/1 task left, still a voter\n/);
  expect(left.stderr).toMatch(new RegExp(`Node ${leaver.name} has left the cluster\\.\n$`));
  expect(await leaver.ended()).toBe(0);
  expect(leaver.logEnd()).toContain("This node has left its cluster");
  const nodes = await (await cluster.manager()).get<NodeView[]>("/v1/nodes");
  expect(nodes.map(({ name }) => name)).not.toContain(leaver.name);
  expect(nodes).toHaveLength(3);
  await cluster.settled("shop", 4);
  await cluster.voting(3);
});

test("a leaving node is draining, a node that is up can be removed only with --force, and the last node cannot leave", async () => {
  const asked = await cluster.manager();
  const victim = await notManager();
  const refused = await asked.orch("node", "rm", victim.name);
  expect(refused).toMatchObject({ code: 1 });
  expect(refused.stderr).toContain(
    "is up: if it is removed now, its tasks can keep running outside the cluster",
  );
  const removed = await asked.orch("node", "rm", victim.name, "--force");
  expect(removed).toMatchObject({ code: 0 });
  expect(removed.stderr).toMatch(new RegExp(`Node ${victim.name} was removed\\.\n$`));
  const members = await asked.get<NodeView[]>("/v1/nodes");
  expect(members.map(({ name }) => name)).not.toContain(victim.name);
  // A voter that is up leaves before it is removed. So its process ends with exit code 0, and a
  // supervisor does not restart it.
  expect(await victim.ended()).toBe(0);

  const second = present(
    cluster.running.find((node) => node !== asked),
    "two nodes run",
  );
  await cluster.put(asked, "shop", sleepers(0));
  await cluster.settled("shop", 0);
  // The tasks use their whole grace time to stop, so that the leaving node can be observed.
  const stubborn = sleepers(2).replace("exec sleep 3600", "trap : TERM; while :; do sleep 1; done");
  await cluster.put(asked, "stubborn", stubborn);
  await vi.waitFor(async () => {
    const tasks = await asked.get<TaskView[]>("/v1/tasks?job=stubborn");
    expect(tasks.map(({ state }) => state)).toEqual(["running", "running"]);
    expect(tasks.map(({ node }) => node)).toContain(second.id);
  }, patient);
  // Begin to wait for `draining` before the command runs. The node drains only until the tasks'
  // grace time is over, which on a busy machine can be before the command has ended.
  const draining = vi.waitFor(async () => {
    const { status } = await asked.get<NodeView>(`/v1/nodes/${second.id}`);
    expect(status).toBe("draining");
  }, patient);
  expect(await asked.orch("node", "leave", second.name, "--no-wait")).toMatchObject({ code: 0 });
  await draining;
  const last = await asked.orch("node", "leave", "--no-wait");
  expect(last).toMatchObject({ code: 1 });
  expect(last.stderr).toContain("cannot leave, because no other node could keep the cluster's log");
  expect(await second.ended()).toBe(0);
});
