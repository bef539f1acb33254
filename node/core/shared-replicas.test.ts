import { expect, test } from "vitest";
import { splitNotices } from "../../conditions/changed-defaults/ties.ts";
import { present } from "../../lib/assert.ts";
import { ingressPorts } from "../../state/overlay/membership.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isUp } from "../../state/tasks/task.ts";
import { jobPut, serviceSpec } from "../../test/fixtures/cluster.ts";
import { DataScene } from "../../test/fixtures/data-scenes.ts";
import { endpointRow } from "./overlay/state-rows.ts";

const TOGETHER = /^(.)\1+$/;
const VOLUME = {
  kind: "named",
  name: "v",
  target: "/v",
  readOnly: false,
  driver: null,
  shared: false,
} as const;
const PATH = {
  kind: "bind",
  source: "/srv/f",
  target: "/f",
  readOnly: false,
  shared: false,
} as const;
const RANGE = {
  container: 80,
  host: null,
  hostRange: { first: 8100, last: 8102 },
  protocol: "tcp",
} as const;

function web(changes: Partial<ServiceSpec> = {}): ServiceSpec {
  return serviceSpec("web", { replicas: 2, volumes: [VOLUME], ...changes });
}

function run(scene: DataScene, ...services: readonly ServiceSpec[]): DataScene {
  scene.write(jobPut("j", ...services));
  scene.world.pass(30_000);
  return scene;
}

function scale(scene: DataScene, replicas: number): void {
  scene.write({ kind: "job-scale", job: "j", replicas: { web: replicas }, ifVersion: null });
  scene.world.pass(10_000);
}

function stored({ a }: DataScene): ServiceSpec {
  return present(a.node.replica.state.jobs.get("j")?.spec.services[0], "the job exists");
}

test.each([VOLUME, PATH])("replicas share a $kind mount that they write", (mount) => {
  const scene = run(new DataScene(), web({ volumes: [mount] }));
  expect([scene.places, scene.a.node.replica.state.volumes.size]).toEqual([
    expect.stringMatching(TOGETHER),
    1,
  ]);
});

test.each<[string, Partial<ServiceSpec>]>([
  ["own", { volumes: [{ ...VOLUME, replicas: "own" }] }],
  ["own on other data", { volumes: [VOLUME, { ...PATH, replicas: "own" }] }],
  ["a replica set", { startsEmptyAfterMs: 60_000 }],
  ["a template", { volumes: [{ ...VOLUME, engineName: "f{{.Task.Slot}}" }] }],
  ["one replica per node", { maxPerNode: 1 }],
  [
    "a fixed port of the host",
    { ports: [{ container: 80, host: 80, protocol: "tcp", mode: "host" }] },
  ],
  ["a global service", { type: "system", replicas: 1 }],
])("with %s, each replica has its own volume", (_, changes) => {
  expect(new Set(run(new DataScene(), web(changes)).places).size).toBeGreaterThan(1);
});

test("a service that writes the volumes of a replica set follows each of its replicas", () => {
  const scene = run(new DataScene(), web(), web({ name: "db", maxPerNode: 1 }));
  expect([scene.places.length, new Set(scene.places).size]).toEqual([4, 2]);
});

test("the Docker API splits its own jobs, but not one from a file", () => {
  const swarm = new DataScene();
  swarm.write({ kind: "service-put", job: "j", service: web(), ifIndex: 0 });
  swarm.world.pass(10_000);
  expect(new Set(swarm.places).size).toBe(2);
  const scene = run(new DataScene(), web({ replicas: 1 }));
  const ifIndex = scene.a.node.replica.state.serviceRecords.get("j.web")?.modifiedIndex ?? 0;
  scene.write({ kind: "service-put", job: "j", service: web(), ifIndex });
  scene.world.pass(10_000);
  expect([scene.places, scene.tasks.length]).toEqual([expect.stringMatching(TOGETHER), 2]);
});

test("scaling, the same file and a rollback share the volume, and restart no task", () => {
  const scene = run(new DataScene("bc", false, 4), web({ replicas: 1 }));
  scene.finalize();
  scale(scene, 3);
  expect(scene.places).toMatch(TOGETHER);
  run(scene, web({ replicas: 3 }));
  scale(scene, 1);
  scene.write({ kind: "job-rollback", job: "j", to: 2, ifVersion: null });
  scene.world.pass(10_000);
  expect(scene.places).toMatch(/^(.)\1\1$/);
  expect(scene.tasks.filter(({ slot }) => slot === 1)).toHaveLength(1);
});

test("data that is split stays so, and finalizing names its service", () => {
  const scene = run(new DataScene("bc", false, 4), web());
  const before = scene.places;
  scene.finalize();
  const { state } = scene.a.node.replica;
  expect(splitNotices(present(state.jobs.get("j"), "it runs"), state)).toMatchObject([
    { service: "web" },
  ]);
  run(scene, web());
  expect([scene.places, scene.tasks.length]).toEqual([before, 2]);
  scale(scene, 3);
  expect(new Set(scene.places).size).toBe(3);
});

test("each replica adds a free port of a range, and every task answers all of them", () => {
  const scene = new DataScene();
  const fixed = { container: 80, host: 8101, protocol: "tcp" } as const;
  scene.write(jobPut("other", serviceSpec("web", { ports: [fixed] })));
  run(scene, web({ replicas: 1, ports: [RANGE] }));
  const hosts = (): readonly number[] => ingressPorts(stored(scene)).map(({ host }) => host);
  scale(scene, 3);
  expect(hosts()).toEqual([8100, 8102]);
  run(scene, web({ replicas: 3, ports: [RANGE] }));
  const { state } = scene.a.node.replica;
  const tasks = state.tasksOfJob("j");
  expect(tasks.map((task) => isUp(task) && endpointRow(task, state)?.ports.length)).toEqual([
    2, 2, 2,
  ]);
  expect(() =>
    scene.write(jobPut("third", serviceSpec("web", { ports: [{ ...fixed, host: 8102 }] }))),
  ).toThrow("j.web already does");
  scale(scene, 1);
  expect(hosts()).toEqual([8100]);
});
