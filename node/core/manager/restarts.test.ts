import { expect, it } from "vitest";
import { jobPut, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { type Machine, NodeWorld } from "../../../test/fixtures/node-world.ts";
import { RESTART_GRACE_MS, SESSION_GRACE_MS } from "../timing.ts";

/** Three nodes with a task each. `a` manages. */
function cluster(): { world: NodeWorld; a: Machine; c: Machine; before: string[] } {
  const { world, a } = NodeWorld.founded();
  world.join("b", a);
  const c = world.join("c", a);
  world.pass(5_000);
  a.write(jobPut("shop", serviceSpec("web", { replicas: 3 })), "put");
  world.until("three tasks", () => running(a).length === 3);
  expect(a.node.replica.state.tasksOfNode(c.id)).toHaveLength(1);
  return { world, a, c, before: running(a) };
}

function running({ node }: Machine): string[] {
  const tasks = [...node.replica.state.tasks.values()];
  return tasks.filter(({ state }) => state === "running").map(({ id }) => id);
}

function tellOthers(machine: Machine, kind: "peer-lost" | "peer-up"): void {
  for (const other of machine.world.machines.values())
    if (other !== machine) other.deliver({ kind, peer: machine.id });
}

function stop(machine: Machine, awayMs: number): void {
  machine.world.settle();
  machine.isUp = false;
  tellOthers(machine, "peer-lost");
  machine.world.pass(awayMs);
}

function start(machine: Machine): void {
  machine.start();
  machine.runEngine();
  tellOthers(machine, "peer-up");
  machine.world.pass(SESSION_GRACE_MS);
}

function livenessOf({ id }: Machine, manager: Machine): string | undefined {
  return manager.node.replica.state.nodes.get(id)?.liveness;
}

it("an announced restart starts no replacement, and a later crash is noticed as fast as ever", () => {
  const { a, c, before } = cluster();
  c.deliver({ kind: "restarting" });
  stop(c, 20_000);
  start(c);
  expect([...a.node.replica.state.tasks.keys()]).toEqual(before);
  stop(c, 2_000);
  expect(livenessOf(c, a)).toBe("down");
});

it("a node that does not return from its restart is declared down", () => {
  const { a, c } = cluster();
  c.deliver({ kind: "restarting" });
  stop(c, RESTART_GRACE_MS + 1_000);
  expect(livenessOf(c, a)).toBe("down");
});

it.for([
  { versions: ["2", "1", "2", "3"], keeps: true },
  { versions: ["2", "2", "2", "2"], keeps: false },
])("a node that returns with the versions $versions keeps its task: $keeps", (row) => {
  const { world, a, c, before } = cluster();
  for (const orchVersion of row.versions) {
    stop(c, 4_000);
    c.facts = { ...c.facts, orchVersion };
    start(c);
  }
  world.pass(2_000);
  expect(before.every((task) => running(a).includes(task))).toBe(row.keeps);
});
