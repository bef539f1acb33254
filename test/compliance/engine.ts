import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import type { TaskId } from "../../state/ids.ts";
import type { Moment } from "../../lib/moment.ts";
import { taskId } from "../../state/ids.ts";
import type {
  ContainerSpec,
  ContainerStatus,
  Driver,
  EngineStep,
  LogLine,
  StepOutcome,
} from "../../runtime/engine.ts";
import { identityOf } from "../fixtures/swarm-identity.ts";

/**
 * What the tests need to know about a driver. Each driver has its own commands for the same
 * actions.
 */
export interface EngineSetup {
  readonly name: string;
  /** Runs once before all tests. Returns a function that runs after them. */
  readonly prepare: () => Promise<() => Promise<void>>;
  /** Opens a driver for a node of this machine. Opening it again simulates a restart of orch. */
  readonly open: (node: string) => Driver;
  /** The image of the tests' containers; null for drivers without images. */
  readonly image: string | null;
  readonly commands: {
    readonly exit: (code: number, afterMs: number) => readonly string[];
    readonly forever: readonly string[];
    /** A command that ignores SIGTERM. */
    readonly stubborn: readonly string[];
    /** A command that writes a line and then runs forever. */
    readonly print: (text: string) => readonly string[];
    /** A command that writes the value of a variable and then runs forever. */
    readonly printVariable: (name: string) => readonly string[];
    /** The tests of health checks that pass or fail at once. */
    readonly checks: { readonly pass: readonly string[]; readonly fail: readonly string[] };
  };
  /**
   * Changes a spec so that its image or program does not exist. `code` is the code of the expected
   * fault.
   */
  readonly missing: { readonly change: Partial<ContainerSpec>; readonly code: string };
  /** Whether the engine itself publishes ports. If so, two tasks can't publish the same port. */
  readonly publishes: boolean;
}

const WAIT_MS = 30_000;
const FREE_PORT = 18_471;

/** The spec of a task that runs forever, with the given changes. */
export function specOf(
  setup: {
    readonly image: string | null;
    readonly commands: { readonly forever: readonly string[] };
  },
  task: TaskId,
  change: Partial<ContainerSpec> = {},
): ContainerSpec {
  return {
    task,
    slot: "shop.web.1",
    job: "shop",
    service: "web",
    image: setup.image,
    entrypoint: null,
    command: setup.commands.forever,
    environment: {},
    workingDir: null,
    ports: [],
    publishAddress: "127.0.0.1",
    volumes: [],
    usedVolumes: [],
    files: [],
    limits: { cpuMilli: null, memoryMib: null },
    stopGraceMs: 10_000,
    options: {},
    newMounts: [],
    swarm: identityOf(task),
    health: null,
    ...change,
  };
}

/** Wraps a driver for tests, with promises and a record of all statuses. */
export class EngineBench {
  readonly driver: Driver;
  readonly heard: ContainerStatus[] = [];

  constructor(driver: Driver) {
    this.driver = driver;
    driver.watch((status) => this.heard.push(status));
  }

  step(step: EngineStep): Promise<StepOutcome> {
    return new Promise((resolve, reject) => {
      let calls = 0;
      this.driver.perform(step, (outcome) => {
        calls += 1;
        if (calls > 1) reject(new Error("done was called twice"));
        resolve(outcome);
      });
    });
  }

  /** Performs a step that must succeed. */
  async does(step: EngineStep): Promise<void> {
    const outcome = await this.step(step);
    if (outcome.kind === "failed")
      throw new Error(`${step.kind}: ${outcome.fault.code}: ${outcome.fault.message}`);
  }

  async runs(spec: ContainerSpec): Promise<void> {
    await this.does({ kind: "create", spec });
    await this.does({ kind: "start", task: spec.task });
  }

  async status(task: TaskId): Promise<ContainerStatus | undefined> {
    return (await this.statuses()).find((status) => status.task === task);
  }

  statuses(): Promise<readonly ContainerStatus[]> {
    return new Promise((resolve, reject) => {
      this.driver.list((outcome) => {
        if (outcome.kind === "listed") resolve(outcome.statuses);
        else reject(new Error(outcome.fault.message));
      });
    });
  }

  /** The reported states of a task, in order. */
  states(task: TaskId): string[] {
    return this.heard.filter((status) => status.task === task).map((status) => status.state);
  }

  async hears(task: TaskId, states: readonly string[]): Promise<ContainerStatus> {
    await eventually(
      `${task} is heard ${states.join(", ")}, not ${this.states(task).join(", ")}`,
      () => {
        return this.states(task).length >= states.length;
      },
    );
    assert.deepEqual(this.states(task), states);
    const last = this.heard.findLast((status) => status.task === task);
    if (last === undefined) throw new Error(`nothing heard of ${task}`);
    return last;
  }

  /** The first line of a task's output. */
  async firstLine(task: TaskId): Promise<LogLine> {
    const abort = new AbortController();
    const timer = setTimeout(() => abort.abort(), WAIT_MS);
    try {
      const options = { follow: true, tail: null, since: null, signal: abort.signal };
      for await (const line of this.driver.logs(task, options)) return line;
      throw new Error(`${task} wrote nothing`);
    } finally {
      clearTimeout(timer);
      abort.abort();
    }
  }

  async removeAll(): Promise<void> {
    for (const { task } of await this.statuses()) await this.does({ kind: "remove", task });
    assert.deepEqual(await this.statuses(), []);
  }
}

async function collect(lines: AsyncIterable<LogLine>): Promise<LogLine[]> {
  const all: LogLine[] = [];
  for await (const line of lines) all.push(line);
  return all;
}

/**
 * Waits until a condition holds. If it does not hold within half a minute, throws an error with
 * `what`.
 */
export async function eventually(
  what: string,
  condition: () => boolean | Promise<boolean>,
): Promise<void> {
  const end = performance.now() + WAIT_MS;
  while (!(await condition())) {
    if (performance.now() > end) throw new Error(`Not within ${WAIT_MS / 1000} s: ${what}`);
    await delay(20);
  }
}

export function engineSuite(setup: EngineSetup): void {
  describe(`engine port: ${setup.name}`, () => {
    let end: () => Promise<void>;
    let bench: EngineBench;
    let count = 0;
    const newTask = (): TaskId => taskId(`${(count += 1).toString(36)}-${setup.name}`);
    const { commands } = setup;

    beforeAll(async () => {
      end = await setup.prepare();
    });
    afterAll(() => end());
    beforeEach(() => {
      bench = new EngineBench(setup.open("node-a"));
    });
    afterEach(async () => {
      await bench.removeAll();
      await bench.driver.close();
    });

    test("answers a ping", () => expect(bench.driver.ping()).resolves.toBeUndefined());

    test("creates, starts, stops and removes a container, and repeating a step changes nothing", async () => {
      const task = newTask();
      const spec = specOf(setup, task);
      await bench.does({ kind: "create", spec });
      await bench.does({ kind: "create", spec });
      expect(await bench.status(task)).toMatchObject({ state: "created", exitCode: null });
      await bench.does({ kind: "start", task });
      await bench.does({ kind: "start", task });
      expect(await bench.status(task)).toMatchObject({
        state: "running",
        exitCode: null,
        finishedAtMs: null,
      });
      await bench.does({ kind: "stop", task, graceMs: 5_000 });
      await bench.does({ kind: "stop", task, graceMs: 5_000 });
      expect(await bench.status(task)).toMatchObject({ state: "exited" });
      await bench.does({ kind: "remove", task });
      await bench.does({ kind: "remove", task });
      expect(await bench.status(task)).toBeUndefined();
      await bench.hears(task, ["running", "exited", "gone"]);
    });

    test("accepts a stop or removal of a container that never existed", async () => {
      await bench.does({ kind: "stop", task: newTask(), graceMs: 1_000 });
      await bench.does({ kind: "remove", task: newTask() });
      expect(bench.heard).toEqual([]);
    });

    test("refuses to start a container that was never created", async () => {
      const outcome = await bench.step({ kind: "start", task: newTask() });
      expect(outcome).toMatchObject({ kind: "failed", fault: { code: "engine-refused" } });
    });

    test("reports the exit of a container with its code and times", async () => {
      const task = newTask();
      const before = Date.now();
      await bench.runs(specOf(setup, task, { command: commands.exit(3, 300) }));
      const status = await bench.hears(task, ["running", "exited"]);
      expect(status).toMatchObject({ exitCode: 3, message: "" });
      expect(await bench.status(task)).toEqual(status);
      // The driver may take the start time from a file. Such times can be a few milliseconds behind
      // the clock.
      expect(status.startedAtMs).toBeGreaterThan(before - 50);
      expect(status.finishedAtMs).toBeGreaterThanOrEqual((status.startedAtMs ?? Infinity) + 250);
      expect(status.finishedAtMs).toBeLessThanOrEqual(Date.now());
    });

    test("starts a container again after its exit, and reports each exit", async () => {
      const task = newTask();
      await bench.runs(specOf(setup, task, { command: commands.exit(4, 200) }));
      await bench.hears(task, ["running", "exited"]);
      await bench.does({ kind: "start", task });
      await bench.hears(task, ["running", "exited", "running", "exited"]);
      await bench.does({ kind: "start", task });
      const last = await bench.hears(task, [
        "running",
        "exited",
        "running",
        "exited",
        "running",
        "exited",
      ]);
      expect(last.exitCode).toBe(4);
    });

    test("starts a container with `isOnce` only if it has never run", async () => {
      const task = newTask();
      await bench.does({
        kind: "create",
        spec: specOf(setup, task, { command: commands.exit(4, 200) }),
      });
      await bench.does({ kind: "start", task, isOnce: true });
      const { startedAtMs } = await bench.hears(task, ["running", "exited"]);
      await bench.does({ kind: "start", task, isOnce: true });
      expect(await bench.status(task)).toMatchObject({ state: "exited", startedAtMs });
    });

    test("reports the start before the exit, even if a container exits at once", async () => {
      const tasks = Array.from({ length: 5 }, newTask);
      for (const task of tasks)
        await bench.runs(specOf(setup, task, { command: commands.exit(0, 0) }));
      for (const task of tasks)
        expect(await bench.hears(task, ["running", "exited"])).toMatchObject({ exitCode: 0 });
    });

    test("stops a task long before its grace period is over if the task obeys SIGTERM", async () => {
      const task = newTask();
      await bench.runs(specOf(setup, task, { command: commands.print("up") }));
      await bench.firstLine(task);
      const before = performance.now();
      await bench.does({ kind: "stop", task, graceMs: 20_000 });
      expect(performance.now() - before).toBeLessThan(10_000);
      expect(await bench.status(task)).toMatchObject({
        state: "exited",
        exitCode: 143,
        message: "killed by SIGTERM",
      });
    });

    test("kills a task that ignores SIGTERM after its grace period, and not before", async () => {
      const task = newTask();
      await bench.runs(specOf(setup, task, { command: commands.stubborn }));
      await bench.firstLine(task);
      const before = performance.now();
      await bench.does({ kind: "stop", task, graceMs: 1_000 });
      expect(performance.now() - before).toBeGreaterThan(900);
      expect(await bench.status(task)).toMatchObject({
        state: "exited",
        exitCode: 137,
        message: "killed by SIGKILL",
      });
    });

    test("removes a running container", async () => {
      const task = newTask();
      await bench.runs(specOf(setup, task, { command: commands.stubborn }));
      await bench.does({ kind: "remove", task });
      expect(await bench.statuses()).toEqual([]);
      await bench.hears(task, ["running", "exited", "gone"]);
    });

    test("a new driver adopts the containers that run, and those that exited meanwhile", async () => {
      const [running, ending] = [newTask(), newTask()];
      await bench.runs(specOf(setup, running));
      await bench.runs(specOf(setup, ending, { command: commands.exit(5, 2_000) }));
      const before = await bench.status(running);
      expect(before).toMatchObject({ slot: "shop.web.1" });
      await bench.driver.close();
      const told = bench.heard.length;
      const { heard } = bench;
      bench = new EngineBench(setup.open("node-a"));
      expect(await bench.status(running)).toEqual(before);
      await eventually(
        "the other ended",
        async () => (await bench.status(ending))?.state === "exited",
      );
      expect(await bench.status(ending)).toMatchObject({ exitCode: 5, slot: "shop.web.1" });
      await bench.does({ kind: "start", task: running });
      expect(await bench.status(running)).toEqual(before);
      await bench.does({ kind: "stop", task: running, graceMs: 5_000 });
      await eventually("the end is heard", () => bench.states(running).includes("exited"));
      expect(heard.length, "a closed driver tells nothing").toBe(told);
    });

    test("lists only the containers of its own node", async () => {
      const [mine, other] = [newTask(), newTask()];
      const neighbour = new EngineBench(setup.open("node-b"));
      await bench.runs(specOf(setup, mine));
      await neighbour.runs(specOf(setup, other));
      expect((await bench.statuses()).map((status) => status.task)).toEqual([mine]);
      expect((await neighbour.statuses()).map((status) => status.task)).toEqual([other]);
      await bench.does({ kind: "remove", task: other });
      expect(await neighbour.status(other)).toMatchObject({ state: "running" });
      await neighbour.removeAll();
      expect(bench.states(other)).toEqual([]);
      await neighbour.driver.close();
    });

    test("names the image or program that is missing", async () => {
      const spec = specOf(setup, newTask(), setup.missing.change);
      const created = await bench.step({ kind: "create", spec });
      const outcome =
        created.kind === "failed" ? created : await bench.step({ kind: "start", task: spec.task });
      expect(outcome).toMatchObject({ kind: "failed", fault: { code: setup.missing.code } });
      expect(outcome.kind === "failed" ? outcome.fault.message : "").toContain("missing");
      expect(bench.states(spec.task)).toEqual([]);
    });

    test("returns the output of a task, and can limit it by lines and by time", async () => {
      const task = newTask();
      const before = Date.now();
      await bench.runs(specOf(setup, task, { command: commands.print("grüße, world") }));
      const line = await bench.firstLine(task);
      expect(line).toMatchObject({ stream: "stdout", text: "grüße, world" });
      // Podman 4 gives times in whole seconds.
      const earliestMs = before - (line.timeMs % 1_000 === 0 ? 1_000 : 50);
      expect(line.timeMs).toBeGreaterThan(earliestMs);
      expect(line.timeMs).toBeLessThanOrEqual(Date.now());
      const { signal } = new AbortController();
      const read = async (tail: number | null, since: Moment | null): Promise<string[]> => {
        const lines = await collect(
          bench.driver.logs(task, { follow: false, tail, since, signal }),
        );
        return lines.map((one) => one.text);
      };
      expect(await read(null, null)).toEqual(["grüße, world"]);
      expect(await read(0, null)).toEqual([]);
      expect(await read(5, { kind: "at", ms: earliestMs })).toEqual(["grüße, world"]);
      expect(await read(null, { kind: "at", ms: Date.now() + 60_000 })).toEqual([]);
      expect(await read(null, { kind: "ago", ms: 60_000 })).toEqual(["grüße, world"]);
    });

    test("returns no output for a task that does not exist", async () => {
      const { signal } = new AbortController();
      const options = { follow: true, tail: null, since: null, signal };
      expect(await collect(bench.driver.logs(newTask(), options))).toEqual([]);
    });

    test("follows the output of a task through a restart", async () => {
      const task = newTask();
      await bench.runs(specOf(setup, task, { command: commands.print("again") }));
      const abort = new AbortController();
      const lines: LogLine[] = [];
      const following = (async (): Promise<void> => {
        const options = { follow: true, tail: null, since: null, signal: abort.signal };
        for await (const line of bench.driver.logs(task, options)) {
          // Ignore stderr, where some shells report that their child was terminated.
          if (line.stream === "stdout") lines.push(line);
        }
      })();
      await eventually("the first line is there", () => lines.length === 1);
      await bench.does({ kind: "stop", task, graceMs: 5_000 });
      await bench.does({ kind: "start", task });
      await eventually("the second line is there", () => lines.length === 2);
      abort.abort();
      await following;
      expect(lines.map((line) => line.text)).toEqual(["again", "again"]);
    });

    test("reports the health of a container, and what a failed check has printed", async () => {
      const [good, bad] = [newTask(), newTask()];
      const health = {
        intervalMs: 100,
        timeoutMs: 5_000,
        retries: 2,
        startPeriodMs: null,
        startIntervalMs: null,
      };
      const { pass, fail } = commands.checks;
      await bench.runs(specOf(setup, good, { health: { ...health, test: pass } }));
      await bench.runs(specOf(setup, bad, { health: { ...health, test: fail } }));
      const healthOf = (task: TaskId): readonly unknown[] =>
        bench.heard.filter((status) => status.task === task).map((status) => status.health);
      await eventually("both were checked", () => {
        return healthOf(good).includes("healthy") && healthOf(bad).includes("unhealthy");
      });
      expect(healthOf(good)).toEqual(["starting", "healthy"]);
      const last = bench.heard.findLast((status) => status.task === bad);
      expect(last).toMatchObject({ state: "running", health: "unhealthy" });
      expect(last?.message).toMatch(/^exit code [17]: /);
      await bench.driver.close();
      bench = new EngineBench(setup.open("node-a"));
      expect(await bench.status(good)).toMatchObject({ health: "healthy" });
      await bench.does({ kind: "stop", task: bad, graceMs: 5_000 });
      expect(await bench.status(bad)).toMatchObject({ state: "exited", health: null });
    });

    test("passes the environment to the task", async () => {
      const task = newTask();
      const environment = { ORCH_SLOT: "shop.web.1", GREETING: "a b=c 'd' \"e\" $HOME" };
      await bench.runs(
        specOf(setup, task, { environment, command: commands.printVariable("GREETING") }),
      );
      expect((await bench.firstLine(task)).text).toBe(environment.GREETING);
    });

    test.each(setup.publishes ? [FREE_PORT] : [])(
      "refuses a second task on the same port, and names the port",
      async (port) => {
        const ports = [{ container: 80, host: port, protocol: "tcp" as const }];
        const [first, second] = [newTask(), newTask()];
        await bench.runs(specOf(setup, first, { ports }));
        await bench.does({ kind: "create", spec: specOf(setup, second, { ports }) });
        const outcome = await bench.step({ kind: "start", task: second });
        expect(outcome).toMatchObject({
          kind: "failed",
          fault: { code: "engine-refused", details: { port } },
        });
        await bench.does({ kind: "remove", task: first });
        await bench.does({ kind: "start", task: second });
      },
    );
  });
}
