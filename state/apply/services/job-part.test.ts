import * as fc from "fast-check";
import { expect, test } from "vitest";
import { serviceSpec, TestCluster } from "../../../test/fixtures/cluster.ts";
import { OVERLAY_ON } from "../../../test/fixtures/overlay-facts.ts";
import { serviceCommandOf, serviceStep } from "../../../test/fixtures/service-commands.ts";
import type { ClusterState } from "../../cluster.ts";
import { SnapshotDecoder, snapshotChunks } from "../../snapshot/snapshot.ts";
import { FEATURE_LEVEL } from "../../feature-level.ts";

const steps = fc.array(serviceStep, { minLength: 25, maxLength: 60 });

function clusterAt(level = FEATURE_LEVEL): TestCluster {
  const cluster = new TestCluster(level);
  cluster.admitWith("n", { overlay: OVERLAY_ON });
  cluster.apply({ kind: "config-put", name: "page", data: "AAAA", ifVersion: null });
  return cluster;
}

function restored(state: ClusterState): ClusterState {
  const decoder = new SnapshotDecoder();
  for (const chunk of snapshotChunks(state.freeze())) decoder.add(chunk);
  return decoder.finish();
}

function shown({ state }: TestCluster): object {
  const { spec, serviceVersions, retryVersions, rollouts = [] } = state.jobs.get("j") ?? {};
  const byService = Object.fromEntries(rollouts.map((each) => [each.service, each]));
  return { spec, serviceVersions, retryVersions, byService, versions: state.versionsOf("j") };
}

test("the rules give the same result on a part of a job as on the whole", async () => {
  await fc.assert(
    fc.property(steps, (all) => {
      const [whole, part] = [clusterAt(2), clusterAt(3)];
      // Level 3 has other rules for dependencies, with which there is no part anyway.
      for (const step of all.filter(({ kind }) => kind !== "depend")) {
        const command = serviceCommandOf(step, whole.state);
        expect(part.apply(command)).toEqual(whole.apply(command));
        expect(shown(part)).toEqual(shown(whole));
        for (const each of [whole, part]) each.settle();
      }
    }),
    { numRuns: 12 },
  );
});

test("a snapshot before any command changes no hash", async () => {
  await fc.assert(
    fc.property(steps, (all) => {
      const cluster = clusterAt();
      for (const step of all) {
        const [other, known] = [restored(cluster.state), cluster.log.length];
        cluster.apply(serviceCommandOf(step, cluster.state));
        cluster.pass();
        cluster.work();
        for (const [at, entry] of cluster.log.slice(known).entries())
          other.apply(known + at + 1, structuredClone(entry));
        expect(other.hash()).toBe(cluster.state.hash());
      }
    }),
    { numRuns: 8 },
  );
});

test("the hash covers the service that has changed", () => {
  const hashes = ["one", "two"].map((image) => {
    const cluster = clusterAt();
    cluster.put("j", serviceSpec("a"), serviceSpec("b"));
    cluster.apply({
      kind: "service-put",
      job: "j",
      service: serviceSpec("c", { image }),
      ifIndex: 0,
    });
    return cluster.state.hash();
  });
  expect(new Set(hashes).size).toBe(2);
});
