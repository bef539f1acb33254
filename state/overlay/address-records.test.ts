import { expect, test } from "vitest";
import { serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import { OVERLAY_ON } from "../../test/fixtures/overlay-facts.ts";
import { SnapshotDecoder, snapshotChunks } from "../snapshot/snapshot.ts";
import { addressesOf, MAX_FORMER_ADDRESSES } from "./address-records.ts";
import { FEATURE_LEVEL } from "../feature-level.ts";

const [WEB, DB] = [serviceSpec("web"), serviceSpec("db")];

/** The default range has room for 510 services. */
function clusterIn(overlayRange = "10.9.0.0/20"): TestCluster {
  const cluster = new TestCluster();
  const identity = { clusterId: "c", joinSecret: "s" };
  cluster.apply({ kind: "cluster-init", ...identity, featureLevel: FEATURE_LEVEL, overlayRange });
  cluster.admitWith("a", { overlay: OVERLAY_ON });
  return cluster;
}

function addresses({ state }: TestCluster, job: string): Record<string, string> {
  return Object.fromEntries(addressesOf(state.jobs.get(job)?.spec));
}

function remove(cluster: TestCluster, job: string): void {
  cluster.apply({ kind: "job-remove", job, force: true });
}

function putMany(cluster: TestCluster, job: string, length: number): string {
  return cluster.put(job, ...Array.from({ length }, (_, i) => serviceSpec(`s${i}`))).kind;
}

function remembered({ state }: TestCluster): readonly unknown[] {
  const decoder = new SnapshotDecoder();
  for (const chunk of snapshotChunks(state.freeze())) decoder.add(chunk);
  const { sections } = decoder.finish().freeze();
  return sections.find(({ name }) => name === "formerAddresses")?.rows ?? [];
}

test.for<readonly [string, (cluster: TestCluster) => unknown]>([
  ["its job is removed", (cluster) => remove(cluster, "j")],
  ["it is left out of the file", (cluster) => cluster.put("j", serviceSpec("other"))],
])("a service gets its address back after %s", ([, removal]) => {
  const cluster = clusterIn();
  cluster.put("j", WEB, DB);
  const before = addresses(cluster, "j");
  removal(cluster);
  // The search for a free address passes the end of the range.
  putMany(cluster, "many", 500);
  cluster.put("many", WEB);
  putMany(cluster, "more", 6);
  cluster.put("j", DB, WEB);
  expect(addresses(cluster, "j")).toEqual(before);
});

test("a stack that is deployed again while its tasks still stop keeps its addresses", () => {
  const cluster = clusterIn();
  cluster.put("j", WEB, DB);
  cluster.settle();
  const before = addresses(cluster, "j");
  remove(cluster, "j");
  expect(cluster.state.jobs.get("j")?.removing).toBe(true);
  for (const service of [DB, WEB])
    cluster.apply({ kind: "service-put", job: "j", service, ifIndex: 0 });
  expect(addresses(cluster, "j")).toEqual(before);
  expect(remembered(cluster)).toEqual([]);
});

test("a remembered address is given away last, and never twice", () => {
  const cluster = clusterIn();
  cluster.put("j", WEB);
  remove(cluster, "j");
  putMany(cluster, "gone", 509);
  remove(cluster, "gone");
  expect(putMany(cluster, "many", 509)).toBe("done");
  expect(cluster.put("j", WEB, DB).kind).toBe("refused");
  cluster.put("j", WEB);
  const all = Object.values({ ...addresses(cluster, "many"), ...addresses(cluster, "j") });
  expect(new Set(all).size).toBe(510);
});

test("only the last addresses are remembered", () => {
  const cluster = clusterIn("10.192.0.0/11");
  for (const job of ["a", "b", "c"]) {
    putMany(cluster, job, 700);
    remove(cluster, job);
  }
  const rows = remembered(cluster);
  expect(rows).toHaveLength(MAX_FORMER_ADDRESSES);
  expect(rows).not.toContainEqual(expect.objectContaining({ service: "a.s0" }));
});
