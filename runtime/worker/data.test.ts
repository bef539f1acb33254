import { expect, test } from "vitest";
import { taskId } from "../../state/ids.ts";
import type { VolumeSpec } from "../../state/spec.ts";
import { assignment, WorkerBench } from "../../test/fixtures/worker-bench.ts";
import type { Assignment } from "./checkpoint.ts";

const MOUNT = { readOnly: false, shared: false };
const VOLUME = { ...MOUNT, kind: "named", name: "data", target: "/a", driver: null } as const;
const PATH = { ...MOUNT, kind: "bind", source: "/srv", target: "/b" } as const;

function mounting(id: string, job: string, ...volumes: VolumeSpec[]): Assignment {
  const plain = assignment({ task: taskId(id) });
  return { ...plain, container: { ...plain.container, job, volumes, newMounts: ["/b"] } };
}

test.each([
  ["while its node runs", (bench: WorkerBench) => bench.after(60_000).list()],
  ["while its node is off", (bench: WorkerBench) => bench.reborn().list()],
])("a first task that loses its container %s does not begin with empty data", (_, lose) => {
  const bench = new WorkerBench().list().assign(mounting("a-0", "job", VOLUME, PATH));
  expect(bench.last.steps).toMatchObject([{ spec: { usedVolumes: [], newMounts: ["/b"] } }]);
  lose(bench.ended("create").ended("start"));
  if (bench.steps.length === 0) bench.after(60_000);
  expect(bench.last.steps).toMatchObject([{ spec: { usedVolumes: ["job_data"], newMounts: [] } }]);
});

test.each<[string, string, VolumeSpec, boolean]>([
  ["its volume", "job", VOLUME, true],
  ["its volume from another job", "other", { ...VOLUME, engineName: "job_data" }, true],
  ["its path from another job", "other", { ...PATH, source: "/srv/" }, true],
  ["another volume", "other", VOLUME, false],
  ["its volume only to read it", "job", { ...VOLUME, readOnly: true }, false],
])("while a task stops, a new one that mounts %s", (_, job, volume, waits) => {
  const old = mounting("a-0", "job", VOLUME, PATH);
  const bench = new WorkerBench().running(old);
  bench.assign(mounting("b-0", job, volume), { ...old, desired: "stopped" });
  expect(bench.steps).toEqual(waits ? ["stop"] : ["stop", "create"]);
  expect(bench.ended("stop").steps).toEqual(waits ? ["create"] : []);
});
