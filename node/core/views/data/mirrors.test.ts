import { expect, test } from "vitest";
import { drainVerdict } from "../../../../cli/wait/drain-verdict.ts";
import { Clock } from "../../../../conditions/condition.ts";
import { jobConditions } from "../../../../conditions/jobs.ts";
import { previewSchema } from "../../../../contract/jobs/history.ts";
import { volumeDataSchema } from "../../../../contract/data/volume-data.ts";
import { present } from "../../../../lib/assert.ts";
import { dueMirrorSteps } from "../../../../scheduler/data/mirrors.ts";
import { awaitsReplacement } from "../../../../scheduler/maintenance/departures.ts";
import { mirrorOrders } from "../../../../state/data/mirror-orders.ts";
import type { DataOrder, DataProgress, DataResult } from "../../../../state/data/records.ts";
import type { NodeId } from "../../../../state/ids.ts";
import { idOf, jobPut } from "../../../../test/fixtures/cluster.ts";
import { DataCluster, db } from "../../../../test/fixtures/data-cluster.ts";
import { FULL, mirrorResult } from "../../../../test/fixtures/data-scenes.ts";
import { clusterMetricsText } from "../../../features/metrics/text.ts";
import type { QueryResult } from "../answer.ts";
import { jobFacts } from "../jobs/facts.ts";
import { jobView } from "../jobs/job.ts";
import { answerPlan } from "../jobs/plan.ts";
import { drainView } from "../nodes/maintenance.ts";
import { planReboots } from "../nodes/reboots.ts";
import { forgetPlan } from "./forget-plan.ts";
import { mirrorConditions, mirroringField } from "./mirroring.ts";
import { listOperations } from "./operations.ts";
import { volumeData } from "./volume-data.ts";

const MIRRORED = db({ protection: [{ target: null, mirror: true, copies: 1 }] });

function bodyOf(result: QueryResult): unknown {
  if (result.kind === "refused") throw new Error(result.fault.message);
  return result.body;
}

/** The job begins without a mirror on `a`, which is the manager. */
class Cluster extends DataCluster {
  /** What owners report while they bring a mirror up to date. Null means nothing so far. */
  catchUp: DataResult | null = { mirror: "current" };
  progress: DataProgress | undefined;
  voters = new Set([1, 2, 3]);
  readonly roundTripsMs = new Map<NodeId, number>();

  constructor() {
    super(db());
  }

  override resultOf(order: DataOrder, node: string): DataResult | null {
    if (order.kind !== "mirror") return super.resultOf(order, node);
    const result = mirrorResult(order);
    return result?.mirror === "current" ? this.catchUp : result;
  }

  /** Does what the manager and the nodes would do in some seconds. */
  go(): this {
    for (let round = 0; round < 10; round++) {
      for (const step of dueMirrorSteps(this.state, this.now)) this.apply(step);
      this.wait(2_000);
    }
    return this;
  }

  deploy(service = MIRRORED): this {
    this.apply({ ...jobPut("j", service), skipsSnapshot: true });
    this.settle();
    const { index } = present(this.state.deploymentOf("j"), "it is recorded");
    this.apply({
      kind: "deployment-end",
      job: "j",
      index,
      jobIndex: this.job.modifiedIndex,
      failure: null,
    });
    return this;
  }

  get context() {
    const { progress, state } = this;
    return {
      manager: idOf("a"),
      voters: this.voters,
      timeMs: this.now,
      massFailurePercent: 50,
      usage: () => null,
      rttMs: (node: NodeId) => this.roundTripsMs.get(node) ?? null,
      dataReports: (node: NodeId) =>
        progress ? mirrorOrders(state, node).map(({ id }) => ({ order: id, progress })) : [],
    };
  }

  get job() {
    return present(this.state.jobs.get("j"), "it is a job");
  }

  get conditions(): readonly string[] {
    return mirrorConditions(this.state, this.context).map(
      ({ severity, code, cause }) => `${severity} ${code}: ${cause}`,
    );
  }

  get awaited() {
    return mirroringField(this.state, this.job, this.context).mirroring?.wait;
  }

  get data() {
    return volumeDataSchema.parse(bodyOf(volumeData(this.state, null, this.context)));
  }

  node(name: string) {
    return present(this.state.findNode(name), "it is a member");
  }

  drain(name: string, availability: "draining" | "active" = "draining"): void {
    this.apply({ kind: "node-availability", node: idOf(name), availability });
  }

  notes(service = MIRRORED): readonly string[] | undefined {
    const body = bodyOf(answerPlan(this.state, jobPut("j", service), this.context));
    return previewSchema.parse(body).mirrorNotes;
  }
}

function mirrored(): Cluster {
  return new Cluster().deploy().go();
}

test("a job without the key has no condition, no wait and no mirror", () => {
  const cluster = new Cluster().go();
  expect([cluster.conditions, cluster.awaited]).toEqual([[], undefined]);
  expect(cluster.data.volumes[0]).not.toHaveProperty("mirror");
  expect(cluster.notes(db({ command: ["other"] }))).toBeUndefined();
});

test("data is awaited until it is in its set, and the mirror has caught up", () => {
  const cluster = new Cluster();
  cluster.apply({ ...jobPut("j", MIRRORED), skipsSnapshot: true });
  expect(cluster.conditions).toEqual([
    "progress mirror-pending: It moves when the deployment has ended, and its services restart for that.",
  ]);
  expect(cluster.awaited).toMatchObject({ hasFailed: false });
  cluster.catchUp = null;
  cluster.deploy().go();
  cluster.progress = { doneBytes: 429, totalBytes: 1_000, leftMs: null };
  expect(cluster.conditions).toEqual([
    "progress one-disk: The mirror on b is catching up. It has 42 % of what it lacked.",
  ]);
  expect(cluster.awaited).toMatchObject({ percent: 42, hasFailed: false, failedAt: null });
  const metrics = clusterMetricsText(
    [],
    [],
    { proxies: [], routes: [], fault: null },
    [],
    cluster.data,
  );
  const labels = 'job_name="j",volume="j_db",replica="1",node_name="b"';
  expect(metrics).toContain(`orch_volume_mirror{${labels},state="catching-up"} 1`);
  expect(metrics).toContain(`orch_volume_mirror_progress_ratio{${labels}} 0.42`);
  cluster.catchUp = { mirror: "current" };
  cluster.go();
  expect([cluster.conditions, cluster.awaited]).toEqual([[], null]);
  expect(cluster.data.volumes).toMatchObject([
    { isMissing: false, mirror: { state: "current", nodeName: "b", percent: null } },
  ]);
  expect(cluster.data.kept).toContainEqual(
    expect.objectContaining({ kind: "left", nodeName: "a", isWanted: false }),
  );
  expect(jobView(cluster.state, cluster.job).services[0]?.whenLost.rule).toBe("fails-over");
});

test("turning it off is awaited too", () => {
  const cluster = mirrored().deploy(db());
  expect(cluster.conditions).toEqual([expect.stringMatching(/^progress mirror-pending/)]);
  expect(cluster.awaited).toMatchObject({ hasFailed: false });
  cluster.go();
  expect([cluster.conditions, cluster.awaited]).toEqual([[], null]);
  expect(listOperations(cluster.state, null, cluster.context)).toContainEqual(
    expect.objectContaining({ mirror: "out-of", phase: "done" }),
  );
});

test("a failed move into the set is a warning while the key asks for it", () => {
  const cluster = new Cluster().deploy(db({ protection: [{ target: null, mirror: true }] }));
  cluster.full.add("a");
  cluster.go();
  expect(cluster.conditions).toEqual([
    expect.stringMatching(/^warning mirror-pending: The last move has failed: .*disk is full/),
  ]);
  cluster.deploy(db()).go();
  expect([cluster.conditions, cluster.data.volumes[0]?.operations]).toEqual([[], []]);
});

test("without a node for the mirror, the wait fails, unless there is no second machine", () => {
  const cluster = mirrored();
  cluster.drain("c");
  cluster.liveness("b", "down");
  cluster.go();
  expect(cluster.conditions).toEqual([
    expect.stringMatching(
      /^warning one-disk: No node can be the mirror: b is down and c is drained/,
    ),
  ]);
  expect(cluster.awaited).toMatchObject({ hasFailed: true });
  for (const name of "bc") cluster.apply({ kind: "node-remove", node: idOf(name), force: true });
  expect(cluster.conditions).toEqual([
    expect.stringMatching(/^warning one-disk: .*no second machine/),
  ]);
  expect(cluster.awaited).toBeNull();
});

test("mirrors that fail are a warning, and end the wait when all have had their time", () => {
  const cluster = new Cluster();
  cluster.catchUp = { mirror: "link-lost", failure: FULL };
  cluster.deploy().go();
  expect(cluster.conditions).toEqual([
    expect.stringMatching(/^warning one-disk: .*has failed: The disk is full. Free some space/),
  ]);
  expect(cluster.awaited?.failedAt).toBeNull();
  cluster.now += 61_000;
  expect(cluster.go().awaited?.failedAt).toEqual(expect.any(String));
});

test("too few voters and a file system that cannot grow are warnings", () => {
  const cluster = mirrored();
  cluster.voters = new Set([1]);
  cluster.progress = { doneBytes: 0, totalBytes: null, leftMs: null, trouble: FULL };
  expect(cluster.conditions).toEqual([
    expect.stringMatching(/^warning mirror-full: The disk is full/),
    expect.stringMatching(/^warning no-failover: The cluster has 1 voter/),
  ]);
  expect(cluster.awaited).toBeNull();
});

test("nothing advises a recovery while a mirror has every write", () => {
  const cluster = mirrored();
  const ofJob = () => {
    const clock = new Clock(cluster.now + cluster.state.dateOffsetMs);
    const facts = jobFacts(cluster.state, cluster.job, cluster.now, clock);
    return jobConditions({ ...facts, routes: [] }, clock);
  };
  cluster.liveness("a", "down");
  cluster.settle();
  expect(cluster.conditions).toEqual([
    "progress mirror-unmounted: Its node a is down, so the mirror on b takes over with every confirmed write.",
  ]);
  expect(ofJob()).toMatchObject([{ code: "starting" }]);
  expect(JSON.stringify(ofJob())).not.toMatch(/recover|forget/);
  cluster.liveness("b", "down");
  expect(cluster.conditions).toEqual([
    expect.stringMatching(/^critical mirror-unmounted: .*Bring one of them back/),
  ]);
  expect(ofJob()).toMatchObject([{ code: "data-unavailable", remedy: null }]);
});

test("an owner that is lost with the only whole image is critical", () => {
  const cluster = new Cluster();
  cluster.catchUp = null;
  cluster.deploy().go().liveness("a", "down");
  expect(cluster.conditions).toEqual([
    "critical mirror-unmounted: Its node a is down, and no mirror has all writes. Bring that node back.",
  ]);
});

test("a drain of the owner waits for the switch, and then for a new mirror", () => {
  const cluster = mirrored();
  const view = () => drainView(cluster.state, cluster.node("a"));
  expect(view()).toMatchObject({
    tasks: [{ step: "moves", message: "its data switches to the mirror on b" }],
    mirrored: [{ name: "j_db", to: "b" }],
  });
  cluster.drain("a");
  cluster.catchUp = null;
  expect(drainVerdict(view()).kind).toBe("waiting");
  cluster.go();
  expect([cluster.places, drainVerdict(view()).kind]).toEqual([["b"], "done"]);
  expect(view().missingCopies).toContainEqual(
    expect.objectContaining({ summary: "j_db has one disk without a", isComing: true }),
  );
  cluster.catchUp = { mirror: "current" };
  cluster.go();
  expect(JSON.stringify(view().missingCopies)).not.toContain("one disk");
});

test("a drain says so if no node can take the data or the mirror", () => {
  const cluster = mirrored();
  for (const name of "cb") cluster.drain(name);
  expect(drainView(cluster.go().state, cluster.node("b")).missingCopies).toContainEqual(
    expect.objectContaining({ summary: "j_db has one disk without b", isComing: false }),
  );
  expect(drainView(cluster.state, cluster.node("a")).tasks).toMatchObject([{ step: "stays" }]);
});

test("a leaving owner keeps its tasks and stays until its mirror can take over", () => {
  const cluster = new Cluster();
  cluster.catchUp = null;
  cluster
    .deploy()
    .go()
    .apply({ kind: "node-leave", node: idOf("a"), force: false });
  expect(cluster.go().places).toEqual(["a"]);
  cluster.now += 3_600_000;
  expect(awaitsReplacement(cluster.go().state, cluster.node("a"), cluster.now)).toBe(true);
  cluster.catchUp = { mirror: "current" };
  expect(cluster.go().places).toEqual(["b"]);
  expect(awaitsReplacement(cluster.state, cluster.node("a"), cluster.now)).toBe(false);
});

test("a switch is named as one, and its failure is forgotten with its reason", () => {
  const cluster = mirrored();
  cluster.full.add("a");
  cluster.drain("a");
  cluster.go();
  expect(cluster.data.volumes[0]?.operations).toMatchObject([
    { mirror: "switch", phase: "failed" },
  ]);
  expect(drainView(cluster.state, cluster.node("a")).tasks).toContainEqual(
    expect.objectContaining({ message: expect.stringMatching(/last try has failed: .*is full/) }),
  );
  cluster.drain("a", "active");
  expect([cluster.conditions, cluster.data.volumes[0]?.operations]).toEqual([[], []]);
});

test("the plan of a reboot names the restart at the mirror", () => {
  const { state, voters, now } = mirrored();
  const facts = { state, voters, now, conditions: [], manager: null, isSilent: () => false };
  expect(planReboots(facts)[0]?.pauses).toEqual([
    { service: "j.db", reason: "it restarts on b, which has the mirror of its data" },
  ]);
});

test("a plan names the move, and the round trip if the manager knows it", () => {
  const cluster = new Cluster();
  const move = "After the deployment, j_db will move into the mirror, with a restart of j.db.";
  expect(cluster.notes()).toEqual([move]);
  cluster.roundTripsMs.set(idOf("b"), 11.6).set(idOf("c"), 3);
  expect(cluster.notes()).toEqual([
    move,
    expect.stringMatching(/from a, which takes up to about 12 ms/),
  ]);
  cluster.drain("b");
  expect(cluster.notes()?.[1]).toMatch(/which takes about 3 ms/);
  cluster.drain("c");
  expect(cluster.notes()?.[1]).toMatch(/one disk/);
  expect(mirrored().notes(db())).toEqual([move.replace("into", "out of")]);
});

test("forgetting mirrored data promises no old data, and --use cannot name its owner", () => {
  const { state } = mirrored();
  const query = { kind: "volume-forget-plan", volume: "j_db", slot: 1, ignoreFound: true } as const;
  expect(bodyOf(forgetPlan(state, { ...query, use: null }))).toMatchObject({
    outlook: { staysOn: [] },
  });
  expect(() => bodyOf(forgetPlan(state, { ...query, use: "a" }))).toThrow(/is mirrored/);
});
