import { expect, it } from "vitest";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import { jobPut, serviceSpec, USAGE } from "../../test/fixtures/cluster.ts";
import { type Machine, NodeWorld } from "../../test/fixtures/node-world.ts";
import type { Query } from "./request.ts";
import { GOSSIP_MIN_MS, INDIRECT_PROBE_MS, PROBE_SILENT_MS } from "./timing.ts";
import type { NodeView } from "../../contract/nodes.ts";

/**
 * A manager, and a member that holds no log because it must not vote. Each knows the other's usage
 * from gossip.
 */
function withMember(): { world: NodeWorld; a: Machine; b: Machine } {
  const { world, a } = NodeWorld.founded();
  const b = world.join("b", a, { mayVote: false });
  world.until("a session", () => b.node.manager === a.id);
  for (const machine of [a, b]) machine.deliver({ kind: "usage", usage: USAGE });
  world.pass(2 * GOSSIP_MIN_MS);
  expect(b.node.holdsLog).toBe(false);
  return { world, a, b };
}

function known(machine: Machine, query: Query): unknown {
  const response = machine.answer(machine.read(query, true));
  return response.kind === "ok" ? response.body : response.fault;
}

const UNKNOWN = {
  datacenter: null,
  labels: null,
  publishAddress: null,
  resources: null,
  allocated: null,
  driver: null,
  joinedAt: null,
} satisfies Partial<NodeView>;

const SHOWN = {
  cpuMilli: 1,
  memoryMib: 2,
  diskMib: 3,
  load1: 0.004,
  networkRxBytesPerS: 5,
  networkTxBytesPerS: 6,
};

it("a node without the log lists all nodes from its member list, gossip and its own observation", () => {
  const { world, a, b } = withMember();
  b.deliver({ kind: "peer-up", peer: a.id });
  const said = { tasks: 0, version: "0.1.0", suspectedBy: [], undialable: false };
  expect(known(b, { kind: "nodes" })).toMatchObject([
    { id: "id-a", name: "a", status: "ready", role: null, holdsLog: true, manager: true, ...said },
    { id: "id-b", name: "b", status: "ready", role: "member", holdsLog: false, ...said },
  ]);
  world.pass(1_000);
  const view = known(b, { kind: "node", node: "a" });
  expect(view).toMatchObject({ ...UNKNOWN, usage: SHOWN, rttMs: 0 });
  // Gossip repeats the only measurement every GOSSIP_MIN_MS. Its age is the time since the last
  // repetition.
  const ageMs = Reflect.get(Object(Reflect.get(Object(view), "usage")), "ageMs");
  expect(ageMs).toBeGreaterThan(0);
  expect(ageMs).toBeLessThanOrEqual(GOSSIP_MIN_MS);
  expect(known(b, { kind: "node", node: "id-a" })).toEqual(view);
  expect(known(b, { kind: "node", node: "c" })).toMatchObject({ code: "not-found" });
  expect(known(b, { kind: "jobs" })).toMatchObject({ code: "no-manager" });
  // A node with the log knows all fields, and its own usage.
  expect(known(a, { kind: "nodes" })).toMatchObject([
    { name: "a", role: "voter", datacenter: "dc1", usage: { ...SHOWN, ageMs: 5_000 } },
    { name: "b", role: "member", datacenter: "dc1", usage: SHOWN },
  ]);
});

it("without a manager, a node without the log shows which nodes it can't reach and how long the manager has been silent", () => {
  const { world, a, b } = withMember();
  b.deliver({ kind: "peer-up", peer: a.id });
  expect(b.node.local().managerAgeMs).toBeLessThanOrEqual(1_000);
  a.isUp = false;
  b.deliver({ kind: "peer-lost", peer: a.id });
  // b can't reach any other node. But with only one other node, that is no sign that b itself is
  // cut off.
  world.pass(PROBE_SILENT_MS + 2 * INDIRECT_PROBE_MS);
  expect(known(b, { kind: "node", node: "a" })).toMatchObject({
    status: "suspect",
    manager: false,
    suspectedBy: [{ node: "id-b", name: "b", how: "reset" }],
    usage: SHOWN,
  });
  expect(b.node.local().managerAgeMs).toBeGreaterThanOrEqual(PROBE_SILENT_MS);
});

it("a voter that has reached nobody since it started suspects the others", () => {
  const { world, a } = NodeWorld.founded();
  const [b, c] = [world.join("b", a), world.join("c", a)];
  world.pass(30_000);
  for (const other of [b, c]) other.isUp = false;
  a.start();
  world.pass(70_000);
  const suspect = { role: "voter", status: "suspect", suspectedBy: [{ name: "a", how: "silent" }] };
  expect(known(a, { kind: "nodes" })).toMatchObject([{ status: "ready" }, suspect, suspect]);
  a.deliver({ kind: "peer-up", peer: b.id });
  expect(known(a, { kind: "node", node: "b" })).toMatchObject({ status: "ready" });
});

it("shows the status of a node as unknown if it has no connection to it and does not watch it", () => {
  const { world, a, b } = withMember();
  for (let i = 0; i < 20; i++) world.join(`n${i}`, a, { mayVote: false });
  world.pass(1_000);
  const nodes = known(b, { kind: "nodes" });
  if (!Array.isArray(nodes)) throw new Error("refused");
  const silent = nodes.filter(({ status }: NodeView) => status === null);
  expect(nodes.length).toBe(22);
  // b is connected to no other node, and has not raised any suspicions yet.
  expect(silent.length).toBe(21);
});

it("a node without the log ends with the reason if it is too old for its cluster", () => {
  const world = new NodeWorld();
  const a = world.init("a");
  world.until("a manager", () => a.node.isManager);
  const b = world.join("b", a, { mayVote: false });
  world.until("a session", () => b.node.manager === a.id);
  world.pass(1_000);
  expect(b.others.filter(({ kind }) => kind === "stop")).toEqual([]);
  // The operator installs an older version of orch.
  b.facts = { ...b.facts, featureLevel: FEATURE_LEVEL - 1 };
  b.start();
  b.runEngine();
  world.pass(2_000);
  expect(b.others.filter(({ kind }) => kind === "stop")).toMatchObject([
    { fault: { code: "too-old", details: { level: FEATURE_LEVEL } } },
  ]);
});

it("a worker keeps its tasks when an update has none, and ends them when an update says so", () => {
  const { world, a, b } = withMember();
  const front = serviceSpec("front", { image: null, command: ["serve"] });
  a.write(jobPut("web", { ...front, replicas: 2 }), "k1");
  world.until("a task", () => b.node.worker.assignments.length === 1);
  world.pass(1000);
  const before = world.sent.length;
  world.join("c", a);
  world.pass(5000);
  const updates = world.sent
    .slice(before)
    .flatMap(({ to, message }) =>
      to === b.id && message.kind === "session-update" ? message : [],
    );
  expect(updates.length).toBeGreaterThan(0);
  expect(updates.filter((update) => "tasks" in update)).toEqual([]);
  expect(b.node.worker.live()).toBe(1);
  a.write(jobPut("web", { ...front, replicas: 0 }), "k2");
  world.until("no task", () => b.node.worker.live() === 0);
});
