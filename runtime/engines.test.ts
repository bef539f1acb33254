import { expect, test } from "vitest";
import { fault } from "../lib/errors.ts";
import { taskId } from "../state/ids.ts";
import { ownerOf } from "../test/fixtures/owner.ts";
import { specOf } from "../test/compliance/engine.ts";
import type { EngineStep, StepOutcome } from "./engine.ts";
import { Engines } from "./engines.ts";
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
