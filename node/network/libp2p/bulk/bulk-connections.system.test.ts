import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { TLSSocket } from "node:tls";
import { afterEach, expect, test, vi } from "vitest";
import { collect, recorder } from "../../../../test/compliance/network.ts";
import { LocalNetworks } from "../../../../test/fixtures/local-network.ts";
import { selfSigned } from "../../../../test/fixtures/proxy.ts";
import { CLUSTER_SECRETS } from "../../../../test/fixtures/secrets.ts";
import { need } from "../../../../test/needs/need.ts";
import type { Network, NetworkHandlers } from "../../../core/ports/network.ts";
import { LIMITS, type Limits } from "../network-limits.ts";

const patient = { timeout: 20_000, interval: 10 };
const networks = new LocalNetworks();
const CONTENT = randomBytes(5 << 20);
const NEVER = new AbortController().signal;

afterEach(() => networks.close());

/** One TCP connection on the path. `seen` has the bytes of both directions. */
interface Passage {
  readonly near: Socket;
  readonly far: Socket;
  readonly seen: Buffer[];
}

type Handle = (passage: Passage) => void;

const forward: Handle = ({ near, far }) => void near.pipe(far).pipe(near);
const bytesOf = (passage?: Passage) => Buffer.concat(passage?.seen ?? []).length;

async function* content(from: string, request: Uint8Array) {
  yield request.length > 0 ? Buffer.from(from) : CONTENT;
}

/**
 * Two members, of which only the dialer can reach the other, through a path that the test sees.
 * `later` handles all connections after the first.
 */
async function pair({
  later = forward,
  limits = LIMITS,
  onBulk = content,
}: { later?: Handle; limits?: Limits; onBulk?: NetworkHandlers["onBulk"] } = {}) {
  const open = async () => (await networks.open(limits, recorder(onBulk))).network;
  const [dialer, listener] = [await open(), await open()];
  const passages: Passage[] = [];
  const server = createServer((near) => {
    const far = connect(Number(listener.addresses()[0]?.split("/")[4]), "127.0.0.1");
    const passage = { near, far, seen: [] as Buffer[] };
    for (const socket of [near, far]) {
      socket.on("error", () => undefined);
      networks.closes(() => socket.destroy());
    }
    const handle = passages.push(passage) === 1 ? forward : later;
    if (handle === forward)
      for (const socket of [near, far])
        socket.on("data", (chunk: Buffer) => passage.seen.push(chunk));
    handle(passage);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  networks.closes(() => server.close());
  const address = server.address();
  const port = typeof address === "object" ? address?.port : 0;
  for (const each of [dialer, listener])
    each.admit(new Set([dialer.self, listener.self]), CLUSTER_SECRETS);
  listener.connect([{ id: dialer.self, addresses: [] }]);
  dialer.connect([{ id: listener.self, addresses: [`/ip4/127.0.0.1/tcp/${port}`] }]);
  const isUp = () => dialer.isConnected(listener.self) && listener.isConnected(dialer.self);
  await vi.waitUntil(isUp, patient);
  return { dialer, listener, passages };
}

async function readsContent(reader: Network, { self }: Network): Promise<boolean> {
  return (await buffer(reader.bulk(self, new Uint8Array(), NEVER, true))).equals(CONTENT);
}

test.for(["dialer", "listener"] as const)(
  "large answers to the %s share one encrypted connection beside libp2p, which ends when idle",
  async (role) => {
    const { dialer, listener, passages } = await pair();
    const [reader, sender] = role === "dialer" ? [dialer, listener] : [listener, dialer];
    for (let i = 0; i < 3; i++) expect(await readsContent(reader, sender)).toBe(true);
    const [caller] = await collect(reader.bulk(sender.self, Buffer.from("who"), NEVER, true));
    expect(caller).toBe(reader.self);
    const [first, second, third] = passages;
    expect([bytesOf(first) < 100_000, bytesOf(second) > 3 * CONTENT.length]).toEqual([true, true]);
    expect(third).toBeUndefined();
    expect(Buffer.concat(second?.seen ?? []).includes(CONTENT.subarray(0, 32))).toBe(false);
    await vi.waitUntil(() => second?.near.destroyed && second.far.destroyed, patient);
    expect(await readsContent(reader, sender)).toBe(true);
    expect([passages.length, listener.counters().nonMembersRefused]).toEqual([3, 0]);
  },
);

/** Shows the dialer's ticket to the listener, and then speaks TLS in the dialer's place. */
const steal =
  (options: () => object): Handle =>
  (passage) => {
    const { near, far } = passage;
    far.once("data", (greeting) => near.write(greeting));
    near.once("data", (ticket) => {
      far.pause().write(ticket, () => {
        const tls = new TLSSocket(far, { isServer: true, ...options() });
        tls.on("error", () => undefined).on("data", (chunk: Buffer) => passage.seen.push(chunk));
      });
    });
  };

test.for<[string, Handle]>([
  ["is refused", ({ near }: Passage) => void near.resetAndDestroy()],
  ["is closed", ({ near }: Passage) => void near.end()],
  ["is silent", () => undefined],
  [
    "has its ticket stolen, with another key",
    steal(() => ({ pskCallback: () => randomBytes(32) })),
  ],
  [
    "has its ticket stolen, with a certificate",
    steal(() => {
      const { chain, key } = selfSigned("localhost");
      return { cert: chain, key };
    }),
  ],
])("libp2p carries the answers if the second connection %s", async ([, later]) => {
  need("openssl");
  const { dialer, listener, passages } = await pair({
    later,
    limits: { ...LIMITS, dialMs: 2_000 },
  });
  for (let i = 0; i < 2; i++) expect(await readsContent(listener, dialer)).toBe(true);
  expect(passages.map((each) => bytesOf(each) > 0)).toEqual([true, false]);
});

/** Forwards a connection, and harms it in the middle of an answer. */
function midway(harm: Handle): Handle {
  return (passage) => {
    forward(passage);
    passage.far.on("data", () => passage.far.bytesRead > 1 << 19 && harm(passage));
  };
}

test("a transfer that breaks off is an error, and the next one takes libp2p", async () => {
  const { dialer, listener, passages } = await pair({
    later: midway(({ near }) => near.resetAndDestroy()),
  });
  await expect(readsContent(dialer, listener)).rejects.toMatchObject({
    fault: { code: "unreachable" },
  });
  expect([await readsContent(dialer, listener), passages.length]).toEqual([true, 2]);
});

test("after a transfer has stalled until its reader gave up, the next one takes libp2p", async () => {
  const { dialer, listener, passages } = await pair({
    later: midway(({ near, far }) => far.unpipe(near)),
    limits: { ...LIMITS, bulkStallMs: 100 },
  });
  const reading = new AbortController();
  const patience = setTimeout(() => reading.abort(new Error("too late")), 2_000);
  const read = async () => {
    for await (const _ of dialer.bulk(listener.self, new Uint8Array(), reading.signal, true))
      patience.refresh();
  };
  await expect(read()).rejects.toThrow("too late");
  expect([await readsContent(dialer, listener), passages.length]).toEqual([true, 2]);
});

test("a channel's messages stay whole on a bulk connection", async () => {
  const { dialer, listener, passages } = await pair();
  const messages = [1, 300_000, 5, 1 << 20].map((bytes) => CONTENT.subarray(0, bytes));
  const echoed: number[] = [];
  const input = Readable.from(messages);
  for await (const { length } of dialer.channel(
    listener.self,
    Buffer.from("go"),
    input,
    NEVER,
    true,
  ))
    if (echoed.push(length) > messages.length) break;
  expect(echoed).toEqual([2, ...messages.map(({ length }) => length)]);
  expect(bytesOf(passages[1])).toBeGreaterThan(2 << 20);
  // A reader that has left early says nothing against these connections.
  expect([await readsContent(dialer, listener), passages.length]).toEqual([true, 3]);
});

test("a ticket counts once, and an unknown one is refused like any stranger", async () => {
  const { dialer, listener, passages } = await pair();
  expect(await readsContent(dialer, listener)).toBe(true);
  const used = passages[1]?.seen.find((chunk) => chunk.includes('"ticket"'));
  expect(used).toBeDefined();
  const again = connect(Number(listener.addresses()[0]?.split("/")[4]), "127.0.0.1");
  again.on("error", () => undefined).write(used ?? "");
  await vi.waitUntil(() => again.resume().destroyed, patient);
  await vi.waitFor(() => expect(listener.counters().nonMembersRefused).toBe(1), patient);
});

test("a slow reader has only the window on its way, and loses the transfer with its membership", async () => {
  let hasEnded = false;
  const piece = Buffer.alloc(64 << 10);
  const { dialer, listener, passages } = await pair({
    async *onBulk() {
      try {
        for (;;) yield piece;
      } finally {
        hasEnded = true;
      }
    },
  });
  const chunks = dialer.bulk(listener.self, piece, NEVER, true)[Symbol.asyncIterator]();
  await chunks.next();
  await vi.waitUntil(() => bytesOf(passages[1]) > LIMITS.bulkWindowBytes, patient);
  // This answer takes several round trips, in which a sender without a window would go on.
  await dialer.bulk(listener.self, piece, NEVER, true)[Symbol.asyncIterator]().next();
  expect(bytesOf(passages[1])).toBeLessThan(1.25 * LIMITS.bulkWindowBytes);
  listener.admit(new Set([listener.self]), CLUSTER_SECRETS);
  await vi.waitUntil(() => hasEnded && passages[1]?.far.destroyed, patient);
  await expect(Array.fromAsync({ [Symbol.asyncIterator]: () => chunks })).rejects.toMatchObject({
    fault: { code: "unreachable" },
  });
});
