import { expect, test } from "vitest";
import { rebootPlanSchema, rebootSchema } from "../contract/maintenance.ts";
import { idOf, jobPut, serviceSpec } from "../test/fixtures/cluster.ts";
import { VOLUME } from "../test/fixtures/maintenance.ts";
import { Power } from "../test/fixtures/reboot-scenes.ts";
import { NEVER, Scene } from "../test/fixtures/scenes.ts";
import { replicas, ReplicaScene } from "../test/fixtures/replica-scenes.ts";

const LIMIT_MS = 180_000;

class Reboots {
  readonly scene: Scene;
  readonly power: Power;

  constructor(scene = new Scene("bc", true)) {
    this.scene = scene;
    this.power = new Power(scene);
  }

  ask(names: string, isForced = false): void {
    const nodes = Array.from(names, idOf);
    this.scene.write({ kind: "nodes-reboot", nodes, limitMs: LIMIT_MS, isForced });
  }

  get list() {
    return rebootSchema.array().parse(this.scene.read({ kind: "reboots" }));
  }

  get phases(): string {
    return this.list.map(({ phase }) => phase).join();
  }

  get plan() {
    return rebootPlanSchema.array().parse(this.scene.read({ kind: "reboot-plan" }));
  }

  /** Waits for the next order, and shuts that machine down. Returns all nodes with an order. */
  next(): string {
    const names: string[] = [];
    this.scene.world.until("an order", () => names.push(...this.power.takeOrders()) > 0);
    this.power.shutDown(names.join(""));
    this.scene.world.pass(20_000);
    names.push(...this.power.takeOrders());
    return names.join("");
  }
}

function withShop(): Reboots {
  const reboots = new Reboots();
  const constraints = [{ attribute: "node.name", operator: "==", value: "b" }] as const;
  const db = serviceSpec("db", { volumes: [VOLUME], constraints });
  expect(reboots.scene.deploy(db, serviceSpec("web", { replicas: 3 }))).toBe("succeeded");
  return reboots;
}

test("machines reboot one by one, the manager last, each after health has returned", () => {
  const reboots = withShop();
  const { scene, power } = reboots;
  reboots.ask("abc");
  for (const name of "bca") {
    expect(reboots.next()).toBe(name);
    power.boot(name);
    const isDone = () => reboots.list.some((each) => each.name === name && each.phase === "done");
    scene.world.until("health", isDone);
    expect([power.places("db"), power.places("web")]).toEqual(["b", "abc"]);
  }
  expect(reboots.phases).toBe("done,done,done");
  expect(power.takeOrders()).toEqual([]);
});

test("the plan names the services that pause", () => {
  expect(withShop().plan.map(({ pauses }) => pauses)).toEqual([
    [],
    [{ service: "j.db", reason: "its volume j_files is on b" }],
    [],
  ]);
});

test.for([
  [{ options: { expose: ["80/tcp"] } }, []],
  [{}, ["it stops before its replacement starts"]],
  [{ update: { order: "start-first" } }, []],
  [{ update: { order: "stop-first" } }, ["it stops before its replacement starts"]],
  [{ partition: "at-most-one" }, ["it stops before its replacement starts"]],
] as const)("the plan agrees with the shutdown about a task with %j", ([keys, reasons]) => {
  const { scene, power } = new Reboots();
  expect(scene.deploy(serviceSpec("web", keys))).toBe("succeeded");
  const plan = rebootPlanSchema.array().parse(scene.read({ kind: "reboot-plan" }));
  expect(plan.flatMap(({ pauses }) => pauses.map(({ reason }) => reason))).toEqual(reasons);
  let hasPaused = false;
  power.shutDown(power.places("web"), () => (hasPaused ||= power.places("web") === ""));
  expect(hasPaused).toBe(reasons.length > 0);
});

test("the reboot of the only voter pauses `at-most-one` tasks on other nodes", () => {
  const reboots = new Reboots(new Scene("b"));
  const constraints = [{ attribute: "node.name", operator: "==", value: "b" }] as const;
  reboots.scene.deploy(serviceSpec("db", { partition: "at-most-one", constraints }));
  expect(reboots.plan[0]?.pauses.map(({ service }) => service)).toEqual(["j.db"]);
});

test("a slow boot succeeds although the node's first session has no boot id", () => {
  const reboots = new Reboots();
  const { scene, power } = reboots;
  reboots.ask("b");
  expect(reboots.next()).toBe("b");
  scene.world.pass(110_000);
  power.boot("b", false);
  power.machine("b").deliver({ kind: "new-facts", facts: { bootId: undefined } });
  scene.world.pass(10_000);
  power.machine("b").deliver({ kind: "new-facts", facts: { bootId: "second" } });
  scene.world.pass(20_000);
  expect(reboots.phases).toBe("done");
});

test.for([
  ["its machine is not back", () => undefined],
  ["its machine has not begun to shut down", ({ power }: Reboots) => power.boot("b", false)],
  [
    "health has not returned",
    ({ scene, power }: Reboots) => {
      scene.commands.set("db", "exit 1");
      power.boot("b");
    },
  ],
] as const)("no other machine reboots if %s", ([cause, goOn]) => {
  const reboots = withShop();
  reboots.ask("abc");
  expect(reboots.next()).toBe("b");
  goOn(reboots);
  reboots.scene.world.pass(LIMIT_MS + 10_000);
  expect(reboots.phases).toBe("cancelled,failed,cancelled");
  expect(reboots.list[1]?.message).toContain(cause);
  expect(reboots.power.takeOrders().filter((name) => name !== "b")).toEqual([]);
});

test("no reboot begins while it would cost the quorum", () => {
  const reboots = new Reboots();
  const { scene, power } = reboots;
  scene.kill("c");
  reboots.ask("b");
  scene.world.pass(30_000);
  expect(power.takeOrders()).toEqual([]);
  expect(reboots.list[0]?.message).toBe("the quorum needs 2 of 3 voters, and only 1 would be left");
  expect(reboots.plan[1]?.obstacle?.yieldsToForce).toBe(false);
  power.boot("c");
  expect(reboots.next()).toBe("b");
});

test("the only voter needs force, and a node without the unit cannot reboot", () => {
  const reboots = new Reboots(new Scene("b"));
  reboots.power.machine("b").deliver({ kind: "new-facts", facts: { bootId: undefined } });
  reboots.scene.world.pass(1_000);
  expect(reboots.plan.map(({ obstacle }) => obstacle?.yieldsToForce)).toEqual([true, false]);
});

test("a second request joins the first or is refused, and a cancel spares those that wait", () => {
  const reboots = new Reboots();
  reboots.ask("bc");
  reboots.scene.world.until("an order", () => reboots.power.takeOrders().includes("b"));
  reboots.ask("cb");
  expect(() => reboots.ask("a")).toThrow("Another reboot is under way");
  reboots.scene.write({ kind: "reboot-cancel" });
  expect(() => reboots.ask("a")).toThrow("Another reboot is under way");
  reboots.power.shutDown("b");
  reboots.power.boot("b");
  reboots.scene.world.until("the end", () => reboots.phases === "done,cancelled");
  expect(reboots.power.takeOrders()).toEqual([]);
});

test("a cancel ends the wait for a machine that hangs in its boot", () => {
  const reboots = new Reboots(new Scene("bc"));
  reboots.ask("b");
  expect(reboots.next()).toBe("b");
  reboots.scene.write({ kind: "reboot-cancel" });
  reboots.ask("c", true);
  expect(reboots.next()).toBe("c");
});

test("a request that would do nothing new is refused, and does not join", () => {
  const reboots = new Reboots();
  reboots.ask("bc");
  expect(reboots.next()).toBe("b");
  expect(() => reboots.ask("bc", true)).toThrow("Another reboot is under way");
  reboots.power.boot("b");
  expect(reboots.next()).toBe("c");
  expect(() => reboots.ask("b")).toThrow("Another reboot is under way");
  expect(() => reboots.ask("bc")).not.toThrow();
});

function withReplicas(): { scene: ReplicaScene; reboots: Reboots } {
  const scene = new ReplicaScene("bcd");
  const reboots = new Reboots(scene);
  expect(scene.deploy(replicas({ volumes: [VOLUME] }))).toBe("succeeded");
  scene.primary = [1, 2, 3].find((slot) => scene.placeOf(slot) === "b") ?? null;
  scene.world.pass(5_000);
  return { scene, reboots };
}

test("the machine with the active replica goes last", () => {
  const { reboots } = withReplicas();
  expect(reboots.plan.map(({ pauses }) => pauses.length)).toEqual([0, 1, 0, 0]);
  reboots.ask("bcd");
  for (const name of "cdb") {
    expect(reboots.next()).toBe(name);
    reboots.power.boot(name);
  }
});

test.for([
  ["abcd", "cdba"],
  ["ab", "ba"],
  ["abc", "cba"],
] as const)("the plan for %s has the order that the reboots then take", ([names, order]) => {
  const { scene, reboots } = withReplicas();
  const query = { kind: "reboot-plan", nodes: Array.from(names, idOf) } as const;
  const plan = rebootPlanSchema.array().parse(scene.read(query));
  const turns = plan
    .filter(({ turn }) => turn !== null)
    .toSorted((a, b) => (a.turn ?? 0) - (b.turn ?? 0));
  expect(turns.map(({ name }) => name).join("")).toBe(order);
  reboots.ask(names, true);
  for (const name of order.slice(0, -1)) {
    expect(reboots.next()).toBe(name);
    reboots.power.boot(name);
  }
});

test("no reboot takes a replica while another one falters", () => {
  const { scene, reboots } = withReplicas();
  scene.check(3, "fails");
  const place = scene.placeOf(2);
  reboots.ask(place);
  scene.world.pass(20_000);
  expect(reboots.power.takeOrders()).toEqual([]);
  scene.check(3, "passes");
  expect(reboots.next()).toBe(place);
});

test("no second replica goes while one is missing, even by force", () => {
  const { scene, reboots } = withReplicas();
  scene.kill("d");
  scene.world.pass(20_000);
  scene.write({ kind: "nodes-reboot", nodes: [idOf("c")], limitMs: LIMIT_MS, isForced: true });
  scene.world.pass(20_000);
  expect(reboots.power.takeOrders()).toEqual([]);
  expect(reboots.list[0]?.message).toContain("only one replica may be away");
  expect(reboots.plan[2]?.delay).toBe(reboots.list[0]?.message);
  reboots.power.boot("d");
  expect(reboots.next()).toBe("c");
});

test.for(["ends", "outlasts the limit"])("a reboot waits until a run %s, and says so", (end) => {
  const reboots = new Reboots(new Scene());
  const { scene, power } = reboots;
  scene.write(jobPut("j", serviceSpec("export", { ...NEVER, type: "batch" })));
  scene.world.pass(2_000);
  expect(reboots.plan).toMatchObject([{ runs: ["j.export"], delay: null }]);
  scene.write({ kind: "nodes-reboot", nodes: [idOf("a")], limitMs: 10_000, isForced: true });
  scene.world.pass(5_000);
  expect(power.takeOrders()).toEqual([]);
  expect(reboots.list[0]?.message).toBe("j.export may take up to 10 seconds to finish");
  if (end === "ends") for (const { id } of scene.tasks) scene.a.crashTask(id);
  scene.world.pass(end === "ends" ? 2_000 : 7_000);
  expect(power.takeOrders()).toEqual(["a"]);
  expect(JSON.stringify(scene.a.events).includes("interrupts j.export")).toBe(end !== "ends");
});

test("a machine that reboots by itself before its turn is not rebooted again", () => {
  const reboots = new Reboots(new Scene("bc"));
  const { scene, power } = reboots;
  reboots.ask("bc");
  scene.world.until("an order", () => power.takeOrders().includes("b"));
  power.shutDown("bc");
  for (const name of "bc") power.boot(name);
  scene.world.until("the end", () => {
    expect(power.takeOrders()).toEqual([]);
    return scene.a.node.replica.state.nodes.get(idOf("c"))?.reboot?.phase === "done";
  });
});
