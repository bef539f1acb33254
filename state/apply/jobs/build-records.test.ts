import { expect, test } from "vitest";
import { jobPut, jobSpec, serviceSpec, type TestCluster } from "../../../test/fixtures/cluster.ts";
import { clusterOf } from "../../../test/fixtures/node-names.ts";
import type { Outcome } from "../../outcome.ts";
import { presentBuilds } from "./build-records.ts";

const hash = (digit: number): string => `sha256:${String(digit).repeat(64)}`;
const SPEC = jobSpec("j", serviceSpec("db", { image: "db" }), serviceSpec("web", { image: "web" }));

function deploy(cluster: TestCluster, service: string, image: number, inputs?: number): Outcome {
  const pin = { digest: null, id: hash(image), content: hash(image) };
  const built = inputs === undefined ? {} : { inputs: { hash: hash(inputs), baseImages: [] } };
  return cluster.apply({
    kind: "job-put",
    spec: SPEC,
    only: [service],
    images: [{ service, source: "engine", pin, ...built }],
    ifVersion: null,
    origin: null,
    isNameGuessed: false,
  });
}

function known(cluster: TestCluster): readonly string[] {
  return presentBuilds(cluster.state.jobs.get("j"), SPEC).map(
    ({ service, key, inputs }) => `${service}: ${key.at(-1)} from ${inputs.hash.at(-1)}`,
  );
}

test("other inputs of the same image make no version, and other services keep their records", () => {
  const cluster = clusterOf();
  deploy(cluster, "db", 1, 1);
  deploy(cluster, "web", 2, 2);
  expect(deploy(cluster, "web", 2, 3)).toMatchObject({ changed: false });
  expect(known(cluster)).toEqual(["db: 1 from 1", "web: 2 from 3"]);
});

test("a record counts only while the service has its image, also after a rollback", () => {
  const cluster = clusterOf();
  deploy(cluster, "db", 1, 1);
  deploy(cluster, "db", 2);
  expect(known(cluster)).toEqual([]);
  cluster.apply({ kind: "job-rollback", job: "j", to: null, ifVersion: null });
  expect(known(cluster)).toEqual(["db: 1 from 1"]);
});

test("the records are limited, and leave with their service", () => {
  const cluster = clusterOf();
  for (let image = 1; image < 9; image++) deploy(cluster, "db", image, image);
  expect(cluster.state.jobs.get("j")?.builds).toHaveLength(4);
  cluster.apply(jobPut("j", serviceSpec("web", { image: "web" })));
  expect(cluster.state.jobs.get("j")?.builds ?? []).toEqual([]);
});
