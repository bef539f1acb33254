import { expect, test } from "vitest";
import {
  idOf,
  jobSpec,
  nodeFacts,
  serviceSpec,
  TestCluster,
} from "../../../test/fixtures/cluster.ts";
import { OVERLAY_OFF, OVERLAY_ON } from "../../../test/fixtures/overlay-facts.ts";
import type { PortSpec, ServiceSpec } from "../../spec.ts";
import { FEATURE_LEVEL } from "../../feature-level.ts";

/** Its range has room for 7 nodes and 510 services. */
function smallCluster(...names: readonly string[]): TestCluster {
  const cluster = new TestCluster();
  const overlayRange = "10.9.0.0/20";
  cluster.apply({
    kind: "cluster-init",
    clusterId: "c",
    joinSecret: "s",
    featureLevel: FEATURE_LEVEL,
    overlayRange,
  });
  for (const name of names) cluster.admitWith(name, { overlay: OVERLAY_ON });
  return cluster;
}

function web(port: Partial<PortSpec>, changes: Partial<ServiceSpec> = {}): ServiceSpec {
  const ports = [{ container: 80, host: null, protocol: "tcp", ...port }] as const;
  return serviceSpec("web", { ports, ...changes });
}

function overlayOf({ state }: TestCluster, job: string): ServiceSpec["overlay"] {
  return state.jobs.get(job)?.spec.services[0]?.overlay;
}

const DONE = { kind: "done" };
const CONFLICT = { kind: "refused", fault: { code: "conflict" } };
const FREE = { reservations: { cpuMilli: 0, memoryMib: 0, diskMib: 0 } };

test("a node keeps its subnet, and that of a removed node is used last", () => {
  const cluster = smallCluster("a", "b");
  cluster.admitWith("a", { overlay: OVERLAY_OFF });
  cluster.liveness("b", "down");
  cluster.apply({ kind: "node-remove", node: idOf("b"), force: true });
  for (const name of "cdefghi") cluster.admitWith(name, { overlay: OVERLAY_ON });
  expect([...cluster.state.nodes.values()].map(({ subnet }) => subnet)).toEqual([
    ...[2, 6, 8, 10, 12, 14, 4].map((n) => `10.9.${n}.0/23`),
    undefined,
  ]);
});

test("neither a node nor a job can choose its own addresses", () => {
  const cluster = smallCluster("a");
  const facts = { ...nodeFacts("b"), subnet: "10.9.2.0/23" };
  cluster.admitWith("b", facts);
  cluster.apply({ kind: "node-facts", node: idOf("b"), facts });
  expect(cluster.state.nodes.get(idOf("b"))).not.toHaveProperty("subnet");
  cluster.put("j", web({}, { overlay: { address: "1.1.1.1", ports: [22] } }));
  expect(overlayOf(cluster, "j")).toEqual({ address: "10.9.0.1", ports: [30_000] });
});

test("a service keeps its address and port over a stop and an update", () => {
  const cluster = smallCluster("a");
  cluster.put("j", web({}));
  const before = overlayOf(cluster, "j");
  expect(cluster.put("j", web({}))).toMatchObject({ changed: false });
  cluster.apply({ kind: "job-stop", job: "j", service: null });
  cluster.put("k", web({}));
  cluster.put("j", web({}, { image: "other" }));
  expect(overlayOf(cluster, "j")).toEqual(before);
  expect(overlayOf(cluster, "k")).toEqual({ address: "10.9.0.2", ports: [30_001] });
});

test("a job is refused if the service addresses run out", () => {
  const cluster = smallCluster("a");
  const services = Array.from({ length: 510 }, (_, i) => serviceSpec(`s${i}`));
  expect(cluster.put("j", ...services)).toMatchObject(DONE);
  expect(cluster.put("k", web({}))).toMatchObject(CONFLICT);
});

test("replicas share a port on one node until its addresses run out", () => {
  const cluster = smallCluster("a");
  cluster.admitWith("b", { overlay: OVERLAY_OFF });
  cluster.put("j", web({ host: 80 }, { ...FREE, replicas: 509 }));
  cluster.settle();
  expect(new Set(cluster.live("j").flatMap(({ address }) => address ?? [])).size).toBe(508);
  expect(JSON.stringify(cluster.task("j", "web", 509).message)).toMatch(
    /(?=.*"overlay").*"addresses"/,
  );
});

test.each(["at-least-one", "at-most-one"] as const)(
  "a lost task does not get back an address that is in use again (%s)",
  (partition) => {
    const cluster = smallCluster("a");
    cluster.put("j", web({}));
    cluster.settle();
    const lost = cluster.task("j", "web", 1);
    cluster.liveness("a", "down");
    cluster.liveness("a", "ready");
    cluster.put("k", web({}, { ...FREE, replicas: 508 }));
    cluster.settle();
    const heirs = [...cluster.live("j"), ...cluster.live("k")].filter(
      ({ address }) => address === lost.address,
    );
    cluster.liveness("a", "down");
    cluster.put("j", web({}, { partition }));
    cluster.liveness(
      "a",
      "ready",
      [...heirs, lost].map(({ id }) => id),
    );
    const live = [...cluster.live("j"), ...cluster.live("k")];
    expect(live.filter(({ address }) => address === lost.address)).toMatchObject([{ job: "k" }]);
  },
);

test.each<readonly [Partial<PortSpec>, Partial<PortSpec>, object]>([
  [{ host: 80 }, { host: 80 }, CONFLICT],
  [{ host: 80 }, { host: 80, mode: "host" }, CONFLICT],
  [{ host: 80, mode: "host" }, { host: 80 }, CONFLICT],
  [{}, { host: 30_000 }, CONFLICT],
  [{ mode: "host" }, { host: 20_000 }, CONFLICT],
  [{ host: 80 }, { host: 80, protocol: "udp" }, DONE],
  [{ host: 80, mode: "host" }, { host: 80, mode: "host" }, DONE],
])("beside the port %j, the port %j is %j", (first, second, outcome) => {
  const cluster = smallCluster("a");
  cluster.put("j", web(first));
  cluster.settle();
  expect(cluster.put("k", web(second))).toMatchObject(outcome);
  cluster.apply({ kind: "job-stop", job: "j", service: null });
  expect(cluster.put("k", web(second))).toMatchObject(DONE);
});

test("a job neither starts nor is restored while another one has its port", () => {
  const cluster = smallCluster("a");
  cluster.put("j", web({ host: 80 }));
  cluster.apply({ kind: "job-stop", job: "j", service: null });
  cluster.put("k", web({ host: 80 }));
  expect(cluster.apply({ kind: "job-start", job: "j", service: null })).toMatchObject(CONFLICT);
  const spec = jobSpec("l", web({ host: 80 }));
  const restore = { kind: "job-restore", spec, version: 1, origin: null } as const;
  expect(cluster.apply({ ...restore, stopped: [] })).toMatchObject(CONFLICT);
  expect(cluster.apply({ ...restore, stopped: ["web"] })).toMatchObject(DONE);
});

test("the scheduler does not choose a port that every node answers", () => {
  const cluster = smallCluster("a");
  cluster.put("j", web({ host: 20_000 }));
  cluster.put("k", web({ mode: "host" }));
  cluster.settle();
  expect(cluster.task("k", "web", 1).ports).toMatchObject([{ host: 20_001 }]);
});

test("two jobs do not share a network by accident", () => {
  const cluster = smallCluster("a");
  cluster.put("a_b", web({}, { networks: [{ name: "c" }] }));
  expect(cluster.put("a", web({}, { networks: [{ name: "b_c" }] }))).toMatchObject(CONFLICT);
});

test("a job stays outside the overlay while it could not run in it", () => {
  const cluster = smallCluster();
  cluster.admitWith("a", { overlay: OVERLAY_ON, mayWork: false });
  cluster.admitWith("b", { overlay: OVERLAY_OFF });
  const volume = { kind: "named", name: "v", driver: null, shared: false } as const;
  const service = web({}, { volumes: [{ ...volume, target: "/v", readOnly: false }] });
  cluster.put("j", service);
  cluster.settle();
  cluster.admitWith("c", { overlay: OVERLAY_ON });
  cluster.put("j", service);
  expect(overlayOf(cluster, "j")).toBeUndefined();

  const restored = smallCluster("a");
  restored.admitWith("b", { overlay: OVERLAY_OFF });
  const backup = { spec: jobSpec("j", service), volumes: [...cluster.state.volumes.values()] };
  restored.apply({ kind: "job-restore", ...backup, stopped: [], version: 1, origin: null });
  restored.settle();
  expect(restored.task("j", "web", 1)).toMatchObject({ node: idOf("b"), address: null });

  const facts = nodeFacts("b", { overlay: OVERLAY_ON });
  cluster.apply({ kind: "node-facts", node: idOf("b"), facts });
  cluster.put("j", service);
  cluster.settle();
  expect(cluster.live("j")).toMatchObject([{ state: "running", address: "10.9.6.3" }]);
});

test("the services of a bridge with its own subnet share a node, also after its loss", () => {
  const cluster = smallCluster("a", "b", "c");
  const networks = [{ name: "n", ipam: { pools: [{ subnet: "172.20.0.0/24" }] } }];
  cluster.put("j", web({}, { networks, replicas: 3 }), serviceSpec("db", { networks }));
  for (let round = 0; round < 2; round++) {
    cluster.settle();
    const { node } = cluster.task("j", "db", 1);
    const expected = Array.from({ length: 4 }, () => ({ node, state: "running" }));
    expect(cluster.live("j")).toMatchObject(expected);
    cluster.liveness(node?.slice(-1) ?? "", "down");
  }
});
