import { expect, test } from "vitest";
import { nodeId } from "../../../../state/ids.ts";
import { IDLE_GRACE_MS, LostMachines } from "./lost-machines.ts";

const [node, subnet] = [nodeId("far"), "10.65.2.0/23"];
const [UP, DOWN] = [[{ node, subnet, isDown: false }], [{ node, subnet, isDown: true }]];
const [SILENT, ANSWERS] = [new Set([node]), new Set<typeof node>()];
const ALL = [{ subnet, sparesIdle: false }];

test.for([
  ["only its tunnel is silent", UP, SILENT],
  ["only orch has ended", DOWN, ANSWERS],
] as const)("a machine keeps its connections if %s", ([, peers, silent]) => {
  const lost = new LostMachines();
  expect(lost.update(peers, silent, 0)).toEqual([]);
  expect([lost.dead, lost.nextAtMs]).toEqual([[], Infinity]);
});

test("a dead machine loses its busy connections at once, and its idle ones later", () => {
  const lost = new LostMachines();
  expect(lost.update(DOWN, SILENT, 0)).toEqual([{ subnet, sparesIdle: true }]);
  expect(lost.update(DOWN, SILENT, 1)).toEqual([]);
  expect(lost.dead).toEqual([subnet]);
  expect(lost.takeDue(IDLE_GRACE_MS - 1)).toEqual([]);
  expect(lost.takeDue(IDLE_GRACE_MS)).toEqual(ALL);
  expect(lost.nextAtMs).toBe(Infinity);
});

test.for([[UP], [DOWN]])("a machine that answers again has its connections tried", ([peers]) => {
  const lost = new LostMachines();
  lost.update(peers ?? [], SILENT, 0);
  expect(lost.update(UP, ANSWERS, 1)).toEqual(ALL);
  expect(lost.dead).toEqual([]);
});

test("a silent machine whose node is removed is dead until its subnet is used again", () => {
  const lost = new LostMachines();
  lost.update(UP, SILENT, 0);
  lost.update([], ANSWERS, 1);
  expect(lost.dead).toEqual([subnet]);
  lost.update([{ node: nodeId("new"), subnet, isDown: false }], ANSWERS, 2);
  expect(lost.dead).toEqual([]);
});
