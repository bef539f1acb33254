import { expect, test } from "vitest";
import type { TaskStatsView, TaskUsageView } from "../../contract/tasks.ts";
import { bytes, statsRow, statsRows } from "./stats-table.ts";

const MIB = 1024 * 1024;

function row(slot: string, over: Partial<TaskUsageView> | null): TaskStatsView {
  const usage: TaskUsageView = {
    atMs: 0,
    cpuMs: 0,
    memoryBytes: 32 * MIB,
    memoryLimitBytes: 128 * MIB,
    networkRxBytes: 999,
    networkTxBytes: 1_000,
    blockReadBytes: null,
    blockWriteBytes: null,
    processes: 3,
    ...over,
  };
  const whose = { task: `${slot}-task`, slot, node: "id", nodeName: "n1" };
  return { ...whose, usage: over === null ? null : usage, message: over === null ? "gone" : "" };
}

test("the use of CPU is the difference between two measurements", () => {
  const before = [row("a.b.1", { atMs: 100, cpuMs: 50 }), row("a.b.2", { atMs: 100, cpuMs: 900 })];
  const now = [
    row("a.b.10", { atMs: 300, cpuMs: 7 }),
    row("a.b.2", { atMs: 300, cpuMs: 10 }),
    row("a.b.1", { atMs: 300, cpuMs: 350 }),
  ];
  const found = statsRows(before, now).map(({ slot, cpuPercent }) => [slot, cpuPercent]);
  // Slot 2 was restarted, and slot 10 is new.
  expect(found).toEqual([
    ["a.b.1", 150],
    ["a.b.2", null],
    ["a.b.10", null],
  ]);
});

test("figures that an engine does not count are shown as missing", () => {
  const [known, lost] = statsRows([], [row("a.b.1", {}), row("a.b.2", null)]).map(statsRow);
  expect(known).toEqual([
    "a.b.1",
    "n1",
    "-",
    "32.0 MiB / 128 MiB",
    "25.0%",
    "999 B / 0.98 KiB",
    "-",
    "3",
  ]);
  expect(lost).toEqual(["a.b.2", "n1", "-", "-", "-", "-", "-", "-"]);
});

test.each([
  [0, "0 B"],
  [1_023 * 1024, "1.00 MiB"],
  [150 * MIB, "150 MiB"],
  [3 * 2 ** 50, "3072 TiB"],
])("%d bytes are %s", (count, text) => {
  expect(bytes(count)).toBe(text);
});
