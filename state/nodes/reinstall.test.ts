import { describe, expect, it } from "vitest";
import { idOf, nodeFacts, serviceSpec, type TestCluster } from "../../test/fixtures/cluster.ts";
import { setAvailability } from "../../test/fixtures/maintenance.ts";
import { clusterOf, onMachine, pinnedTo, VOLUME } from "../../test/fixtures/node-names.ts";
import type { NodeFacts, NodeRecord } from "./node-record.ts";
import { findPredecessor } from "./reinstall.ts";

const OLD = idOf("old");
const NEXT = idOf("next");
const BRIDGE = "/ip4/192.168.122.1/tcp/7400";
const ADDRESS = "/ip4/10.0.0.3/tcp/7400";

function n3(changes: Partial<NodeFacts> = {}): NodeFacts {
  return nodeFacts("n3", { ...onMachine(3), ...changes });
}

function withOld(changes: Partial<NodeFacts> = {}): TestCluster {
  const cluster = clusterOf("n1");
  cluster.apply({ kind: "node-admit", node: OLD, facts: n3(changes), joinSecret: "" });
  return cluster;
}

function replace(cluster: TestCluster, changes: Partial<NodeFacts> = {}): NodeRecord | undefined {
  const facts = n3({ engineId: "engine-new", ...changes });
  cluster.apply({ kind: "node-admit", node: NEXT, facts, joinSecret: "", replaces: OLD });
  return cluster.state.nodes.get(NEXT);
}

describe("the predecessor of a joining node", () => {
  it.each([
    ["one of its addresses", { addresses: ["/ip6/fd00::9/tcp/7400", ADDRESS] }, OLD],
    ["another address", onMachine(4), undefined],
    ["another port", { addresses: ["/ip4/10.0.0.3/tcp/7410"] }, undefined],
    ["an address that a ready node has too", { addresses: [BRIDGE] }, undefined],
    ["another name", { name: "n" }, undefined],
  ])("with %s", (_what, changes, expected) => {
    const cluster = withOld({ addresses: ["/ip4/203.0.113.3/tcp/7400", BRIDGE, ADDRESS] });
    cluster.admitWith("n2", { addresses: [BRIDGE] });
    expect(findPredecessor(cluster.state.nodes, n3(changes))?.id).toBe(expected);
  });

  it.each([
    ["numbered", "n1", null, "n1-2"],
    ["renamed", "n3", "db", "db"],
  ])("passes on its name if it was %s", (_what, name, newName, expected) => {
    const cluster = withOld({ name });
    if (newName !== null) cluster.apply({ kind: "node-rename", node: OLD, name: newName });
    cluster.liveness("old", "down");
    for (const wanted of [name, expected])
      expect(findPredecessor(cluster.state.nodes, n3({ name: wanted }))?.id).toBe(OLD);
    replace(cluster, { name });
    cluster.apply({ kind: "node-facts", node: NEXT, facts: n3({ name }) });
    expect(cluster.state.findNode(expected)?.id).toBe(NEXT);
  });
});

describe("a node that replaces another", () => {
  it("is a new member with the old name, and the join token stays", () => {
    const cluster = withOld();
    cluster.liveness("old", "down");
    expect(replace(cluster)).toMatchObject({ name: "n3", raftId: 3, downs: 0 });
    expect(cluster.state.nodes.has(OLD)).toBe(false);
    expect(cluster.state.isRetired(2)).toBe(true);
    expect(cluster.state.joinSecret).toBe("");
  });

  it("gets a number if the old node has returned in the meantime", () => {
    const cluster = withOld();
    expect(replace(cluster)?.name).toBe("n3-2");
    expect(cluster.state.findNode("n3")?.id).toBe(OLD);
  });

  it("keeps labels, datacenter and availability, also when it joins once more", () => {
    const cluster = withOld({ labels: { zone: "a", disk: "hdd", gone: "1" }, datacenter: "eu" });
    const labels = { set: "user", gone: null };
    cluster.apply({ kind: "node-labels", node: OLD, labels, datacenter: null });
    setAvailability(cluster, "old", "draining");
    cluster.liveness("old", "down");
    const own = { labels: { disk: "ssd", set: "flag", gone: "1" } };
    for (const next of [replace(cluster, own), replace(cluster, own)]) {
      expect(next).toMatchObject({ name: "n3", datacenter: "eu", availability: "draining" });
      expect(next?.labels).toEqual({ zone: "a", disk: "ssd", set: "user" });
    }
  });

  it("has the datacenter of its own flag, and does not go on leaving", () => {
    const cluster = withOld({ datacenter: "eu" });
    cluster.apply({ kind: "node-leave", node: OLD, force: false });
    cluster.liveness("old", "down");
    const next = replace(cluster, { datacenter: "us" });
    expect(next).toMatchObject({ datacenter: "us", leaving: false });
    expect(next?.emptyByMs).toBeUndefined();
  });
});

function withData(): TestCluster {
  const cluster = withOld();
  cluster.put("shop", serviceSpec("db", { ...pinnedTo("n3"), volumes: [VOLUME] }));
  cluster.settle();
  cluster.liveness("old", "down");
  return cluster;
}

describe("the data of a replaced node", () => {
  it("is not expected in another engine, until a user forgets it", () => {
    const cluster = withData();
    replace(cluster);
    cluster.settle();
    expect(cluster.task("shop", "db", 1)).toMatchObject({
      state: "pending",
      message: { code: "data-elsewhere", exclusion: null },
    });
    cluster.apply({ kind: "volume-forget", volume: "shop_data", slot: null });
    cluster.settle();
    expect(cluster.task("shop", "db", 1)).toMatchObject({ state: "running", node: NEXT });
  });

  it("is required to exist in the same engine", () => {
    const cluster = withData();
    replace(cluster, { engineId: "engine-n3" });
    cluster.settle();
    expect(cluster.task("shop", "db", 1)).toMatchObject({ node: NEXT, usedVolumes: ["shop_data"] });
  });

  it("is not expected in an engine whose id came with the machine's image", () => {
    const cluster = withData();
    cluster.admitWith("n1", { ...onMachine(1), engineId: "engine-n3" });
    cluster.admitWith("n2", { ...onMachine(2), engineId: "engine-n3" });
    replace(cluster, { engineId: "engine-n3" });
    cluster.settle();
    expect(cluster.task("shop", "db", 1).state).toBe("pending");
  });
});

describe("an at-most-one task of the old node", () => {
  const ONCE = serviceSpec("db", { ...pinnedTo("n3"), partition: "at-most-one" });

  it("is replaced only when its lease has ended", () => {
    const cluster = withOld();
    cluster.put("shop", ONCE);
    cluster.settle();
    cluster.liveness("old", "down");
    cluster.lostSinceMs = cluster.now;
    replace(cluster);
    cluster.settle();
    expect(cluster.task("shop", "db", 1).message).toMatchObject({ code: "replacement-delay" });
    cluster.now += 60_000;
    cluster.settle();
    expect(cluster.task("shop", "db", 1)).toMatchObject({ state: "running", node: NEXT });
  });

  it.each(["has no lease", "has lost its engine"])("prevents the replacement if it %s", (what) => {
    const cluster = withOld();
    cluster.put("shop", what === "has no lease" ? { ...ONCE, partition: "at-least-one" } : ONCE);
    cluster.settle();
    if (what !== "has no lease")
      cluster.apply({ kind: "node-facts", node: OLD, facts: n3({ drivers: ["process"] }) });
    cluster.liveness("old", "down");
    cluster.put("shop", ONCE);
    expect(replace(cluster)?.name).toBe("n3-2");
    expect(cluster.state.nodes.has(OLD)).toBe(true);
  });

  it("prevents the replacement if it starts once, and so never becomes lost", () => {
    const cluster = withOld();
    const restart = { ...ONCE.restart, condition: "none" } as const;
    cluster.put("shop", { ...ONCE, type: "batch", restart });
    cluster.settle();
    cluster.apply({ kind: "node-facts", node: OLD, facts: n3({ drivers: ["process"] }) });
    cluster.liveness("old", "down");
    expect(cluster.task("shop", "db", 1).state).toBe("running");
    expect(replace(cluster)?.name).toBe("n3-2");
    expect(cluster.task("shop", "db", 1)).toMatchObject({ state: "running", node: OLD });
  });
});

it("a number that a user gave is part of the name", () => {
  const cluster = withOld({ name: "web-2" });
  cluster.liveness("old", "down");
  expect(findPredecessor(cluster.state.nodes, n3({ name: "web" }))).toBeUndefined();
});

it.each(["ready", "down"] as const)(
  "a public address tells a machine from a %s namesake with the same private address",
  (liveness) => {
    const addresses = [ADDRESS, "/ip4/203.0.113.9/tcp/7400"];
    const cluster = withOld({ addresses: [ADDRESS] });
    cluster.admitWith("b", { name: "n3", addresses });
    cluster.liveness("b", "down");
    cluster.liveness("old", liveness);
    expect(findPredecessor(cluster.state.nodes, n3({ addresses }))?.id).toBe(idOf("b"));
  },
);

const at = (host: string): string => `/ip4/${host}/tcp/7400`;

describe("a machine behind NAT", () => {
  const [inner, next, outer, far] = [ADDRESS, at("10.0.0.4"), at("203.0.113.3"), at("192.0.2.3")];

  // `had`: the old node's addresses after its first session. `was`: its admission's guesses.
  it.each([
    { what: "1:1 NAT", had: [inner, outer], was: [outer], same: true },
    { what: "1:1 NAT, after a join at level 1", had: [inner, outer], same: true },
    { what: "1:1 NAT, after a private join", had: [inner, outer], was: [], same: true },
    { what: "a private join", had: [inner, outer], was: [outer], guessed: [], same: true },
    { what: "a router that forwards nothing", had: [inner], was: [outer], same: true },
    { what: "nothing known of the outside", had: [inner], same: true },
    { what: "a neighbour", had: [next, outer], was: [outer], same: false },
    { what: "another provider", had: [inner, far], same: false },
    { what: "another router that forwards nothing", had: [inner], was: [far], same: false },
    { what: "a namesake in the cluster's own network", had: [inner], was: [], same: false },
  ])("$what: $same", ({ had, was, guessed = [outer], same }) => {
    const cluster = clusterOf("n1");
    const facts = n3({ addresses: [...had, ...(was ?? [])] });
    const guesses = was === undefined ? {} : { guessed: was };
    cluster.apply({ kind: "node-admit", node: OLD, facts, joinSecret: "", ...guesses });
    cluster.apply({ kind: "node-facts", node: OLD, facts: n3({ addresses: had }) });
    const joining = n3({ addresses: [inner, ...guessed] });
    expect(findPredecessor(cluster.state.nodes, joining, guessed)?.id).toBe(same ? OLD : undefined);
  });

  it.each([
    ["itself", inner, OLD],
    ["a neighbour", next, undefined],
  ])("is %s if a ready node has its other address too", (_what, address, expected) => {
    const cluster = withOld({ addresses: [BRIDGE, inner, outer] });
    cluster.admitWith("n2", { addresses: [BRIDGE, inner] });
    const joining = n3({ addresses: [BRIDGE, address, outer] });
    expect(findPredecessor(cluster.state.nodes, joining, [outer])?.id).toBe(expected);
  });
});

it("a public address of its own tells a machine from a namesake at another provider", () => {
  const { nodes } = withOld({ addresses: [ADDRESS, at("203.0.113.3")] }).state;
  expect(findPredecessor(nodes, n3({ addresses: [ADDRESS, at("192.0.2.3")] }))).toBeUndefined();
  expect(findPredecessor(nodes, n3({ addresses: [at("10.9.9.9"), at("203.0.113.3")] }))?.id).toBe(
    OLD,
  );
});

it("a node cannot write the fields that identify its machine", () => {
  const forged = { ...n3(), guessed: 5, declaredName: "n1" };
  const cluster = withOld(forged);
  const before = cluster.state.nodes.get(OLD);
  cluster.apply({ kind: "node-facts", node: OLD, facts: forged });
  for (const record of [before, cluster.state.nodes.get(OLD)])
    expect([record?.name, record?.guessed, record?.declaredName]).toEqual([
      "n3",
      undefined,
      undefined,
    ]);
});
