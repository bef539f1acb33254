import { expect, test } from "vitest";
import { nodeId } from "../../../state/ids.ts";
import { stockOf } from "./inventory.ts";

const [A, B, C] = [nodeId("a"), nodeId("b"), nodeId("c")];

test.each([
  ["one that holds nothing is not asked again soon", [A, B], [A, B], true],
  ["a late one is asked again soon", [A, B, C], [A, B, C], false],
  ["one that is not ready yet is asked again soon", [A, B], [B], false],
])("of the log holders, %s", (_, logHolders, ready, isWhole) => {
  const answers = new Map([A, B].map((node) => [node, { manifests: [], mayHold: node === A }]));
  const expected = { held: [], holders: [A], unwilling: [B], isWhole };
  expect(stockOf(answers, logHolders, ready)).toEqual(expected);
});
