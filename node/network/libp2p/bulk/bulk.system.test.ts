import { generateKeyPair } from "@libp2p/crypto/keys";
import type { Connection, Libp2p } from "@libp2p/interface";
import { noise } from "@libp2p/noise";
import { tcp } from "@libp2p/tcp";
import { yamux } from "@libp2p/yamux";
import { multiaddr } from "@multiformats/multiaddr";
import { createLibp2p } from "libp2p";
import { afterEach, expect, test, vi } from "vitest";
import { nodeId } from "../../../../state/ids.ts";
import { collect, recorder } from "../../../../test/compliance/network.ts";
import { LocalNetworks } from "../../../../test/fixtures/local-network.ts";
import { CLUSTER_SECRETS } from "../../../../test/fixtures/secrets.ts";
import { readBulk, streamLink } from "./bulk.ts";
import { newCounters } from "../counters.ts";
import { nodeIdOf } from "../identity.ts";
import { LIMITS } from "../network-limits.ts";
import { BULK_FRAME, BULK_PROTOCOL } from "../protocols.ts";

const patient = { timeout: 20_000, interval: 10 };
const networks = new LocalNetworks();
const WORDS = ["a", "b", "c"];

afterEach(() => networks.close());

function ask(connection: Connection, word: string): Promise<string[]> {
  const call = { request: Buffer.from(word), input: null };
  const [to, signal] = [nodeId("peer"), AbortSignal.timeout(patient.timeout)];
  const connect = async () => connection;
  const limits = { ...LIMITS, spareStreamMs: 3_000 };
  return collect(readBulk(to, connect, call, signal, new Map(), limits, newCounters()));
}

test("requests in a row share one stream, which ends when idle", async () => {
  const signals: AbortSignal[] = [];
  const events = recorder(async function* (_from, request, signal) {
    signals.push(signal);
    yield request;
  });
  const { network } = await networks.open(LIMITS, events);
  const key = await generateKeyPair("Ed25519");
  network.admit(new Set([network.self, nodeIdOf(key)]), CLUSTER_SECRETS);
  const connection = await (await networks.joiner(key)).dial(multiaddr(network.addresses()[0]));
  const opened = vi.spyOn(connection, "newStream");
  const open = () => connection.streams.filter(({ protocol }) => protocol === BULK_PROTOCOL);
  for (const word of WORDS) expect(await ask(connection, word)).toEqual([word]);
  expect(opened).toHaveBeenCalledOnce();
  expect(signals.map(({ aborted }) => aborted)).toEqual([true, true, true]);
  expect((await Promise.all(WORDS.map((word) => ask(connection, word)))).flat()).toEqual(WORDS);
  expect(open()).toHaveLength(1);
  await vi.waitUntil(() => open().length === 0, patient);
  expect(await ask(connection, "d")).toEqual(["d"]);
});

async function plainNode(): Promise<Libp2p> {
  const node = await createLibp2p({
    addresses: { listen: ["/ip4/127.0.0.1/tcp/0"] },
    transports: [tcp()],
    connectionEncrypters: [noise()],
    streamMuxers: [yamux()],
  });
  networks.closes(() => node.stop());
  return node;
}

test("a released node, which answers once on a stream, gets a new one for each request", async () => {
  const [client, released] = [await plainNode(), await plainNode()];
  await released.handle(BULK_PROTOCOL, async (stream) => {
    const link = streamLink(stream, 100, newCounters());
    await link.write(BULK_FRAME.chunk, (await link.next(link.gone)).payload);
    await link.write(BULK_FRAME.end, new Uint8Array());
  });
  const connection = await client.dial(released.getMultiaddrs());
  for (const word of WORDS) expect(await ask(connection, word)).toEqual([word]);
});
