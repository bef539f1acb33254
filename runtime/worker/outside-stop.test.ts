import { expect, test } from "vitest";
import { taskId } from "../../state/ids.ts";
import { COMPOSE_PROJECT_LABEL } from "../../state/jobs/compose-identity.ts";
import { assignment, status, T0, WorkerBench } from "../../test/fixtures/worker-bench.ts";
import { OUTSIDE_STOP_MS } from "./outside-stop.ts";

const TOOL = taskId("b-0");
const PATH = "/var/run/docker.sock";
const SOCKET = { kind: "bind", source: PATH, target: PATH, readOnly: false, shared: true } as const;
const STOP = {
  exitCode: 0,
  isInterrupted: true,
  startedAtMs: T0,
  finishedAtMs: T0 + 20_000,
} as const;

/** Two tasks run until the time of `STOP`. */
function runningBeside(volumes: readonly (typeof SOCKET)[], project: string | null = "job") {
  const { container } = assignment();
  const labels: Record<string, string> =
    project === null ? {} : { [COMPOSE_PROJECT_LABEL]: project };
  const bench = new WorkerBench().running({ container: { ...container, options: { labels } } });
  bench.assign(assignment({ task: TOOL, container: { ...container, task: TOOL, volumes } }));
  bench.worker.stepDone(TOOL, "create", { kind: "done" }, bench.now);
  bench.worker.stepDone(TOOL, "start", { kind: "done" }, bench.now);
  return bench.after(20_000);
}

/** Somebody stops the first task through the engine. */
function stoppedBeside(...given: Parameters<typeof runningBeside>) {
  return runningBeside(...given).seen("exited", STOP);
}

test("a container that a tool may have stopped waits for its start, for an hour at most", () => {
  const bench = stoppedBeside([SOCKET]);
  expect(bench.steps).toEqual([]);
  expect(bench.report.message).toContain("`docker start`");
  expect(bench.after(OUTSIDE_STOP_MS - 1).steps).toEqual([]);
  expect(bench.after(1).steps).toEqual(["start"]);
  const started = stoppedBeside([SOCKET]).seen("running", { startedAtMs: T0 + 30_000 });
  expect(started.report).toMatchObject({ pause: null, attempts: 2, message: "" });
});

test("it starts at once without a tool, in a job of the Docker API, or if the tool stops too", () => {
  expect(stoppedBeside([]).steps).toEqual(["start"]);
  expect(stoppedBeside([SOCKET], null).steps).toEqual(["start"]);
  const bench = stoppedBeside([SOCKET]);
  const { steps } = bench.worker.observed(status("exited", { ...STOP, task: TOOL }), bench.now);
  expect(steps.map(({ kind }) => kind)).toEqual(["start", "start"]);
});

test("it starts at once if the engine has restarted, and the tool was back before its end was seen", () => {
  const bench = runningBeside([SOCKET]);
  bench.worker.observed(status("exited", { ...STOP, task: TOOL }), bench.now);
  bench.after(5_000).worker.stepDone(TOOL, "start", { kind: "done" }, bench.now);
  expect(bench.after(100).seen("exited", STOP).steps).toEqual(["start"]);
});
