import type { TaskStatsView } from "../../contract/tasks.ts";

/** A task's figures, with its use of CPU between two measurements. */
export interface StatsRow extends TaskStatsView {
  /** 100 means one whole processor. Null if the task was not measured twice. */
  readonly cpuPercent: number | null;
}

export const STATS_HEADER: readonly string[] = [
  "SLOT",
  "NODE",
  "CPU %",
  "MEM / LIMIT",
  "MEM %",
  "NET IN / OUT",
  "DISK READ / WRITTEN",
  "PROCESSES",
];

/** Compares two answers of the API. Both may contain tasks that the other does not have. */
export function statsRows(
  before: readonly TaskStatsView[],
  now: readonly TaskStatsView[],
): StatsRow[] {
  // Puts web.2 before web.10. The first collator is slow to make, and many commands load this file.
  const byNumber = new Intl.Collator("en", { numeric: true });
  const earlier = new Map(before.map((row) => [row.task, row.usage]));
  return now
    .toSorted((a, b) => byNumber.compare(a.slot, b.slot))
    .map((row) => {
      const [first, last] = [earlier.get(row.task) ?? null, row.usage];
      // A task that was restarted counts from zero again.
      const isComparable =
        first !== null && last !== null && last.atMs > first.atMs && last.cpuMs >= first.cpuMs;
      const cpuPercent = isComparable
        ? ((last.cpuMs - first.cpuMs) / (last.atMs - first.atMs)) * 100
        : null;
      return { ...row, cpuPercent };
    });
}

/** The cells of a task in the table. */
export function statsRow({ slot, node, nodeName, cpuPercent, usage }: StatsRow): string[] {
  const who = [slot, nodeName ?? node ?? "-"];
  if (usage === null) return [...who, "-", "-", "-", "-", "-", "-"];
  const { memoryBytes, memoryLimitBytes, processes } = usage;
  return [
    ...who,
    percent(cpuPercent),
    `${bytes(memoryBytes)} / ${bytes(memoryLimitBytes)}`,
    percent(memoryLimitBytes > 0 ? (memoryBytes / memoryLimitBytes) * 100 : null),
    pair(usage.networkRxBytes, usage.networkTxBytes),
    pair(usage.blockReadBytes, usage.blockWriteBytes),
    String(processes ?? "-"),
  ];
}

function pair(first: number | null, second: number | null): string {
  return first === null || second === null ? "-" : `${bytes(first)} / ${bytes(second)}`;
}

function percent(value: number | null): string {
  return value === null ? "-" : `${value.toFixed(1)}%`;
}

const UNITS = ["B", "KiB", "MiB", "GiB", "TiB"] as const;

/** Writes a number of bytes with three digits or more, such as 1.50 MiB. */
export function bytes(count: number): string {
  let [value, unit] = [count, 0];
  while (value >= 1_000 && unit < UNITS.length - 1) [value, unit] = [value / 1024, unit + 1];
  const digits = unit === 0 || value >= 100 ? 0 : value >= 10 ? 1 : 2;
  return `${value.toFixed(digits)} ${UNITS[unit] ?? "B"}`;
}
