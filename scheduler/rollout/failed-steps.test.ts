import { describe, expect, test } from "vitest";
import type { Command } from "../../state/command.ts";
import { openRollout } from "../../state/jobs/rollout.ts";
import {
  awaits,
  type Changes,
  FAILS,
  ONCE,
  ReleaseCluster,
} from "../../test/fixtures/release-cluster.ts";

const J = { job: "j", ifVersion: null } as const;
const BROKEN = { migrate: FAILS };
const PAUSES = { update: { failureAction: "pause" } } as const;
const WISH = {
  entrypoint: null,
  command: null,
  environment: {},
  workingDir: null,
  user: null,
  hasTerminal: false,
};

function deployed(base: Changes = {}): ReleaseCluster {
  const cluster = new ReleaseCluster(base);
  cluster.deploy(1, {}, 10);
  return cluster;
}

/** Starts a task in each way that needs no deployment, and expects this release in all. */
function expectToServe(cluster: ReleaseCluster, release: string): void {
  cluster.apply({ kind: "job-trigger", job: "j", service: "nightly" });
  cluster.apply({ kind: "task-restart", task: cluster.task("j", "worker", 1).id });
  cluster.liveness(cluster.task("j", "web", 1).node?.slice(3) ?? "", "down");
  cluster.run(10);
  cluster.apply({ kind: "one-off-create", name: "once", job: "j", service: "web", wish: WISH });
  expect({
    nightly: cluster.starts("nightly"),
    worker: cluster.serving("worker"),
    web: cluster.serving("web"),
    once: cluster.state.jobs.get("once")?.spec.services[0]?.environment["RELEASE"],
  }).toEqual({
    nightly: release,
    worker: release,
    web: `${release} ${release} ${release}`,
    once: release,
  });
}

describe.each<[string, Changes]>([
  ["a step", {}],
  ["a batch step", { migrate: { type: "batch" } }],
  ["a step of pre_start", { web: awaits("migrate", "completed", true) }],
  ["the first of two steps", { seed: { ...ONCE, ...awaits("migrate") }, web: awaits("seed") }],
])("%s that fails", (_, base) => {
  test("takes the job back at once, and stops nothing", () => {
    const cluster = deployed(base);
    const { upIds } = cluster;
    cluster.deploy(2, BROKEN, 1);
    expect(cluster.rollback).toMatchObject({
      failed: 2,
      to: 1,
      wentBack: ["web", "worker", "nightly"],
    });
    const failure = { step: "migrate", task: cluster.task("j", "migrate", 1).id, version: 2 };
    expect(cluster.job.rollouts).toMatchObject([
      { state: "done", failure },
      { state: "done", failure },
    ]);
    expect(cluster.upIds).toEqual(upIds);
    expectToServe(cluster, "1");
    expect(cluster.starts("migrate")).toBe("1 2");
  });

  test.each([
    ["everything", 2],
    ["only the step", 1],
  ])("runs once for each submission that changes %s", (_what, release) => {
    const cluster = deployed(base);
    const { upIds } = cluster;
    cluster.deploy(release, BROKEN, 10);
    cluster.deploy(release, BROKEN, 10);
    expect(cluster.upIds).toEqual(upIds);
    const commands: Command[] = [
      { ...J, kind: "job-scale", replicas: { worker: 0 } },
      { ...J, kind: "job-scale", replicas: { worker: 1 } },
      { ...J, kind: "job-restart", service: "web" },
      { kind: "job-stop", job: "j", service: "worker" },
      { kind: "job-start", job: "j", service: "worker" },
    ];
    for (const command of commands) {
      cluster.apply(command);
      cluster.run(10);
    }
    expect(cluster.starts("web")).toBe("1 1 1 1 1 1");
    expectToServe(cluster, "1");
    cluster.isMended = true;
    cluster.deploy(release, BROKEN);
    expect(cluster.starts("migrate")).toBe(`1 ${release} ${release} ${release}`);
    expect(cluster.serving("web")).toBe(`${release} ${release} ${release}`);
    expect(cluster.deploy(release, BROKEN, 0)).toMatchObject({ changed: false });
  });

  test("lets nothing start in a first deployment, until a repeated one succeeds", () => {
    const cluster = new ReleaseCluster(base);
    cluster.deploy(1, BROKEN, 10);
    cluster.apply({ kind: "job-trigger", job: "j", service: "nightly" });
    cluster.deploy(1, BROKEN, 70);
    expect(["migrate", "web", "nightly"].map((name) => cluster.starts(name))).toEqual([
      "1 1",
      "",
      "",
    ]);
    cluster.isMended = true;
    cluster.deploy(1, BROKEN, 10);
    expect(cluster.serving("web")).toBe("1 1 1");
  });

  test.each([null, 1])("is undone by a rollback to %s, which stops no task", (to) => {
    const cluster = deployed(base);
    const { upIds, job } = cluster;
    cluster.deploy(2, BROKEN, 10);
    cluster.apply({ ...J, kind: "job-rollback", to });
    cluster.run(30);
    expect(cluster).toMatchObject({ upIds, job: { spec: job.spec }, rollback: null });
  });
});

test.each(["pause", "continue"] as const)(
  "failure_action %s pauses for a failed step",
  (failureAction) => {
    const cluster = deployed({ web: { update: { failureAction } } });
    cluster.deploy(2, BROKEN, 1);
    expect(openRollout(cluster.job, "web")).toMatchObject({
      state: "paused",
      failure: { step: "migrate" },
    });
    expectToServe(cluster, "1");
    cluster.isMended = true;
    cluster.deploy(2, BROKEN);
    expect(cluster.serving("web")).toBe("2 2 2");
  },
);

test("a schedule goes back although no rollout waits", () => {
  const cluster = deployed();
  cluster.deploy(1, { ...BROKEN, nightly: { environment: { RELEASE: "2" } } }, 1);
  expect(cluster.rollback).toEqual({
    failed: 2,
    to: 1,
    wentBack: ["nightly"],
    staysNew: ["migrate"],
  });
  expectToServe(cluster, "1");
});

test("a step that the failed release has added holds nothing up", () => {
  const cluster = deployed();
  cluster.deploy(2, { seed: { ...ONCE, ...FAILS }, web: awaits("seed") }, 20);
  expectToServe(cluster, "1");
  expect(cluster.starts("seed")).toBe("2");
});

test("a step that fails when a user repeats its task takes no release back", () => {
  const cluster = deployed();
  cluster.isMended = true;
  cluster.deploy(2, BROKEN);
  cluster.isMended = false;
  cluster.apply({ kind: "task-restart", task: cluster.task("j", "migrate", 1).id });
  expectToServe(cluster, "2");
  expect(cluster.job).toMatchObject({ version: 2, failedSteps: [{ step: "migrate" }] });
});

describe("no rollout waits for", () => {
  test("a step that no node can start", () => {
    const cluster = deployed();
    cluster.deploy(2, { migrate: { command: ["rejected"] } }, 10);
    expect(cluster.job.rollouts?.[0]).toMatchObject({
      state: "done",
      failure: { step: "migrate", cause: "rejected" },
    });
    expectToServe(cluster, "1");
  });

  test.each(["job-stop", "task-stop"] as const)("a step after a %s", (kind) => {
    const cluster = deployed();
    cluster.deploy(2, { migrate: { command: null } }, 10);
    expect(cluster.rollback).toBeNull();
    const task = cluster.task("j", "migrate", 1).id;
    cluster.apply(kind === "job-stop" ? { kind, job: "j", service: "migrate" } : { kind, task });
    expectToServe(cluster, "1");
    expect(cluster).toMatchObject({ rollback: { failed: 2 } });
    expect(cluster.starts("migrate")).toBe("1 2");
  });

  test("a step that still restarts at its progress deadline", () => {
    const cluster = deployed();
    const restart = { ...ONCE.restart, condition: "on-failure", maxAttempts: null } as const;
    const changes = { migrate: { command: null, restart, progressDeadlineMs: 20_000 } };
    cluster.deploy(2, changes, 1);
    cluster.report(cluster.task("j", "migrate", 1), "running", {
      pause: "restart",
      exitCode: 1,
      attempts: 3,
    });
    cluster.run(15);
    expect(cluster.rollback).toBeNull();
    cluster.run(5);
    expect(cluster.rollback).toMatchObject({ failed: 2 });
    cluster.deploy(2, changes, 10);
    expect(cluster.starts("migrate")).toBe("1 2 2");
  });

  test("a step whose own dependency has failed", () => {
    const cluster = deployed();
    cluster.deploy(
      2,
      { queue: FAILS, seed: { ...ONCE, ...awaits("queue", "started") }, web: awaits("seed") },
      1,
    );
    expect(cluster.rollback?.wentBack).toContain("web");
  });

  test("an update that is paused, and both go on with the next submission", () => {
    const cluster = deployed({ db: PAUSES, web: awaits("db", "started") });
    cluster.deploy(2, { db: FAILS }, 1);
    expect(openRollout(cluster.job, "web")).toMatchObject({
      state: "paused",
      failure: { service: "db" },
    });
    cluster.deploy(2);
    expect(cluster.serving("web")).toBe("2 2 2");
  });

  test("the failed step of a user's rollback", () => {
    const cluster = new ReleaseCluster();
    cluster.isMended = true;
    cluster.deploy(1, BROKEN, 10);
    cluster.isMended = false;
    cluster.deploy(2);
    cluster.apply({ ...J, kind: "job-rollback", to: null });
    cluster.run(1);
    expect(openRollout(cluster.job, "web")).toMatchObject({ kind: "rollback", state: "paused" });
    expectToServe(cluster, "2");
  });
});
