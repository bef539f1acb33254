import { randomBytes } from "node:crypto";
import { generateKeyPair } from "@libp2p/crypto/keys";
import type { Connection, PrivateKey, Stream } from "@libp2p/interface";
import { multiaddr } from "@multiformats/multiaddr";
import { afterEach, expect, test, vi } from "vitest";
import { type LocalNetwork, LocalNetworks } from "../../../test/fixtures/local-network.ts";
import { CLUSTER_SECRETS, TOKEN, WORKER_SECRETS } from "../../../test/fixtures/secrets.ts";
import type { ClusterSecrets, Network } from "../../core/ports/network.ts";
import { ConnectionProtector } from "./connection-protector.ts";
import { FrameInbox } from "./frame-inbox.ts";
import { FrameStream } from "./frame-stream.ts";
import { createJoiner, startHost } from "./host.ts";
import { nodeIdOf } from "./identity.ts";
import { requestJoin } from "./join.ts";
import { LIMITS, type Limits } from "./network-limits.ts";
import { MEMBERS_FRAME, MEMBERS_PROTOCOL } from "./protocols.ts";

const patient = { timeout: 20_000, interval: 10 };
/**
 * With these limits, a lost node asks an unknown node for the member list each time that the
 * unknown node connects.
 */
const eager: Limits = { ...LIMITS, memberQueryEveryMs: 0 };
/**
 * The cluster's secrets after a node was removed. A node that was away at that time still has the
 * old ones.
 */
const RENEWED: ClusterSecrets = { ...CLUSTER_SECRETS, joinSecret: randomBytes(32) };

const networks = new LocalNetworks();

afterEach(() => networks.close());

/** Starts a node that has these secrets and knows no other member. */
async function side(
  of: ClusterSecrets = CLUSTER_SECRETS,
  limits: Limits = LIMITS,
): Promise<LocalNetwork> {
  const opened = await networks.open(limits);
  const { network } = opened;
  network.admit(new Set([network.self]), of);
  return opened;
}

/** Adds `to` to the node's member list, so that the node dials it again and again. */
function dials(
  { network }: LocalNetwork,
  { network: to }: LocalNetwork,
  of: ClusterSecrets = CLUSTER_SECRETS,
): void {
  network.admit(new Set([network.self, to.self]), of);
  network.connect([{ id: to.self, addresses: to.addresses() }]);
}

function addressOf(network: Network): string {
  return network.addresses()[0] ?? "";
}

async function refusedTwiceMore({ network }: LocalNetwork): Promise<void> {
  const before = network.counters().nonMembersRefused;
  await vi.waitFor(
    () => expect(network.counters().nonMembersRefused).toBeGreaterThan(before + 1),
    patient,
  );
}

test("a lost node asks an unknown member for the member list, then connects with it", async () => {
  const lost = await side();
  const manager = await side(RENEWED);
  lost.network.findCluster(true);
  dials(manager, lost, RENEWED);
  const memberLists = { by: manager.network.self, list: `the members, for ${lost.network.self}` };
  await vi.waitFor(() => expect(lost.log.memberLists).toContainEqual(memberLists), patient);
  expect(lost.log.up).toEqual([]);
  lost.network.admit(new Set([lost.network.self, manager.network.self]), CLUSTER_SECRETS);
  await vi.waitFor(() => expect(lost.log.up).toEqual([manager.network.self]), patient);
  await vi.waitFor(() => expect(manager.log.up).toEqual([lost.network.self]), patient);
  manager.network.send(lost.network.self, Buffer.from("work"));
  await vi.waitFor(
    () => expect(lost.log.frames).toEqual([{ from: manager.network.self, text: "work" }]),
    patient,
  );
});

test("a node that is not lost does not ask", async () => {
  const settled = await side(CLUSTER_SECRETS, eager);
  const nonMember = await side();
  dials(nonMember, settled);
  await refusedTwiceMore(settled);
  settled.network.findCluster(true);
  await vi.waitFor(() => expect(settled.log.memberLists).toHaveLength(1), patient);
  settled.network.findCluster(false);
  await refusedTwiceMore(settled);
  const asked = settled.log.memberLists.length;
  await refusedTwiceMore(settled);
  expect(settled.log.memberLists).toHaveLength(asked);
});

test("a node without the member secret is not asked, nor is one of another cluster", async () => {
  const others = [
    { ...RENEWED, memberSecret: randomBytes(32) },
    { ...CLUSTER_SECRETS, clusterId: "ffffffffffffffff" },
  ];
  for (const other of others) {
    const lost = await side(CLUSTER_SECRETS, eager);
    const nonMember = await side();
    lost.network.findCluster(true);
    dials(nonMember, lost, other);
    await refusedTwiceMore(lost);
    expect([lost.log.memberLists, lost.log.up, nonMember.log.up]).toEqual([[], [], []]);
  }
});

test("a lost worker asks an unknown full member", async () => {
  const lost = await side(WORKER_SECRETS);
  lost.network.findCluster(true);
  dials(await side(RENEWED), lost, RENEWED);
  await vi.waitFor(() => expect(lost.log.memberLists).toHaveLength(1), patient);
});

test("a lost node asks a known worker only if it has been promoted", async () => {
  const [lost, worker, promoted] = [await side(), await side(WORKER_SECRETS), await side()];
  const workers = new Set([worker.network.self, promoted.network.self]);
  lost.network.admit(new Set([lost.network.self, ...workers]), CLUSTER_SECRETS, workers);
  dials(worker, lost, WORKER_SECRETS);
  dials(promoted, lost);
  await vi.waitFor(() => expect(new Set(lost.log.up)).toEqual(workers), patient);
  lost.network.findCluster(true);
  // The node ends the connection after the answer, and the other end dials again.
  await vi.waitFor(() => expect(lost.log.up.length).toBeGreaterThan(2), patient);
  expect(new Set(lost.log.memberLists.map(({ by }) => by))).toEqual(
    new Set([promoted.network.self]),
  );
});

test("a node that has only a join token is not asked", async () => {
  const lost = await side(CLUSTER_SECRETS, eager);
  lost.network.findCluster(true);
  const key = await generateKeyPair("Ed25519");
  const joiner = await networks.joiner(key);
  const connection = await joiner.dial(multiaddr(addressOf(lost.network)));
  await connection.newStream("/orch/rpc/1").catch(() => null);
  await vi.waitFor(() => expect(lost.network.counters().nonMembersRefused).toBe(1), patient);
  expect(lost.log.memberLists).toEqual([]);
});

test("only members are answered", async () => {
  const member = await side();
  const joiner = await networks.joiner(await generateKeyPair("Ed25519"));
  const connection = await joiner.dial(multiaddr(addressOf(member.network)));
  const stream = await connection.newStream(MEMBERS_PROTOCOL).catch(() => null);
  await vi.waitFor(() => expect(member.network.counters().nonMembersRefused).toBe(1), patient);
  await vi.waitFor(() => expect(stream?.status).not.toBe("open"), patient);
});

test("a lost node still lets other nodes join", async () => {
  const lost = await side();
  lost.network.findCluster(true);
  const key = await generateKeyPair("Ed25519");
  const { answer } = await requestJoin({
    key,
    peer: addressOf(lost.network),
    token: TOKEN,
    hello: Buffer.from("new"),
    signal: AbortSignal.timeout(20_000),
  });
  expect(Buffer.from(answer).toString()).toBe(`${nodeIdOf(key)} new`);
  expect(lost.network.counters().nonMembersRefused).toBe(0);
});

function framed(stream: Stream): { readonly frames: FrameStream; readonly inbox: FrameInbox } {
  const inbox = new FrameInbox();
  const frames = new FrameStream(stream, 1 << 20, { onFrame: inbox.push, onClosed: inbox.fail });
  return { frames, inbox };
}

test("a malformed question is counted and not answered", async () => {
  const member = await side();
  const key = await generateKeyPair("Ed25519");
  member.network.admit(new Set([member.network.self, nodeIdOf(key)]), CLUSTER_SECRETS);
  const asker = await networks.joiner(key);
  const connection = await asker.dial(multiaddr(addressOf(member.network)));
  const questions = [
    [MEMBERS_FRAME.question, Buffer.alloc(2 << 10, "x")],
    [MEMBERS_FRAME.answer, new Uint8Array()],
  ] as const;
  for (const [count, [type, payload]] of questions.entries()) {
    const { frames, inbox } = framed(await connection.newStream(MEMBERS_PROTOCOL));
    await frames.write(type, payload);
    await expect(inbox.next(AbortSignal.timeout(10_000))).rejects.toThrow(/stream/);
    expect(member.network.counters().badFrames).toBe(count + 1);
  }
  const { frames, inbox } = framed(await connection.newStream(MEMBERS_PROTOCOL));
  await frames.write(MEMBERS_FRAME.question, new Uint8Array());
  expect((await inbox.next(AbortSignal.timeout(10_000))).type).toBe(MEMBERS_FRAME.answer);
});

type Answer = readonly [type: number, payload: Uint8Array];

/**
 * Connects a member that `network` does not know. When it is asked for the member list, it sends
 * this answer.
 */
async function raw(
  network: Network,
  key: PrivateKey,
  answer: Answer,
): Promise<{ readonly connection: Connection; readonly asked: () => number }> {
  const verifier = { credentials: RENEWED, isMember: () => true, isLost: false };
  const protector = new ConnectionProtector({ key, limits: LIMITS, verifier: () => verifier });
  const node = await createJoiner(key, protector, LIMITS);
  networks.closes(() => node.stop());
  await startHost(node, []);
  let asked = 0;
  await node.handle(MEMBERS_PROTOCOL, async (stream) => {
    const { frames, inbox } = framed(stream);
    await inbox.next(AbortSignal.timeout(10_000));
    asked += 1;
    await frames.write(...answer);
  });
  return { connection: await node.dial(multiaddr(addressOf(network))), asked: () => asked };
}

test("a malformed answer is counted and ignored", async () => {
  const lost = await side(CLUSTER_SECRETS, eager);
  lost.network.findCluster(true);
  const key = await generateKeyPair("Ed25519");
  const answers: readonly Answer[] = [
    [MEMBERS_FRAME.question, Buffer.from("whoever I like")],
    [MEMBERS_FRAME.answer, Buffer.alloc(100 << 10, "x")],
  ];
  for (const answer of answers) {
    const before = lost.network.counters().badFrames;
    await raw(lost.network, key, answer);
    await vi.waitFor(() => expect(lost.network.counters().badFrames).toBe(before + 1), patient);
  }
  expect(lost.log.memberLists).toEqual([]);
});

test("a node is asked only once per interval, however often it connects", async () => {
  const lost = await side();
  lost.network.findCluster(true);
  const key = await generateKeyPair("Ed25519");
  const wrong: Answer = [MEMBERS_FRAME.question, new Uint8Array()];
  const first = await raw(lost.network, key, wrong);
  await vi.waitFor(() => expect(lost.network.counters().badFrames).toBe(1), patient);
  for (let again = 0; again < 3; again++) {
    const { connection, asked } = await raw(lost.network, key, wrong);
    // Open a stream and wait until it is refused. If the lost node asked for the member list again,
    // the question would arrive before the refusal.
    const before = lost.network.counters().nonMembersRefused;
    await connection.newStream("/orch/rpc/1").catch(() => null);
    await vi.waitFor(
      () => expect(lost.network.counters().nonMembersRefused).toBe(before + 1),
      patient,
    );
    expect(asked()).toBe(0);
  }
  expect(first.asked()).toBe(1);
});
