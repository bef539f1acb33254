import { randomBytes } from "node:crypto";
import { createServer } from "node:net";
import { once } from "node:events";
import { generateKeyPair } from "@libp2p/crypto/keys";
import type { Connection, PrivateKey } from "@libp2p/interface";
import { multiaddr } from "@multiformats/multiaddr";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { type LocalNetwork, LocalNetworks } from "../../../test/fixtures/local-network.ts";
import { recorder } from "../../../test/compliance/network.ts";
import { CLUSTER_SECRETS, TOKEN } from "../../../test/fixtures/secrets.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { ClusterSecrets, Network, NetworkHandlers } from "../../core/ports/network.ts";
import { FrameInbox } from "./frame-inbox.ts";
import { FrameStream } from "./frame-stream.ts";
import { nodeIdOf } from "./identity.ts";
import { requestJoin, type JoinAnswer } from "./join.ts";
import { createNetwork } from "./libp2p.ts";
import { LIMITS, type Limits } from "./network-limits.ts";
import { BULK_FRAME, BULK_PROTOCOL, JOIN_FRAME, JOIN_PROTOCOL } from "./protocols.ts";
import type { JoinToken } from "./token.ts";

const patient = { timeout: 20_000, interval: 10 };
const hello = Buffer.from("hello, I am new");

const networks = new LocalNetworks();
let key: PrivateKey;

beforeEach(async () => {
  key = await generateKeyPair("Ed25519");
});

afterEach(() => networks.close());

async function server(
  onJoin?: NetworkHandlers["onJoin"],
  secrets: ClusterSecrets = CLUSTER_SECRETS,
  limits: Limits = LIMITS,
): Promise<LocalNetwork> {
  const opened = await networks.open(limits, recorder(undefined, onJoin));
  const { network } = opened;
  network.admit(new Set([network.self]), secrets);
  return opened;
}

function addressOf(network: Network): string {
  return network.addresses()[0] ?? "";
}

function join(
  peer: string,
  with_: JoinToken = TOKEN,
  signal: AbortSignal = new AbortController().signal,
): Promise<JoinAnswer> {
  return requestJoin({ key, peer, token: with_, hello, signal });
}

test("a node with the token can join, by a multiaddr or by host and port", async () => {
  const joins: string[] = [];
  const { network } = await server((joiner, bytes) => {
    joins.push(`${joiner} ${Buffer.from(bytes).toString()}`);
    return Promise.resolve(Buffer.from("welcome"));
  });
  const port = /tcp\/(\d+)/.exec(addressOf(network))?.[1];
  for (const [peer, address] of [
    [addressOf(network), addressOf(network)],
    [`127.0.0.1:${port}`, addressOf(network)],
    [`localhost:${port}`, `/dns/localhost/tcp/${port}`],
    [`${addressOf(network)}/p2p/${network.self}`, `${addressOf(network)}/p2p/${network.self}`],
  ] as const) {
    expect(await join(peer)).toEqual({
      server: network.self,
      address,
      answer: new Uint8Array(Buffer.from("welcome")),
    });
  }
  expect(joins).toEqual(Array.from({ length: 4 }, () => `${nodeIdOf(key)} hello, I am new`));
  expect(network.counters().nonMembersRefused).toBe(0);
});

test("a node can join over IPv6", async () => {
  const network = await createNetwork({
    key: await generateKeyPair("Ed25519"),
    listen: ["/ip6/::1/tcp/0"],
    announce: [],
    log: () => {},
    discover: null,
    events: recorder(),
  });
  networks.closes(() => network.close());
  network.admit(new Set(), CLUSTER_SECRETS);
  const port = /tcp\/(\d+)/.exec(addressOf(network))?.[1];
  expect((await join(`[::1]:${port}`)).server).toBe(network.self);
});

test("a large hello and a large answer arrive complete", async () => {
  const { network } = await server((_joiner, bytes) =>
    Promise.resolve(Buffer.concat([bytes, Buffer.alloc(1_000_000 - bytes.byteLength, "x")])),
  );
  const big = randomBytes(64 << 10);
  const { answer } = await requestJoin({
    key,
    peer: addressOf(network),
    token: TOKEN,
    hello: big,
    signal: new AbortController().signal,
  });
  expect(answer.byteLength).toBe(1_000_000);
  expect(Buffer.from(answer.subarray(0, big.byteLength)).equals(big)).toBe(true);
});

test("a new member connects at once, and gossip works in both directions", async () => {
  let admitted: Network | undefined;
  const one = await server((joiner) => {
    admitted?.admit(new Set([admitted.self, joiner]), CLUSTER_SECRETS);
    return Promise.resolve(Buffer.from("welcome"));
  });
  admitted = one.network;
  await join(addressOf(one.network));
  const log = recorder();
  const network = await createNetwork({
    key,
    listen: ["/ip4/127.0.0.1/tcp/0"],
    announce: [],
    log: () => {},
    discover: null,
    events: log,
  });
  networks.closes(() => network.close());
  network.admit(new Set([one.network.self, network.self]), CLUSTER_SECRETS);
  network.connect([{ id: one.network.self, addresses: one.network.addresses() }]);
  await vi.waitFor(
    () => expect([one.log.up, log.up]).toEqual([[network.self], [one.network.self]]),
    patient,
  );
  await vi.waitFor(
    () => {
      network.gossip(Buffer.from("new"));
      one.network.gossip(Buffer.from("old"));
      expect(one.log.gossip).toContainEqual({ from: network.self, text: "new" });
      expect(log.gossip).toContainEqual({ from: one.network.self, text: "old" });
    },
    { ...patient, interval: 200 },
  );
});

test("a new member is refused until the other node knows about it", async () => {
  const { network, log } = await server();
  const newcomer = await createNetwork({
    key,
    listen: ["/ip4/127.0.0.1/tcp/0"],
    announce: [],
    log: () => {},
    discover: null,
    events: recorder(),
  });
  networks.closes(() => newcomer.close());
  newcomer.admit(new Set([newcomer.self, network.self]), CLUSTER_SECRETS);
  newcomer.connect([{ id: network.self, addresses: network.addresses() }]);
  await vi.waitFor(() => expect(network.counters().nonMembersRefused).toBeGreaterThan(1), patient);
  expect(log.up).toEqual([]);
  network.admit(new Set([newcomer.self, network.self]), CLUSTER_SECRETS);
  await vi.waitFor(() => expect(log.up).toEqual([newcomer.self]), patient);
});

test("an old token is refused before the join begins", async () => {
  const joins: string[] = [];
  const { network } = await server(
    (joiner) => {
      joins.push(joiner);
      return Promise.resolve(new Uint8Array());
    },
    { ...CLUSTER_SECRETS, joinSecret: randomBytes(32) },
  );
  await expect(join(addressOf(network))).rejects.toMatchObject({
    fault: {
      code: "token-refused",
      message: "That node refused the token, which is no longer valid",
    },
  });
  expect(joins).toEqual([]);
});

test("a token of another cluster is refused, and the error says why", async () => {
  const { network } = await server();
  await expect(
    join(addressOf(network), { clusterId: "ffffffffffffffff", secret: TOKEN.secret }),
  ).rejects.toMatchObject({
    fault: { code: "wrong-cluster" },
  });
  expect(network.counters().nonMembersRefused).toBe(1);
});

test("the cluster's own refusal reaches the joining node unchanged", async () => {
  const { network } = await server(() =>
    Promise.reject(new OrchError(fault("no-manager", "There is no manager now", "Try again."))),
  );
  await expect(join(addressOf(network))).rejects.toMatchObject({
    fault: { code: "no-manager", message: "There is no manager now" },
  });
});

test("a join that the cluster does not answer in time fails", async () => {
  const { network } = await server(() => new Promise(() => {}), CLUSTER_SECRETS, {
    ...LIMITS,
    joinAnswerMs: 200,
  });
  await expect(join(addressOf(network))).rejects.toMatchObject({ fault: { code: "unknown" } });
});

test("a node without a cluster, an unused port and another program count as unreachable", async () => {
  const { network } = await networks.open();
  await expect(join(addressOf(network))).rejects.toMatchObject({ fault: { code: "unreachable" } });
  expect(network.counters().nonMembersRefused).toBe(1);
  await expect(join("127.0.0.1:1")).rejects.toMatchObject({
    fault: {
      code: "unreachable",
      message: expect.stringContaining("127.0.0.1:1"),
      hint: expect.stringContaining("--advertise"),
    },
  });
  const other = createServer((socket) => socket.end("HTTP/1.1 400 Bad Request\r\n\r\n"));
  other.listen(0, "127.0.0.1");
  await once(other, "listening");
  const address = other.address();
  const port = typeof address === "object" && address !== null ? address.port : 0;
  await expect(join(`127.0.0.1:${port}`)).rejects.toMatchObject({ fault: { code: "unreachable" } });
  other.close();
  await expect(join("not an address")).rejects.toMatchObject({ fault: { code: "usage" } });
});

test("the caller can abort a join at any time", async () => {
  const reached = Promise.withResolvers<void>();
  const { network } = await server(() => {
    reached.resolve();
    return new Promise(() => {});
  });
  const control = new AbortController();
  const asking = join(addressOf(network), TOKEN, control.signal);
  void reached.promise.then(() => control.abort(new Error("enough")));
  await expect(asking).rejects.toThrow("enough");
});

/** Opens a join stream from a node that has proved the token. The test can send anything on it. */
async function talk(network: Network): Promise<{
  readonly connection: Connection;
  readonly frames: FrameStream;
  readonly inbox: FrameInbox;
}> {
  const node = await networks.joiner(await generateKeyPair("Ed25519"));
  const connection = await node.dial(multiaddr(addressOf(network)));
  const inbox = new FrameInbox();
  const frames = new FrameStream(await connection.newStream(JOIN_PROTOCOL), 1 << 20, {
    onFrame: inbox.push,
    onClosed: inbox.fail,
  });
  return { connection, frames, inbox };
}

test("a joining node that sends malformed data, too much or nothing is cut off", async () => {
  const quick = { ...LIMITS, nonMemberMs: 300, joinHelloMs: 300 };
  const { network } = await server(undefined, CLUSTER_SECRETS, quick);
  const nonsense = await talk(network);
  await nonsense.frames.write(JOIN_FRAME.answer, hello);
  const tooMuch = await talk(network);
  await tooMuch.frames.write(JOIN_FRAME.hello, Buffer.alloc(200 << 10)).catch(() => {});
  const slow = await talk(network);
  const silent = await networks.joiner(await generateKeyPair("Ed25519"));
  const connection = await silent.dial(multiaddr(addressOf(network)));
  await vi.waitFor(() => {
    const all = [nonsense, tooMuch, slow].map((one) => one.connection);
    expect([...all, connection].map(({ status }) => status)).not.toContain("open");
  }, patient);
});

test("a connection ends when its node is admitted, so that the node connects again as a member", async () => {
  const { network } = await server();
  const node = await networks.joiner(key);
  const connection = await node.dial(multiaddr(addressOf(network)));
  // A refused stream proves that the other node knows about the connection.
  await connection.newStream("/orch/rpc/1").catch(() => null);
  await vi.waitFor(() => expect(network.counters().nonMembersRefused).toBe(1), patient);
  expect(connection.status).toBe("open");
  network.admit(new Set([network.self, nodeIdOf(key)]), CLUSTER_SECRETS);
  await vi.waitFor(() => expect(connection.status).not.toBe("open"), patient);
});

test("a former member loses all its connections, also one that only reads a bulk answer", async () => {
  const { network } = await networks.open(
    LIMITS,
    recorder(async function* answer(_from, _request, signal) {
      yield Buffer.from("the first of many events");
      await new Promise((resolve) => signal.addEventListener("abort", resolve));
    }),
  );
  const former = nodeIdOf(key);
  network.admit(new Set([network.self, former]), CLUSTER_SECRETS);
  const node = await networks.joiner(key);
  const connection = await node.dial(multiaddr(addressOf(network)));
  const inbox = new FrameInbox();
  const frames = new FrameStream(await connection.newStream(BULK_PROTOCOL), 1 << 20, {
    onFrame: inbox.push,
    onClosed: inbox.fail,
  });
  await frames.write(BULK_FRAME.request, Buffer.from("{}"));
  expect((await inbox.next(AbortSignal.timeout(5_000))).type).toBe(BULK_FRAME.chunk);
  // A joining node is not a member either, but it keeps its connection.
  const joiner = await networks.joiner(await generateKeyPair("Ed25519"));
  const joining = await joiner.dial(multiaddr(addressOf(network)));
  await joining.newStream(JOIN_PROTOCOL);
  network.admit(new Set([network.self]), { ...CLUSTER_SECRETS, joinSecret: randomBytes(32) });
  await vi.waitFor(() => expect(connection.status).not.toBe("open"), patient);
  expect(joining.status).toBe("open");
});

test("a non-member can use no other protocol", async () => {
  const { network, log } = await server();
  const node = await networks.joiner(key);
  const connection = await node.dial(multiaddr(addressOf(network)));
  for (const [count, protocol] of [
    "/orch/rpc/1",
    "/orch/bulk/1",
    "/meshsub/1.2.0",
    "/meshsub/1.1.0",
    "/ipfs/id/1.0.0",
  ].entries()) {
    const stream = await connection.newStream(protocol).catch(() => null);
    if (stream?.status === "open") stream.send(randomBytes(100));
    await vi.waitFor(() => expect(network.counters().nonMembersRefused).toBe(count + 1), patient);
    await vi.waitFor(() => expect(stream?.status).not.toBe("open"), patient);
  }
  expect([log.up, log.frames]).toEqual([[], []]);
});

test("only a limited number of non-members may be connected", async () => {
  const { network } = await server(undefined, CLUSTER_SECRETS, { ...LIMITS, maxNonMembers: 2 });
  const statuses: Connection[] = [];
  for (let i = 0; i < 4; i++) {
    const node = await networks.joiner(await generateKeyPair("Ed25519"));
    const connection = await node.dial(multiaddr(addressOf(network))).catch(() => null);
    if (connection !== null) statuses.push(connection);
  }
  await vi.waitFor(
    () => expect(statuses.filter(({ status }) => status === "open").length).toBe(2),
    patient,
  );
  expect(network.counters().nonMembersRefused).toBe(2);
});
