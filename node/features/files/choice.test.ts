import { expect, test } from "vitest";
import { FEATURE_LEVEL } from "../../../state/feature-level.ts";
import type { FilesInput } from "../../../contract/data/volume-files.ts";
import { present } from "../../../lib/assert.ts";
import { keptOf } from "../../../state/data/kept.ts";
import { IN_PLACE } from "../../../state/data/records.ts";
import type { VolumeSpec } from "../../../state/spec.ts";
import { CloneScene } from "../../../test/fixtures/clone-scenes.ts";
import { idOf, serviceSpec, TestCluster } from "../../../test/fixtures/cluster.ts";
import { DB, DataCluster, db as database, MOUNT } from "../../../test/fixtures/data-cluster.ts";
import { VOLUME } from "../../../test/fixtures/maintenance.ts";
import { recordNamed } from "../backups/restore-plan.ts";
import { chooseKept, type Chosen, locate, requireInPlace } from "./choice.ts";

const KEEP = { last: 1, daily: 0, weekly: 0, monthly: 0 };
const INPUT: FilesInput = { action: "list", path: ".", slot: 1 };
const SOURCE = { kind: "backup", id: "", at: null, target: "far" } as const;

function shop(): TestCluster {
  const cluster = new TestCluster();
  cluster.apply({
    kind: "cluster-init",
    clusterId: "c",
    joinSecret: "s",
    featureLevel: FEATURE_LEVEL,
  });
  cluster.admitWith("a", { engineId: "a" });
  const db = { kind: "named", name: "db", readOnly: false, shared: false, driver: null } as const;
  const volumes: readonly VolumeSpec[] = [
    { ...db, target: "/data/" },
    { ...db, target: "/data/conf", subpath: "etc" },
  ];
  cluster.put("shop", serviceSpec("db", { volumes }));
  cluster.settle();
  return cluster;
}

function pathOf(text: string): string {
  const { state } = shop();
  return locate(state, recordNamed(state, "shop_db", 1), text).path;
}

test.each([
  [".", ""],
  ["/", ""],
  ["./a//b/", "a/b"],
  ["data/a", "data/a"],
  ["/data", ""],
  ["/data/data/a", "data/a"],
  ["/data/conf/a", "etc/a"],
  ["..a", "..a"],
])("the path %s is %j in the volume", (text, path) => {
  expect(pathOf(text)).toBe(path);
});

test.each(["..", "a/../../b", "/data/../etc", "/database/a"])("the path %s is refused", (text) => {
  expect(() => pathOf(text)).toThrow(/has "\.\."|is not in shop_db, which is mounted at \/data/);
});

test("only an id that a backup can have leads to the repository", () => {
  const cluster = shop();
  const choose = (snapshot?: string): unknown => {
    const record = recordNamed(cluster.state, "shop_db", 1);
    const wanted = locate(cluster.state, record, ".");
    return chooseKept(cluster.state, record, wanted, { ...INPUT, snapshot });
  };
  expect(choose).toThrow("No backup or snapshot has shop_db");
  const target = { name: "far", repository: "/r", everyMs: null, keep: KEEP };
  cluster.apply({ kind: "backup-target-put", target, sealed: "A".repeat(80) });
  expect([choose(), choose("12345678")]).toEqual([null, null]);
  expect(() => choose("12")).toThrow("No snapshot 12 has shop_db");
});

function chosenIn({ state }: TestCluster, name: string, input: Partial<FilesInput>): Chosen | null {
  const record = recordNamed(state, name, input.slot ?? 1);
  return chooseKept(state, record, locate(state, record, "."), { ...INPUT, ...input });
}

test("a replica does not get the snapshot of a folder with its path on another node", () => {
  const folder = { source: "/srv/up", target: "/up" };
  const volumes = [{ ...MOUNT, ...folder, kind: "bind", replicas: "own" }] as const;
  const cluster = new DataCluster();
  const protection = [{ target: "/up", backup: true }];
  for (const replicas of [1, 2]) {
    cluster.put("j", serviceSpec("web", { volumes, protection, replicas }));
    cluster.settle();
    cluster.apply({ kind: "snapshot-create", job: "j" });
    cluster.run();
  }
  const name = `j:${folder.source}`;
  const [first, second] = [1, 2].map((slot) => recordNamed(cluster.state, name, slot).node);
  expect(second).not.toBe(first);
  expect(chosenIn(cluster, name, { slot: 1 })?.node).toBe(first);
  expect(() => chosenIn(cluster, name, { slot: 2 })).toThrow("No backup or snapshot");
});

test("replaced files outlast a move and its prune, but never stand in for the volume", () => {
  const cluster = new DataCluster(database());
  const [{ state }, node, generation] = [cluster, idOf("a"), "replaced-1"];
  const record = recordNamed(state, "j_db", 1);
  const { part } = locate(state, record, ".");
  const aside = { kind: "files-aside", ...DB, node, part, generation, bytes: 1 } as const;
  cluster.apply(aside);
  expect([cluster.kept, keptOf(state, record)]).toEqual([["aside a"], []]);
  expect(cluster.recover("a", generation, true).kind).toBe("refused");
  cluster.move("b");
  cluster.run();
  expect(cluster.apply(aside).kind).toBe("refused");
  const prune = (which: string): void => {
    cluster.apply({ kind: "data-prune", kept: [{ ...DB, node, generation: which }] });
    cluster.run();
  };
  prune(IN_PLACE);
  expect(chosenIn(cluster, "j_db", { snapshot: generation })).toMatchObject({ node });
  prune(generation);
  expect(() => chosenIn(cluster, "j_db", { snapshot: generation })).toThrow("No node keeps");
});

test("no files are written to a job that is giving its data to a new name", () => {
  const { state } = new CloneScene()
    .startOnB(serviceSpec("db", { volumes: [VOLUME] }))
    .begin({ purpose: "rename" });
  const record = recordNamed(state, "j_files", 1);
  const chosen = { node: record.node, source: SOURCE };
  expect(() => requireInPlace(state, record, chosen)).toThrow("its job is being renamed");
});

test("files are written only on the volume's node, and not during a move", () => {
  const cluster = shop();
  cluster.admitWith("b", { engineId: "b" });
  const record = present(cluster.state.volumes.values().next().value, "it has a volume");
  const check = (node: string) => (): void =>
    requireInPlace(cluster.state, record, { node: idOf(node), source: SOURCE });
  expect(check("a")).not.toThrow();
  expect(check("b")).toThrow("those files are on another node");
  const request = { kind: "move", volume: "shop_db", slot: 1, node: idOf("b"), paths: [] } as const;
  cluster.apply({ kind: "data-request", request, isScheduled: false });
  expect(check("a")).toThrow("it is being moved");
});
