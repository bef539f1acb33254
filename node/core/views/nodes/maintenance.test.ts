import { expect, it } from "vitest";
import { present } from "../../../../lib/assert.ts";
import { serviceSpec } from "../../../../test/fixtures/cluster.ts";
import { allOnA, setAvailability, VOLUME } from "../../../../test/fixtures/maintenance.ts";
import { drainView } from "./maintenance.ts";
import { lossRules } from "../jobs/loss-rules.ts";

const SERVICES = [
  serviceSpec("web", { replaceAfterMs: 30_000 }),
  serviceSpec("db", { volumes: [VOLUME] }),
  serviceSpec("pinned", { constraints: [{ attribute: "node.name", operator: "==", value: "a" }] }),
  serviceSpec("lock", { partition: "at-most-one" }),
  serviceSpec("agent", { type: "system" }),
];

it("a drain says of each task what happens to it, and why it stays", () => {
  const cluster = allOnA(...SERVICES);
  setAvailability(cluster, "a", "draining");
  const { tasks } = drainView(cluster.state, present(cluster.state.findNode("a"), "a node"));
  expect(tasks.map(({ slot, step, message }) => `${slot} ${step} ${message}`).toSorted()).toEqual([
    "j.agent.1 last ",
    "j.db.1 stays its volume j_files is on a",
    "j.lock.1 moves ",
    "j.pinned.1 stays no node fits: 2 nodes, 1 is draining, 1 does not match node.name==a",
    "j.web.1 moves ",
  ]);
});

it("each service has its rule for a lost node", () => {
  const { state } = allOnA(...SERVICES);
  expect(SERVICES.map(lossRules(state, present(state.jobs.get("j"), "the job")))).toEqual([
    { rule: "moves", afterMs: 30_000 },
    { rule: "waits-for-data", afterMs: 0 },
    { rule: "moves", afterMs: 0 },
    { rule: "moves", afterMs: 26_500 },
    { rule: "not-replaced", afterMs: 0 },
  ]);
});

it("a drained node is not empty between two tasks of a slot that returns", () => {
  const cluster = allOnA(serviceSpec("db", { volumes: [VOLUME] }));
  setAvailability(cluster, "a", "draining");
  for (const { id } of cluster.live("j")) cluster.apply({ kind: "task-restart", task: id });
  cluster.work();
  const node = present(cluster.state.findNode("a"), "a node");
  expect(drainView(cluster.state, node).tasks).toMatchObject([{ step: "stops" }]);
});
