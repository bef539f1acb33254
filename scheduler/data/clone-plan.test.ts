import { expect, test } from "vitest";
import type { VolumeSpec } from "../../state/spec.ts";
import { CloneScene, cloneCreate } from "../../test/fixtures/clone-scenes.ts";
import { jobPut } from "../../test/fixtures/cluster.ts";
import { DataCluster, db, named } from "../../test/fixtures/data-cluster.ts";
import { database } from "../../test/fixtures/data-scenes.ts";
import { withOwnData } from "../../test/fixtures/own-data.ts";

const SHARED = { kind: "named", name: "up", target: "/up", readOnly: false, shared: true } as const;
const FOLDER = { kind: "bind", target: "/up", readOnly: false, shared: true } as const;
const PLUGIN = { name: "rexray/efs", options: {} };
const NFS = { name: "local", options: { type: "nfs", o: "addr=10.0.0.1", device: ":/export" } };

function rename(mount: VolumeSpec): ReturnType<typeof cloneCreate> {
  const { state } = new DataCluster(db({ volumes: [named("db"), mount] }));
  return cloneCreate(state, { purpose: "rename" });
}

test.each<[string, VolumeSpec]>([
  ["j_up", { ...SHARED, driver: PLUGIN }],
  ["j_up", { ...SHARED, driver: null }],
  ["{{.Service.Name}}_up", { ...SHARED, driver: PLUGIN, engineName: "{{.Service.Name}}_up" }],
  ["/var/lib/orch-data/j/up", { ...FOLDER, source: "/var/lib/orch-data/j/up", relative: "up" }],
])("a rename is refused if the job's name selects the shared storage %s", (name, mount) => {
  expect(() => rename(mount)).toThrow(`${name} cannot follow j`);
});

test.each<[string, VolumeSpec]>([
  ["name", { ...SHARED, driver: PLUGIN, engineName: "uploads" }],
  ["device", { ...SHARED, driver: NFS }],
  ["path", { ...FOLDER, source: "/mnt/up" }],
])("a renamed job keeps shared storage that its %s identifies", (_, mount) => {
  expect(rename(mount).spec.services[0]?.volumes[1]).toEqual(mount);
});

test("a rename takes along the data of replicas that were scaled away, and a clone does not", () => {
  const scene = new CloneScene();
  const placesOf = (name: string): readonly string[] =>
    [...scene.state.volumes.values()]
      .filter((each) => each.name === name && each.isUsed && !each.isPartial)
      .map(({ slot, nodeName }) => `${slot} ${nodeName}`)
      .toSorted();
  scene.deploy(withOwnData(database(undefined, { replicas: 3 })));
  scene.write(jobPut("j", database()));
  scene.world.pass(20_000);
  expect(placesOf("j_files")).toHaveLength(3);
  expect(cloneCreate(scene.state).plan.data.map(({ slot }) => slot)).toEqual([1]);
  expect(scene.begin({ purpose: "rename" }).reach().phase).toBe("done");
  expect(placesOf("k_files")).toEqual(placesOf("j_files"));
});
