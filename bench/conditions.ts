import { sum } from "../lib/collections.ts";
import type { QueryContext } from "../node/core/views/answer.ts";
import { ConditionCache } from "../node/core/views/condition-cache.ts";
import { logView } from "../node/core/views/log.ts";
import { answerQuery } from "../node/core/views/query.ts";
import type { ServiceSpec } from "../state/spec.ts";
import { serviceSpec, TestCluster } from "../test/fixtures/cluster.ts";
import { VOLUME } from "../test/fixtures/maintenance.ts";
import { NodeWorld } from "../test/fixtures/node-world.ts";

/*
 * The manager's time for GET /v1/conditions, beside its time for the list of all tasks. Then its
 * time for GET /v1/what-if, which takes one turn for each node.
 */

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

const WHAT_IF_NODES = 300;
const SMALL = { reservations: { cpuMilli: 1, memoryMib: 1, diskMib: 0 } } as const;
/** 33 of these fill a node. */
const LARGE = { reservations: { cpuMilli: 1, memoryMib: 248, diskMib: 0 } } as const;
const WORKLOADS: readonly (readonly [string, number, readonly ServiceSpec[]])[] = [
  ["1,000 jobs of 10", 1_000, [serviceSpec("web", { ...SMALL, replicas: 10 })]],
  ["1 job of 10,000", 1, [serviceSpec("web", { ...SMALL, replicas: 10_000 })]],
  ["10,000 jobs of 1", 10_000, [serviceSpec("web", SMALL)]],
  [
    "1,000 jobs with a volume",
    1_000,
    [
      serviceSpec("web", { ...SMALL, replicas: 9 }),
      serviceSpec("db", { ...SMALL, volumes: [VOLUME] }),
    ],
  ],
  ["100 jobs of 99 on full nodes", 100, [serviceSpec("web", { ...LARGE, replicas: 99 })]],
];

for (const [title, jobs, services] of WORKLOADS) {
  const cluster = new TestCluster();
  for (let n = 0; n < WHAT_IF_NODES; n++) cluster.admitWith(`n${n}`, { featureLevel: 3 });
  cluster.apply({ kind: "feature-level", level: 3 });
  for (let n = 0; n < jobs; n++) cluster.put(`j${n}`, ...services);
  cluster.settle(20_000);
  const nodes = [...cluster.state.nodes.values()];
  const voters = new Set(nodes.slice(0, 5).map(({ raftId }) => raftId));
  const turnsMs = nodes.map(({ id }) => {
    // Other programs on the machine do not count in the processor time.
    const start = process.threadCpuUsage();
    answerQuery(cluster.state, { kind: "what-if", node: id }, { ...CONTEXT, voters });
    const { user, system } = process.threadCpuUsage(start);
    return (user + system) / 1_000;
  });
  const [median, longest] = [WHAT_IF_NODES >> 1, -1].map((at) =>
    turnsMs
      .toSorted((a, b) => a - b)
      .at(at)
      ?.toFixed(1),
  );
  process.stdout.write(
    `what-if, ${WHAT_IF_NODES} nodes, ${title}: a turn ${median} ms, at most ${longest} ms, all ${sum(turnsMs).toFixed(0)} ms\n`,
  );
}
