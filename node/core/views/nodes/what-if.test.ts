import { expect, test } from "vitest";
import { type Consequence, nodeLossSchema } from "../../../../contract/what-if.ts";
import { present } from "../../../../lib/assert.ts";
import { idOf, jobPut, serviceSpec } from "../../../../test/fixtures/cluster.ts";
import { type Layout, LossScene, memory } from "../../../../test/fixtures/loss-scenes.ts";
import { members, replicas, ReplicaScene } from "../../../../test/fixtures/replica-scenes.ts";

/* The cases that the random clusters of what-if-property.test.ts do not have. */

const ON_B = "placement: {constraints: [node.labels.disk == ssd]}";
const SSD = { labels: { disk: "ssd" } };
const LIKES_B = "affinity: [{expr: node.hostname == b, weight: 100}]";

function sceneOf(file: string, nodes: Layout["nodes"] = { b: SSD, c: {} }): LossScene {
  return new LossScene({ nodes, files: { j: file } });
}

function summaries(scene: LossScene, node = "b"): readonly string[] {
  return scene.whatIf(node).findings.map(({ summary }) => summary);
}

function findingOf(scene: LossScene, wanted: Consequence["code"]): Consequence {
  const finding = scene.whatIf("b").findings.find(({ code }) => code === wanted);
  return present(finding, `there is the finding ${wanted}`);
}

function follow(scene: LossScene, code: Consequence["code"]): void {
  scene.follow(present(findingOf(scene, code).prevention, "there is advice"), "b");
}

test("dependents are found through steps, which are not named themselves", () => {
  const scene = sceneOf(`
services:
  db: {image: db, deploy: {${ON_B}}}
  migrate: {image: app, command: exit 0, restart: "no", depends_on: [db]}
  web: {image: app, deploy: {replicas: 3}, depends_on: {migrate: {condition: service_completed_successfully}}}
  blog: {image: app, deploy: {replicas: 3}}`);
  expect(findingOf(scene, "service-stops")).toMatchObject({
    services: ["j.db"],
    dependents: ["j.web"],
    reason: { code: "no-node-fits" },
  });
});

test("services that share data have one finding, and one advice recovers them all", () => {
  const scene = sceneOf(`
services:
  app: {image: app, volumes: ["files:/files", "logs:/logs"], x-orch: {${LIKES_B}}}
  web: {image: web, volumes: ["files:/files:ro"], x-orch: {${LIKES_B}}}
volumes: {files: {x-orch: {copies: 1}}, logs: {}}`);
  expect(summaries(scene)).toEqual([
    "j.app and j.web stop until somebody acts",
    "All of j_logs is lost",
    "The latest writes to j_files are lost",
  ]);
  follow(scene, "service-stops");
  expect(findingOf(scene, "service-recovers")).toMatchObject({
    services: ["j.app", "j.web"],
    waitMs: 300_000,
  });
  expect(findingOf(scene, "writes-lost").data).toMatchObject({ name: "j_files", bytes: 4 << 20 });
  scene.kill("b");
  scene.world.pass(320_000);
  expect([...scene.running().keys()].toSorted()).toEqual(["j.app", "j.web"]);
});

const PLAIN = `services: {db: {image: db, volumes: ["db:/db"], x-orch: {${LIKES_B}}}}\nvolumes: {db: {}}`;

test("unprotected data is advised a mirror, where its service then goes on without a loss", () => {
  const scene = sceneOf(PLAIN);
  for (const code of ["service-stops", "data-lost"] as const)
    expect(findingOf(scene, code).prevention?.edits).toMatchObject([
      { kind: "volume", name: "db", line: "x-orch: {mirror: true}" },
    ]);
  follow(scene, "data-lost");
  expect(scene.whatIf("b").findings).toMatchObject([
    { code: "service-pauses", cause: expect.stringContaining("with every confirmed write") },
  ]);
  scene.kill("b");
  scene.world.pass(30_000);
  expect([...scene.running().keys()]).toEqual(["j.db"]);
});

test("without a quorum, the loss of the mirror stops the service too, and loses no data", () => {
  const scene = sceneOf(`${PLAIN}\nx-orch: {data: {mirror: true}}`, { b: {} });
  expect(summaries(scene, "a")).toEqual([
    "The cluster loses its quorum",
    "j.db stops until somebody acts",
  ]);
  expect(scene.problems).toContain("no-failover");
});

test("data that its job no longer mounts is no critical loss, unlike that of a removed job", () => {
  const scene = sceneOf(PLAIN);
  scene.write({ kind: "job-stop", job: "j", service: null });
  scene.world.pass(30_000);
  scene.write({ kind: "job-remove", job: "j", force: false });
  scene.world.pass(30_000);
  expect(findingOf(scene, "data-lost").severity).toBe("critical");
  scene.write(jobPut("j", serviceSpec("db")));
  scene.world.pass(30_000);
  expect(scene.whatIf("b").findings.filter(({ data }) => data !== null)).toMatchObject([
    { severity: "warning", summary: "The unused data j_db is lost", prevention: null },
  ]);
});

function cacheFile(keys: string): string {
  return `services: {cache: {image: redis, volumes: [/data], x-orch: {${LIKES_B}, ${keys}}}}`;
}

test("an anonymous volume is lost and stops its service, unless it may be lost", () => {
  const scene = sceneOf(cacheFile(""));
  expect(summaries(scene)).toEqual(["j.cache stops until somebody acts", "All of j.cache is lost"]);
  follow(scene, "data-lost");
  expect(findingOf(scene, "service-pauses").cause).toMatch(/^Its mirror on . takes over/);
  expect(summaries(scene)).toEqual(["j.cache stops for a moment"]);
  const freed = sceneOf(cacheFile("data: {copies: 0}"));
  expect(summaries(freed)).toEqual(["j.cache stops for a moment"]);
  // A second replica would have other data.
  expect(findingOf(freed, "service-pauses").prevention).toBeNull();
});

test("a copy on a dead node does not count, and a backup does if no copy is newer", () => {
  const scene = sceneOf(
    `services: {db: {image: db, volumes: ["db:/db"], deploy: {${ON_B}}}}\nvolumes: {db: {x-orch: {copies: 1}}}`,
    { b: SSD, c: {}, d: {} },
  );
  const [copy] = scene.state.keptData.values();
  const holder = present(copy, "there is a copy").nodeName;
  scene.lose(holder);
  scene.world.pass(40_000);
  expect(findingOf(scene, "data-lost").prevention?.arguments).toEqual(["volume", "copy", "j_db"]);
  follow(scene, "data-lost");
  expect(findingOf(scene, "writes-lost").cause).toMatch(/^The copy on . is \d+ seconds old/);
  const keep = { last: 1, daily: 0, weekly: 0, monthly: 0 };
  const target = { name: "far", repository: "/far", everyMs: 3_600_000, keep };
  scene.write({ kind: "backup-target-put", target, sealed: "A".repeat(80) });
  scene.world.pass(20_000);
  expect(findingOf(scene, "writes-lost").cause).toMatch(/^The backup in far is \d+ seconds old/);
});

test("after a first loss, the last copy and the last voters are named", () => {
  const scene = sceneOf(
    `services: {db: {image: db, volumes: ["db:/db"], x-orch: {${LIKES_B}}}}\nvolumes: {db: {x-orch: {copies: 1}}}`,
  );
  const holder = present([...scene.state.keptData.values()][0], "there is a copy").nodeName;
  scene.lose("b");
  expect(summaries(scene, holder)).toEqual(["The cluster loses its quorum", "All of j_db is lost"]);
  scene.follow(present(scene.whatIf(holder).findings[0]?.prevention, "there is advice"), holder);
  expect(summaries(scene, holder)).toEqual(["All of j_db is lost"]);
});

test("replicas that came together on one node are spread by a rebalance", () => {
  const scene = sceneOf("services: {web: {image: web, deploy: {replicas: 1}}}", { b: {}, c: {} });
  for (const name of "ac")
    scene.write({
      kind: "node-availability",
      node: scene.machine(name).id,
      availability: "draining",
    });
  scene.deploy(serviceSpec("web", { replicas: 2 }));
  scene.world.pass(30_000);
  for (const name of "ac")
    scene.write({
      kind: "node-availability",
      node: scene.machine(name).id,
      availability: "active",
    });
  expect(findingOf(scene, "service-pauses").prevention?.arguments).toEqual(["rebalance", "j"]);
  follow(scene, "service-pauses");
  expect(summaries(scene)).toEqual([]);
});

function work(keys: string): string {
  return `{image: app, deploy: {mode: replicated-job}, x-orch: {${LIKES_B}, ${keys}}}`;
}

test("batch work is a finding only if it is not started again", () => {
  const scene = sceneOf(`services: {once: ${work("retries: 0")}, again: ${work("retries: 3")}}`);
  expect(summaries(scene)).toEqual(["The present run of j.once does not end"]);
});

test("only the node of the active replica makes a replicated service stop", () => {
  const scene = new ReplicaScene();
  scene.deploy(replicas());
  const lossOf = (slot: number) =>
    nodeLossSchema.parse(scene.read({ kind: "what-if", node: scene.placeOf(slot) }));
  expect(lossOf(1)).toMatchObject({ findings: [{ code: "service-fails-over" }], continuing: [] });
  expect(lossOf(2)).toMatchObject({ findings: [], continuing: ["j.db"] });
});

test("a replicated service that would keep no majority is not called safe", () => {
  const scene = new ReplicaScene();
  scene.deploy(members());
  scene.kill(scene.placeOf(3));
  scene.world.pass(20_000);
  for (const slot of [1, 2]) {
    const loss = nodeLossSchema.parse(scene.read({ kind: "what-if", node: scene.placeOf(slot) }));
    expect(loss.findings[0]).toMatchObject({ code: "undecided", severity: "critical" });
    expect(loss.continuing).toEqual([]);
  }
});

test("a node with more tasks than one turn can place is not called safe", () => {
  const scene = sceneOf(
    `services: {web: {command: sleep 1d, deploy: {replicas: 2100}, x-orch: {strategy: pack, ${LIKES_B}}}}`,
    { b: memory(64), c: {} },
  );
  expect(findingOf(scene, "undecided").severity).toBe("critical");
}, 120_000);

/** The database is on b. b2 shares its engine, and the repository is on the node `name`. */
function withRepositoryOn(name: string): LossScene {
  const nodes = { b: SSD, b2: { engineId: "engine-b" }, c: {}, d: {} };
  const j = `services: {db: {image: db, volumes: ["db:/db"], deploy: {${ON_B}}}}\nvolumes: {db: {}}`;
  const scene = new LossScene({ nodes, files: { j } });
  const keep = { last: 1, daily: 0, weekly: 0, monthly: 0 };
  const target = { name: "near", repository: "/near", everyMs: 3_600_000, keep };
  scene.write({ kind: "backup-target-put", target, sealed: "A".repeat(80) });
  scene.world.pass(20_000);
  const rows = scene.state.backupTargets;
  Object.assign(present(rows.get("near"), "it was added"), { onNode: idOf(name) });
  return scene;
}

test.each(["b", "b2"])("a repository on %s does not outlast the machine of b", (name) => {
  const { cause, data } = findingOf(withRepositoryOn(name), "data-lost");
  expect(cause).toContain("Its backup in near is on this machine too");
  expect(data?.savedAt).toBeNull();
});

test("a repository on another node counts while that node is up", () => {
  const scene = withRepositoryOn("c");
  expect(findingOf(scene, "writes-lost").cause).toContain("The backup in near");
  scene.lose("c");
  expect(findingOf(scene, "data-lost").cause).toContain("on a node that is away");
});

test("a damaged repository is no protection", () => {
  const scene = withRepositoryOn("c");
  Object.assign(present(scene.state.backupTargets.get("near"), "it was added"), { damage: "Bad" });
  expect(findingOf(scene, "data-lost").cause).toContain("The backups in near are damaged");
});

test("after a first loss, the machine with the last backup is named", () => {
  const scene = withRepositoryOn("c");
  scene.lose("b");
  expect(summaries(scene, "c")).toContain("All of j_db is lost");
  expect(summaries(scene, "d")).not.toContain("All of j_db is lost");
});

function scaledBack(placement: string): LossScene {
  const scene = sceneOf(
    `services: {web: {image: web, volumes: ["v:/v"], deploy: {replicas: 2, ${placement}}}}\nvolumes: {v: {x-orch: {replicas: own}}}`,
  );
  const edit = { job: "j", kind: "service", name: "web", target: null } as const;
  const edits = [{ ...edit, line: "deploy: {replicas: 1}" }];
  scene.follow({ purpose: "", edits, arguments: null }, "b");
  expect(scene.state.volumes.size).toBe(2);
  return scene;
}

function aboutSlot2(scene: LossScene): readonly Consequence[] {
  const all = scene.names.flatMap((name) => scene.whatIf(name).findings);
  return all.filter(({ data }) => data?.slot === 2);
}

test("a slot that was scaled away counts only if it has files of its own", () => {
  expect(aboutSlot2(scaledBack(ON_B))).toEqual([]);
  expect(aboutSlot2(scaledBack("placement: {max_replicas_per_node: 1}"))).toMatchObject([
    { cause: expect.stringContaining("`orch volume forget j_v --slot 2`") },
  ]);
});
