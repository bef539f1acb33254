import { expect, it } from "vitest";
import { swarmNodeId } from "./ids.ts";

it.each([
  ["", "d245dgbf92hdkk5pvg9znmtzc"],
  ["n1", "c9qfk49sk0itnuxw06hih1uhl"],
  ["größe-€", "7iu3q6mirlm94lm2l54uq3eoy"],
  ["😀\uD800", "1yybn18cobbr78atjgfv51mzg"],
])("the id for %j is the one that the released versions give", (node, id) => {
  expect(swarmNodeId(node)).toBe(id);
});
