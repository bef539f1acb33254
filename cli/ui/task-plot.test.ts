import { expect, test } from "vitest";
import { TaskPlot } from "./task-plot.ts";

test("CPU is the difference of two measurements, and a restart or a pause is a gap", () => {
  const plot = new TaskPlot();
  for (const [atMs, cpuMs] of [
    [0, 0],
    [2_000, 500],
    [4_000, 100],
    [100_000, 900],
  ] as const)
    plot.add({ atMs, cpuMs, memoryBytes: 2 ** 20 }, atMs);
  plot.add(null, 102_000);
  expect(plot.group("a")).toMatchObject({
    timesMs: [0, 2_000, 4_000, 6_000, 100_000, 102_000],
    figures: {
      cpuMilli: [null, 250, null, null, null, null],
      memoryMib: [1, 1, 1, null, 1, null],
    },
  });
});

test("the plot of a task is bounded", () => {
  const plot = new TaskPlot();
  for (let n = 0; n < 3_000; n++) plot.add({ atMs: n, cpuMs: n, memoryBytes: 0 }, n * 1_000);
  expect(plot.group("a").timesMs).toHaveLength(300);
});
