import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { connect as connectSocket, createServer } from "node:net";
import { generateKeyPair } from "@libp2p/crypto/keys";
import { multiaddr } from "@multiformats/multiaddr";
import { afterEach, expect, test, vi } from "vitest";
import { type LocalNetwork, LocalNetworks } from "../../../test/fixtures/local-network.ts";
import { collect, introduce, recorder } from "../../../test/compliance/network.ts";
import type { Network, NetworkHandlers } from "../../core/ports/network.ts";
import { nodeIdOf } from "./identity.ts";
import { createNetwork } from "./libp2p.ts";
import { LIMITS, type Limits } from "./network-limits.ts";
import { CLUSTER_SECRETS } from "../../../test/fixtures/secrets.ts";

const patient = { timeout: 20_000, interval: 10 };
/**
 * Only the node with the smaller id dials. On a busy machine, a dial of the other one could arrive
 * so late that it replaces the connection, and that ends all transfers.
 */
const ONE_DIAL: Limits = { ...LIMITS, inboundWaitMs: 3_600_000 };
const networks = new LocalNetworks();

afterEach(() => networks.close());

function member(limits?: Limits, onBulk?: NetworkHandlers["onBulk"]): Promise<LocalNetwork> {
  return networks.open(limits, recorder(onBulk));
}

async function pair(
  limits: Limits = LIMITS,
  onBulk?: NetworkHandlers["onBulk"],
): Promise<[LocalNetwork, LocalNetwork]> {
  const [a, b] = [await member(limits, onBulk), await member(limits, onBulk)];
  introduce([a.network, b.network]);
  await vi.waitFor(() => expect([a.log.up.length, b.log.up.length]).toEqual([1, 1]), patient);
  return [a, b];
}

function until(condition: () => boolean): Promise<void> {
  return vi.waitFor(() => {
    if (!condition()) throw new Error("not yet");
  }, patient);
}

/** Resolves when a value has not changed for half a second. */
async function settled(value: () => number): Promise<void> {
  let last = value();
  let sinceMs = performance.now();
  await until(() => {
    if (value() !== last) {
      last = value();
      sinceMs = performance.now();
    }
    return performance.now() - sinceMs > 500;
  });
}

function portOf(network: Network): number {
  return Number(/\/tcp\/(\d+)/.exec(network.addresses()[0] ?? "")?.[1]);
}

test("a bulk stream of 100 MB never gets far ahead of a slow reader", async () => {
  const chunk = Buffer.alloc(1_000_000, "x");
  let sent = 0;
  const [a, b] = await pair(ONE_DIAL, async function* () {
    for (let i = 0; i < 100; i++) {
      sent += chunk.byteLength;
      yield chunk;
    }
  });
  let got = 0;
  let furthest = 0;
  for await (const piece of a.network.bulk(
    b.network.self,
    Buffer.from("x"),
    new AbortController().signal,
  )) {
    got += piece.byteLength;
    if (got === 1_000_000 || got === 50_000_000) {
      // Stop reading until the sender has stopped too. Frames on the peer stream still arrive.
      await settled(() => sent);
      b.network.send(a.network.self, Buffer.from("beside"));
      await until(() => a.log.frames.length === (got === 1_000_000 ? 1 : 2));
    }
    furthest = Math.max(furthest, sent - got);
  }
  expect(got).toBe(100_000_000);
  expect(furthest).toBeLessThan(16_000_000);
});

test("a bulk chunk that is larger than a frame arrives in pieces", async () => {
  const whole = randomBytes(5 << 20);
  const [a, b] = await pair(ONE_DIAL, async function* () {
    yield await Promise.resolve(whole);
  });
  const pieces: Uint8Array[] = [];
  for await (const piece of a.network.bulk(
    b.network.self,
    Buffer.from("x"),
    new AbortController().signal,
  ))
    pieces.push(piece);
  expect(Buffer.concat(pieces).equals(whole)).toBe(true);
  expect(pieces.length).toBe(5);
});

test("many bulk streams can run at once, and one more is refused until they have ended", async () => {
  const length = LIMITS.bulkStreamsPerPeer;
  const release = Promise.withResolvers<void>();
  let begun = 0;
  const [a, b] = await pair(ONE_DIAL, async function* (_from, request) {
    begun++;
    await release.promise;
    yield request;
  });
  const read = (text: string): Promise<string[]> =>
    collect(a.network.bulk(b.network.self, Buffer.from(text), new AbortController().signal));
  const running = Array.from({ length }, (_, i) => read(`${i}`));
  await vi.waitFor(() => expect(begun).toBe(length), patient);
  await expect(read("one more")).rejects.toMatchObject({ fault: { code: "overloaded" } });
  release.resolve();
  expect((await Promise.all(running)).flat()).toEqual(Array.from({ length }, (_, i) => `${i}`));
  await vi.waitFor(async () => expect(await read("yield")).toEqual(["yield"]), patient);
});

test("when the queue is full, new frames are dropped and counted", async () => {
  const small = { ...LIMITS, maxQueueBytes: 1 << 20 };
  const [a, b] = await pair(small);
  // Send all frames in one turn of the event loop, so that they wait in the queue. It has room for
  // ten.
  for (let i = 0; i < 20; i++)
    a.network.send(b.network.self, Buffer.concat([Buffer.from(`${i} `), Buffer.alloc(100_000)]));
  await vi.waitFor(() => expect(b.log.frames.length).toBe(10), patient);
  expect(b.log.frames.map(({ text }) => Number.parseInt(text, 10))).toEqual([
    0, 1, 2, 3, 4, 5, 6, 7, 8, 9,
  ]);
  expect(a.network.counters()).toMatchObject({ framesOut: 10, framesDropped: 10 });
  expect(a.log.lost).toEqual([]);
});

test("a frame that is too long ends the stream, and a new one is opened", async () => {
  const [a, b] = [await member(), await member({ ...LIMITS, maxFrameBytes: 1 << 20 })];
  introduce([a.network, b.network]);
  await vi.waitFor(() => expect([a.log.up.length, b.log.up.length]).toEqual([1, 1]), patient);
  a.network.send(b.network.self, Buffer.alloc(2 << 20));
  await vi.waitFor(() => expect([a.log.lost.length, b.log.lost.length]).toEqual([1, 1]), patient);
  await vi.waitFor(() => expect([a.log.up.length, b.log.up.length]).toEqual([2, 2]), patient);
  expect(b.network.counters().badFrames).toBe(1);
  expect(b.log.frames).toEqual([]);
  a.network.send(b.network.self, Buffer.from("short"));
  await vi.waitFor(() => expect(b.log.frames.map(({ text }) => text)).toEqual(["short"]), patient);
  // A frame that exceeds the sender's own limit is not sent at all.
  b.network.send(a.network.self, Buffer.alloc(2 << 20));
  expect(b.network.counters().framesDropped).toBe(1);
});

test("two nodes that dial each other at the same moment end up with one stream", async () => {
  const hasty = { ...LIMITS, inboundWaitMs: 0, backoffFirstMs: 0 };
  for (let round = 0; round < 15; round++) {
    const [a, b] = [await member(hasty), await member(hasty)];
    introduce([a.network, b.network]);
    await vi.waitFor(
      () =>
        expect([a.log.up.length - a.log.lost.length, b.log.up.length - b.log.lost.length]).toEqual([
          1, 1,
        ]),
      patient,
    );
    for (let i = 0; i < 20; i++) {
      a.network.send(b.network.self, Buffer.from(`${i}`));
      b.network.send(a.network.self, Buffer.from(`${i}`));
    }
    const all = Array.from({ length: 20 }, (_, i) => `${i}`);
    await vi.waitFor(() => {
      expect(a.log.frames.map(({ text }) => text)).toEqual(all);
      expect(b.log.frames.map(({ text }) => text)).toEqual(all);
    }, patient);
    await Promise.all([a.network.close(), b.network.close()]);
  }
});

test.each([0, 1])(
  "two nodes connect if only one knows the other's address, whichever has the smaller id (%i)",
  async (dialler) => {
    const two = [await member(), await member()].toSorted((x, y) =>
      x.network.self < y.network.self ? -1 : 1,
    );
    const [one, other] = dialler === 0 ? two : two.toReversed();
    if (one === undefined || other === undefined) throw new Error("two members");
    const members = new Set([one.network.self, other.network.self]);
    one.network.admit(members, CLUSTER_SECRETS);
    other.network.admit(members, CLUSTER_SECRETS);
    one.network.connect([{ id: other.network.self, addresses: other.network.addresses() }]);
    await vi.waitFor(
      () => expect([one.log.up, other.log.up]).toEqual([[other.network.self], [one.network.self]]),
      patient,
    );
  },
);

test("a node that answers at a peer's address must prove that it is this peer", async () => {
  const three = [await member(), await member(), await member()];
  const [a, b, c] = three;
  if (a === undefined || b === undefined || c === undefined) throw new Error("three members");
  const members = new Set(three.map(({ network }) => network.self));
  for (const { network } of three) network.admit(members, CLUSTER_SECRETS);
  const addressOfC = c.network.addresses()[0] ?? "";
  a.network.connect([
    {
      id: b.network.self,
      addresses: [
        addressOfC,
        `${addressOfC}/p2p/${c.network.self}`,
        "nonsense",
        ...b.network.addresses(),
      ],
    },
  ]);
  await vi.waitFor(() => expect(a.log.up).toEqual([b.network.self]), patient);
  a.network.send(b.network.self, Buffer.from("for b"));
  await vi.waitFor(() => expect(b.log.frames.map(({ text }) => text)).toEqual(["for b"]), patient);
  expect([c.log.up, c.log.frames]).toEqual([[], []]);
});

test("a connection stays open as long as either end wants it", async () => {
  const quick = { ...LIMITS, idleCloseMs: 200, tickMs: 20 };
  const [a, b] = await pair(quick);
  a.network.connect([]);
  // Sending a hundred frames one by one takes longer than `idleCloseMs`. If neither end wanted the
  // connection, it would be closed during that time.
  for (let i = 1; i <= 100; i++) {
    a.network.send(b.network.self, Buffer.from("still here"));
    await vi.waitFor(() => expect(b.log.frames.length).toBe(i), { timeout: 5_000, interval: 4 });
  }
  expect(a.log.lost).toEqual([]);
  b.network.connect([]);
  await vi.waitFor(() => expect([a.log.lost.length, b.log.lost.length]).toEqual([1, 1]), patient);
});

test("random bytes on the port do no harm and are counted", async () => {
  const quick = { ...LIMITS, upgradeMs: 500 };
  const [a, b] = await pair(quick);
  // On a busy machine, the first attempt to connect the two nodes may have failed and been counted.
  const before = a.network.counters().nonMembersRefused;
  const port = portOf(a.network);
  const throwAway = async (bytes: Uint8Array): Promise<void> => {
    const socket = connectSocket(port, "127.0.0.1");
    socket.on("error", () => {});
    const closed = new Promise((resolve) => socket.on("close", resolve));
    socket.write(bytes);
    await closed;
  };
  const garbage = [
    randomBytes(1),
    randomBytes(64),
    randomBytes(1 << 20),
    Buffer.from("GET / HTTP/1.1\r\nhost: x\r\n\r\n"),
    Buffer.from("\x13/multistream/1.0.0\n\x07/noise\n"),
    Buffer.concat([Buffer.from("\x13/multistream/1.0.0\n\x07/noise\n"), randomBytes(4096)]),
    Buffer.alloc(0),
  ];
  await Promise.all(garbage.map(throwAway));
  await vi.waitFor(
    () => expect(a.network.counters().nonMembersRefused).toBe(before + garbage.length),
    patient,
  );
  expect([a.log.lost, b.log.lost, a.log.frames]).toEqual([[], [], []]);
  b.network.send(a.network.self, Buffer.from("unmoved"));
  await vi.waitFor(
    () => expect(a.log.frames.map(({ text }) => text)).toEqual(["unmoved"]),
    patient,
  );
});

test("random bytes on a member's streams end only these streams, and are counted", async () => {
  const [a, b] = await pair();
  const key = await generateKeyPair("Ed25519");
  const rogue = await networks.joiner(key);
  a.network.admit(new Set([a.network.self, b.network.self, nodeIdOf(key)]), CLUSTER_SECRETS);
  const connection = await rogue.dial(multiaddr(a.network.addresses()[0] ?? ""));
  for (const protocol of ["/orch/rpc/1", "/orch/bulk/1", "/meshsub/1.1.0", "/ipfs/id/push/1.0.0"]) {
    const bad = a.network.counters().badFrames;
    const live =
      connection.status === "open"
        ? connection
        : await rogue.dial(multiaddr(a.network.addresses()[0] ?? ""));
    const stream = await live.newStream(protocol).catch(() => null);
    if (stream === null) continue;
    stream.send(Buffer.concat([Buffer.from([0xff, 0xff, 0xff, 0xff]), randomBytes(100_000)]));
    if (protocol.startsWith("/orch/")) await until(() => a.network.counters().badFrames > bad);
  }
  await rogue.stop();
  b.network.send(a.network.self, Buffer.from("unmoved"));
  await vi.waitFor(
    () => expect(a.log.frames.map(({ text }) => text)).toEqual(["unmoved"]),
    patient,
  );
  expect([a.log.lost, b.log.lost]).toEqual([[], []]);
});

test("a member's connection is closed if only gossip uses it", async () => {
  const [a, b] = await pair({ ...LIMITS, unusedMs: 500 });
  const key = await generateKeyPair("Ed25519");
  const idler = await networks.joiner(key);
  const members = new Set([a.network.self, b.network.self, nodeIdOf(key)]);
  a.network.admit(members, CLUSTER_SECRETS);
  const connection = await idler.dial(multiaddr(a.network.addresses()[0] ?? ""));
  await connection.newStream("/meshsub/1.1.0");
  await until(() => connection.status !== "open");
  b.network.send(a.network.self, Buffer.from("unmoved"));
  await vi.waitFor(
    () => expect(a.log.frames.map(({ text }) => text)).toEqual(["unmoved"]),
    patient,
  );
  expect([a.log.lost, b.log.lost]).toEqual([[], []]);
});

test("if the port is taken, the error names it, and the hint names the flag", async () => {
  const server = createServer();
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const address = server.address();
  if (address === null || typeof address === "string") throw new Error("no port");
  const key = await generateKeyPair("Ed25519");
  const listen = (where: string): Promise<Network> =>
    createNetwork({
      key,
      listen: [where],
      log: () => {},
      discover: null,
      announce: [],
      events: recorder(),
    });
  await expect(listen(`/ip4/127.0.0.1/tcp/${address.port}`)).rejects.toMatchObject({
    fault: {
      code: "port-in-use",
      message: expect.stringContaining(`127.0.0.1:${address.port}`),
      hint: expect.stringContaining("--listen"),
    },
  });
  server.close();
  await once(server, "close");
  const network = await listen(`/ip4/127.0.0.1/tcp/${address.port}`);
  networks.closes(() => network.close());
  expect(network.addresses()).toEqual([`/ip4/127.0.0.1/tcp/${address.port}`]);
});

test("an address of another machine cannot be listened on", async () => {
  const key = await generateKeyPair("Ed25519");
  await expect(
    createNetwork({
      key,
      listen: ["/ip4/192.0.2.1/tcp/7400"],
      log: () => {},
      discover: null,
      announce: [],
      events: recorder(),
    }),
  ).rejects.toMatchObject({
    fault: { code: "invalid", hint: expect.stringContaining("--listen") },
  });
});

test("the right address is found behind others that accept connections and never answer", async () => {
  const quick = { ...LIMITS, dialMs: 900, backoffLastMs: 100 };
  const [a, b] = [await member(quick), await member()];
  const { port, calls } = await networks.trap();
  const members = new Set([a.network.self, b.network.self]);
  for (const { network } of [a, b]) network.admit(members, CLUSTER_SECRETS);
  const dead = Array.from({ length: 8 }, (_, i) => `/ip4/127.0.0.${i + 1}/tcp/${port}`);
  a.network.connect([{ id: b.network.self, addresses: [...dead, ...b.network.addresses()] }]);
  await until(() => a.log.up.length === 1);
  expect(calls()).toBeGreaterThanOrEqual(3);
});

test("a peer that is too busy for a handshake in the usual time is reached with more patience", async () => {
  const [a, b] = [await member({ ...LIMITS, dialMs: 300 }), await member()];
  const busy = createServer((socket) => {
    socket.on("error", () => undefined);
    socket.setTimeout(700, () => {
      socket.setTimeout(0);
      const inner = connectSocket(portOf(b.network), "127.0.0.1").on("error", () => undefined);
      socket.pipe(inner).pipe(socket);
    });
  });
  networks.closes(() => busy.close());
  await once(busy.listen(0, "127.0.0.1"), "listening");
  const members = new Set([a.network.self, b.network.self]);
  for (const { network } of [a, b]) network.admit(members, CLUSTER_SECRETS);
  const address = `/ip4/127.0.0.1/tcp/${Reflect.get(Object(busy.address()), "port")}`;
  a.network.connect([{ id: b.network.self, addresses: [address] }]);
  await vi.waitFor(() => expect(a.log.up).toEqual([b.network.self]), patient);
});

test("a dial that ends after the peer has dialled in leaves the peer time to learn its address", async () => {
  const limits = { ...LIMITS, unusedMs: 2_000 };
  const [a, b] = [await member(limits), await member(limits)];
  const router = createServer().listen(0, "127.0.0.1");
  networks.closes(() => router.close());
  await once(router, "listening");
  const members = new Set([a.network.self, b.network.self]);
  for (const { network } of [a, b]) network.admit(members, CLUSTER_SECRETS);
  const address = `/ip4/127.0.0.1/tcp/${Reflect.get(Object(router.address()), "port")}`;
  a.network.connect([{ id: b.network.self, addresses: [address] }]);
  const [late] = await once(router, "connection");
  b.network.connect([{ id: a.network.self, addresses: a.network.addresses() }]);
  await until(() => a.log.up.length === 1);
  const passedMs = performance.now();
  const inner = connectSocket(portOf(b.network), "127.0.0.1").on("error", () => inner.end());
  late.on("error", () => undefined).pipe(inner);
  inner.pipe(late);
  await until(() => late.closed);
  expect(performance.now() - passedMs).toBeGreaterThan(limits.unusedMs);
  expect([a.log.lost, b.log.lost]).toEqual([[], []]);
});

test("peers that can wait are dialled a few at a time, and hold up no other peer", async () => {
  const limits = { ...LIMITS, inboundWaitMs: 10, unhurriedMs: 10 };
  const [a, b] = [await member(limits), await member()];
  const { port, calls } = await networks.trap();
  const keys = await Promise.all(Array.from({ length: 10 }, () => generateKeyPair("Ed25519")));
  const addresses = [`/ip4/127.0.0.1/tcp/${port}`];
  const slow = keys.map((key) => ({ id: nodeIdOf(key), addresses, canWait: true }));
  const members = new Set([a.network.self, b.network.self, ...slow.map(({ id }) => id)]);
  for (const { network } of [a, b]) network.admit(members, CLUSTER_SECRETS);
  a.network.connect(slow);
  await until(() => calls() >= limits.unhurriedDials);
  a.network.connect([...slow, { id: b.network.self, addresses: b.network.addresses() }]);
  await until(() => a.log.up.length === 1);
  expect(calls()).toBe(limits.unhurriedDials);
});

test("a peer that cannot be dialled is reported, and reported again when it can be", async () => {
  const limits = { ...LIMITS, dialBackFirstMs: 100, dialBackLastMs: 200 };
  const [a, b] = [await member(limits), await member(limits)];
  for (const { network } of [a, b])
    network.admit(new Set([a.network.self, b.network.self]), CLUSTER_SECRETS);
  // No program listens on this port, which is reserved for the discard service.
  const nowhere = ["/ip4/127.0.0.1/tcp/9"];
  a.network.dialBack([b.network.self]);
  b.network.dialBack([a.network.self]);
  a.network.connect([{ id: b.network.self, addresses: nowhere }]);
  b.network.connect([{ id: a.network.self, addresses: a.network.addresses() }]);
  await vi.waitFor(
    () => expect(a.log.dialable).toEqual([{ peer: b.network.self, dialable: false }]),
    patient,
  );
  a.network.connect([{ id: b.network.self, addresses: b.network.addresses() }]);
  await vi.waitFor(
    () => expect(a.log.dialable.slice(1)).toEqual([{ peer: b.network.self, dialable: true }]),
    patient,
  );
  // Node b had nothing to report, because it dialled node a itself. The stream stayed open all the
  // time.
  expect(b.log.dialable).toEqual([]);
  expect([a.log.up, a.log.lost, b.log.lost]).toEqual([[b.network.self], [], []]);
});
