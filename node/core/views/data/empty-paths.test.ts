import { expect, test } from "vitest";
import { z } from "zod";
import { dataWarningsSchema } from "../../../../contract/jobs/jobs.ts";
import { volumeDataSchema } from "../../../../contract/data/volume-data.ts";
import type { ServiceSpec, VolumeSpec } from "../../../../state/spec.ts";
import { jobPut, serviceSpec } from "../../../../test/fixtures/cluster.ts";
import { MOUNT, named } from "../../../../test/fixtures/data-cluster.ts";
import { DataScene } from "../../../../test/fixtures/data-scenes.ts";

const volume = (name: string, target = "/data"): VolumeSpec => ({ ...named(name), target });
const anonymous = (target = "/data"): VolumeSpec => ({
  kind: "anonymous",
  target,
  readOnly: false,
});
const folder: VolumeSpec = { kind: "bind", source: "/srv/db", target: "/data", ...MOUNT };
const db = (...volumes: readonly VolumeSpec[]): ServiceSpec => serviceSpec("db", { volumes });

function messagesOf(view: unknown): readonly string[] {
  const { dataWarnings = [] } = z.object({ dataWarnings: dataWarningsSchema }).parse(view);
  return dataWarnings.flatMap(({ code, message }) => (code === "starts-empty" ? message : []));
}

/** Deploys the service. The plan and the job must give the same warnings, however late one asks. */
function update(scene: DataScene, service: ServiceSpec): readonly string[] {
  const planned = messagesOf(scene.read({ kind: "job-plan", command: jobPut("j", service) }));
  expect(scene.deploy(service)).toBe("succeeded");
  expect(messagesOf(scene.read({ kind: "job", job: "j" }))).toEqual(planned);
  return planned;
}

function begin(service: ServiceSpec): DataScene {
  const scene = new DataScene("");
  expect(update(scene, service)).toEqual([]);
  return scene;
}

const OF_DB = "the anonymous volume of j.db";

test.each<[string, VolumeSpec, VolumeSpec, string]>([
  ["another name", volume("old"), volume("new"), "the volume j_old"],
  ["a name for an anonymous volume", anonymous(), volume("new"), OF_DB],
  ["a folder for an anonymous volume", anonymous(), folder, OF_DB],
  ["an anonymous volume for a named one", volume("old"), anonymous(), "the volume j_old"],
  ["a volume for a folder", folder, volume("new"), "j:/srv/db"],
  ["another target", volume("old"), volume("old", "/db"), "the volume j_old (now mounted at /db)"],
  ["another target of an anonymous volume", anonymous(), anonymous("/db"), OF_DB],
])("%s: the warning says where the data is", (_, before, after, place) => {
  const [message, ...more] = update(begin(db(before)), db(after));
  expect(message).toMatch(/^\/data of db starts empty/);
  expect([message?.split("Its data stays ")[1], more]).toEqual([`on a, in ${place}`, []]);
});

test("no warning if the path keeps its data, gets data, or had none", () => {
  const scene = begin(db(volume("old")));
  expect(update(scene, { ...db(volume("old", "/data/")), image: "nginx:2" })).toEqual([]);
  // These two steps carry the data over, as the hint advises.
  expect(update(scene, db(volume("old"), volume("new", "/new")))).toEqual([]);
  expect(update(scene, db(volume("new")))).toEqual([]);
  expect(update(scene, db(volume("old")))).toEqual([]);
  expect(update(begin({ ...db(volume("old")), replicas: 0 }), db(volume("new")))).toEqual([]);
});

test("an image's volume that a mount replaces stays listed, and the advice brings it back", () => {
  const scene = begin({ ...db(), image: "volume:1" });
  const names = (): readonly unknown[] =>
    [...scene.a.machine.containers.values()]
      .filter(({ status }) => status.state === "running")
      .map(({ spec }) => spec.volumesSinceMs);
  const kept = (): readonly string[] =>
    volumeDataSchema
      .parse(scene.read({ kind: "volume-data", volume: null }))
      .kept.filter(({ snapshot }) => snapshot === undefined)
      .map(({ shortName, nodeName }) => `${shortName} ${nodeName}`);
  const first = names();
  expect(update(scene, db(volume("new")))).toEqual([expect.stringContaining(OF_DB)]);
  expect(kept()).toEqual(["j.db a"]);
  expect(update(scene, db(anonymous()))).toEqual([]);
  expect([names(), kept()]).toEqual([first, []]);
});
