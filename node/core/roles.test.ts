import { expect, test } from "vitest";
import { nodeSchema } from "../../contract/nodes.ts";
import { ClusterState } from "../../state/cluster.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isUp } from "../../state/tasks/task.ts";
import { idOf, jobPut, serviceSpec } from "../../test/fixtures/cluster.ts";
import { database, DataScene } from "../../test/fixtures/data-scenes.ts";
import { threeNodes } from "../../test/fixtures/host-paths.ts";
import { surveyRecovery } from "./recover.ts";

const recordOf = (scene: DataScene, name: string) =>
  scene.manager.node.replica.state.nodes.get(idOf(name));

function setRole(scene: DataScene, name: string, role: "member" | "worker"): void {
  scene.write({ kind: "node-role", node: idOf(name), role });
  scene.world.pass(30_000);
}

test.each(["a", "b"])("the log holder %s erases its state, and gets it back", (name) => {
  const scene = new DataScene("bcd", true);
  expect(scene.deploy(serviceSpec("web", { replicas: 4 }))).toBe("succeeded");
  const [tasks, { joinSecret }] = [scene.tasks, scene.manager.node.replica.state];
  const machine = scene.machine(name);
  expect(machine.node.holdsLog).toBe(true);

  setRole(scene, name, "worker");
  expect(recordOf(scene, name)?.role).toBe("worker");
  expect(scene.manager.node.replica.state.joinSecret).not.toBe(joinSecret);
  expect([machine.node.isWorker, machine.node.replica.state.jobs.size]).toEqual([true, 0]);
  expect(scene.tasks).toEqual(tasks);
  scene.kill(name);
  scene.revive(name);
  expect([machine.node.isWorker, machine.node.replica.state.jobs.size]).toEqual([true, 0]);

  setRole(scene, name, "member");
  expect([machine.node.isWorker, machine.node.holdsLog]).toEqual([false, true]);
  expect(machine.node.replica.state.hash()).toBe(scene.manager.node.replica.state.hash());
});

test("a node that was off at its demotion erases its state when it returns", () => {
  const scene = new DataScene("bcd", true);
  scene.lose("b");
  setRole(scene, "b", "worker");
  expect(recordOf(scene, "b")?.role).toBe("worker");
  scene.revive("b");
  expect(scene.machine("b").node.replica.state.nodes.size).toBe(0);
});

test("a promoted node is promoting and takes no log until it has the cluster's secrets", () => {
  const scene = new DataScene("bcd", true);
  setRole(scene, "b", "worker");
  const { id, node } = scene.machine("b");
  const view = () => nodeSchema.parse(scene.read({ kind: "node", node: "b" }));
  scene.world.lose = ({ to, message }) => to === id && message.kind === "session-update";
  scene.write({ kind: "node-role", node: id, role: "member" });
  scene.world.pass(2_000);
  expect([view().holdsLog, node.replica.state.nodes.size]).toEqual([true, 0]);
  expect(view().worker).toBe("promoting");
  scene.world.lose = () => false;
  scene.world.pass(30_000);
  expect([view().worker, node.memberList.secrets.memberKey]).toEqual([undefined, undefined]);
  expect(node.replica.state.hash()).toBe(scene.manager.node.replica.state.hash());
});

test("a log holder with a slow disk also drops its entries up to a demotion", () => {
  const scene = new DataScene("bcd", true);
  const slow = Object.assign(scene.machine("b"), { isSlow: true });
  scene.write({ kind: "node-role", node: idOf("d"), role: "worker" });
  scene.world.until("b knows it", () => slow.node.replica.state.purgedIndex > 0);
  slow.isSlow = false;
  scene.world.pass(2_000);
  expect(slow.image.base.index).toBeGreaterThanOrEqual(slow.node.replica.state.purgedIndex);
});

test("a recovery refuses a worker's disk, and ends a demotion that has only begun", () => {
  const scene = new DataScene("b", true);
  setRole(scene, "b", "worker");
  expect(surveyRecovery(scene.machine("b").image, new ClusterState())).toMatchObject({
    message: expect.stringContaining("is a worker"),
  });
  const cluster = threeNodes();
  const node = idOf("a");
  cluster.apply({ kind: "node-role", node, role: "worker" });
  expect(cluster.state.nodes.get(node)?.role).toBe("demoting");
  cluster.apply({ kind: "cluster-recover", clusterId: "new", joinSecret: "new", node });
  expect([...cluster.state.nodes.values()].map(({ role }) => role)).toEqual([undefined]);
});

test("workers never get the log, and the last node that can hold it stays a full member", () => {
  const scene = new DataScene("bc", true);
  for (const name of "ab") setRole(scene, name, "worker");
  expect(() => setRole(scene, "c", "worker")).toThrow("no other node could keep");
  expect(scene.manager.node.replica.membership).toMatchObject({
    voters: [recordOf(scene, "c")?.raftId],
    learners: [],
  });
});

test("a worker's later facts do not change what attracts tasks", () => {
  const scene = new DataScene("bc");
  setRole(scene, "b", "worker");
  const { name, labels, datacenter } = scene.machine("b").facts;
  const { engineId } = scene.machine("c").facts;
  const facts = { name: "db", labels: { db: "yes" }, datacenter: "vault", engineId: "of-c" };
  for (const each of "bc") scene.machine(each).deliver({ kind: "new-facts", facts });
  scene.world.pass(5_000);
  expect(engineId).not.toBe("of-c");
  expect(recordOf(scene, "c")).toMatchObject(facts);
  expect(recordOf(scene, "b")).toMatchObject({ name, datacenter });
  expect(recordOf(scene, "b")?.labels).toEqual(labels);
  expect(recordOf(scene, "b")?.engineId).not.toBe("of-c");
  scene.write({ kind: "node-labels", node: idOf("b"), labels: { db: "no" }, datacenter: null });
  const more = { ...facts, labels: { db: "yes", ssd: "yes" } };
  scene.machine("b").deliver({ kind: "new-facts", facts: more });
  scene.world.pass(5_000);
  expect(recordOf(scene, "b")?.labels).toEqual({ ...labels, db: "no" });
  setRole(scene, "b", "member");
  expect(recordOf(scene, "b")?.labels).toEqual({ db: "no", ssd: "yes" });
});

const nodesOf = (scene: DataScene) =>
  scene.tasks
    .filter(isUp)
    .map(({ node }) => scene.manager.node.replica.state.nodes.get(node ?? idOf(""))?.name);

test("`node.role == manager` moves only the tasks of workers, also if it comes later", () => {
  const scene = new DataScene("bc");
  const web = serviceSpec("web", { replicas: 3 });
  scene.deploy(web);
  const stay = scene.tasks.filter(({ node }) => node === idOf("a")).map(({ id }) => id);
  setRole(scene, "b", "worker");
  expect(new Set(nodesOf(scene))).toEqual(new Set("abc"));
  scene.deploy({
    ...web,
    constraints: [{ attribute: "node.role", operator: "==", value: "manager" }],
  });
  scene.world.pass(60_000);
  expect(nodesOf(scene)).toHaveLength(3);
  expect(nodesOf(scene)).not.toContain("b");
  setRole(scene, "c", "worker");
  scene.world.pass(60_000);
  expect(nodesOf(scene)).toEqual(["a", "a", "a"]);
  expect(scene.tasks.filter(isUp).map(({ id }) => id)).toEqual(expect.arrayContaining(stay));
});

test.each<Partial<ServiceSpec>>([
  { spelling: '{"TaskTemplate":{"Placement":{"Constraints":["node.role==manager"]}}}' },
  { constraints: [{ attribute: "node.ip", operator: "==", value: "10.9.9.0/24" }] },
])("a worker cannot get a task with %j", (changes) => {
  const scene = new DataScene("b");
  scene.write({ kind: "node-availability", node: idOf("a"), availability: "cordoned" });
  const becomes = (role: "member" | "worker") => (setRole(scene, "b", role), nodesOf(scene));
  becomes("worker");
  const facts = { addresses: ["/ip4/10.9.9.9/tcp/7400"] };
  scene.machine("b").deliver({ kind: "new-facts", facts });
  scene.write(jobPut("j", serviceSpec("web", changes)));
  expect([becomes("worker"), becomes("member")]).toEqual([[], ["b"]]);
});

test.each([
  ["member", "b"],
  ["worker", "a"],
] as const)("a %s that reports a new volume: its task runs on %s", (role, expected) => {
  const scene = new DataScene("b");
  setRole(scene, "b", role);
  scene.machine("b").deliver({ kind: "new-facts", facts: { volumes: ["j_files"] } });
  scene.world.pass(30_000);
  const affinity = [{ attribute: "node.name", operator: "==", value: "a", weight: 100 }] as const;
  scene.deploy(database(undefined, { affinity }));
  expect(nodesOf(scene)).toEqual([expected]);
});

test.each<[string, Partial<ServiceSpec>]>([
  ["the ports 8080/tcp", { ports: [{ container: 80, host: 8080, protocol: "tcp" }] }],
  [
    "the data j_files",
    { constraints: [{ attribute: "node.role", operator: "==", value: "manager" }] },
  ],
])("only force demotes a node with %s", (loss, changes) => {
  const scene = new DataScene().startOnB(database(undefined, changes));
  expect(() => setRole(scene, "b", "worker")).toThrow(loss);
  scene.write({ kind: "node-role", node: idOf("b"), role: "worker", force: true });
  expect(recordOf(scene, "b")?.role).toBeDefined();
});

test("a worker cannot take the tunnel key of another node", () => {
  const scene = new DataScene("bc");
  const claim = (name: string, letter: string) => {
    const publicKey = `${letter.repeat(42)}A=`;
    const overlay = { kind: "on", publicKey, port: 7400, unreachable: [] } as const;
    scene.machine(name).deliver({ kind: "new-facts", facts: { overlay } });
    scene.world.pass(5_000);
    return recordOf(scene, name)?.overlay?.kind;
  };
  for (const name of "bc") setRole(scene, name, "worker");
  expect([claim("b", "B"), claim("c", "B"), claim("c", "C")]).toEqual(["on", "off", "on"]);
  expect([claim("b", "C"), recordOf(scene, "c")?.overlay?.kind]).toEqual(["off", "on"]);
});

test("a service for full members is a problem while its data keeps it on a worker", () => {
  const constraints = [{ attribute: "node.role", operator: "==", value: "manager" }] as const;
  const scene = new DataScene().startOnB(database(undefined, { constraints }));
  scene.write({ kind: "node-role", node: idOf("b"), role: "worker", force: true });
  scene.world.pass(30_000);
  expect([nodesOf(scene), scene.problems]).toEqual([["b"], ["on-worker"]]);
  scene.move("c");
  scene.world.pass(60_000);
  expect([nodesOf(scene), scene.problems]).toEqual([["c"], []]);
});
