import { describe, expect, test } from "vitest";
import { fault } from "../../lib/errors.ts";
import { type ReportCode, reportCode, withoutCode } from "../../state/tasks/report-code.ts";
import { assignment, NEVER, status, task, WorkerBench } from "../../test/fixtures/worker-bench.ts";

function refuse(bench: WorkerBench, ...reason: Parameters<typeof fault>): void {
  bench
    .list()
    .assign(assignment())
    .ended("create", { kind: "failed", fault: fault(...reason) });
}

const KILLED = { exitCode: 137, message: "out of memory", isOutOfMemory: true } as const;
/** Older nodes have no message for these. */
const NEW_DETAILS = {
  "path-missing": { isPathMissing: true },
  "anonymous-missing": { isAnonymousMissing: true },
} as const;
const CAUSES: Record<
  Exclude<ReportCode, keyof typeof NEW_DETAILS | "check-failed">,
  (bench: WorkerBench) => unknown
> = {
  pulling: (bench) => bench.list().assign(assignment()).worker.pulling(task, "1 MiB", bench.now),
  restarted: (bench) => bench.running().exits(1).restarted(),
  "not-healthy-yet": (bench) => bench.running().seen("running", { health: "starting" }),
  unhealthy: (bench) => bench.running().seen("running", { health: "unhealthy" }).ended("stop"),
  "out-of-memory": (bench) =>
    bench
      .running({ restart: NEVER })
      .seen("exited", { ...KILLED, startedAtMs: bench.now, finishedAtMs: bench.now }),
  exited: (bench) => bench.running().exits(1),
  "image-missing": (bench) => refuse(bench, "image-missing", 'No image "web"', ""),
  "volume-missing": (bench) =>
    refuse(bench, "engine-refused", "No job_data", "", { volume: "job_data" }),
};

describe.each(Object.entries(CAUSES))("the code %s", (code, cause) => {
  test("is reported, and follows from the message alone in old records", () => {
    const bench = new WorkerBench();
    cause(bench);
    expect(reportCode({ ...bench.report, message: "other words" })).toBe(code);
    const old = { ...withoutCode(bench.report), image: "web", usedVolumes: ["job_data"] };
    expect(reportCode(old)).toBe(code);
  });
});

test.each(Object.entries(NEW_DETAILS))("the code %s is reported", (code, details) => {
  const bench = new WorkerBench();
  refuse(bench, "engine-refused", "Gone", "", details);
  expect(reportCode(bench.report)).toBe(code);
});

test("a program's output that looks like an old message gets no code", () => {
  const bench = new WorkerBench()
    .running()
    .seen("running", { health: "healthy", message: "pulls 3 feeds" });
  expect([bench.report.message, reportCode(bench.report)]).toEqual(["pulls 3 feeds", null]);
});

test("the disk has the code, and a new process knows the failure", () => {
  const bench = new WorkerBench();
  CAUSES.restarted(bench);
  expect(bench.memory?.reports.map(({ code }) => code)).toEqual(["restarted"]);
  const { message, startedAtMs } = bench.report;
  expect(reportCode(bench.reborn().report)).toBeNull();
  bench.list(status("running", { startedAtMs, health: "healthy" }));
  expect(bench.report).toMatchObject({ code: "restarted", message });
  expect(bench.memory?.reports.map(({ code }) => code)).toEqual(["restarted"]);
});
