import { readFileSync } from "node:fs";
import { afterEach, expect, test, vi } from "vitest";
import { type LocalNetwork, LocalNetworks } from "../../../test/fixtures/local-network.ts";
import { FULL_MESH_NODES, RINGS } from "../../core/timing.ts";
import { connectList } from "../../core/membership/connection-plan.ts";
import type { Member } from "../../core/message.ts";
import { LIMITS } from "./network-limits.ts";
import { CLUSTER_SECRETS } from "../../../test/fixtures/secrets.ts";

const patient = { timeout: 60_000, interval: 100 };
/** The limits of a real node, but a connection is closed sooner if neither end wants it. */
const QUICK = { ...LIMITS, idleCloseMs: 500 };
const NODES = 20;

const networks = new LocalNetworks();

afterEach(() => networks.close());

/** Counts the open TCP connections to these nodes, as the kernel lists them. */
function openConnections(all: readonly LocalNetwork[]): number {
  const ports = new Set(
    all.map(({ network }) => Number(/\/tcp\/(\d+)/.exec(network.addresses()[0] ?? "")?.[1])),
  );
  const rows = readFileSync("/proc/self/net/tcp", "utf8").split("\n").slice(1);
  return rows.filter((row) => {
    const [, local = "", , state] = row.trim().split(/\s+/);
    return state === "01" && ports.has(Number.parseInt(local.split(":")[1] ?? "", 16));
  }).length;
}

function membersOf(all: readonly LocalNetwork[], holders: readonly LocalNetwork[]): Member[] {
  return all.map(({ network }, i) => ({
    id: network.self,
    raftId: i + 1,
    name: `n${i}`,
    addresses: network.addresses(),
    holdsLog: holders.some((holder) => holder.network === network),
    votes: holders.some((holder) => holder.network === network),
  }));
}

/**
 * Tells each node which peers to connect to. Returns the pairs in which at least one node wants
 * to be connected to the other.
 */
function plan(all: readonly LocalNetwork[], holders: readonly LocalNetwork[]): Set<string> {
  const members = membersOf(all, holders);
  const ids = new Set(members.map(({ id }) => id));
  const pairs = new Set<string>();
  for (const { network } of all) {
    const wanted = connectList(network.self, members);
    network.admit(ids, CLUSTER_SECRETS);
    network.connect(wanted.map(({ id, addresses }) => ({ id, addresses })));
    for (const { id } of wanted) pairs.add([network.self, id].toSorted().join());
  }
  return pairs;
}

function connectedPairs(all: readonly LocalNetwork[]): Set<string> {
  const pairs = new Set<string>();
  for (const { network } of all) {
    for (const other of all) {
      if (network.isConnected(other.network.self))
        pairs.add([network.self, other.network.self].toSorted().join());
    }
  }
  return pairs;
}

/** Waits until every wanted pair has one connection, and no other pair has any. */
async function stands(all: readonly LocalNetwork[], pairs: ReadonlySet<string>): Promise<void> {
  await vi.waitFor(() => {
    const connected = connectedPairs(all);
    const missing = [...pairs].filter((pair) => !connected.has(pair));
    const kept = [...connected].filter((pair) => !pairs.has(pair));
    expect({ missing, kept, open: openConnections(all) }).toEqual({
      missing: [],
      kept: [],
      open: pairs.size,
    });
  }, patient);
}

test("nodes have the connections of their plan: new ones are opened as it grows, others are closed as it changes", async () => {
  const all = await Promise.all(Array.from({ length: NODES }, () => networks.open(QUICK)));
  // Let the mesh grow in steps, because all nodes run in this process and each handshake costs CPU
  // time.
  let mesh = new Set<string>();
  for (const count of [6, 11, FULL_MESH_NODES]) {
    const few = all.slice(0, count);
    mesh = plan(few, few.slice(0, 3));
    expect(mesh.size).toBe((count * (count - 1)) / 2);
    await stands(few, mesh);
  }

  const rings = plan(all, all.slice(0, 3));
  expect([...mesh].filter((pair) => !rings.has(pair)).length).toBeGreaterThan(10);
  await stands(all, rings);
  // A node without the log is connected only to its neighbours and the log holders, however many
  // nodes there are.
  for (const { network } of all.slice(3)) {
    const own = [...rings].filter((pair) => pair.includes(network.self));
    expect(own.length).toBeLessThanOrEqual(2 * RINGS + 3);
  }

  const moved = plan(all, all.slice(-3));
  expect([...rings].filter((pair) => !moved.has(pair)).length).toBeGreaterThan(5);
  await stands(all, moved);

  // Gossip from one node reaches all others over these connections.
  await vi.waitFor(() => {
    all[0]?.network.gossip(Buffer.from("digest"));
    for (const { log } of all.slice(1)) expect(log.gossip.length).toBeGreaterThan(0);
  }, patient);
});
