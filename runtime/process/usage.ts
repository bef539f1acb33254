import { readdirSync, readFileSync } from "node:fs";
import { totalmem } from "node:os";
import { sum } from "../../lib/collections.ts";
import { orNull } from "../../lib/errors.ts";
import type { TaskId } from "../../state/ids.ts";
import type { TaskUsage } from "../engine.ts";

/**
 * Measures process groups with the figures in /proc. The kernel counts no network traffic for them.
 */

/** Linux tells all programs that a tick is 10 ms. */
const TICK_MS = 10;

interface Group {
  readonly task: TaskId;
  /** The pid of the group's leader. */
  readonly pid: number;
  readonly memoryMib: number | null;
}

/** Measures the groups. Leaves out those that have no processes. */
export function usageOfGroups(groups: readonly Group[]): TaskUsage[] {
  if (groups.length === 0) return [];
  const atMs = performance.now();
  const members = new Map<string, ProcessFigures[]>();
  for (const name of readdirSync("/proc")) {
    const figures = /^\d+$/u.test(name) ? readProcess(name) : null;
    if (figures === null) continue;
    const others = members.get(figures.group);
    if (others === undefined) members.set(figures.group, [figures]);
    else others.push(figures);
  }
  return groups.flatMap(({ task, pid, memoryMib }) => {
    const processes = members.get(String(pid));
    if (processes === undefined) return [];
    const disk = processes.map(({ id }) => readDisk(id));
    const isKnown = disk.every((each) => each !== null);
    return {
      task,
      atMs,
      cpuMs: sum(processes.map(({ cpuMs }) => cpuMs)),
      memoryBytes: sum(processes.map(({ id }) => residentBytes(read(`/proc/${id}/status`)))),
      memoryLimitBytes: memoryMib === null ? totalmem() : memoryMib * 1024 * 1024,
      networkRxBytes: null,
      networkTxBytes: null,
      blockReadBytes: isKnown ? sum(disk.map((each) => each?.readBytes ?? 0)) : null,
      blockWriteBytes: isKnown ? sum(disk.map((each) => each?.writeBytes ?? 0)) : null,
      processes: processes.length,
    };
  });
}

interface ProcessFigures {
  readonly id: string;
  readonly group: string;
  readonly cpuMs: number;
}

function readProcess(id: string): ProcessFigures | null {
  const text = read(`/proc/${id}/stat`);
  // The program's name may contain spaces and brackets.
  const fields = text.slice(text.lastIndexOf(")") + 2).split(" ");
  const group = fields[2];
  if (group === undefined) return null;
  // These are the times of the process and of its children that have ended.
  const ticks = sum(fields.slice(11, 15).map(Number));
  return { id, group, cpuMs: ticks * TICK_MS };
}

/** Reads the file `status` of a process. `stat` counts in pages, whose size differs by kernel. */
export function residentBytes(status: string): number {
  return Number(/^VmRSS:\s*(\d+) kB/mu.exec(status)?.[1] ?? 0) * 1024;
}

function readDisk(id: string): { readBytes: number; writeBytes: number } | null {
  const text = read(`/proc/${id}/io`);
  const [, readBytes] = /^read_bytes: (\d+)/mu.exec(text) ?? [];
  const [, writeBytes] = /^write_bytes: (\d+)/mu.exec(text) ?? [];
  if (readBytes === undefined || writeBytes === undefined) return null;
  return { readBytes: Number(readBytes), writeBytes: Number(writeBytes) };
}

function read(path: string): string {
  // The process may have ended, or belong to another user.
  return orNull(() => readFileSync(path, "latin1")) ?? "";
}
