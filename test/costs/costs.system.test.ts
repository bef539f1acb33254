import { expect, test, vi } from "vitest";
import { ENDPOINTS } from "../../node/api/docker/endpoints.ts";
import { ROUTES } from "../../node/api/routes/all.ts";
import { RecentEvents } from "../../node/core/recent-events.ts";
import { taskId } from "../../state/ids.ts";
import { assignment, WorkerBench } from "../fixtures/worker-bench.ts";
import { Bench } from "./bench.ts";
import { EVERYTHING, LIST_SECRETS, STATELESS, storyOf } from "./samples.ts";
import { countVisits } from "./visits.ts";

/*
 * A request about one thing costs the same in any cluster. Both clusters here have the same nodes,
 * because placing a task may look at each node. A request about a node may look at its tasks.
 *
 * This is a system test only to get a process of its own: counting slows a process down for good.
 */

// The real `ss` lists the sockets of other tests too, and each of its lines would count.
vi.mock(import("../../node/features/overlay/command.ts"), async (original) => ({
  ...(await original()),
  run: () => Promise.resolve(""),
}));

/** How many other jobs, volumes, configs, secrets and networks a cluster has. */
const SMALL = 10;
const LARGE = 100;
/** One scan of any table exceeds this. */
const TOLERANCE = (LARGE - SMALL) * 0.8;

/** The removal of a job looks at all recent events, but a node keeps only a fixed number. */
const EVENTS = [RecentEvents.prototype, "add"] as const;

/** Returns the visits of each request in each of two rounds. */
async function visitsBeside(others: number): Promise<ReadonlyMap<string, readonly number[]>> {
  const bench = new Bench(others);
  const visits = new Map<string, readonly number[]>();
  for (const round of [1, 2]) {
    bench.addNode(`own${round}`);
    for (const { route, what, sample } of storyOf(bench, round)) {
      const name = `${route} ${what}`.trim();
      const request = sample();
      const count = await countVisits(() => bench.send(route, request), EVENTS);
      visits.set(name, [...(visits.get(name) ?? []), count]);
    }
  }
  return visits;
}

test("each route has a sample request, or is known to need none", () => {
  const routes = [
    ...ROUTES.map(({ id }) => id),
    ...ENDPOINTS.map(({ method, path }) => `${method} ${path}`),
  ];
  const sampled = new Set(storyOf(new Bench(0), 1).map(({ route }) => route));
  expect([...sampled, ...EVERYTHING, ...STATELESS].toSorted()).toEqual(routes.toSorted());
});

test("a request about one thing visits no more records in a larger cluster", async () => {
  // Work that a process does only once would hide growth if the small cluster paid for it. A third
  // cluster pays for most of it, because zod prepares a schema over its first few uses.
  await visitsBeside(SMALL);
  const large = await visitsBeside(LARGE);
  const small = await visitsBeside(SMALL);
  const grown = [...small].flatMap(([request, few]) => {
    if (LIST_SECRETS.includes(request)) return [];
    const many = large.get(request) ?? [];
    // One round may do work that is rare, such as building an index.
    const grows = few.every((count, round) => (many[round] ?? Infinity) - count > TOLERANCE);
    return grows ? `${request}: ${few.at(-1)} and ${many.at(-1)} visits` : [];
  });
  expect(grown).toEqual([]);
});

/** Returns the visits of one probe and its answer, on a node with so many young tasks. */
function visitsOfProbe(tasks: number): Promise<number> {
  const bench = new WorkerBench().list();
  const { worker } = bench;
  const answer = { kind: "done", ports: [] } as const;
  let dueMs = Infinity;
  for (let n = 0; n < tasks; n++) {
    const [task, now] = [taskId(`1-${n}`), bench.now + n];
    const container = { ...assignment().container, task, ports: [] };
    worker.assign(
      { full: false, upsert: [assignment({ task, container, probe: "young" })], remove: [] },
      now,
    );
    worker.stepDone(task, "create", { kind: "done" }, now);
    worker.stepDone(task, "start", { kind: "done" }, now);
    dueMs = worker.stepDone(task, "probe", answer, now).wakeAtMs ?? Infinity;
  }
  return countVisits(async () => {
    expect(worker.tick(dueMs).steps).toEqual([{ kind: "probe", task: "1-0" }]);
    worker.stepDone(taskId("1-0"), "probe", answer, dueMs);
  }, EVENTS);
}

test("a probe visits no more records beside many young tasks", async () => {
  const large = await visitsOfProbe(LARGE);
  expect(large - (await visitsOfProbe(SMALL))).toBeLessThan(TOLERANCE);
});
