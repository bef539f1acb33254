import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { ProxyView } from "../../../../contract/ingress.ts";
import { assert } from "../../../../lib/assert.ts";
import { isTerminal, type Task } from "../../../../state/tasks/task.ts";
import { idOf, serviceSpec, TestCluster } from "../../../../test/fixtures/cluster.ts";
import { type HookRecord, hookStep, isHookJob, RUN_MS, wishOf } from "./hook-step.ts";

const NAMES = ["a", "b", "c"];
const HOOK = { job: "dns", service: "update" };
const SETTINGS = { address: "203.0.113.50", version: 1 };

/** A cluster, the manager's loop, and a provider that keeps what the last good run has told it. */
class World {
  readonly cluster = new TestCluster();
  readonly proxies = new Map<string, ProxyView["state"]>();
  record: HookRecord | null = null;
  ageMs = 0;
  told: Readonly<Record<string, string>> = {};
  runs = 0;

  constructor() {
    for (const [at, name] of NAMES.entries())
      this.cluster.admitWith(name, {
        publishAddress: "0.0.0.0",
        addresses: [`/ip4/10.0.0.${at + 1}/tcp/7400`],
      });
    this.cluster.put("dns", serviceSpec("update", { replicas: 0 }));
  }

  get wish() {
    const proxies = NAMES.map((name) => {
      const state = this.proxies.get(name) ?? "serving";
      return { node: idOf(name), name, state, version: "3.0", problem: null };
    });
    return wishOf(this.cluster.state, SETTINGS, proxies, this.record?.wish);
  }

  get running(): readonly Task[] {
    const tasks = [...this.cluster.state.tasks.values()];
    return tasks.filter(({ released, state }) => released !== null && !isTerminal(state));
  }

  step(): void {
    const { cluster, wish, record, ageMs } = this;
    const { state, log } = cluster;
    const step = hookStep({ state, hook: HOOK, wish, record, ageMs, index: log.length });
    if (step.kind === "write") cluster.apply(step.command);
    if (step.kind === "record") {
      // The record is an entry of the log too.
      cluster.apply({ kind: "plan", actions: [] });
      [this.record, this.ageMs] = [step.record, 0];
    }
    cluster.pass();
    cluster.work();
    assert(this.running.length <= 1, "one run happens at a time");
  }

  end(exitCode: number): void {
    for (const task of this.running) {
      this.runs += 1;
      if (exitCode === 0) this.told = task.spec.environment;
      this.cluster.report(task, exitCode === 0 ? "complete" : "failed", { exitCode });
    }
  }

  calm(): void {
    for (let round = 0; round < 30; round++) {
      this.ageMs += RUN_MS / 4;
      this.step();
      this.end(0);
    }
  }
}

const nodeName = fc.constantFrom(...NAMES);
const happening = fc.oneof(
  { weight: 8, arbitrary: fc.constant((world: World) => world.step()) },
  fc.constantFrom(0, 1).map((code) => (world: World) => world.end(code)),
  fc.constantFrom(0, 1_000, RUN_MS).map((ms) => (world: World) => void (world.ageMs = ms)),
  fc
    .tuple(nodeName, fc.constantFrom("ready", "down"))
    .map((change) => (world: World) => world.cluster.liveness(...change)),
  fc
    .tuple(nodeName, fc.constantFrom("serving", "starting", "failing", "unknown"))
    .map((change) => (world: World) => void world.proxies.set(...change)),
);

test("whatever fails, runs never overlap, and the provider learns the last state", async () => {
  await fc.assert(
    fc.property(fc.array(happening, { maxLength: 80, size: "max" }), (happenings) => {
      const world = new World();
      for (const happen of happenings) happen(world);
      world.proxies.set("a", "serving");
      world.cluster.liveness("a", "ready");
      world.calm();
      expect(world.told).toMatchObject(world.wish?.environment ?? { missing: "a wish" });
      const runs = world.runs;
      world.calm();
      expect([world.runs, [...world.cluster.state.jobs.keys()].filter(isHookJob)]).toEqual([
        runs,
        [],
      ]);
    }),
    { numRuns: 40 },
  );
});

test("the holder changes only if it is unfit, and nobody is told of an empty set", () => {
  const world = new World();
  const after = (change: () => unknown) => {
    change();
    world.calm();
    return `${world.told["ORCH_HOLDER"]}: ${world.told["ORCH_PROXY_ADDRESSES"]}`;
  };
  const drain = { kind: "node-availability", node: idOf("b"), availability: "draining" } as const;
  expect([
    after(() => null),
    after(() => world.proxies.set("a", "unknown")),
    after(() => world.cluster.liveness("a", "down")),
    after(() => world.cluster.liveness("a", "ready")),
    after(() => world.proxies.clear()),
    after(() => world.cluster.apply(drain)),
    after(() => world.proxies.set("a", "failing").set("c", "failing")),
    after(() => world.proxies.set("b", "failing")),
  ]).toEqual([
    "a: 10.0.0.1 10.0.0.2 10.0.0.3",
    "a: 10.0.0.1 10.0.0.2 10.0.0.3",
    "b: 10.0.0.2 10.0.0.3",
    "b: 10.0.0.2 10.0.0.3",
    "b: 10.0.0.1 10.0.0.2 10.0.0.3",
    "a: 10.0.0.1 10.0.0.3",
    "b: 10.0.0.2",
    "b: 10.0.0.2",
  ]);
});

test("a run that hangs is stopped, and the next one waits", () => {
  const world = new World();
  while (world.running.length === 0) world.step();
  world.ageMs = RUN_MS;
  for (let round = 0; round < 5; round++) world.step();
  expect(world.running).toEqual([]);
  expect(world.record).toMatchObject({
    job: null,
    failure: { count: 1, cause: expect.stringContaining("120 s") },
  });
});

test("a run on a lost node may end late, so one more follows its replacement", () => {
  const world = new World();
  while (world.running.length === 0) world.step();
  world.cluster.liveness(world.running[0]?.node?.replace("id-", "") ?? "", "down");
  world.calm();
  expect([world.runs, world.record?.isDoubted]).toEqual([2, false]);
});

test("a run that cannot be stopped holds up the next one only for a while", () => {
  const world = new World();
  while (world.running.length === 0) world.step();
  const { state } = world.cluster;
  const failure = { cause: "It hangs", count: 1, jobs: [world.record?.job ?? ""] };
  world.cluster.apply({ kind: "job-stop", job: failure.jobs[0] ?? "", service: null });
  const record = world.record && { ...world.record, job: null, failure };
  const after = (ageMs: number) =>
    hookStep({ state, hook: HOOK, wish: world.wish, record, ageMs, index: 99 });
  expect([after(RUN_MS - 1), after(RUN_MS)]).toMatchObject([
    { kind: "wait" },
    { record: { isDoubted: true } },
  ]);
});
