import { expect, test } from "vitest";
import { fault } from "../lib/errors.ts";
import { taskId } from "../state/ids.ts";
import { neededDriver } from "../state/tasks/engine.ts";
import { ownerOf } from "../test/fixtures/owner.ts";
import { status as statusOf } from "../test/fixtures/worker-bench.ts";
import type { DriverName } from "../state/spec.ts";
import { specOf } from "../test/compliance/engine.ts";
import type { ContainerStatus, EngineStep, ListOutcome, StepOutcome } from "./engine.ts";
import { Engines, findEngines } from "./engines.ts";
import { MemoryDriver } from "./memory/driver.ts";
import { memoryMachine } from "./memory/engine.ts";

const TASK = taskId("1-0");

/** An engine that does not answer while `isAway` is true. */
class UnsteadyDriver extends MemoryDriver {
  isAway = false;

  override perform(step: EngineStep, done: (outcome: StepOutcome) => void): void {
    if (!this.isAway) return super.perform(step, done);
    done({ kind: "failed", fault: fault("engine-unavailable", "The engine is away", "") });
  }
}

test.each(["stop", "remove"] as const)(
  "a container is removed after its engine was away, even if the last step was a %s",
  (kind) => {
    const machine = memoryMachine();
    const owner = ownerOf("a");
    const driver = new UnsteadyDriver(machine, owner);
    const engines = new Engines(owner.clusterId, [driver]);
    const outcomes: string[] = [];
    const perform = (step: EngineStep): void =>
      engines.perform(step, (outcome) => outcomes.push(outcome.kind));
    const setup = { image: "nginx", commands: { forever: ["serve"] } };
    perform({ kind: "create", spec: specOf(setup, TASK) });
    perform({ kind: "start", task: TASK });
    driver.isAway = true;
    perform(kind === "stop" ? { kind, task: TASK, graceMs: 0 } : { kind, task: TASK });
    driver.isAway = false;
    perform({ kind: "remove", task: TASK });
    expect(outcomes).toEqual(["done", "done", "failed", "done"]);
    expect(machine.containers.size).toBe(0);
  },
);

test("a stop reaches a container that no list has shown", () => {
  const machine = memoryMachine();
  const owner = ownerOf("a");
  const driver = new UnsteadyDriver(machine, owner);
  const outcomes: string[] = [];
  const note = (outcome: StepOutcome): void => void outcomes.push(outcome.kind);
  const setup = { image: "nginx", commands: { forever: ["serve"] } };
  driver.perform({ kind: "create", spec: specOf(setup, TASK) }, note);
  driver.perform({ kind: "start", task: TASK }, note);
  const engines = new Engines(owner.clusterId, [driver]);
  for (const isAway of [true, false]) {
    driver.isAway = isAway;
    engines.perform({ kind: "stop", task: TASK, graceMs: 0 }, note);
  }
  expect(outcomes).toEqual(["done", "done", "failed", "done"]);
  expect([...machine.containers.values()].map(({ status }) => status.state)).toEqual(["exited"]);
});

/** A driver whose lists and events the test gives by hand. */
class HandDriver extends MemoryDriver {
  override readonly name: DriverName;
  answer: (...statuses: ContainerStatus[]) => void = () => {};
  tell: (status: ContainerStatus) => void = () => {};

  constructor(name: DriverName) {
    super(memoryMachine(), ownerOf("a"));
    this.name = name;
  }

  override list(done: (outcome: ListOutcome) => void): void {
    this.answer = (...statuses) => done({ kind: "listed", statuses, others: [] });
  }

  override watch(listener: (status: ContainerStatus) => void): void {
    this.tell = listener;
  }
}

test.for([
  ["starting", "healthy"],
  ["healthy", "unhealthy"],
  ["unhealthy", "healthy"],
  [null, "starting"],
] as const)("a list that waits for a slow driver does not undo a change from %s to %s", (row) => {
  const [before, after] = [
    statusOf("running", { health: row[0] }),
    statusOf("running", { health: row[1] }),
  ];
  for (const isLate of [false, true]) {
    const [fast, slow] = [new HandDriver("docker"), new HandDriver("process")];
    const engines = new Engines("c", isLate ? [slow] : [fast, slow]);
    const told: ContainerStatus[] = [];
    engines.watch((each) => told.push(each));
    if (isLate) engines.add(fast);
    engines.list((outcome) => told.push(...(outcome.kind === "listed" ? outcome.statuses : [])));
    fast.answer(...(row[0] === null ? [] : [before]));
    fast.tell(after);
    slow.answer();
    expect(told).toEqual([after, after]);
  }
});

test.each(["nginx", null])(
  "a node with the memory driver gets tasks of the image %s",
  async (image) => {
    const { names } = await findEngines("memory", "/nonexistent", false);
    expect(names).toContain(neededDriver({ driver: null, image }));
  },
);
