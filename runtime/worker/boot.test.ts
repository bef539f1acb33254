import { describe, expect, it } from "vitest";
import { LEASE_MS } from "../../state/nodes/lease.ts";
import type { VolumeSpec } from "../../state/spec.ts";
import { assignment, status, T0, task, WorkerBench } from "../../test/fixtures/worker-bench.ts";
import { ORDER_WAIT_MS } from "./attempt.ts";
import { BOOT_WAIT_MS } from "./boot.ts";

const PATH = { kind: "bind", source: "/f", target: "/f", readOnly: false, shared: false } as const;
const VOLUME = {
  kind: "named",
  name: "db",
  target: "/db",
  driver: null,
  readOnly: false,
  shared: false,
} as const;
const ENDED = status("exited", { startedAtMs: T0, finishedAtMs: T0, isInterrupted: true });

function withMount(mount: VolumeSpec): ReturnType<typeof assignment> {
  return assignment({ container: { ...assignment().container, volumes: [mount] } });
}

function booted(mount: VolumeSpec): WorkerBench {
  return new WorkerBench().running(withMount(mount)).reborn().list(ENDED);
}

describe.each<[string, VolumeSpec]>([
  ["a volume", VOLUME],
  ["a volume that it only reads", { ...VOLUME, readOnly: true }],
  ["an anonymous volume", { kind: "anonymous", target: "/a", readOnly: false }],
  ["a path", PATH],
])("after a boot, a task with %s", (_, mount) => {
  it("starts with the first lease, and not with assignments that may be outdated", () => {
    const bench = booted(mount);
    expect([bench.steps, bench.worker.needsLease]).toEqual([[], true]);
    expect(bench.full(withMount(mount)).steps).toEqual([]);
    expect(bench.granted(LEASE_MS).steps).toEqual(["start"]);
    expect(bench.worker.needsLease).toBe(false);
    expect(bench.ended("start").after(2 * LEASE_MS).steps).toEqual([]);
  });

  it("never starts if the manager has given it up", () => {
    expect(booted(mount).full().steps).toEqual(["remove"]);
  });

  it("starts without a manager in the end, before its dependents", () => {
    const bench = booted(mount);
    expect(bench.last.wakeAtMs).toBe(T0 + BOOT_WAIT_MS);
    expect(bench.after(BOOT_WAIT_MS - 1).steps).toEqual([]);
    expect(bench.after(1).steps).toEqual(["start"]);
    expect(BOOT_WAIT_MS).toBeLessThan(ORDER_WAIT_MS);
  });
});

it("a task waits for the volumes of its image too, and if its container is gone", () => {
  const bench = new WorkerBench().running().seen("running", { startedAtMs: T0, hasVolumes: true });
  expect(bench.reborn().list().after(1_000).steps).toEqual([]);
  expect(bench.granted(LEASE_MS).steps).toEqual(["create"]);
});

it.each<[string, VolumeSpec]>([
  ["a path that it only reads", { ...PATH, readOnly: true }],
  ["shared storage", { ...VOLUME, shared: true }],
  ["the engine's socket", { ...PATH, source: "/var/run/docker.sock" }],
])("after a boot, a task with %s starts at once", (_, mount) => {
  expect(booted(mount).steps).toEqual(["start"]);
});

it("a restart lease ends no wait", () => {
  const bench = booted(VOLUME);
  expect(bench.worker.lease(T0 + LEASE_MS, T0, [task]).steps).toEqual([]);
});

it("a task that has outlived its node's process restarts without a manager", () => {
  const bench = new WorkerBench().running(withMount(VOLUME)).reborn();
  bench.list(status("running", { startedAtMs: T0 }));
  expect(bench.exits(1).after(10_000).steps).toEqual(["start"]);
});
