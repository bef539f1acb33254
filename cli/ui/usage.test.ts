import { expect, test } from "vitest";
import type { TaskStatsView } from "../../contract/tasks.ts";
import { UsageHistory } from "./usage.ts";

function stats(task: string, atMs: number, cpuMs: number): TaskStatsView {
  const grown = {
    networkRxBytes: null,
    networkTxBytes: null,
    blockReadBytes: null,
    blockWriteBytes: null,
  };
  const usage = { atMs, cpuMs, memoryBytes: 2 ** 20, memoryLimitBytes: 0, processes: 1, ...grown };
  return { task, slot: "shop.web.1", node: "n", nodeName: "n", usage, message: "" };
}

test("CPU is the difference of two measurements, and a restart or a pause is a gap", () => {
  const history = new UsageHistory();
  for (const [atMs, cpuMs] of [
    [0, 0],
    [2_000, 500],
    [4_000, 100],
    [100_000, 900],
  ] as const)
    history.addTasks([stats("a", atMs, cpuMs), stats("b", atMs, cpuMs)], true, atMs);
  expect(history.of("job shop", 100_000)).toEqual([
    [0, null, 2],
    [2_000, 500, 2],
    [4_000, null, 2],
    [6_000, null, null],
    [100_000, null, 2],
  ]);
});

test("the history is bounded in time and in series", () => {
  const history = new UsageHistory();
  for (let n = 0; n < 3_000; n++)
    history.addTasks([stats("steady", n * 2_000, n), stats(`t${n}`, 0, 0)], false, n * 2_000);
  expect(history.of("task steady", 6_000_000)).toHaveLength(300);
  expect(history.of("task steady", 7_000_000)).toEqual([]);
  expect(history.of("task t0", 0)).toEqual([]);
});
