import { expect, it } from "vitest";
import { type Machine, NodeWorld } from "../../../test/fixtures/node-world.ts";
import type { Request, Response } from "../request.ts";

function cluster(): { world: NodeWorld; machines: [Machine, Machine, Machine] } {
  const { world, a } = NodeWorld.founded(4);
  const [b, c] = [world.join("b", a), world.join("c", a, { mayVote: false })];
  world.pass(5_000);
  return { world, machines: [a, b, c] };
}

function install(featureLevel: number, ...machines: Machine[]): void {
  for (const machine of machines) {
    machine.facts = { ...machine.facts, featureLevel };
    machine.start();
    machine.runEngine();
    machine.world.pass(5_000);
  }
}

function ask(machine: Machine, request: Request): Response {
  const id = machine.request(request, 30_000);
  machine.world.until("an answer", () => machine.replies.has(id));
  return machine.answer(id);
}

const STATUS: Request = { kind: "read", query: { kind: "cluster" }, stale: false };
const FINALIZE: Request = { kind: "finalize" };

it("only finalize raises the level, and then each log holder takes a snapshot", () => {
  const { world, machines } = cluster();
  const [a, b, c] = machines;
  expect(ask(c, STATUS)).toMatchObject({ body: { upgrade: null } });
  install(5, ...machines);
  world.pass(60_000);
  expect(ask(c, STATUS)).toMatchObject({
    body: { log: { featureLevel: 4 }, upgrade: { level: 5, outdated: [], unheard: [] } },
  });
  const levels = (): number[] =>
    [...a.node.replica.state.nodes.values()].map((each) => each.featureLevel);
  expect(levels()).toEqual([4, 4, 4]);
  expect(a.node.replica.raft.snapshot).toBeNull();
  expect(ask(c, FINALIZE)).toMatchObject({ body: { changed: true } });
  world.pass(1_000);
  for (const { node } of [a, b])
    expect(node.replica.raft.snapshot?.index).toBe(node.replica.state.purgedIndex);
  expect(levels()).toEqual([5, 5, 5]);
  expect(machines.map(({ node }) => node.featureLevel)).toEqual([5, 5, 5]);
  expect(ask(c, STATUS)).toMatchObject({ body: { upgrade: null } });
  expect(ask(c, FINALIZE)).toMatchObject({ body: { changed: false } });
});

it("finalize names a node that has gone back, and that node keeps running", () => {
  const [a, b, c] = cluster().machines;
  install(5, a, b, c);
  install(4, c);
  expect(ask(b, FINALIZE)).toMatchObject({
    fault: { code: "too-old", hint: "Upgrade orch on c. Then run `orch cluster finalize`." },
  });
  expect(c.others.filter(({ kind }) => kind === "stop")).toEqual([]);
});

it.for([false, true])(
  "finalize names a node that has just stopped (to restart: %s)",
  (isRestart) => {
    const [a, b, c] = cluster().machines;
    install(5, a, b, c);
    if (isRestart) c.deliver({ kind: "restarting" });
    c.world.settle();
    c.isUp = false;
    for (const machine of [a, b]) machine.deliver({ kind: "peer-lost", peer: c.id });
    expect(ask(b, FINALIZE)).toMatchObject({
      fault: { code: "too-old", hint: "Start or remove c. Then run `orch cluster finalize`." },
    });
  },
);

it("two requests at once raise the level once, and facts that change meanwhile are recorded", () => {
  const { world, machines } = cluster();
  const [a, b, c] = machines;
  install(5, a, b, c);
  for (const machine of machines) machine.isSlow = true;
  const ids = [b, c].map((machine) => [machine, machine.request(FINALIZE)] as const);
  world.settle();
  c.deliver({ kind: "new-facts", facts: { engineVersion: "29" } });
  world.settle();
  for (const machine of machines) machine.isSlow = false;
  world.pass(1_000);
  expect(ids.map(([machine, id]) => machine.answer(id))).toMatchObject([
    { body: { changed: true } },
    { body: { changed: false } },
  ]);
  expect(a.node.replica.state.nodes.get(c.id)).toMatchObject({ engineVersion: "29" });
});
