import { expect, test } from "vitest";
import type { RouteCounts } from "../../../contract/requests.ts";
import { MachineMeter, RouteMeter, ServiceMeter } from "./meters.ts";

const MIB = 2 ** 20;
const web = (task: string) => ({ task, service: "shop.web" });
const used = (task: string, cpuMs: number) => ({ task, cpuMs, memoryBytes: 10 * MIB });

function counts(route: string, requests: number, errors: number): RouteCounts {
  return {
    route,
    requests,
    errors,
    buckets: Array.from({ length: 12 }, () => 0).with(0, requests),
  };
}

test("a minute of a machine has its mean CPU, and its most memory", () => {
  const meter = new MachineMeter();
  const rest = { diskMib: 7, load1Milli: 0, networkRxBytesPerS: null, networkTxBytesPerS: null };
  meter.add("a", { ...rest, cpuMilli: 100, memoryMib: 900 }, 0);
  meter.add("a", { ...rest, cpuMilli: 300, memoryMib: 200 }, 0);
  meter.add("b", { ...rest, cpuMilli: 50, memoryMib: 100 }, 20_000);
  expect(Object.fromEntries(meter.rows)).toEqual({ a: [200, 900, 7, 0], b: [50, 100, 7, 20] });
  expect(meter.sum).toEqual([250, 1_000, 14, 2]);
});

test("the CPU that a task has used before the node started is in no minute", () => {
  const meter = new ServiceMeter([web("old")], 0);
  // The engine does not know its containers yet.
  meter.mark([web("old")], [], 5_000);
  expect(meter.rows([web("old")], [used("old", 9e6)], 60_000).size).toBe(0);
  meter.mark([web("old")], [used("old", 9e6)], 60_000);
  const rows = meter.rows([web("old")], [used("old", 9e6 + 6_000)], 120_000);
  expect(rows.get("shop.web")).toEqual([100, 10, 1]);
});

test("a new task and a restarted container count from zero", () => {
  const meter = new ServiceMeter([], 0);
  meter.mark([web("a")], [used("a", 50_000)], 60_000);
  const rows = meter.rows([web("a"), web("b")], [used("a", 600), used("b", 1_200)], 120_000);
  expect(rows.get("shop.web")).toEqual([30, 20, 2]);
});

test("CPU time that falls a little is a gap, and no spike", () => {
  const meter = new ServiceMeter([], 0);
  meter.mark([web("a")], [used("a", 3_600_000)], 60_000);
  expect(meter.rows([web("a")], [used("a", 3_599_000)], 120_000).size).toBe(0);
});

test("routes have rates only from the proxy's first counts on, and after it begins anew", () => {
  const meter = new RouteMeter();
  meter.mark([], 0);
  expect(meter.rows([counts("a", 9_000, 0)], 60_000)).toBeNull();
  meter.mark([counts("a", 9_000, 0), counts("idle", 5, 0)], 60_000);
  const now = [counts("a", 120, 60), counts("idle", 5, 0), counts("new", 60, 0)];
  const rates = meter.rows(now, 120_000);
  expect([...(rates?.routes.keys() ?? [])]).toEqual(["a", "new"]);
  expect(rates?.sum.slice(0, 4)).toEqual([3, 1, 3, 0]);
  expect(meter.rows([], 120_000)).toBeNull();
});
