import { expect, test } from "vitest";
import type { DomainView } from "../../contract/ingress.ts";
import type { RunView, ServiceView } from "../../contract/jobs/jobs.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { clusterView, domainView, jobView, nodeView, taskView } from "../../test/fixtures/views.ts";
import { Clock, worstFirst } from "../../conditions/condition.ts";
import { jobConditions } from "../../conditions/jobs.ts";
import { machineConditions } from "../../conditions/machines.ts";
import { orchWith } from "../output/command-line.ts";
import { findingOf } from "../ui/badges.ts";
import { factsOf } from "./job-facts.ts";

const FAILURE = "version 1 failed, because the new task of web.1 has ended";
const NOW_MS = Date.parse("2026-01-31T13:00:00.000Z");
const NO_NODE = { code: "no-node-fits", nodes: 1, excluded: [] } as const;

interface Scene {
  nodes?: Partial<NodeView>[];
  web?: Partial<ServiceView>;
  job?: Parameters<typeof jobView>[0];
  task?: Partial<TaskView>;
  quorum?: boolean;
}

/** Each finding as "tone: title", with its link to the output and its commands. */
function findings({ nodes = [{}], web = {}, job = {}, task = {}, quorum = true }: Scene): string[] {
  const all = nodes.map((over, n) => nodeView({ id: `id${n}`, name: `n${n}`, ...over }));
  const cluster = { ...clusterView(), quorum, voters: all.map(({ id }) => id) };
  const facts = factsOf(jobView(job, web), [taskView(task)]);
  return worstFirst([
    ...machineConditions(cluster, all),
    ...jobConditions(facts, new Clock(NOW_MS)),
  ])
    .map((each) => findingOf(each, orchWith(["orch"])))
    .map(({ tone, title, output, commands }) =>
      [
        `${tone}: ${title}`,
        ...(output ? [`output of ${output}`] : []),
        ...commands.map(({ command }) => command),
      ].join(" | "),
    );
}

const rollout = (over: Partial<NonNullable<ServiceView["rollout"]>>): Partial<ServiceView> => ({
  rollout: {
    kind: "update",
    state: "running",
    version: 2,
    updated: 0,
    message: "m",
    failure: null,
    ...over,
  },
});
const at = "2026-01-31T12:00:00.000Z";
const cron = (
  state: "failed" | "complete",
  nextAt: string | null = at,
  over: Partial<RunView> = {},
): Partial<ServiceView> => {
  const runs = [{ number: 1, state, dueAt: at, startedAt: at, finishedAt: at, tasks: [], ...over }];
  const timing = { cron: "* * * * *", timeZone: "UTC", overlap: "skip", missed: "skip" } as const;
  return {
    type: "batch",
    running: 0,
    desired: 0,
    schedule: { ...timing, nextAt, skipped: 0, runs },
  };
};
const TASK_LOGS = "output of c-1";
const LOGS = "output of hello.web";

test.each<[string, Scene]>([
  ["a running service", {}],
  [
    "a stopped service",
    { job: { status: "stopped" }, web: { running: 0, desired: 0 }, task: { state: "stopped" } },
  ],
  [
    "completed work",
    { web: { type: "batch", running: 0, complete: 1 }, task: { state: "complete" } },
  ],
  ["a schedule between its runs", { web: cron("complete"), task: { state: "complete" } }],
  ["a stopped schedule in a running job", { web: cron("failed", null) }],
  [
    "old restarts in a job that is degraded for another reason",
    { job: { status: "degraded" }, web: { message: "m" }, task: { attempts: 5 } },
  ],
  ["a finished update", { web: rollout({ state: "done" }) }],
  [
    "a failed one-off command",
    { job: { oneOff: { job: "a", service: "b" } }, web: { running: 0 }, task: { state: "failed" } },
  ],
  [
    "an old automatic rollback",
    {
      job: { updatedAt: "2026-01-01T00:00:00.000Z" },
      web: rollout({ kind: "rollback", state: "done", failure: "f" }),
    },
  ],
])("%s is no finding", (_, scene) => {
  expect(findings(scene)).toEqual([]);
});

test.each<[Scene, string]>([
  [{ web: { running: 0 }, task: { state: "preparing" } }, "busy: hello.web is starting"],
  [{ web: { running: 0 }, task: { state: "pending" } }, "busy: hello.web is starting"],
  [{ web: rollout({}) }, "busy: hello.web gets version 2"],
  [
    { web: { running: 0 }, task: { state: "pending", reason: NO_NODE } },
    "bad: hello.web is down | orch why hello.web.1",
  ],
  [
    { web: { running: 0 }, task: { pause: "restart", attempts: 3 } },
    `bad: hello.web is down | ${TASK_LOGS}`,
  ],
  [
    { web: { running: 0 }, task: { state: "rejected", startedAt: null } },
    "bad: hello.web is down | orch ps --all hello.web",
  ],
  [
    {
      job: { status: "degraded" },
      web: { running: 0, complete: 1, ended: 1 },
      task: { state: "complete" },
    },
    `bad: hello.web is down | ${LOGS} | orch restart hello.web`,
  ],
  [
    { web: { running: 0, complete: 1, ended: 1, runsOnce: true }, task: { state: "complete" } },
    `idle: hello.web has ended | ${LOGS} | orch restart hello.web`,
  ],
  [
    { web: { healthy: 0 }, task: { healthy: false, code: "not-healthy-yet" } },
    "busy: hello.web is starting",
  ],
  [
    { web: { healthy: 0 }, task: { healthy: false, code: "not-healthy-yet", attempts: 2 } },
    `bad: hello.web is down | ${TASK_LOGS}`,
  ],
  [
    { web: { type: "system", running: 0, desired: 0, lacksNodes: true } },
    "warn: hello.web runs on no node | orch node ls",
  ],
  [
    { web: cron("failed", at, { isUnknown: true }) },
    `warn: The last run of hello.web has an unknown outcome | ${LOGS}`,
  ],
  [
    { web: { desired: 2 }, task: { healthy: false } },
    `warn: hello.web has 1 of 2 tasks | ${TASK_LOGS}`,
  ],
  [
    {
      job: { status: "degraded" },
      web: { message: "m" },
      task: {
        attempts: 5,
        code: "restarted",
        startedAt: "2026-01-31T12:59:55.000Z",
      },
    },
    `warn: hello.web keeps failing, and has yet to last 30 s | ${TASK_LOGS}`,
  ],
  [
    { web: cron("failed") },
    `warn: The last run of hello.web has failed | ${LOGS} | orch job trigger hello.web`,
  ],
  [
    { web: rollout({ state: "paused", failure: FAILURE, failedTask: "c-1" }) },
    `bad: The update of hello.web has failed, and is paused | ${TASK_LOGS} | orch rollback hello`,
  ],
  [
    { web: rollout({ kind: "rollback", state: "done", failure: FAILURE, failedTask: "c-1" }) },
    `warn: The update of job hello has failed, and was rolled back | ${TASK_LOGS}`,
  ],
  [
    { nodes: [{ engineLostAt: "2026-01-31T12:00:00.000Z" }] },
    "bad: Node n0 has lost Docker | orch doctor",
  ],
  [
    { nodes: [{ diskPressure: { disk: "data", lacks: "bytes" } }] },
    "warn: Node n0 is short of disk space | orch doctor",
  ],
  [
    { nodes: [{ status: "draining", name: "a b;", tasks: 0 }] },
    "idle: Node a b; is drained | orch node undrain 'a b;'",
  ],
  [{ quorum: false }, "bad: The cluster has no quorum | orch cluster status"],
])("case %#", (scene, expected) => {
  expect(findings(scene)).toEqual([expected]);
});

test("the worst comes first, and a lost voter warns of the quorum only if it is at stake", () => {
  const down = "bad: Node n0 is down | orch node rm n0";
  expect(findings({ nodes: [{ status: "down" }, {}, {}], web: rollout({}) })).toEqual([
    down,
    "warn: One more lost voter ends the quorum | orch cluster status",
    "busy: hello.web gets version 2",
  ]);
  expect(findings({ nodes: [{ status: "down" }, {}, {}, {}, {}] })).toEqual([down]);
});

test("a machine's warning comes before a job's failure, and a slow drain is not yet well", () => {
  const nodes = [{ status: "draining", diskPressure: { disk: "data", lacks: "bytes" } }] as const;
  expect(findings({ nodes: [...nodes], web: { running: 0 }, task: { state: "unknown" } })).toEqual([
    "warn: Node n0 is short of disk space | orch doctor",
    "bad: hello.web is down | orch doctor",
    "busy: Node n0 is draining | orch node drain n0 | orch node undrain n0",
  ]);
});

const problem = { message: "m", hint: "h" };

test.each<[string, Partial<DomainView>[], string[]]>([
  ["served and stopped routes", [{}, { state: "stopped" }], []],
  ["a first order", [{ state: "waiting" }], ["busy: shop.example.com is not served yet"]],
  [
    "two paths with one certificate",
    [{ problem }, { problem, path: "/api" }],
    ["warn: 2 routes of hello are at risk"],
  ],
  [
    "1,000 failing routes",
    Array.from({ length: 1_000 }, (_, n) => ({ domain: `d${n}.test`, state: "failing", problem })),
    ["bad: 1000 routes of hello are not served"],
  ],
  ["domains without an ingress", [{ state: "off" }], ["warn: shop.example.com is not served"]],
])("the findings of %s", (_, routes, expected) => {
  const facts = { job: jobView(), tasks: [], routes: routes.map(domainView) };
  const found = jobConditions(facts, new Clock(NOW_MS)).map((each) =>
    findingOf(each, orchWith([])),
  );
  expect(found.map(({ tone, title }) => `${tone}: ${title}`)).toEqual(expected);
});
