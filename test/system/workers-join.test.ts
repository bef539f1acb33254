import { readFileSync } from "node:fs";
import { join } from "node:path";
import { generateKeyPair } from "@libp2p/crypto/keys";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import type { ConnectionKeyView, NodeView } from "../../contract/nodes.ts";
import { present } from "../../lib/assert.ts";
import type { Identity } from "../../node/core/ports/disk.ts";
import { memberKeyOf } from "../../node/network/cluster-id.ts";
import { joinCluster } from "../../node/network/join-cluster.ts";
import { loadIdentityKey } from "../../node/network/libp2p/identity.ts";
import { type JoinToken, parseToken } from "../../node/network/libp2p/token.ts";
import { lastIdentity } from "../../node/storage/disk.ts";
import { KEY_FILE } from "../../node/storage/layout.ts";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import { nodeFacts } from "../fixtures/cluster.ts";
import { filesUnder, openedFile } from "../fixtures/opened-files.ts";
import { orch } from "../fixtures/orch-process.ts";
import { patient, RealCluster, type RealNode } from "../fixtures/real-cluster.ts";

/* One story: each test goes on where the one before has ended. */

const LONG_MS = 120_000;
const facts = nodeFacts("guest", { featureLevel: FEATURE_LEVEL });

let cluster: RealCluster;
let [founder, worker, second]: [RealNode, RealNode, RealNode] = Object([]);

beforeAll(async () => {
  const flags = ["--driver", "process", "--no-discovery"];
  cluster = await RealCluster.start({ nodes: 1, spare: 3, flags, isEphemeral: false });
  [founder, worker, second] = [cluster.node(1), cluster.node(2), cluster.node(3)];
}, LONG_MS);

afterAll(() => cluster.stop());

async function run(on: RealNode, ...words: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await on.orch(...words);
  if (code !== 0) throw new Error(stderr);
  return stdout.trim();
}

function read(text: string): JoinToken {
  const token = parseToken(text);
  if ("code" in token) throw new Error(token.message);
  return token;
}

function identityOf({ dataDir }: RealNode): Identity {
  return present(lastIdentity(dataDir), "the node has joined");
}

/** Those of the secrets that are in some file of the node's folder, as text or as bytes. */
function found({ dataDir }: RealNode, secrets: readonly string[]): string[] {
  const files = filesUnder(dataDir).map(openedFile);
  return secrets.filter((secret) =>
    files.some((file) => file.includes(secret) || file.includes(Buffer.from(secret, "base64url"))),
  );
}

async function secretsNow(on: RealNode): Promise<string[]> {
  const words = await Promise.all([run(on, "node", "token"), run(on, "node", "token", "--worker")]);
  const secrets = words.map((word) => Buffer.from(read(word).secret).toString("base64url"));
  return [...words, ...secrets, identityOf(on).memberSecret];
}

test(
  "workers join, connect with each other, and keep no secret",
  { timeout: LONG_MS },
  async () => {
    const token = await run(founder, "node", "token", "--worker");
    worker.spawn("join", founder.listen, "--token", token, "--label", "db=yes");
    second.spawn("join", founder.listen, "--token", token);
    await Promise.all([worker.ready(), second.ready()]);
    const view = await founder.get<NodeView>("/v1/nodes/n2");
    expect([view.worker, view.holdsLog, view.labels]).toEqual(["confined", false, {}]);
    await vi.waitFor(() => {
      const log = readFileSync(worker.logPath, "utf8");
      expect(log).toContain(`run \`orch node label ${worker.id} db=yes\``);
    }, patient);
    await connected(worker, second);
    const secrets = await secretsNow(founder);
    expect(found(worker, secrets)).toEqual([]);
    expect(found(founder, secrets)).toHaveLength(2);
  },
);

test("a worker shows its own events without a token", { timeout: LONG_MS }, async () => {
  await vi.waitFor(async () => expect(await run(worker, "events")).toContain("node n2"), patient);
  expect(await run(worker, "events")).not.toMatch(/node n[13]/);
});

function connected(one: RealNode, other: RealNode): Promise<void> {
  return vi.waitFor(async () => {
    const { status } = await one.get<NodeView>(`/v1/nodes/${other.id}?consistency=stale`);
    expect(status).toBe("ready");
  }, patient);
}

test("a worker admits nobody, and its folder lets nobody join", { timeout: LONG_MS }, async () => {
  const guest = { key: await generateKeyPair("Ed25519"), facts };
  const full = read(await run(founder, "node", "token"));
  const forWorkers = read(await run(founder, "node", "token", "--worker"));
  for (const token of [full, forWorkers])
    await expect(joinCluster([worker.listen], token, guest)).rejects.toMatchObject({
      fault: { code: "forbidden", hint: expect.stringContaining("Name a full member") },
    });

  await worker.end("SIGTERM");
  const { clusterId, joinSecret, memberSecret, memberKey = "" } = identityOf(worker);
  const own = { key: await loadIdentityKey(join(worker.dataDir, KEY_FILE)), facts };
  for (const text of [joinSecret, memberSecret, memberKey]) {
    const token = { clusterId, secret: Buffer.from(text, "base64url") };
    await expect(joinCluster([founder.listen], token, guest)).rejects.toThrow("refused the token");
    await expect(joinCluster([founder.listen], token, own)).rejects.toThrow(/could not prove/);
  }
  expect(await founder.get<NodeView[]>("/v1/nodes")).toHaveLength(3);
  await worker.restart();
});

test(
  "a worker that was off finds a cluster of which it knows nobody",
  { timeout: LONG_MS },
  async () => {
    await worker.end("SIGTERM");
    await run(founder, "node", "promote", "n3");
    expect(await run(second, "node", "token")).toBe(await run(founder, "node", "token"));
    await vi.waitFor(() => {
      const { joinSecret, memberSecret } = identityOf(second);
      expect(found(founder, [memberSecret])).toEqual([identityOf(founder).memberSecret]);
      expect(joinSecret).not.toBe("");
    }, patient);
    const { memberSecret } = identityOf(founder);
    await run(founder, "node", "leave", "n1");
    await founder.ended();
    expect(found(founder, [memberSecret])).toEqual([]);
    await worker.restart();
    await vi.waitFor(
      () => expect(identityOf(worker).peers).toMatchObject([{ id: second.id }]),
      patient,
    );
  },
);

test("the key is replaced while a worker is off", { timeout: LONG_MS }, async () => {
  const member = cluster.node(4);
  member.spawn("join", second.listen, "--token", await run(second, "node", "token"), "--no-vote");
  await member.ready();
  await connected(worker, member);
  const old = identityOf(member).memberSecret;
  await worker.end("SIGTERM");
  const headers = { "content-type": "application/json" };
  const asked = { method: "POST", headers, body: "{}", timeoutMs: patient.timeout } as const;
  expect(await member.request("/v1/keys/connection/rotate", asked)).toMatchObject({ status: 200 });
  const pending = async (): Promise<string[]> =>
    (await second.get<ConnectionKeyView>("/v1/keys/connection")).pending.map(({ name }) => name);
  await vi.waitFor(async () => expect(await pending()).toEqual(["n2"]), patient);
  await worker.restart();
  await vi.waitFor(async () => {
    const { memberSecret } = identityOf(member);
    expect([await pending(), memberSecret === old]).toEqual([[], false]);
    expect(identityOf(worker).memberKey).toBe(memberKeyOf(memberSecret));
  }, patient);
  expect(found(worker, [old, ...(await secretsNow(member))])).toEqual([]);
});

test("a demoted node keeps no copy of its secrets", { timeout: LONG_MS }, async () => {
  const member = cluster.node(4);
  const { joinSecret, memberSecret } = identityOf(member);
  expect(found(member, [joinSecret, memberSecret])).toHaveLength(2);
  await run(second, "node", "demote", "n4");
  await vi.waitFor(() => expect(found(member, [joinSecret, memberSecret])).toEqual([]), patient);
  await member.end("SIGTERM");
});

test(
  "a worker that was removed while off learns it, and returns with a token",
  { timeout: LONG_MS },
  async () => {
    const member = cluster.node(4);
    await run(second, "node", "rm", "--force", "n4");
    // The cluster accepts a removed node for some seconds, to tell it in its session.
    await second.end("SIGTERM");
    await second.restart();
    member.spawn("start");
    await member.ended();
    expect(member.logEnd()).toContain("no longer a member");
    const rejoin = ["node", "rejoin", "--data-dir", member.dataDir];
    const ORCH_JOIN_TOKEN = await run(second, "node", "token");
    const [none, full] = [await orch(rejoin), await orch(rejoin, { ORCH_JOIN_TOKEN })];
    const start = await orch(["node", "start", "--data-dir", member.dataDir]);
    expect([none.code, full.code, start.code]).toEqual([64, 77, 77]);
    for (const { stderr } of [none, full, start])
      expect(stderr).toContain("`orch node token --worker`");
    expect(full.stderr).toContain("`orch node promote`");
    const token = await run(second, "node", "token", "--worker");
    member.spawn("rejoin", "--token", token);
    await member.ready();
    expect((await second.get<NodeView>("/v1/nodes/n4")).worker).toBe("confined");
  },
);

test("a worker that joins again with the full token stays one", { timeout: LONG_MS }, async () => {
  await worker.end("SIGTERM");
  const own = { key: await loadIdentityKey(join(worker.dataDir, KEY_FILE)), facts };
  const full = read(await run(second, "node", "token"));
  const identity = await vi.waitFor(() => joinCluster([second.listen], full, own), patient);
  expect(identity).toMatchObject({ joinSecret: "", memberSecret: "" });
  expect((await second.get<NodeView>(`/v1/nodes/${worker.id}`)).worker).toBe("confined");
});

test(
  "a recovered cluster does not take the replaced key from its old log",
  { timeout: LONG_MS },
  async () => {
    await Promise.all(cluster.running.map((node) => node.end("SIGTERM")));
    const { memberSecret: old } = identityOf(second);
    expect(await orch(["cluster", "recover", "--data-dir", second.dataDir, "--yes"])).toMatchObject(
      { code: 0 },
    );
    const { memberSecret } = identityOf(second);
    await second.restart();
    const guest = { key: await generateKeyPair("Ed25519"), facts };
    const identity = await joinCluster(
      [second.listen],
      read(await run(second, "node", "token")),
      guest,
    );
    expect([identity.memberSecret, memberSecret === old]).toEqual([memberSecret, false]);
  },
);
