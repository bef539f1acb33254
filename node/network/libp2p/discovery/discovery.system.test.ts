import { generateKeyPair } from "@libp2p/crypto/keys";
import type { PrivateKey } from "@libp2p/interface";
import { afterEach, expect, test, vi } from "vitest";
import { type LocalNetwork, LocalNetworks } from "../../../../test/fixtures/local-network.ts";
import { nodeId } from "../../../../state/ids.ts";
import { labelOf, serviceOf, writeAnnouncement } from "./announcement.ts";
import { Discovery } from "./discovery.ts";
import { nodeIdOf } from "../identity.ts";
import { LIMITS, type Limits } from "../network-limits.ts";
import { decodePacket, encodeAnswer, encodeQuestions, type MdnsPacket } from "./mdns.ts";
import { Multicast } from "./multicast.ts";
import { CLUSTER_SECRETS } from "../../../../test/fixtures/secrets.ts";

const patient = { timeout: 20_000, interval: 10 };
const LOOPBACK = [{ family: 4, name: "lo", address: "127.0.0.1" }] as const;
const networks = new LocalNetworks();
let clusters = 0;

afterEach(() => networks.close());

/** Returns a new cluster id for each test, because all tests on this machine share one network. */
function newCluster(): string {
  clusters += 1;
  return `discovery-${process.pid}-${clusters}`;
}

function open(
  clusterId: string | null,
  key: PrivateKey,
  listen = "/ip4/127.0.0.1/tcp/0",
  limits: Limits = LIMITS,
): Promise<LocalNetwork> {
  return networks.openAs({ key, listen: [listen], discover: clusterId }, limits);
}

/** Makes these nodes members that know each other's ids, but no addresses. */
function acquaint(...all: readonly LocalNetwork[]): void {
  const members = new Set(all.map(({ network }) => network.self));
  for (const { network } of all) {
    network.admit(members, CLUSTER_SECRETS);
    network.connect([...members].map((id) => ({ id, addresses: [] })));
  }
}

/**
 * Another program on the network. `heard` contains the packets about the cluster that this program
 * has received.
 */
async function bystander(clusterId: string): Promise<{ line: Multicast; heard: MdnsPacket[] }> {
  const heard: MdnsPacket[] = [];
  const line = new Multicast((bytes) => {
    const packet = decodePacket(serviceOf(clusterId), bytes);
    if (packet !== null) heard.push(packet);
  });
  networks.closes(() => line.close());
  expect(await line.use(LOOPBACK)).toBeNull();
  return { line, heard };
}

test("members that know no address of each other find each other, and no node of another cluster", async () => {
  const clusterId = newCluster();
  const keys = await Promise.all([1, 2, 3].map(() => generateKeyPair("Ed25519")));
  const [a, b, c] = await Promise.all(
    keys.map((key, i) => open(i < 2 ? clusterId : newCluster(), key)),
  );
  if (a === undefined || b === undefined || c === undefined) throw new Error("three");
  const startMs = performance.now();
  acquaint(a, b, c);
  await vi.waitFor(() => {
    expect([a.log.up, b.log.up]).toEqual([[b.network.self], [a.network.self]]);
  }, patient);
  expect(performance.now() - startMs).toBeLessThan(15_000);
  expect(c.log.up).toEqual([]);
});

test("a member that comes back at another address is found, also by nodes that missed its announcement", async () => {
  const clusterId = newCluster();
  const [one, other] = await Promise.all([1, 2].map(() => generateKeyPair("Ed25519")));
  if (one === undefined || other === undefined) throw new Error("two");
  const a = await open(clusterId, one);
  const first = await open(clusterId, other);
  acquaint(a, first);
  await vi.waitFor(() => expect(a.log.up).toHaveLength(1), patient);
  await first.network.close();
  await vi.waitFor(() => expect(a.log.lost).toHaveLength(1), patient);
  const second = await open(clusterId, other, "/ip4/127.0.0.2/tcp/0");
  second.network.admit(new Set([a.network.self, second.network.self]), CLUSTER_SECRETS);
  await vi.waitFor(() => expect(a.log.up).toHaveLength(2), patient);
  await a.network.close();
  await vi.waitFor(() => expect(second.log.lost).toHaveLength(1), patient);
  // The third node starts long after the second one has announced itself, so it must ask for that
  // node's addresses.
  const { heard } = await bystander(clusterId);
  const third = await open(clusterId, one, "/ip4/127.0.0.3/tcp/0");
  third.network.admit(new Set([third.network.self, second.network.self]), CLUSTER_SECRETS);
  third.network.connect([{ id: second.network.self, addresses: [] }]);
  await vi.waitFor(() => expect(third.log.up).toEqual([second.network.self]), patient);
  expect(heard.flatMap(({ questions }) => questions)).toContain(
    labelOf(clusterId, second.network.self),
  );
});

test("an address that a non-member announces for a member is never dialled", async () => {
  const clusterId = newCluster();
  const keys = await Promise.all([1, 2, 3].map(() => generateKeyPair("Ed25519")));
  const [one, other, nonMember] = keys;
  if (one === undefined || other === undefined || nonMember === undefined) throw new Error("three");
  const { line } = await bystander(clusterId);
  const { port, calls } = await networks.trap();
  const member = nodeIdOf(other);
  const a = await open(clusterId, one);
  a.network.admit(new Set([a.network.self, member]), CLUSTER_SECRETS);
  a.network.connect([{ id: member, addresses: [] }]);
  const addresses = [`/ip4/127.0.0.1/tcp/${port}`];
  // The forged announcement seems to be newer than anything that the member will announce, and is
  // repeated all the time.
  const forged = await writeAnnouncement(nonMember, clusterId, { atMs: 9e15, addresses });
  const lie = encodeAnswer(serviceOf(clusterId), labelOf(clusterId, member), forged);
  const liar = setInterval(() => line.send(lie), 20);
  networks.closes(() => clearInterval(liar));
  const b = await open(clusterId, other);
  b.network.admit(new Set([a.network.self, member]), CLUSTER_SECRETS);
  await vi.waitFor(() => expect(a.log.up).toEqual([member]), patient);
  expect(calls()).toBe(0);
});

test("a non-member that repeats a member's old announcement does not keep the member from being found", async () => {
  const clusterId = newCluster();
  const [one, other] = await Promise.all([1, 2].map(() => generateKeyPair("Ed25519")));
  if (one === undefined || other === undefined) throw new Error("two");
  const { line, heard } = await bystander(clusterId);
  const { port, calls } = await networks.trap();
  const member = nodeIdOf(other);
  const a = await open(clusterId, one, "/ip4/127.0.0.1/tcp/0", { ...LIMITS, dialMs: 1_500 });
  const addresses = Array.from({ length: 12 }, (_, i) => `/ip4/127.0.0.${i + 1}/tcp/${port}`);
  const past = await writeAnnouncement(other, clusterId, { atMs: 1_000, addresses });
  const old = encodeAnswer(serviceOf(clusterId), labelOf(clusterId, member), past);
  a.network.admit(new Set([a.network.self, member]), CLUSTER_SECRETS);
  a.network.connect([{ id: member, addresses: [] }]);
  const repeat = setInterval(() => line.send(old), 50);
  networks.closes(() => clearInterval(repeat));
  // The node tries the old addresses, because they may still be right.
  await vi.waitFor(() => expect(calls()).toBeGreaterThan(0), patient);
  // The member does not announce itself, but the member list has its address. The node tries that
  // address alternately with the announced ones.
  const silent = await open(null, other);
  silent.network.admit(new Set([a.network.self, member]), CLUSTER_SECRETS);
  a.network.connect([{ id: member, addresses: silent.network.addresses() }]);
  await vi.waitFor(() => expect(a.log.up).toHaveLength(1), patient);
  await silent.network.close();
  await vi.waitFor(() => expect(a.log.lost).toHaveLength(1), patient);
  // The member now announces itself. The node uses this announcement, because it is newer than the
  // replayed one.
  const b = await open(clusterId, other);
  b.network.admit(new Set([a.network.self, member]), CLUSTER_SECRETS);
  await vi.waitFor(() => expect(a.log.up).toHaveLength(2), patient);
  expect(heard.length).toBeGreaterThan(0);
});

test("a node that is asked for all the time answers only once per interval", async () => {
  const clusterId = newCluster();
  const key = await generateKeyPair("Ed25519");
  const own = labelOf(clusterId, nodeIdOf(key));
  const { line, heard } = await bystander(clusterId);
  const quick = { ...LIMITS, answerEveryMs: 400, answerAfterMs: 5 };
  await open(clusterId, key, "/ip4/127.0.0.1/tcp/0", quick);
  const answers = (): number => heard.filter((packet) => packet.answers.length > 0).length;
  // A node announces itself twice when it starts.
  await vi.waitFor(() => expect(answers()).toBe(2), patient);
  const startMs = performance.now();
  const ask = (label: string): void => line.send(encodeQuestions(serviceOf(clusterId), [label]));
  const asking = setInterval(() => {
    ask(own);
    ask(labelOf(clusterId, nodeId("somebody else")));
  }, 5);
  networks.closes(() => clearInterval(asking));
  await vi.waitFor(() => expect(answers()).toBe(5), patient);
  // The three additional answers are at least one interval apart, so they take at least two
  // intervals.
  expect(performance.now() - startMs).toBeGreaterThan(2 * 400);
});

test("members send nothing while none is missing, and ask for a missing member less and less often", async () => {
  const clusterId = newCluster();
  const [one, other] = await Promise.all([1, 2].map(() => generateKeyPair("Ed25519")));
  if (one === undefined || other === undefined) throw new Error("two");
  const { heard } = await bystander(clusterId);
  const quick = { ...LIMITS, askFirstMs: 20, askLastMs: 160, lookMs: 20 };
  const a = await open(clusterId, one, "/ip4/127.0.0.1/tcp/0", quick);
  const b = await open(clusterId, other, "/ip4/127.0.0.1/tcp/0", quick);
  acquaint(a, b);
  await vi.waitFor(() => expect([a.log.up.length, b.log.up.length]).toEqual([1, 1]), patient);
  const questions = (): number => heard.filter((packet) => packet.questions.length > 0).length;
  // Wait until no packet has arrived for 1.5 s. The nodes have then finished the announcements and
  // answers that they send after their start.
  let before = -1;
  await vi.waitFor(
    () => {
      const now = heard.length;
      const isSilent = now === before;
      before = now;
      if (!isSilent) throw new Error("still talking");
    },
    { timeout: 20_000, interval: 1_500 },
  );
  await b.network.close();
  const asked = questions();
  await vi.waitFor(() => expect(questions()).toBeGreaterThan(asked + 5), patient);
  const [startMs, from] = [performance.now(), questions()];
  await vi.waitFor(() => expect(questions()).toBeGreaterThanOrEqual(from + 5), patient);
  // At first, two questions may be only 10 ms apart. After several questions, they are at least 80
  // ms apart, which is half of `askLastMs`.
  expect(performance.now() - startMs).toBeGreaterThan(4 * 80);
});

test("a node checks the announcements of only those members that it misses", async () => {
  const clusterId = newCluster();
  const key = await generateKeyPair("Ed25519");
  const others = await Promise.all(Array.from({ length: 20 }, () => generateKeyPair("Ed25519")));
  const missing = others.slice(-1).map(nodeIdOf);
  const hinted: string[] = [];
  const addresses = ["/ip4/127.0.0.1/tcp/9"];
  const { line, heard } = await bystander(clusterId);
  const discovery = new Discovery({
    key,
    self: nodeIdOf(key),
    clusterId,
    limits: LIMITS,
    addresses: () => addresses,
    missing: () => missing,
    isMissing: (peer) => missing.includes(peer),
    onHeard: (peer) => hinted.push(peer),
    log: () => {},
  });
  networks.closes(() => discovery.close());
  discovery.admit(new Set(others.map(nodeIdOf)));
  discovery.start();
  await vi.waitFor(() => expect(heard).not.toEqual([]), patient);
  for (const other of others) {
    const texts = await writeAnnouncement(other, clusterId, { atMs: Date.now(), addresses });
    line.send(encodeAnswer(serviceOf(clusterId), labelOf(clusterId, nodeIdOf(other)), texts));
  }
  await vi.waitFor(() => expect(hinted).toEqual(missing), patient);
});
