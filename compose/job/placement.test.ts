import { expect, test } from "vitest";
import { TestCluster } from "../../test/fixtures/cluster.ts";
import { nodesOf } from "../../test/fixtures/placement.ts";
import { parseCompose } from "./parse.ts";

/** Runs three replicas on the nodes a, b and c. Returns their nodes, or the file's problem. */
function run(placement: string, orch = "", ofJob = ""): string {
  const service = `{image: a, deploy: {replicas: 3, placement: {${placement}}}, x-orch: {${orch}}}`;
  const text = `x-orch: {${ofJob}}\nservices: {s: ${service}}`;
  const read = parseCompose(text, { file: "f", defaultName: "j", environment: {} });
  if (read.kind === "invalid") return read.problems.map(({ message }) => message).join();
  const cluster = new TestCluster();
  cluster.admitWith("a", { datacenter: "fra", labels: { n: "9", v: "5.9.1" }, arch: "x64" });
  cluster.admitWith("b", { datacenter: "fra", labels: { n: "10", v: "5.10.0-rc" } });
  cluster.admitWith("c", { datacenter: "ams", labels: { v: "new" } });
  cluster.put("j", ...read.spec.services);
  cluster.pass();
  return nodesOf(cluster, "j");
}

test.each([
  ["node.labels.n > 9", "b b b"],
  ["node.labels.n>=9", "a a b"],
  ["node.labels.n < 9.5", "a a a"],
  ["node.labels.n <= -1", "- - -"],
  ["node.labels.v >= v5.10", "b b b"],
  ["node.hostname in (A, c)", "a a c"],
  ['node.labels.n not  in ["9", "10"]', "c c c"],
  ["node.platform.arch in x86_64, aarch64", "a a a"],
  ["node.labels.n > big", '> cannot compare with "big"'],
  ["node.labels.n in ()", 'the list "()" has an empty value'],
])("the constraint %s gives: %s", (text, expected) => {
  expect(run(`constraints: ['${text}']`)).toBe(expected);
});

test.each([
  ["", "", "datacenters: [ams]", "c c c"],
  ["", "datacenters: [fra]", "datacenters: [ams]", "a a b"],
  ["", "datacenters: []", "datacenters: [ams]", "a b c"],
  ["max_replicas_per_node: 1", "datacenters: fra", "", "- a b"],
  ["", "affinity: [node.name == b]", "", "b b b"],
  ["", "affinity: [{expr: node.name == a, weight: -1}]", "", "b b c"],
  ["preferences: [{spread: node.datacenter}]", "affinity: [node.name == b]", "", "b b c"],
  ["preferences: [{spread: node.role}]", "", "", "a b c"],
  ["", "affinity: [{weight: 1}]", "", "expr is missing"],
])("placement {%s}, service {%s} and job {%s} give: %s", (placement, orch, ofJob, expected) => {
  expect(run(placement, orch, ofJob)).toBe(expected);
});
