import { expect, test } from "vitest";
import type { JobView } from "../../contract/jobs/jobs.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { clusterView, jobView, taskView } from "../../test/fixtures/views.ts";
import { parseAnswer } from "../boundary.ts";
import { EMPTY, readSnapshot } from "./snapshot.ts";
import { urlOf } from "../client/url.ts";

const JOBS = Array.from({ length: 10 }, (_, n) => jobView({ name: `j${n}` }));

/** A cluster with one task in each job. It records which tasks it is asked for. */
function clusterOf(jobs: readonly JobView[], isHuge = false) {
  const asked: string[] = [];
  const answer = (path: string): unknown => {
    const { pathname, searchParams } = new URL(path, "http://node");
    if (pathname !== "/v1/tasks")
      return { "/v1/cluster": clusterView(), "/v1/jobs": jobs }[pathname] ?? [];
    const job = searchParams.get("job");
    asked.push(job ?? "all");
    if (job === null && isHuge) throw new OrchError(fault("too-large", "", ""));
    return jobs
      .filter(({ name }) => (job ?? name) === name)
      .map(({ name, version }) => taskView({ job: name, version }));
  };
  return {
    asked,
    dateMs: 0,
    get: async <Body>(path: string, input: object = {}) =>
      parseAnswer<Body>(JSON.stringify(answer(urlOf(path, input)))),
  };
}

test("only the tasks of changed jobs are read again, and those of removed jobs go", async () => {
  const first = clusterOf(JOBS);
  const before = await readSnapshot(first, EMPTY, "all");
  expect(first.asked).toEqual(["all"]);

  const second = clusterOf([jobView({ name: "j0", version: 2 }), ...JOBS.slice(1, 9)]);
  const after = await readSnapshot(second, before, new Set(["j3", "j9"]));
  expect(second.asked).toEqual(["j0", "j3"]);
  expect([...after.tasks.values()].flat().map(({ version }) => version)).toEqual([
    2, 1, 1, 1, 1, 1, 1, 1, 1,
  ]);
});

test("tasks that do not fit into one answer are read job by job", async () => {
  const { tasks } = await readSnapshot(clusterOf(JOBS, true), EMPTY, "all");
  expect([...tasks.values()].flat().map(({ job }) => job)).toEqual(JOBS.map(({ name }) => name));
});
