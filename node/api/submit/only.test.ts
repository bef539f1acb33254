import { expect, test } from "vitest";
import { jobPut, TestCluster } from "../../../test/fixtures/cluster.ts";
import { allBut } from "./only.ts";
import { submissionOf } from "./submission.ts";

const ADMIN = "admin: {image: a, profiles: [tools], pre_start: [{command: x}]}";

async function deploy(cluster: TestCluster, services: string, profiles = ""): Promise<string[]> {
  const body = { compose: `services: {${services}}`, environment: { COMPOSE_PROFILES: profiles } };
  const { spec, inactive } = submissionOf("j", body);
  const present = { body: { spec: cluster.state.jobs.get("j")?.spec }, headers: {} };
  const only = await allBut(inactive, spec, { read: () => Promise.resolve(present) });
  cluster.apply({ ...jobPut("j", ...spec.services), ...(only && { only }) });
  const job = cluster.state.jobs.get("j");
  return Object.entries(job?.serviceVersions ?? {})
    .map((entry) => entry.join(" "))
    .toSorted();
}

test.each([
  [5, []],
  [4, ["old 1"]],
])("at level %i, the services of an inactive profile stay as they are", async (level, left) => {
  const cluster = new TestCluster(level);
  await deploy(cluster, `web: {image: a}, old: {image: a}, ${ADMIN}`, "tools");
  const changed = ADMIN.replace("image: a", "image: b");
  expect(await deploy(cluster, `web: {image: b}, ${changed}`)).toEqual([
    "admin 1",
    "admin.pre-start-1 1",
    ...left,
    "web 2",
  ]);
  expect(await deploy(cluster, "web: {image: b}")).toEqual(["web 2"]);
});

test("the services of an inactive profile are not added", async () => {
  expect(await deploy(new TestCluster(), `web: {image: a}, ${ADMIN}`)).toEqual(["web 1"]);
});

test("below level 5, limits alone still restart a service after a success", () => {
  const compose = "services: {s: {image: a, deploy: {resources: {limits: {memory: 64m}}}}}";
  const at = (featureLevel: number): string | undefined =>
    submissionOf("j", { compose }, { featureLevel }).spec.services[0]?.restart.condition;
  expect([at(4), at(5)]).toEqual(["any", "on-failure"]);
});
