import { expect, test } from "vitest";
import type { Manifest } from "../../../contract/artifacts.ts";
import { jobPut, serviceSpec, type TestCluster } from "../../../test/fixtures/cluster.ts";
import { clusterOf } from "../../../test/fixtures/node-names.ts";
import { spareOf, wantsOf } from "./wants.ts";

const key = (digit: number): string => `sha256:${String(digit).repeat(64)}`;

/** Deploys the builds with these numbers. Number 9 comes from a registry. */
function deploy(cluster: TestCluster, builds: Record<string, number>): void {
  const services = Object.keys(builds).map((name) => serviceSpec(name, { image: name }));
  const images = Object.entries(builds).map(([service, digit]) => {
    const built = { digest: null, id: key(digit), content: key(digit) };
    const pin = digit === 9 ? { digest: key(9), id: null } : built;
    return { service, source: "engine", pin } as const;
  });
  cluster.apply({ ...jobPut("j", ...services), images });
  for (let round = 0; round < 4; round++) {
    cluster.settle();
    cluster.now += 10_000;
  }
}

function history(): TestCluster {
  const cluster = clusterOf("a");
  deploy(cluster, { web: 1, api: 5, db: 9 });
  for (const web of [2, 3, 4]) deploy(cluster, { web, api: 6, db: 9 });
  return cluster;
}

test("a job needs what it runs, and what each service ran before", () => {
  const wants = [...wantsOf(history().state).values()];
  const digits = (isNeeded: boolean) =>
    wants.flatMap((want) => (want.isNeeded === isNeeded ? want.key.slice(-1) : [])).toSorted();
  expect(digits(true).join("")).toBe("34569");
  expect(digits(false).join("")).toBe("12");
  expect(wants.find(({ isPulled }) => isPulled)?.nodes.size).toBe(1);
});

test("room is made with unused images, then with pulled ones, and never with a needed build", () => {
  const wants = wantsOf(history().state);
  const nowMs = 3_600_000;
  const held = [9, 4, 3, 2, 7, 8].map((digit, i): Manifest => ({
    kind: "image",
    name: "",
    key: key(digit),
    architecture: "x64",
    createdMs: null,
    blobs: [],
    origin: "push",
    // Number 8 was pushed a moment ago, and its job is still to come.
    addedAtMs: digit === 8 ? nowMs : i,
  }));
  const spare = (isForPulled: boolean) =>
    spareOf(held, wants, isForPulled, ({ addedAtMs }) => nowMs - addedAtMs).map((each) =>
      each.key.slice(-1),
    );
  expect(spare(false)).toEqual(["2", "7", "9"]);
  expect(spare(true)).toEqual(["2", "7"]);
});
