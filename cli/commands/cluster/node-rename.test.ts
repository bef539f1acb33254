import { expect, it } from "vitest";
import type { Constraint, ServiceSpec } from "../../../state/spec.ts";
import { jobPut, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { VOLUME } from "../../../test/fixtures/node-names.ts";
import { renameWarnings } from "./node-rename.ts";

function warnings(changes: Partial<ServiceSpec>): string {
  return renameWarnings([jobPut("shop", serviceSpec("db", changes)).spec], "old", "new").join();
}

it.each<[Constraint["operator"], string, boolean]>([
  ["==", "OLD", true],
  ["==", "new", false],
  ["==", "other", false],
  ["!=", "new", true],
  ["!=", "old", false],
  ["in", "old,other", true],
  ["in", "old,new", false],
  ["not in", "other,new", true],
])("a rename warns of `node.name %s %s`: %s", (operator, value, isNamed) => {
  const text = warnings({ constraints: [{ attribute: "node.name", operator, value }] });
  expect(text.includes("constraints of shop.db")).toBe(isNamed);
});

it("a rename warns of mounts that depend on the node's name", () => {
  const source = "/srv/{{.Node.Hostname}}";
  const bind = { kind: "bind", source, target: "/data", readOnly: false, shared: false } as const;
  expect(warnings({ volumes: [bind] })).toContain("mounts of shop.db");
  expect(warnings({ volumes: [VOLUME] })).toBe("");
});
