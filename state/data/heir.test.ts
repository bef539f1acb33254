import { expect, test } from "vitest";
import { idOf } from "../../test/fixtures/cluster.ts";
import { DataCluster, db } from "../../test/fixtures/data-cluster.ts";
import { onMachine } from "../../test/fixtures/node-names.ts";

/** Each node that joins has the engine id of `a`. A `clone` has another address. */
function ownerAfter(cluster: DataCluster, steps: string): string | undefined {
  for (const [verb, name = ""] of steps.split(", ").map((step) => step.split(" "))) {
    const facts = { engineId: "engine-a" };
    cluster.now += 1_000;
    if (verb === "down") cluster.liveness(name, "down");
    else if (verb === "rm") cluster.apply({ kind: "node-remove", node: idOf(name), force: true });
    else cluster.admitWith(name, { ...(verb === "clone" && onMachine(9)), ...facts });
  }
  return cluster.state.volumes.get("j_db.1")?.nodeName;
}

test.each([
  ["down a, join x, rm a", "x"],
  ["join x, down a, rm a", "x"],
  ["down a, join x, down x, join y, rm a", "y"],
  ["down a, join x, down x, join y, rm x, rm a", "y"],
  ["join x, join y, down a, down x, rm a", "y"],
  ["clone x, down a, rm a", "a"],
  ["clone x, down a, down x, join y, rm a", "a"],
  ["down a, join x, clone y, rm a", "a"],
  ["join x, rm a", "a"],
])("after %s, the data belongs to %s", (steps, owner) => {
  expect(ownerAfter(new DataCluster(db()), steps)).toBe(owner);
});
