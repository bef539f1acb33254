import { afterEach, expect, test } from "vitest";
import type { FollowerView, MassFailureHoldView } from "../../contract/cluster.ts";
import type { LocalView } from "../../contract/local.ts";
import type { ApiHandler } from "../../test/fixtures/api.ts";
import { orch, sendJson, TestApi } from "../../test/fixtures/api.ts";
import { clusterView, nodeView } from "../../test/fixtures/views.ts";

let api: TestApi | null = null;

afterEach(async () => {
  await api?.stop();
  api = null;
});

const VOTERS = ["12D3KooWNode1", "12D3KooWNode2", "12D3KooWNode3"];
const CLUSTER = { ...clusterView(), manager: null, voters: VOTERS, quorum: false };
const NODES = VOTERS.map((id, at) =>
  nodeView({ id, name: `n${at + 1}`, addresses: [`/ip4/10.0.0.${at + 1}/tcp/7400`] }),
);
const LOCAL: LocalView = {
  date: "2026-01-01T00:00:00.000Z",
  id: "12D3KooWNode1",
  name: "n1",
  clusterId: "cl",
  addresses: [],
  raftId: 1,
  role: "pre-candidate",
  term: 7,
  vote: 1,
  commitIndex: 40,
  appliedIndex: 40,
  lastIndex: 42,
  leader: 0,
  manager: null,
  managerAgeMs: 12_000,
  voters: [1, 2, 3],
  learners: [],
  log: CLUSTER.log,
  containers: 0,
  stateHash: "0",
  ready: false,
  version: "0.1.0",
};

const NO_N9 = { code: "not-found", message: "no node n9", hint: "", details: {} };

/**
 * Answers like a node without a manager. A stale read gets `body`. All other requests are refused
 * after the client's timeout.
 */
function unlessStale(body: unknown): ApiHandler {
  return (seen, response, request) => {
    if (seen.url.endsWith("?consistency=stale")) return sendJson(body)(seen, response, request);
    const late = { code: "no-manager", message: "nobody", hint: "", details: {} };
    setTimeout(
      () => sendJson(late, 503)(seen, response, request),
      Number(seen.headers["orch-timeout"]),
    );
  };
}

async function survivor(local: LocalView): Promise<string> {
  api = await TestApi.start({
    "GET /v1/cluster": unlessStale(CLUSTER),
    "GET /v1/nodes": unlessStale(NODES),
    "GET /v1/nodes/n2": unlessStale(NODES[1]),
    "GET /v1/nodes/n9": (...call) =>
      (call[0].url.endsWith("stale") ? sendJson(NO_N9, 404) : unlessStale(null))(...call),
    "GET /debug/raft": sendJson(local),
  });
  return api.host;
}

test("without a manager, status soon shows what the answering node knows, and names the document to read", async () => {
  const host = await survivor(LOCAL);
  const begunMs = performance.now();
  const done = await orch(["cluster", "status"], { ORCH_HOST: host });
  // Without a manager, `status` must end sooner than other commands, which wait 30 s.
  expect(performance.now() - begunMs).toBeLessThan(15_000);
  expect(done.code).toBe(75);
  expect(done.stdout).toBe(
    [
      "No manager answers. This is what node n1 knows:",
      "Cluster:   cl",
      "Manager:   none",
      "Quorum:    no (needs 2 of 3 voters)",
      "Voters:    n1 (this node)",
      "           n2 at /ip4/10.0.0.2/tcp/7400, last known as ready",
      "           n3 at /ip4/10.0.0.3/tcp/7400, last known as ready",
      "This node: pre-candidate, term 7; committed up to index 40, log ends at 42",
      "",
    ].join("\n"),
  );
  expect(done.stderr).toContain("Error: No manager answers, so this is only what node n1 knows");
  expect(done.stderr).toContain("'The quorum is lost' in docs/guides/recovery.md");
  expect(done.stderr).not.toContain("orch cluster status");
});

test("with --json, the error contains what the node knows; a node without a copy of the log says so", async () => {
  const host = await survivor({ ...LOCAL, role: "none" });
  const args = ["cluster", "status", "--timeout", "1s"];
  const json = await orch([...args, "--json"], { ORCH_HOST: host });
  expect(json).toMatchObject({ code: 75, stdout: "" });
  expect(JSON.parse(json.stderr)).toMatchObject({
    code: "no-manager",
    details: { local: { name: "n1", term: 7 }, cluster: null },
  });
  const plain = await orch(args, { ORCH_HOST: host });
  expect(plain.code).toBe(75);
  expect(plain.stdout).toContain("neither voter nor standby");
  expect(plain.stdout).toContain(
    "Log is on: n1 at /ip4/10.0.0.1/tcp/7400\n           n2 at /ip4/10.0.0.2/tcp/7400",
  );
});

test("without a manager, node ls and inspect show what the answering node knows, and how old it is", async () => {
  const host = await survivor({ ...LOCAL, role: "none" });
  const ls = await orch(["node", "ls", "--timeout", "1s"], { ORCH_HOST: host });
  expect(ls.code).toBe(0);
  expect(ls.stdout.split("\n").map((line) => line.split(/\s+/)[0])).toEqual([
    "NAME",
    "n1",
    "n2",
    "n3",
    "",
  ]);
  expect(ls.stderr).toBe(
    "No manager answers. This is only what node n1 knows. It last heard from a manager 12s ago.\n",
  );
  const json = await orch(["node", "ls", "--json", "--timeout", "1s"], { ORCH_HOST: host });
  expect(JSON.parse(json.stdout)).toEqual(NODES);
  expect(json.stderr).toContain("No manager answers");
  const one = await orch(["node", "inspect", "n2", "--timeout", "1s"], { ORCH_HOST: host });
  expect([one.code, JSON.parse(one.stdout)]).toEqual([0, NODES[1]]);
  const none = await orch(["node", "inspect", "n9", "--timeout", "1s"], { ORCH_HOST: host });
  expect([none.code, none.stdout]).toEqual([1, ""]);
  expect(none.stderr).toContain("no node n9");
});

test("if the node knows nothing, the error is that no manager answers", async () => {
  const late = { code: "no-manager", message: "nobody answered", hint: "", details: {} };
  api = await TestApi.start({
    "GET /v1/nodes": sendJson(late, 503),
    "GET /debug/raft": sendJson({ ...LOCAL, managerAgeMs: null }),
  });
  const done = await orch(["node", "ls", "--timeout", "1s"], { ORCH_HOST: api.host });
  expect([done.code, done.stdout]).toEqual([75, ""]);
  expect(done.stderr).toContain("nobody answered");
});

function follower(name: string, over: Partial<FollowerView>): FollowerView {
  return { raftId: 2, name, votes: true, match: 39, state: "replicate", active: true, ...over };
}

test("cluster status says in plain words how far the log of each follower goes", async () => {
  const followers = [
    follower("n2", {}),
    follower("n3", { match: 0, state: "probe", active: false }),
    follower("n4", { active: false }),
    follower("n5", { match: 0, state: "probe" }),
    follower("n6", { state: "probe", votes: false }),
    follower("n7", { state: "snapshot" }),
  ];
  const cluster = clusterView();
  api = await TestApi.start({
    "GET /v1/nodes": sendJson([nodeView()]),
    "GET /v1/cluster": sendJson({ ...cluster, log: { ...cluster.log, followers } }),
  });
  const { stdout } = await orch(["cluster", "status"], { ORCH_HOST: api.host });
  const lines = stdout.split("\n").filter((line) => line.startsWith(" "));
  expect(lines.map((line) => line.trim())).toEqual([
    "n2 (voter) has 39",
    "n3 (voter) does not answer, so its log is unknown",
    "n4 (voter) does not answer, had 39 when it last did",
    "n5 (voter) answers, but its log is not known yet",
    "n6 (standby) has at least 39",
    "n7 (voter) has 39, and is getting a snapshot",
  ]);
});

test("cluster status shows a mass-failure hold, and cluster release the number of its tasks", async () => {
  const times = { since: "2026-01-31T03:07:32.000Z", until: "2026-01-31T03:12:45.000Z" };
  let massFailureHold: MassFailureHoldView | null = { down: 4, nodes: 6, held: 1, ...times };
  api = await TestApi.start({
    "GET /v1/nodes": sendJson([nodeView()]),
    "GET /v1/cluster": (...call) => sendJson({ ...clusterView(), massFailureHold })(...call),
    "POST /v1/cluster/release": (...call) => {
      const changed = massFailureHold !== null;
      massFailureHold = null;
      sendJson({ version: null, changed })(...call);
    },
  });
  const { host, seen } = api;
  const run = async (...words: string[]) => orch(words, { ORCH_HOST: host });
  expect((await run("cluster", "status")).stdout).toContain(
    "\nHold:     4 of 6 nodes went down within a minute; 1 task must wait until 2026-01-31T03:12:45.000Z, or until you run `orch cluster release`\n",
  );
  const released = "The mass-failure hold was released. 1 task of 4 nodes can be replaced now.\n";
  expect(await run("cluster", "release")).toEqual({ code: 0, stdout: "", stderr: released });
  const idle = "There was no mass-failure hold.\n";
  expect(await run("cluster", "release")).toEqual({ code: 0, stdout: "", stderr: idle });
  const json = await run("cluster", "release", "--json");
  expect(JSON.parse(json.stdout)).toEqual({ changed: false, massFailureHold: null });
  expect((await run("cluster", "status")).stdout).not.toContain("Hold");
  const writes = seen.filter(({ method }) => method === "POST");
  expect(new Set(writes.map(({ headers }) => headers["idempotency-key"])).size).toBe(3);
});

test("a restarted node does not claim that it has never had a manager", async () => {
  const host = await survivor({ ...LOCAL, managerAgeMs: null });
  const { stderr } = await orch(["node", "ls", "--timeout", "1s"], { ORCH_HOST: host });
  expect(stderr).toContain("It has not heard from a manager since it started.");
});

test("`orch status` counts a cordoned node as ready", async () => {
  api = await TestApi.start({
    "GET /v1/cluster": sendJson(clusterView()),
    "GET /v1/nodes": sendJson([nodeView({ status: "cordoned" }), nodeView({ status: "down" })]),
    "GET /v1/jobs": sendJson([]),
    "GET /v1/conditions": sendJson([]),
  });
  expect((await orch(["status"], { ORCH_HOST: api.host })).stdout).toContain("1 of 2 nodes ready");
});
