import { spawn, type ChildProcess } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterEach, expect, test, vi } from "vitest";
import { generateKeyPairFromSeed } from "@libp2p/crypto/keys";
import { nodeIdOf } from "../../node/network/libp2p/identity.ts";
import { LIMITS } from "../../node/network/libp2p/network-limits.ts";
import type { Network } from "../../node/core/ports/network.ts";
import type { NodeId } from "../../state/ids.ts";
import { LocalNetworks } from "../fixtures/local-network.ts";
import { need } from "../needs/need.ts";
import type { PeerEvent, PeerOrder } from "./network-peer.ts";
import { CLUSTER_SECRETS } from "../fixtures/secrets.ts";

// Covers: node/network/libp2p/ node/network/libp2p/discovery/ node/network/libp2p/bulk/
// Covers: test/drills/network-peer

const patient = { timeout: 30_000, interval: 5 };

interface Peer {
  readonly child: ChildProcess;
  readonly self: NodeId;
  readonly addresses: readonly string[];
  readonly events: PeerEvent[];
  readonly order: (order: PeerOrder) => void;
}

const children: ChildProcess[] = [];
const networks = new LocalNetworks();

afterEach(async () => {
  for (const child of children.splice(0)) {
    if (child.exitCode !== null || child.signalCode !== null) continue;
    const exited = once(child, "exit");
    child.kill("SIGKILL");
    await exited;
  }
  await networks.close();
});

const PROGRAM = fileURLToPath(new URL("network-peer.ts", import.meta.url));

/**
 * Starts a network in another process. `hosts` is a file that replaces /etc/hosts for this process.
 */
async function peer(
  seed: string,
  listen = "/ip4/127.0.0.1/tcp/0",
  hosts: string | null = null,
): Promise<Peer> {
  const command = [process.execPath, PROGRAM, seed, listen];
  const own = ["unshare", "-m", "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`];
  const [program = "", ...words] = hosts === null ? command : [...own, hosts, ...command];
  const child = spawn(program, words, { stdio: ["ignore", "ignore", "inherit", "ipc"] });
  children.push(child);
  const events: PeerEvent[] = [];
  child.on("message", (event: PeerEvent) => void events.push(event));
  const ready = await vi.waitFor(() => {
    const first = events.find((event) => event.kind === "ready");
    if (first === undefined) throw new Error("not ready");
    return first;
  }, patient);
  return {
    child,
    self: ready.self,
    addresses: ready.addresses,
    events,
    order: (order) => void child.send(order),
  };
}

/** A seed for a key whose node id sorts before or after `other`. */
async function seedBeside(other: NodeId, side: "smaller" | "larger"): Promise<string> {
  for (;;) {
    const seed = randomBytes(32);
    const id = nodeIdOf(await generateKeyPairFromSeed("Ed25519", seed));
    if (id < other === (side === "smaller")) return seed.toString("hex");
  }
}

function introduce(own: Network, other: Peer): void {
  const members = [own.self, other.self];
  own.admit(new Set(members), CLUSTER_SECRETS);
  own.connect([{ id: other.self, addresses: other.addresses }]);
  other.order({ kind: "admit", members });
  other.order({ kind: "connect", peers: [{ id: own.self, addresses: own.addresses() }] });
}

test("kill -9 of a peer is noticed in less than a second", async () => {
  const { network, log } = await networks.open();
  const other = await peer(randomBytes(32).toString("hex"));
  introduce(network, other);
  await vi.waitFor(() => expect(log.up).toEqual([other.self]), patient);
  const startMs = performance.now();
  other.child.kill("SIGKILL");
  await vi.waitFor(() => expect(log.lost).toEqual([other.self]), patient);
  expect(performance.now() - startMs).toBeLessThan(1_000);
});

test.each(["smaller", "larger"] as const)(
  "a peer with the %s id that starts again on a new port is found by its new address",
  async (side) => {
    const { network, log } = await networks.open();
    const seed = await seedBeside(network.self, side);
    const first = await peer(seed);
    introduce(network, first);
    await vi.waitFor(() => expect(log.up.length).toBe(1), patient);
    first.child.kill("SIGKILL");
    await vi.waitFor(() => expect(log.lost.length).toBe(1), patient);
    const second = await peer(seed);
    expect(second.addresses).not.toEqual(first.addresses);
    second.order({ kind: "admit", members: [network.self, first.self] });
    const startMs = performance.now();
    network.connect([{ id: second.self, addresses: [...first.addresses, ...second.addresses] }]);
    await vi.waitFor(() => expect(log.up).toEqual([first.self, first.self]), patient);
    expect(performance.now() - startMs).toBeLessThan(3_000);
  },
);

test.each(["smaller", "larger"] as const)(
  "a peer with the %s id that starts again finds the others by itself",
  async (side) => {
    const { network, log } = await networks.open();
    const seed = await seedBeside(network.self, side);
    const first = await peer(seed);
    introduce(network, first);
    await vi.waitFor(() => expect(log.up.length).toBe(1), patient);
    first.child.kill("SIGKILL");
    await vi.waitFor(() => expect(log.lost.length).toBe(1), patient);
    // `network` keeps dialling the peer's old port, where nobody listens any more.
    const second = await peer(seed);
    const startMs = performance.now();
    second.order({ kind: "admit", members: [network.self, second.self] });
    second.order({
      kind: "connect",
      peers: [{ id: network.self, addresses: network.addresses() }],
    });
    await vi.waitFor(() => expect(log.up).toEqual([second.self, second.self]), patient);
    expect(performance.now() - startMs).toBeLessThan(1_500);
    network.send(second.self, Buffer.from("again"));
    await vi.waitFor(
      () =>
        expect(second.events).toContainEqual({ kind: "frame", from: network.self, text: "again" }),
      patient,
    );
  },
);

test("a peer that is silent for too long is lost, and found again when it wakes", async () => {
  const { network, log } = await networks.open({ ...LIMITS, silenceMs: 3_000 });
  const other = await peer(randomBytes(32).toString("hex"));
  introduce(network, other);
  await vi.waitFor(() => expect(log.up.length).toBe(1), patient);
  other.child.kill("SIGSTOP");
  const startMs = performance.now();
  await vi.waitFor(() => expect(log.lost).toEqual([other.self]), patient);
  expect(performance.now() - startMs).toBeLessThan(6_000);
  other.child.kill("SIGCONT");
  await vi.waitFor(() => expect(log.up.length).toBe(2), patient);
  network.send(other.self, Buffer.from("awake?"));
  await vi.waitFor(
    () =>
      expect(other.events).toContainEqual({ kind: "frame", from: network.self, text: "awake?" }),
    patient,
  );
});

test("idle peers stay connected: keepalives take the place of frames", async () => {
  const quick = { ...LIMITS, keepaliveMs: 100, silenceMs: 400, tickMs: 20 };
  const [a, b] = [await networks.open(quick), await networks.open(quick)];
  const members = new Set([a.network.self, b.network.self]);
  for (const { network } of [a, b]) network.admit(members, CLUSTER_SECRETS);
  a.network.connect([{ id: b.network.self, addresses: b.network.addresses() }]);
  await vi.waitFor(() => expect([a.log.up.length, b.log.up.length]).toEqual([1, 1]), patient);
  // Wait for thirty keepalives. This takes seven times as long as `silenceMs`, after which a silent
  // stream ends.
  const bytes = a.network.counters().bytesIn;
  await vi.waitFor(
    () => expect(a.network.counters().bytesIn).toBeGreaterThan(bytes + 30 * 5),
    patient,
  );
  expect([a.log.lost, b.log.lost]).toEqual([[], []]);
});

test("close takes less than two seconds, even if a peer does not answer", async () => {
  const { network, log } = await networks.open();
  const other = await peer(randomBytes(32).toString("hex"));
  introduce(network, other);
  await vi.waitFor(() => expect(log.up.length).toBe(1), patient);
  other.child.kill("SIGSTOP");
  for (let i = 0; i < 200; i++) network.send(other.self, Buffer.alloc(64 << 10));
  const startMs = performance.now();
  await network.close();
  expect(performance.now() - startMs).toBeLessThan(2_000);
});

test("a process ends by itself when its network is closed", async () => {
  const { network, log } = await networks.open();
  const other = await peer(randomBytes(32).toString("hex"));
  introduce(network, other);
  await vi.waitFor(() => expect(log.up.length).toBe(1), patient);
  const exited = once(other.child, "exit");
  const startMs = performance.now();
  other.order({ kind: "close" });
  expect(await exited).toEqual([0, null]);
  expect(performance.now() - startMs).toBeLessThan(3_000);
});

test("gossip reaches all nodes again after one of them was killed and restarted", async () => {
  const seeds = [0, 1, 2].map(() => randomBytes(32).toString("hex"));
  const peers = await Promise.all(seeds.map((seed) => peer(seed)));
  const members = peers.map(({ self }) => self);
  const meet = (): void => {
    for (const one of peers) {
      one.order({ kind: "admit", members });
      one.order({
        kind: "connect",
        peers: peers
          .filter((other) => other !== one)
          .map(({ self, addresses }) => ({ id: self, addresses })),
      });
    }
  };
  const everyoneHears = (what: string): Promise<void> =>
    vi.waitFor(
      () => {
        for (const one of peers) one.order({ kind: "gossip", text: what });
        for (const one of peers) {
          const heard = one.events.flatMap((event) =>
            event.kind === "gossip" && event.text === what ? [event.from] : [],
          );
          expect(new Set(heard).size).toBe(2);
        }
      },
      { timeout: 40_000, interval: 300 },
    );
  meet();
  await everyoneHears("before");
  for (const round of ["once", "twice"]) {
    const victim = peers[1];
    if (victim === undefined) throw new Error("three peers");
    victim.child.kill("SIGKILL");
    peers[1] = await peer(seeds[1] ?? "");
    meet();
    await everyoneHears(round);
  }
});

test("a host name is resolved again for each dial, so a peer is found at its new address", async () => {
  need("namespaces");
  const folder = mkdtempSync(join(tmpdir(), "orch-n-"));
  networks.closes(() => rmSync(folder, { recursive: true }));
  const hosts = join(folder, "hosts");
  // Overwrite the content and do not create a new file, because the peer's /etc/hosts is a bind
  // mount of this file.
  const leadTo = (ip: string): void => writeFileSync(hosts, `${ip} mover.test\n`);
  leadTo("127.0.0.31");
  const key = await generateKeyPairFromSeed("Ed25519", randomBytes(32));
  const first = await networks.openAs({ key, listen: ["/ip4/127.0.0.31/tcp/0"], discover: null });
  const port = first.network.addresses()[0]?.split("/")[4] ?? "";
  const other = await peer(randomBytes(32).toString("hex"), "/ip4/127.0.0.1/tcp/0", hosts);
  const members = [first.network.self, other.self];
  // Only the peer dials, because this side has no address for it.
  first.network.admit(new Set(members), CLUSTER_SECRETS);
  other.order({ kind: "admit", members });
  const peers = [{ id: first.network.self, addresses: [`/dns4/mover.test/tcp/${port}`] }];
  other.order({ kind: "connect", peers });
  await vi.waitFor(() => expect(first.log.up).toEqual([other.self]), patient);
  await first.network.close();
  leadTo("127.0.0.32");
  const second = await networks.openAs({
    key,
    listen: [`/ip4/127.0.0.32/tcp/${port}`],
    discover: null,
  });
  second.network.admit(new Set(members), CLUSTER_SECRETS);
  await vi.waitFor(() => expect(second.log.up).toEqual([other.self]), patient);
});
