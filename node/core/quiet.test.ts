import { expect, it } from "vitest";
import { NodeWorld } from "../../test/fixtures/node-world.ts";
import { TICK_MS } from "./timing.ts";

const SECONDS = 60;

it("three nodes without work send few messages of any kind", () => {
  const { world, a } = NodeWorld.founded();
  const all = [a, world.join("b", a), world.join("c", a)];
  world.until("three voters", () => all.every(({ node }) => node.local().voters.length === 3));
  world.pass(10_000);
  const before = world.sent.length;
  world.pass(SECONDS * 1_000);
  const sent = Map.groupBy(world.sent.slice(before), ({ message }) => message.kind);
  const perSecond = (kind: "raft" | "probe" | "disk-at") => (sent.get(kind)?.length ?? 0) / SECONDS;
  expect(perSecond("raft")).toBeLessThan(14);
  expect(perSecond("probe")).toBeLessThan(2.5);
  expect(perSecond("disk-at")).toBeLessThan(0.3);
  expect((world.sent.length - before) / SECONDS).toBeLessThan(23);
  expect(all.map(({ node }) => node.manager)).toEqual([a.id, a.id, a.id]);
});

it.each([200, 400, 600, 800])("a quiet manager with a tick every %i ms stays the manager", (ms) => {
  const { world, a } = NodeWorld.founded();
  const others = [world.join("b", a), world.join("c", a)];
  world.until("three voters", () => others.every(({ node }) => node.local().voters.length === 3));
  world.pass(10_000);
  const before = world.sent.length;
  for (let passedMs = 0; passedMs < 30_000; passedMs += TICK_MS) {
    world.now += TICK_MS;
    for (const each of passedMs % ms === 0 ? [a, ...others] : others)
      each.deliver({ kind: "tick" });
    world.settle();
  }
  const raft = world.sent
    .slice(before)
    .flatMap(({ message }) => (message.kind === "raft" ? message.message.kind : []));
  expect(new Set(raft)).toEqual(new Set(["heartbeat", "heartbeat-reply"]));
});
