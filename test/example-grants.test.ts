import { globSync, readFileSync, statSync } from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import { expect, test } from "vitest";
import { takeBuilds } from "../compose/build/read.ts";
import { ProblemList } from "../compose/document/problem.ts";
import { parseDocument } from "../compose/job/parse.ts";
import { present } from "../lib/assert.ts";
import { refuseSubmission } from "../state/access/deploy.ts";
import { ClusterState } from "../state/cluster.ts";
import { loadFolder } from "./fixtures/document.ts";

const EXAMPLES = join(import.meta.dirname, "../examples");
const PATHS = globSync("**/*", { cwd: EXAMPLES }).filter((path) =>
  statSync(join(EXAMPLES, path)).isFile(),
);
const VARIABLES = {
  DOMAIN: "shop.example.com",
  DB_PASSWORD: "a",
  DB_MEMBER_PASSWORD: "b",
  RECORD: "shop.example.com",
  DNS_SERVER: "ns.example.com",
};

test.each([
  ["shop/compose.yaml", ["domain=shop.example.com"]],
  ["shop/compose.replicated.yaml", ["domain=shop.example.com"]],
  ["postgres/compose.yaml", []],
  ["hello/compose.yaml", ["process"]],
  ["monitoring/compose.yaml", ["network=monitoring", "label=orch.metrics"]],
  ["traefik/compose.yaml", ["network=proxy", "port=8000", "label=orch.proxy", "label=traefik.*"]],
  ["hooks/dns.yaml", ["secret=dns_key"]],
])("a deploy token for examples/%s needs %j", (file, grants) => {
  // The fixture calls its folder shop, so the real one would cover its files.
  const near = PATHS.filter((path) => file.startsWith("shop/") || !path.startsWith("shop/"));
  const files = near.map((path) => [
    relative(dirname(file), path),
    readFileSync(join(EXAMPLES, path)),
  ]);
  const { project, problems } = loadFolder(Object.fromEntries(files), VARIABLES, [basename(file)]);
  expect(problems).toEqual([]);
  const reading = { problems: new ProblemList(), warnings: new ProblemList() };
  const { document } = takeBuilds(present(project, "it is YAML"), "a", reading);
  const read = parseDocument(document, { file, defaultName: "a" });
  if (read.kind === "invalid") throw new Error(JSON.stringify(read.problems));
  const lacking = (granted: readonly string[]): unknown => {
    const token = { name: "ci", role: "deploy", jobs: ["*"], grants: granted } as const;
    return refuseSubmission(new ClusterState(), token, read)?.details["grants"] ?? [];
  };
  expect([lacking([]), lacking(grants)]).toEqual([grants, []]);
});
