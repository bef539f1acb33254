import { expect, test } from "vitest";
import { jobView, taskView } from "../../test/fixtures/views.ts";
import { every } from "../../test/fixtures/calendar.ts";
import { tasksOfBatchRuns } from "../output/batch.ts";
import { Clock } from "../../conditions/condition.ts";
import { judge } from "../../conditions/deployment.ts";
import { newestOfSlots } from "../boundary.ts";
import { factsOf } from "./job-facts.ts";
import { changeLines } from "./job-progress.ts";
import { onlySlot } from "./job.ts";

/** What a command concludes about a job without a recorded deployment, a minute after its start. */
function assess(...lists: Parameters<typeof factsOf>) {
  const asked = { firstVersion: 1, startedAt: "2026-01-31T12:00:00.000Z" };
  const found = judge(factsOf(...lists), asked, new Clock(Date.parse(asked.startedAt) + 60_000));
  if (typeof found === "string") return { kind: found === "succeeded" ? "running" : "waiting" };
  return {
    kind: "failed",
    code: found.code,
    failedTasks: lists[1].filter(({ id }) => id === found.task),
  };
}

test("a job runs when all its tasks run", () => {
  expect(assess(jobView(), [taskView()])).toEqual({ kind: "running" });
});

test.each([
  ["a task is missing", jobView({ status: "degraded" }, { running: 0 }), [taskView()]],
  [
    "an old one is still ending",
    jobView(),
    [taskView(), taskView({ id: "b-1", state: "stopping" })],
  ],
  ["an old one is about to end", jobView(), [taskView({ desired: "stopped" })]],
  ["a task is not healthy", jobView(), [taskView({ healthy: false })]],
  [
    "a task is pending",
    jobView({ status: "pending" }, { running: 0 }),
    [taskView({ state: "pending" })],
  ],
])("the job does not count as running while %s", (_, job, tasks) => {
  expect(assess(job, tasks).kind).toBe("waiting");
});

test("a job runs when its services run or have completed, in their newest version", () => {
  const done = { running: 0, healthy: 0, complete: 1 };
  expect(assess(jobView({}, done), [taskView()]).kind).toBe("running");
  expect(assess(jobView({}, { outdated: 1 }), [taskView()]).kind).toBe("waiting");
});

test.each([
  ["running", [{ state: "running" }]],
  ["running", [{ state: "running" }, { state: "stopped" }]],
  ["waiting", []],
  ["waiting", [{ state: "preparing" }]],
  ["waiting", [{ state: "running", healthy: false }]],
  ["failed", [{ state: "failed" }]],
] as const)("a restarted slot is %s by its new tasks alone: %j", (kind, changes) => {
  const earlier = ["a-1", "a-2", "a-3"].map((id) => taskView({ id, state: "failed" }));
  const broken = taskView({ id: "b-1", slot: "j.db.1", service: "db", state: "failed" });
  const tasks = [...earlier, broken, ...changes.map((each) => taskView({ ...each, id: "c-1" }))];
  const job = jobView({ status: "failed" }, { desired: 3, running: 1 });
  expect(assess(...onlySlot(job, tasks, earlier)).kind).toBe(kind);
});

test("a restarted slot runs when its task has gone on in its container", () => {
  const earlier = [taskView({ state: "running" })];
  const kindOf = (tasks: typeof earlier) => assess(...onlySlot(jobView(), tasks, earlier)).kind;
  expect(kindOf(earlier)).toBe("waiting");
  expect(kindOf([taskView({ state: "running", resumptions: 1 })])).toBe("running");
});

test("a job has failed if a task waits for a service that will never be ready", () => {
  const reason = { code: "waits-for", service: "db", condition: "healthy" } as const;
  const waiting = taskView({ state: "preparing", reason: { ...reason, trouble: "" } });
  expect(assess(jobView({}, { running: 0 }), [waiting]).kind).toBe("waiting");
  const blocked = { ...waiting, reason: { ...reason, trouble: "it has failed" } };
  expect(assess(jobView({}, { running: 0 }), [blocked])).toMatchObject({
    kind: "failed",
    failedTasks: [blocked],
  });
});

test("a batch service is waited for through its retries, and a schedule is not waited for", () => {
  const tasks = [taskView({ attempts: 5 })];
  expect(assess(jobView({}, { type: "batch" }), tasks).kind).toBe("waiting");
  expect(
    assess(jobView({}, { type: "batch", running: 0, failed: 1 }), [taskView({ state: "failed" })])
      .kind,
  ).toBe("failed");
  const schedule = { ...every(5), nextAt: null, skipped: 0, runs: [] };
  expect(assess(jobView({}, { type: "batch", failed: 1, schedule }), tasks).kind).toBe("running");
});

test("reboots, and failures that a task has got over, do not fail a job", () => {
  expect(assess(jobView(), [taskView({ attempts: 3 })]).kind).toBe("running");
  expect(assess(jobView(), [taskView({ attempts: 3, exitCode: 1 })]).kind).toBe("running");
  const crashed = taskView({ attempts: 3, exitCode: 1, pause: "restart" });
  expect(assess(jobView(), [crashed]).code).toBe("keeps-failing");
});

test("a job has failed if a task restarts too often or a slot fails three times", () => {
  const looping = taskView({ attempts: 3, state: "starting", message: "exit 1" });
  expect(assess(jobView({}, { running: 0 }), [looping])).toMatchObject({
    kind: "failed",
    failedTasks: [looping],
  });

  const failures = ["a", "b", "c"].map((id, index) =>
    taskView({
      id: `${id}-1`,
      state: "rejected",
      finishedAt: "2026-01-31T12:00:09.000Z",
      createdAt: `2026-01-31T12:00:0${index}.000Z`,
    }),
  );
  const job = jobView({ status: "pending" }, { running: 0 });
  expect(assess(job, failures)).toMatchObject({ kind: "failed", failedTasks: [{ id: "c-1" }] });
  expect(assess(job, failures.slice(1)).kind).toBe("waiting");
  // Failures of an earlier version of the job do not count.
  expect(assess({ ...job, version: 2 }, failures).kind).toBe("waiting");
});

test("a stopped or failed job has failed, and its failed tasks are listed", () => {
  const failed = taskView({ state: "failed", exitCode: 3, finishedAt: "2026-01-31T12:00:02.000Z" });
  expect(assess(jobView({ status: "failed" }, { running: 0 }), [failed])).toMatchObject({
    kind: "failed",
    failedTasks: [failed],
  });
  expect(assess(jobView({ status: "stopped" }), []).kind).toBe("failed");
});

test("only the newest task of each slot counts", () => {
  const older = taskView({ id: "a-1", createdAt: "2026-01-31T11:00:00.000Z" });
  const other = taskView({ id: "a-2", slot: "hello.web.2" });
  expect(newestOfSlots([taskView(), older, other]).map(({ id }) => id)).toEqual(["c-1", "a-2"]);
});

test("a change is reported once", () => {
  const seen = new Map<string, string>();
  const pending = taskView({ state: "pending", nodeName: null, message: "no room" });
  expect(changeLines([pending], seen)).toEqual(["hello.web.1 pending: no room"]);
  expect(changeLines([pending], seen)).toEqual([]);
  expect(changeLines([taskView()], seen)).toEqual(["hello.web.1 running on n1"]);
});

test("the progress tells the old and the new task of a slot apart", () => {
  const tasks = [
    taskView({ id: "a-0", version: 1 }),
    taskView({ id: "b-0", version: 2, message: "on trial" }),
    taskView({ id: "a-1", version: 1, slot: "hello.web.2" }),
  ];
  expect(changeLines(tasks, new Map())).toEqual([
    "hello.web.1 running on n1 (version 1, task a-0)",
    "hello.web.1 running on n1 (version 2, task b-0): on trial",
    "hello.web.2 running on n1",
  ]);
});

test("the wait for a job ends when an outcome is unknown", () => {
  const job = jobView({ status: "degraded" }, { type: "batch", running: 0, unknown: 1 });
  const task = taskView({ state: "unknown" });
  expect(assess(job, [task])).toMatchObject({ failedTasks: [task], code: "task-unknown" });
});

test("a batch run has all tasks of the newest version that have started", () => {
  const tasks = [
    taskView({ id: "earlier", version: 1, state: "complete" }),
    taskView({ id: "first", version: 2, state: "complete" }),
    taskView({ id: "refused", version: 2, state: "rejected", startedAt: null }),
    taskView({ id: "second", version: 2, state: "stopped" }),
  ];
  const found = tasksOfBatchRuns(jobView({}, { type: "batch" }), tasks);
  expect(found.map(({ id }) => id)).toEqual(["first", "second"]);
});
