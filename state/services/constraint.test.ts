import { expect, it } from "vitest";
import { present } from "../../lib/assert.ts";
import { idOf, TestCluster } from "../../test/fixtures/cluster.ts";
import { holds } from "./constraint.ts";

const RISING = ["-2", "-1.5", "0", "6", "6.1", "6.9", "6.9.1", "6.10", "v6.11", "6.12-rc1", "16"];

it.each(RISING.map((k, i) => [k, i] as const))("%s has its place in one order", (k, i) => {
  const cluster = new TestCluster();
  cluster.admitWith("a", { labels: { k } });
  const node = present(cluster.state.nodes.get(idOf("a")), "it was admitted");
  const below = RISING.filter((value) =>
    holds({ attribute: "node.labels.k", operator: ">", value }, node),
  );
  expect(below).toEqual(RISING.slice(0, i));
});
