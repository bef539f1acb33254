import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { MANAGER_MS } from "../../cli/client/client.ts";
import type { LocalView } from "../../contract/local.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { spawnOrch } from "../fixtures/orch-process.ts";
import { patient, RealCluster } from "../fixtures/real-cluster.ts";

/* The output of processes that have ended, on three real nodes. The tests run in order. */

const SLOW = { timeout: 180_000 };
let cluster: RealCluster;

beforeAll(async () => {
  cluster = await RealCluster.start({ nodes: 3, isEphemeral: false });
}, SLOW.timeout);
afterAll(() => cluster.stop());

/** Runs a version whose only task prints two lines on the third node. Returns the task's id. */
async function runVersion(word: string): Promise<string> {
  const say = {
    command: ["sh", "-c", `echo hello ${word}; echo oops ${word} >&2`],
    restart: "no",
    deploy: { placement: { constraints: ["node.hostname == n3"] } },
  };
  const idle = {
    command: "sleep 600",
    deploy: { placement: { constraints: ["node.hostname == n1"] } },
  };
  const { status, text } = await cluster.put(
    cluster.node(1),
    "talk",
    JSON.stringify({ services: { say, idle } }),
  );
  expect({ status, text }).toMatchObject({ status: 200 });
  const { version }: { version: number } = JSON.parse(text);
  const done = async (): Promise<string | undefined> => {
    const tasks = await cluster.node(1).get<TaskView[]>("/v1/tasks?job=talk&service=say&all=true");
    return tasks.find((task) => task.version === version && task.state === "complete")?.id;
  };
  await expect.poll(done, patient).toBeDefined();
  return (await done()) ?? "";
}

async function found(...words: readonly string[]): Promise<string[]> {
  const { stdout, stderr, code } = await cluster.node(1).orch("logs", "-q", ...words);
  expect({ code, stderr }).toMatchObject({ code: 0 });
  return stdout.split("\n").slice(0, -1);
}

test("no short task is skipped, and forgotten tasks are found after kill -9", SLOW, async () => {
  const first = await runVersion("v0");
  const host = { ORCH_HOST: `unix://${cluster.node(1).socketPath}` };
  const follower = spawnOrch(["logs", "talk", "-q", "-f", "--grep", "hello"], host, "pipe");
  let followed = "";
  follower.stdout?.on("data", (piece: Buffer) => (followed += piece.toString()));
  onTestFinished(() => void follower.kill());
  await expect.poll(() => followed, patient).toBe("hello v0\n");
  const words = ["v0", "v1", "v2", "v3", "v4", "v5", "v6"];
  let middle = "";
  for (const word of words.slice(1)) {
    if (word === "v2") middle = new Date().toISOString();
    await runVersion(word);
  }
  const hellos = words.map((word) => `hello ${word}`);
  await expect.poll(() => followed.trimEnd().split("\n").toSorted(), patient).toEqual(hellos);
  expect((await cluster.node(1).request(`/v1/tasks/${first}`)).status).toBe(404);

  await cluster.node(3).end("SIGKILL");
  const without = await cluster.node(1).orch("logs", "talk", "--since", "1h", "--timeout", "8s");
  expect(without).toMatchObject({ code: 1, stderr: expect.stringContaining("from node n3") });
  await cluster.node(3).restart();
  await expect.poll(() => found("talk", "--grep", "hello"), patient).toEqual(hellos);
  expect(await found("talk.say", "--until", middle, "--grep", "oops")).toEqual([
    "oops v0",
    "oops v1",
  ]);
  expect(await found("talk.say.1", "--since", middle, "--grep", "o v")).toEqual(hellos.slice(2));
  expect((await found(first)).toSorted()).toEqual(["hello v0", "oops v0"]);
  expect(await found("talk", "--grep", "stderr")).toEqual([]);
});

test("a job with the name of a removed one has none of its output", SLOW, async () => {
  const folder = join(cluster.node(3).dataDir, "output", "talk");
  await cluster.node(3).end("SIGKILL");
  const remove = (): Promise<unknown> => cluster.node(1).orch("job", "rm", "talk", "--force");
  await expect.poll(remove, patient).toMatchObject({ code: 0 });
  const gone = async (): Promise<number> => (await cluster.node(1).request("/v1/jobs/talk")).status;
  await expect.poll(gone, patient).toBe(404);
  const old = readdirSync(folder);
  const running = runVersion("again");
  await cluster.node(3).restart();
  await running;
  expect(await found("talk", "--grep", "hello")).toEqual(["hello again"]);
  await expect
    .poll(() => old.filter((name) => existsSync(join(folder, name))), patient)
    .toEqual([]);
  await expect.poll(() => existsSync(folder), patient).toBe(true);
  await remove();
  await expect.poll(() => existsSync(folder), patient).toBe(false);
});

test("without a quorum, the last node still gives its output", SLOW, async () => {
  const task = await runVersion("outage");
  const last = cluster.node(3);
  await expect
    .poll(async () => (await last.orch("ps", "-a", "-q")).stdout, patient)
    .toContain(task);
  await Promise.all([cluster.node(1).end("SIGKILL"), cluster.node(2).end("SIGKILL")]);
  const ageMs = async () => (await last.get<LocalView>("/debug/raft")).managerAgeMs;
  await expect.poll(ageMs, patient).toBeGreaterThan(MANAGER_MS);
  const [search, one, requests] = await Promise.all([
    last.orch("logs", "talk", "--grep", "oops outage"),
    last.orch("logs", task),
    last.orch("domain", "logs"),
  ]);
  expect(search).toMatchObject({ code: 1, stderr: expect.stringContaining("nodes n1 and n2") });
  expect(search.stdout + search.stderr).toContain("oops outage");
  expect(one).toMatchObject({ code: 0, stdout: expect.stringContaining("hello outage") });
  expect(requests).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("node n2 are missing"),
  });
});
