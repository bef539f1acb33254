import { createHash } from "node:crypto";
import { accessSync, existsSync, mkdirSync, rmdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { readFileText } from "../../io/files.ts";
import { messageOf } from "../../lib/errors.ts";
import type { ContainerSpec } from "../engine.ts";

/**
 * This file limits the CPU and memory of process groups with control groups, version 2 or 1. This
 * needs the root user and a writable /sys/fs/cgroup. Without them, tasks run without limits, and
 * say so. The groups are beside those of systemd, so that tasks outlive a restart of the node's
 * unit: systemd cannot start a unit whose own group has subgroups with limits.
 */

const ROOT = "/sys/fs/cgroup";
const PERIOD_US = 100_000;
/** A kernel that does not count swap lacks these files. */
const SWAP_FILES: ReadonlySet<string> = new Set(["memory.swap.max", "memory.memsw.limit_in_bytes"]);

/** What the kernel enforces for a task. */
export interface Limited {
  /** The `cgroup.procs` files of its groups. A process joins a group by writing its pid there. */
  readonly procs: readonly string[];
  /** Which limits do not apply, and why. Empty if all of them apply. */
  readonly problem: string;
}

type Setting = readonly [file: string, value: string];

/**
 * Creates or updates the control groups of a task. A limit that cannot be set does not affect the
 * other one. `root`: where the control groups are mounted.
 */
export function limitTask(
  taskFolder: string,
  { cpuMilli, memoryMib }: ContainerSpec["limits"],
  root: string = ROOT,
): Limited {
  if (cpuMilli === null && memoryMib === null && !hasOwnShare()) return { procs: [], problem: "" };
  const isUnified = existsSync(join(root, "cgroup.controllers"));
  const procs = new Set<string>();
  const problems: string[] = [];
  const limit = (controller: "cpu" | "memory", settings: readonly Setting[]): void => {
    if (settings.length === 0 && !hasOwnShare()) return;
    const top = isUnified ? root : join(root, controller);
    const folder = join(top, "orch", groupName(taskFolder));
    try {
      // Without this file, `top` is an ordinary folder, in which the settings would do nothing.
      accessSync(join(top, "cgroup.procs"));
      mkdirSync(folder, { recursive: true });
      for (const parent of isUnified ? [top, dirname(folder)] : [])
        writeFileSync(join(parent, "cgroup.subtree_control"), `+${controller}`);
      for (const [file, value] of settings) {
        if (!SWAP_FILES.has(file) || existsSync(join(folder, file)))
          writeFileSync(join(folder, file), value);
      }
      procs.add(join(folder, "cgroup.procs"));
    } catch (error) {
      if (settings.length > 0)
        problems.push(`its ${controller} limit does not apply: ${messageOf(error)}`);
    }
  };
  limit("memory", memoryMib === null ? [] : memorySettings(memoryMib, isUnified));
  limit("cpu", cpuMilli === null ? [] : cpuSettings(cpuMilli, isUnified));
  return { procs: [...procs], problem: problems.join("; ") };
}

/** Whether the node's unit has a share of the machine, which even tasks without limits leave. */
function hasOwnShare(): boolean {
  return /:\/orch\.service$/m.test(readFileText("/proc/self/cgroup") ?? "");
}

/** Whether the kernel has killed a process of the task for lack of memory. */
export function ranOutOfMemory(taskFolder: string): boolean {
  const name = groupName(taskFolder);
  const files = [
    join(ROOT, "orch", name, "memory.events"),
    join(ROOT, "memory/orch", name, "memory.oom_control"),
  ];
  return files.some((file) => /^oom_kill [1-9]/mu.test(readFileText(file) ?? ""));
}

/** Removes a task's control groups if they exist and contain no processes. */
export function releaseLimits(taskFolder: string): void {
  const name = groupName(taskFolder);
  for (const parent of ["orch", "memory/orch", "cpu/orch"]) {
    try {
      rmdirSync(join(ROOT, parent, name));
      // The parent folder can be removed only when no other task has a control group.
      rmdirSync(join(ROOT, parent));
    } catch {
      // The group does not exist, or a dying process still uses it. Leave it, because an empty
      // control group costs nothing.
    }
  }
}

/**
 * Returns a name that is unique for each task folder, so that several nodes on one machine don't
 * share control groups.
 */
function groupName(taskFolder: string): string {
  return createHash("sha256").update(taskFolder).digest("hex").slice(0, 16);
}

/** As for a container, a limit of memory leaves no swap. */
function memorySettings(memoryMib: number, isUnified: boolean): readonly Setting[] {
  const bytes = String(memoryMib * 1024 * 1024);
  return Object.entries(
    isUnified
      ? { "memory.max": bytes, "memory.swap.max": "0" }
      : { "memory.limit_in_bytes": bytes, "memory.memsw.limit_in_bytes": bytes },
  );
}

function cpuSettings(cpuMilli: number, isUnified: boolean): readonly Setting[] {
  // The kernel accepts no quota below 1 ms.
  const quotaUs = String(Math.max(1_000, (cpuMilli * PERIOD_US) / 1_000));
  return Object.entries(
    isUnified
      ? { "cpu.max": `${quotaUs} ${PERIOD_US}` }
      : { "cpu.cfs_period_us": String(PERIOD_US), "cpu.cfs_quota_us": quotaUs },
  );
}
