import type { QueryContext } from "../node/core/views/answer.ts";
import { ConditionCache } from "../node/core/views/condition-cache.ts";
import { logView } from "../node/core/views/log.ts";
import { answerQuery } from "../node/core/views/query.ts";
import { serviceSpec, TestCluster } from "../test/fixtures/cluster.ts";
import { NodeWorld } from "../test/fixtures/node-world.ts";

/* The manager's time for GET /v1/conditions, beside its time for the list of all tasks. */

const NODES = 100;
const ROUNDS = 21;
const CONTEXT: QueryContext = {
  manager: null,
  voters: new Set(),
  learners: new Set(),
  usage: () => null,
  suspectedBy: () => [],
  isUndialable: () => false,
  rttMs: () => null,
  nowMs: 0,
  timeMs: 2_000_000,
  massFailurePercent: 50,
  term: 1,
  commitIndex: 1,
  quorum: true,
  log: logView(NodeWorld.founded(3).a.node.replica),
  orchVersion: "",
};

function medianMs(work: () => unknown, prepare = (_round: number): void => {}): string {
  const times = Array.from({ length: ROUNDS }, (_, round) => {
    prepare(round);
    const startMs = performance.now();
    work();
    return performance.now() - startMs;
  });
  return `${times.toSorted((a, b) => a - b)[ROUNDS >> 1]?.toFixed(2)} ms`;
}

for (const [jobs, replicas] of [
  [100, 10],
  [1_000, 10],
  [1, 10_000],
] as const) {
  const cluster = new TestCluster();
  for (let n = 0; n < NODES; n++) cluster.admitWith(`n${n}`, { featureLevel: 3 });
  cluster.apply({ kind: "feature-level", level: 3 });
  const reservations = { cpuMilli: 1, memoryMib: 1, diskMib: 0 };
  for (let n = 0; n < jobs; n++)
    cluster.put(`j${n}`, serviceSpec("web", { replicas, reservations }));
  cluster.settle();
  const { state } = cluster;
  const cache = new ConditionCache(state, true);
  const change = (round: number): void =>
    cluster.report(cluster.task("j0", "web", 1), "running", { healthy: round % 2 === 0 });
  const tasks = { kind: "tasks", job: null, service: null, node: null, all: false } as const;
  const figures = [
    `from nothing ${medianMs(() => new ConditionCache(state, true).all(CONTEXT))}`,
    `one task changed ${medianMs(() => cache.all(CONTEXT), change)}`,
    `unchanged ${medianMs(() => cache.all(CONTEXT))}`,
    `list of tasks ${medianMs(() => answerQuery(state, tasks, CONTEXT))}`,
  ];
  process.stdout.write(
    `${state.taskCount("running")} tasks in ${jobs} jobs: ${figures.join(", ")}\n`,
  );
}
