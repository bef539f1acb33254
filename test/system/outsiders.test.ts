import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { generateKeyPair } from "@libp2p/crypto/keys";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { fault, type Fault, OrchError } from "../../lib/errors.ts";
import type { LocalView } from "../../contract/local.ts";
import type { NodeView } from "../../contract/nodes.ts";
import { requestJoin } from "../../node/network/libp2p/join.ts";
import { LIMITS } from "../../node/network/libp2p/network-limits.ts";
import { type JoinToken, parseToken } from "../../node/network/libp2p/token.ts";
import { Abuser } from "../fixtures/abuse.ts";
import { AckedWrites } from "../fixtures/acked-writes.ts";
import { breakHandshakes } from "../fixtures/broken-handshake.ts";
import { patient, RealCluster, type RealNode } from "../fixtures/real-cluster.ts";

/** Attacks by somebody who can reach the ports of the nodes, or has an old token. */

const MIB = 1024 * 1024;
/**
 * How much memory a node may use for invalid data. Its buffers are bounded, but the garbage
 * collector frees them late.
 */
const GROWTH_MIB = 150;

let cluster: RealCluster;

beforeAll(async () => {
  cluster = await RealCluster.start({ nodes: 3, spare: 1 });
});

afterAll(async () => {
  await cluster.stop();
});

async function tokenOf(of: RealCluster): Promise<JoinToken> {
  const { token } = await of.node(1).get<{ token: string }>("/v1/nodes/token");
  const parsed = parseToken(token);
  if ("code" in parsed) throw new OrchError(parsed);
  return parsed;
}

/** Asks to join with an invalid description, and returns the fault of the answer. */
async function refusalOf(peer: string, token: JoinToken): Promise<Fault> {
  try {
    const signal = AbortSignal.timeout(20_000);
    const key = await generateKeyPair("Ed25519");
    await requestJoin({ key, peer, token, hello: Buffer.from("{}"), signal });
    return fault("unknown", "The join was answered", "");
  } catch (error) {
    if (error instanceof OrchError) return error.fault;
    throw error;
  }
}

function abuserOf(address: string): Abuser {
  const abuser = new Abuser(address);
  onTestFinished(() => abuser.end());
  return abuser;
}

/** Returns each node's process, term, manager and voters. Invalid data must not change them. */
async function standing(): Promise<readonly string[]> {
  const { running } = cluster;
  const views = await Promise.all(running.map((node) => node.get<LocalView>("/debug/raft")));
  return views.map((view, index) =>
    [running[index]?.pid, view.id, view.term, view.manager, view.voters.join()].join(" "),
  );
}

/** Sends bodies and headers that no route accepts. Returns the statuses of the answers. */
async function badRequests(node: RealNode): Promise<number[]> {
  const token = readFileSync(join(node.dataDir, "admin.token"), "utf8").trim();
  const json = "application/json";
  const huge = `${" ".repeat(5 * MIB)}{}`;
  const bodies: readonly (readonly [string, string])[] = [
    [huge, json],
    [JSON.stringify({ compose: "x".repeat(1.5 * MIB) }), json],
    [`${"[".repeat(500_000)}${"]".repeat(500_000)}`, json],
    ['{"compose":', json],
    [JSON.stringify({ compose: "a: &a [*a, *a]\n" }), json],
    [JSON.stringify({ compose: `x: ${"[".repeat(20_000)}\n` }), json],
    [JSON.stringify({ compose: 5 }), json],
    [JSON.stringify({ spec: { name: "x", services: [{ replicas: 1e300 }] } }), json],
    ["compose=x", "application/x-www-form-urlencoded"],
    ['{"__proto__":{"compose":"x"}}', json],
    ["null", json],
  ];
  const statuses: number[] = [];
  for (const [body, type] of bodies) {
    for (const authorization of [`Bearer ${token}`, "Bearer no"]) {
      const answer = await fetch(`http://${node.api}/v1/jobs/bad`, {
        method: "PUT",
        headers: { authorization, "content-type": type },
        body,
        signal: AbortSignal.timeout(10_000),
      }).catch(() => null);
      // The server may close the connection in the middle of a body that is far too large. `fetch`
      // may then fail before it has the answer, so use the expected status.
      const cutOff = body === huge ? (authorization.endsWith("no") ? 401 : 413) : 0;
      statuses.push(answer?.status ?? cutOff);
    }
  }
  return statuses;
}

test("invalid data on every port changes only counters", async () => {
  const tasks = await cluster.runAnew("shop", 3);
  const before = await standing();
  const writes = new AckedWrites(cluster, "abuse");
  onTestFinished(async () => {
    await writes.end();
  });
  await writes.more(20);
  const manager = await cluster.manager();
  const metrics = await manager.metrics();

  // Attack the peer port with random bytes, half a handshake, silence, and broken connections.
  const peers = abuserOf(manager.listen);
  peers.say(60, () => randomBytes(64 * 1024));
  peers.say(40, () => "\u0013/multistream/1.0.0\n");
  peers.say(40, () =>
    Buffer.concat([Buffer.from("\u0013/multistream/1.0.0\n\u0007/noise\n"), randomBytes(4096)]),
  );
  peers.say(40, () => "");
  for (let round = 0; round < 5; round += 1) await peers.breakOff(40, 32 * 1024);
  await writes.more(20);

  // Attack the API, with requests that never end, are invalid, or are too large, and with bodies
  // that can't be parsed.
  const callers = abuserOf(manager.api);
  callers.say(60, () => "GET /v1/jobs HTTP/1.1\r\nHost: 127.0.0.1\r\nX-Slow: ");
  callers.say(40, () => randomBytes(16 * 1024));
  callers.say(20, () => `GET / HTTP/1.1\r\nHost: 127.0.0.1\r\nX: ${"x".repeat(64 * 1024)}\r\n\r\n`);
  // The server refuses these requests at once, but keeps waiting for their missing bodies.
  const patientCallers = abuserOf(manager.api);
  const endless =
    "Host: 127.0.0.1\r\nContent-Type: application/json\r\nContent-Length: 99999999999";
  patientCallers.say(20, () => `PUT /v1/jobs/x HTTP/1.1\r\n${endless}\r\n\r\n{`);
  const statuses = await badRequests(manager);
  expect(statuses.length).toBe(22);
  expect(statuses.filter((status) => ![400, 401, 413].includes(status))).toEqual([]);
  expect(statuses.slice(0, 4)).toEqual([413, 401, 413, 401]);
  await writes.more(20);

  // The server closes useless connections by itself.
  await vi.waitFor(() => {
    expect([peers.open, callers.open]).toEqual([0, 0]);
  }, patient);
  expect(callers.answers.filter((answer) => /^HTTP\/1\.1 4(?:00|13) /u.test(answer))).toHaveLength(
    120,
  );
  expect(
    patientCallers.answers.filter((answer) => answer.startsWith("HTTP/1.1 401 ")),
  ).toHaveLength(20);
  await writes.more(20);

  expect(await standing()).toEqual(before);
  expect(await cluster.settled("shop", 3)).toEqual(tasks);
  const nodes = await manager.get<NodeView[]>("/v1/nodes");
  expect(nodes.map(({ status }) => status)).toEqual(["ready", "ready", "ready"]);
  expect(await writes.lost()).toEqual([]);
  expect(await manager.request("/v1/jobs/bad")).toMatchObject({ status: 404 });
  const after = await manager.metrics();
  const grown = (name: string): number => (after[name] ?? Number.NaN) - (metrics[name] ?? 0);
  expect(grown("orch_api_refused_total")).toBeGreaterThanOrEqual(statuses.length);
  expect(grown("orch_api_too_large_total")).toBeGreaterThanOrEqual(1);
  expect(grown("orch_api_unauthorized_total")).toBeGreaterThanOrEqual(9);
  expect(grown("orch_raft_commit_index")).toBeGreaterThanOrEqual(60);
  expect(grown("process_resident_memory_bytes") / MIB).toBeLessThan(GROWTH_MIB);
  expect(manager.logEnd()).not.toContain("    at ");
});

test("only a connection with a proof gets as far as the encrypted handshake", async () => {
  const { listen } = cluster.node(1);
  expect(await breakHandshakes(listen, null, 1)).toBe(0);
  expect(await breakHandshakes(listen, await tokenOf(cluster), 1)).toBe(1);
});

test("a node survives connections that break off after the encrypted handshake", async () => {
  const token = await tokenOf(cluster);
  const pids = cluster.nodes.slice(0, 3).map(({ pid }) => pid);
  await Promise.all(cluster.running.map(({ listen }) => breakHandshakes(listen, token, 12)));
  const writes = new AckedWrites(cluster, "outsiders");
  // Continue until the nodes have cleaned up after these connections, because this clean-up once
  // made a node end.
  const untilMs = performance.now() + LIMITS.nonMemberMs + 2_000;
  while (performance.now() < untilMs) await writes.more(20);
  expect(await writes.lost()).toEqual([]);
  expect(cluster.running.map(({ pid }) => pid)).toEqual(pids);
});

test("connections without a proof cost little memory, and do not keep other nodes out", async () => {
  const target = await cluster.manager();
  const before = await target.metrics();
  const abuser = abuserOf(target.listen);
  abuser.say(2 * LIMITS.maxUnproven, () => "");
  abuser.say(16, () => randomBytes(MIB));
  expect(await refusalOf(target.listen, await tokenOf(cluster))).toMatchObject({ code: "invalid" });
  const after = await target.metrics();
  const grown = (name: string): number => (after[name] ?? Number.NaN) - (before[name] ?? 0);
  expect(grown("process_resident_memory_bytes") / MIB).toBeLessThan(100);
});

test("a removed machine cannot come back with any secret that it knows, but a member that was off can", async () => {
  const [asked, away, removed] = [cluster.node(1), cluster.node(3), cluster.node(4)];
  const first = await tokenOf(cluster);
  const { token } = await asked.get<{ token: string }>("/v1/nodes/token");
  removed.spawn("join", asked.listen, "--token", token);
  await removed.ready();
  expect(await asked.orch("node", "token", "--rotate", "-q")).toMatchObject({ code: 0 });
  // This token contains the current join secret. Every member has that secret in its data folder,
  // including the member that is removed next.
  const known = await tokenOf(cluster);
  await away.end("SIGKILL");
  expect(await asked.orch("node", "rm", removed.name, "--force")).toMatchObject({ code: 0 });
  await removed.ended();
  await vi.waitFor(async () => {
    for (const old of [first, known]) {
      for (const { listen } of cluster.running)
        expect(await refusalOf(listen, old)).toMatchObject({ code: "token-refused" });
    }
  }, patient);
  await away.restart();
  await vi.waitFor(async () => {
    const nodes = await asked.get<readonly NodeView[]>("/v1/nodes");
    expect(nodes.map(({ status }) => status)).toEqual(["ready", "ready", "ready"]);
  }, patient);
});
