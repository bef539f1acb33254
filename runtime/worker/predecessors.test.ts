import { describe, expect, test } from "vitest";
import { taskId } from "../../state/ids.ts";
import {
  assignment,
  done,
  NEVER,
  status,
  T0,
  unavailable,
  WorkerBench,
} from "../../test/fixtures/worker-bench.ts";
import type { ContainerSpec } from "../engine.ts";
import { BOOT_WAIT_MS } from "./boot.ts";
import type { Assignment } from "./checkpoint.ts";

type Part = Partial<ContainerSpec>;

const NEXT = taskId("b-0");
const RUNNING = status("running", { startedAtMs: T0 });
const FILES: Part = {
  volumes: [{ kind: "bind", source: "/f", target: "/f", readOnly: false, shared: false }],
};
const FPGA: Part = { environment: { DOCKER_RESOURCE_FPGA: "1" } };

function gpus(ids: string): Part {
  return { environment: { NVIDIA_VISIBLE_DEVICES: ids, ORCH_GPU_SHARE: "1" } };
}

function containerWith(part: Part): ContainerSpec {
  return { ...assignment().container, ...part };
}

function nextWith(part: Part): Assignment {
  return assignment({ task: NEXT, container: containerWith({ ...part, task: NEXT, job: "next" }) });
}

describe("after a stop has failed, a task of another job", () => {
  function stuck(old: Part, next: Part): WorkerBench {
    const bench = new WorkerBench().running({ container: containerWith(old) });
    return bench.full(nextWith(next)).ended("stop", unavailable);
  }

  test.each<[string, Part, Part]>([
    ["a GPU", gpus("0,1"), gpus("1")],
    ["another device", FPGA, FPGA],
    ["the data", FILES, FILES],
  ])("waits if it needs %s of the old container", (_, old, next) => {
    const bench = stuck(old, next);
    expect(bench.steps).toEqual([]);
    expect(bench.after(1_000).ended("stop").steps).toEqual(["remove", "create"]);
  });

  test("is created if it has another GPU", () => {
    expect(stuck(gpus("0"), gpus("1")).steps).toEqual(["create"]);
  });
});

test("the GPU of a failed task is used only after its missing container was stopped", () => {
  const container = containerWith(gpus("0"));
  const bench = new WorkerBench().running({ restart: NEVER, container }).after(20_000).list();
  expect(bench.assign(nextWith(gpus("0"))).steps).toEqual([]);
  expect(bench.ended("stop").steps).toEqual(["create"]);
});

test("the GPU of a failed task is not used while somebody has started its container again", () => {
  const container = containerWith(gpus("0"));
  const bench = new WorkerBench().running({ restart: NEVER, container }).after(20_000);
  bench.list(status("exited", { exitCode: 1, startedAtMs: T0, finishedAtMs: T0 + 1 }));
  expect(bench.list(status("running", { startedAtMs: T0 + 2 })).steps).toEqual(["stop"]);
  expect(bench.assign(nextWith(gpus("0"))).steps).toEqual([]);
  expect(bench.ended("stop").steps).toEqual(["create"]);
});

test("a first start waits for a container that was found after the create began", () => {
  const bench = new WorkerBench().list().full(nextWith({})).list(RUNNING);
  expect(bench.steps).toEqual(["stop"]);
  expect(bench.worker.stepDone(NEXT, "create", done, bench.now).steps).toEqual([]);
  expect(bench.ended("stop").steps).toEqual(["remove", "start"]);
});

test("a task still waits for its predecessor after the node has restarted", () => {
  const next = nextWith({});
  const bench = new WorkerBench().running().full(next).reborn().list(RUNNING);
  expect(bench.steps).toEqual([]);
  expect(bench.after(1_000).steps).toEqual([]);
  expect(bench.full(next).ended("stop").steps).toEqual(["remove", "create"]);
});

describe.each([
  ["has ended", [status("exited", { exitCode: 0, startedAtMs: T0, finishedAtMs: T0 })], "start"],
  ["is gone", [], "create"],
])("a task with data whose container %s, on a node with an old folder,", (_, own, step) => {
  const container = containerWith(FILES);
  const restored = (unknown = RUNNING): WorkerBench =>
    new WorkerBench()
      .running({ container })
      .reborn()
      .list(...own, { ...unknown, task: NEXT })
      .after(BOOT_WAIT_MS);

  test("waits while an unknown container runs, which may be its successor", () => {
    const bench = restored();
    expect(bench.steps).toEqual([]);
    expect(bench.after(60_000).steps).toEqual([]);
    expect(bench.report.message).toContain(NEXT);
    expect(bench.full(assignment({ container })).steps).toEqual(["stop"]);
    expect(bench.worker.stepDone(NEXT, "stop", done, bench.now).steps).toMatchObject([
      { kind: "remove" },
      { kind: step },
    ]);
  });

  test("waits for a container of its own slot, but for none of another", () => {
    expect(restored({ ...RUNNING, slot: container.slot }).steps).toEqual([]);
    expect(restored({ ...RUNNING, slot: "other.web.1" }).steps).toEqual([step]);
  });

  test("needs no manager if the unknown container has ended, as after a reboot", () => {
    expect(restored(status("exited", { exitCode: 0 })).steps).toEqual([step]);
  });
});

test("a task with a volume of its image waits for an unknown container too", () => {
  const bench = new WorkerBench().running().seen("running", { startedAtMs: T0, hasVolumes: true });
  expect(bench.reborn().list({ ...RUNNING, task: NEXT }).steps).toEqual([]);
});

test("an unknown container does not delay a task without data that has run", () => {
  const unknown = { ...RUNNING, task: NEXT };
  const bench = new WorkerBench().running().reborn().list(unknown);
  expect(bench.steps).toEqual(["create"]);
  expect(bench.ended("create").steps).toEqual(["start"]);
});

test("a task that is given up while it restarts still keeps its data from the next one", () => {
  const bench = new WorkerBench().running({ container: containerWith(FILES) });
  expect(bench.exits(1).after(60_000).steps).toEqual(["start"]);
  expect(bench.full(nextWith(FILES)).steps).toEqual([]);
  expect(bench.ended("start").ended("stop").steps).toEqual(["remove", "create"]);
});
