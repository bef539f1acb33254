import { expect, test } from "vitest";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { Query } from "../../core/request.ts";
import { inTurns } from "./what-if.ts";

test("a node that has died meanwhile is skipped, and those without time are named", async () => {
  let leftMs = 1_000;
  const read = async (query: Query) => {
    const node = query.kind === "what-if" ? query.node : "";
    leftMs -= 300;
    if (node === "b") throw new OrchError(fault("conflict", "Node b is down already", ""));
    return { body: { node, name: node, findings: [], continuing: [] }, headers: {} };
  };
  const nodes = ["a", "b", "c", "d", "e"].map((name) => ({ id: name, name }));
  expect(await inTurns({ left: () => leftMs, read }, nodes, 200)).toMatchObject({
    losses: [{ name: "a" }, { name: "c" }],
    unjudged: ["d", "e"],
  });
});
