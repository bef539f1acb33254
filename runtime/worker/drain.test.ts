import { expect, test } from "vitest";
import {
  assignment,
  status,
  T0,
  task,
  unavailable,
  WorkerBench,
} from "../../test/fixtures/worker-bench.ts";
import type { ContainerStatus } from "../engine.ts";
import type { Assignment } from "./checkpoint.ts";

const container = { ...assignment().container, address: "10.193.0.3" };
const RUN = { containerId: "c1", startedAtMs: T0 };
const WAITS = { id: "c1", slot: "job.web.1" };
const STOP = assignment({ desired: "stopped" });

function running(fields: Partial<Assignment> = {}, seen: Partial<ContainerStatus> = {}) {
  return new WorkerBench()
    .granted(10_000)
    .running({ container, ...fields })
    .seen("running", { ...RUN, ...seen });
}

test("a planned stop waits, also after a restart in which the node has lost the task", () => {
  const bench = running().assign(STOP);
  expect(bench.worker.drainable(task)).toEqual(WAITS);
  expect(bench.reborn().full().list(status("running", RUN)).steps).toEqual(["stop"]);
  expect(bench.worker.drainable(task)).toEqual(WAITS);
});

test("a task that the manager has dropped waits too", () => {
  expect(running().remove().worker.drainable(task)).toEqual(WAITS);
  expect(running().reborn().full().list(status("running", RUN)).worker.drainable(task)).toEqual(
    WAITS,
  );
});

test("the wait ends with the container", () => {
  expect(running().assign(STOP).seen("exited", RUN).worker.drainable(task)).toBeNull();
});

test.for<[string, () => WorkerBench]>([
  ["a leased task", () => running({ leased: true }).assign(STOP)],
  ["a task whose lease has expired", () => running({ leased: true }).after(10_000)],
  ["an unhealthy task", () => running({}, { health: "unhealthy" })],
  ["a task that was never healthy", () => running({}, { health: "starting" }).assign(STOP)],
  ["a leased task that has lost its assignment", () => running({ leased: true }).remove()],
  ["a task outside the overlay", () => running({ container: STOP.container }).assign(STOP)],
  [
    "a task without a stop grace",
    () => {
      const fields = { container: { ...container, stopGraceMs: 0 } };
      return running(fields).assign(STOP);
    },
  ],
  [
    "a task whose stop is repeated",
    () => running().assign(STOP).ended("stop", unavailable).after(1_000),
  ],
])("%s stops without a wait", ([, make]) => {
  const bench = make();
  expect(bench.steps).toEqual(["stop"]);
  expect(bench.worker.drainable(task)).toBeNull();
});
