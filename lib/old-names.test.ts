import { expect, test } from "vitest";
import { withOldFields } from "./old-names.ts";

test("an old field has the value of the new one, also in a list", () => {
  const hold = { down: 3, held: 7 };
  expect(withOldFields("Cluster", { massFailureHold: hold })).toEqual({
    massFailureHold: hold,
    brake: hold,
  });
  const node = { undialable: true, suspectedBy: [{ name: "b" }] };
  expect(withOldFields("Node", [node])).toEqual([
    { ...node, hidden: true, missedBy: node.suspectedBy },
  ]);
  expect(withOldFields("Task", node)).toEqual(node);
});
