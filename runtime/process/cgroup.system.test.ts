import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { limitTask } from "./cgroup.ts";

const LIMITS = { cpuMilli: 500, memoryMib: 32 };

/** An ordinary folder in place of /sys/fs/cgroup. */
function rootWith(...files: readonly string[]): string {
  const root = mkdtempSync(join(tmpdir(), "orch-groups-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  for (const file of files) {
    mkdirSync(dirname(join(root, file)), { recursive: true });
    writeFileSync(join(root, file), "");
  }
  return root;
}

test.each([
  [["cgroup.controllers", "cgroup.procs"], "memory.swap.max", "0"],
  [["memory/cgroup.procs", "cpu/cgroup.procs"], "memory.memsw.limit_in_bytes", "33554432"],
])("a limit of memory leaves no swap, if the kernel counts it: %j", (files, name, value) => {
  const root = rootWith(...files);
  const { procs, problem } = limitTask("/task", LIMITS, root);
  expect(problem).toBe("");
  const swap = join(dirname(procs[0] ?? ""), name);
  writeFileSync(swap, "max", { flag: "wx" });
  limitTask("/task", LIMITS, root);
  expect(readFileSync(swap, "latin1")).toBe(value);
});

test("a limit that cannot be set is named, and the other one applies", () => {
  expect(limitTask("/task", LIMITS, rootWith("memory/cgroup.procs"))).toEqual({
    procs: [expect.stringContaining("/memory/orch/")],
    problem: expect.stringMatching(/^its cpu limit does not apply: ENOENT/u),
  });
});
