import { expect, test } from "vitest";
import { Clock } from "../../../conditions/condition.ts";
import { jobConditions } from "../../../conditions/jobs.ts";
import { assert, present } from "../../../lib/assert.ts";
import { jobFacts } from "../../../node/core/views/jobs/facts.ts";
import { assignmentChange } from "../../../runtime/worker/assignment.ts";
import { jobPut, serviceSpec, TestCluster } from "../../../test/fixtures/cluster.ts";
import { same } from "../../equal.ts";
import type { ServiceSpec } from "../../spec.ts";
import { STOPPED_OUTSIDE } from "../../tasks/report-code.ts";
import type { Task } from "../../tasks/task.ts";

const TARGET = { job: "j", service: null } as const;
const STOP = { kind: "job-stop", ...TARGET, keepsContainers: true } as const;
const START = { kind: "job-start", ...TARGET } as const;
const RECREATE = { kind: "job-restart", ...TARGET, ifVersion: null } as const;
const RESTART = { ...RECREATE, keepsContainers: true } as const;
const PORTS = [{ container: 80, host: null, protocol: "tcp" }] as const;
const WEB = serviceSpec("web", { replicas: 2, ports: PORTS });

class Site extends TestCluster {
  readonly before: readonly Task[];

  constructor(service: ServiceSpec = WEB, put = jobPut("j", service)) {
    super();
    this.admit("a", "b", "c");
    this.apply(put);
    this.rest();
    this.before = this.live("j");
  }

  rest(): void {
    for (let round = 0; round < 8; round++) {
      this.now += 10_000;
      this.settle();
    }
  }

  /** For each running task, how often it was resumed with its node and ports. Null if it is new. */
  get resumptions(): readonly (number | null)[] {
    return this.live("j").map(({ id, node, ports, state, resumptions = 0 }) => {
      const old = this.before.find((each) => each.id === id);
      assert(state === "running", "each task runs");
      assert(!old || same([node, ports], [old.node, old.ports]), "it has its node and ports");
      return old ? resumptions : null;
    });
  }

  get container() {
    const task = this.task("j", "web", 1);
    const node = present(task.node && this.state.nodes.get(task.node), "it is placed");
    return assignmentChange(new Map(), node, [task], this.state)?.upsert[0]?.container;
  }
}

test("a restart resumes one task after the other, and --recreate replaces them", () => {
  const site = new Site();
  site.apply(RESTART);
  site.pass();
  expect(site.live("j").map(({ desired }) => desired)).toEqual(["stopped", "running"]);
  site.rest();
  expect(site.resumptions).toEqual([1, 1]);
  expect(site.state.jobs.get("j")?.rollouts).toMatchObject([{ state: "done", failure: null }]);
  site.apply(RESTART);
  site.apply(RECREATE);
  site.rest();
  expect(site.resumptions).toEqual([null, null]);
});

test.each([
  ["a start", START, [1, 1]],
  ["the same file", jobPut("j", WEB), [1, 1]],
  ["another image", jobPut("j", { ...WEB, image: "v2" }), [null, null]],
] as const)("a week after a stop, %s gets the right containers", (_, command, resumptions) => {
  const site = new Site();
  site.apply(STOP);
  site.rest();
  site.now += 7 * 86_400_000;
  site.rest();
  site.apply(command);
  site.rest();
  expect(site.resumptions).toEqual(resumptions);
});

test("a restart keeps the containers although updates start first", () => {
  const site = new Site({ ...WEB, update: { order: "start-first" } });
  site.apply(RESTART);
  site.rest();
  expect(site.resumptions).toEqual([1, 1]);
});

test.each([
  ["running", true, [1, 0]],
  ["failed", true, [1, 0]],
  ["running", undefined, [0, null]],
] as const)(
  "one %s task is restarted, with keepsContainers %s",
  (state, keepsContainers, counts) => {
    const site = new Site();
    const task = site.task("j", "web", 1);
    if (state === "failed") site.report(task, state);
    site.apply({ kind: "task-restart", task: task.id, keepsContainers });
    site.rest();
    expect(site.resumptions).toEqual(counts);
  },
);

test("a task that has to wait for its node still gets its container", () => {
  const constraints = [{ attribute: "node.name", operator: "==", value: "b" }] as const;
  const site = new Site({ ...WEB, constraints });
  site.apply(STOP);
  site.rest();
  site.liveness("b", "down");
  site.apply(START);
  site.rest();
  expect(site.task("j", "web", 1).state).toBe("pending");
  site.liveness("b", "ready");
  site.rest();
  expect(site.resumptions).toEqual([1, 1]);
  expect(site.state.tasksOfJob("j")).toHaveLength(2);
});

test("a task with anonymous volumes keeps its container through several restarts", () => {
  const site = new Site(serviceSpec("web"));
  for (const count of [1, 2]) {
    site.report(site.task("j", "web", 1), "running", { hasVolumes: true, anonymous: ["/data"] });
    site.apply(RESTART);
    site.rest();
    expect(site.resumptions).toEqual([count]);
  }
});

test("a sidecar keeps its container as long as its primary does", () => {
  const needs = { service: "vpn", condition: "started", isRequired: true, restarts: true } as const;
  const options = { networkMode: "service:vpn" };
  const web = serviceSpec("web", { options, dependsOn: [needs] });
  const site = new Site(web, jobPut("j", serviceSpec("vpn"), web));
  const { id } = site.task("j", "vpn", 1);
  site.report(site.task("j", "web", 1), "running", { attempts: 2, startedAtMs: site.now - 1 });
  site.report(site.task("j", "vpn", 1), "running", { attempts: 2, startedAtMs: site.now });
  site.rest();
  expect(site.resumptions).toEqual([0, 1]);
  site.report(site.task("j", "web", 1), "running", { attempts: 2, startedAtMs: site.now - 1 });
  site.apply({ kind: "task-restart", task: id });
  site.rest();
  site.report(site.task("j", "vpn", 1), "running", { attempts: 2, startedAtMs: site.now });
  site.rest();
  expect(site.resumptions).toEqual([null, null]);
});

test("a task that waits for `docker start` is a problem", () => {
  const site = new Site(serviceSpec("web"));
  const waiting = { healthy: false, pause: "order", message: STOPPED_OUTSIDE } as const;
  site.report(site.task("j", "web", 1), "running", waiting);
  const facts = jobFacts(site.state, present(site.state.jobs.get("j"), "the job"), site.now);
  expect(jobConditions({ ...facts, routes: [] }, new Clock(site.now))).toMatchObject([
    {
      code: "stopped-outside",
      severity: "critical",
      summary: "j.web is down",
      cause: expect.stringContaining("docker start"),
      remedy: { arguments: ["restart", "j.web.1"] },
    },
  ]);
});

test("a late report of the stop does not end the resumed task", () => {
  const site = new Site();
  site.apply(STOP);
  site.rest();
  site.apply(START);
  site.pass();
  site.report(site.task("j", "web", 1), "stopped", { resumptions: undefined });
  expect(site.task("j", "web", 1)).toMatchObject({ state: "assigned", resumptions: 1 });
});

test("a task whose node is down starts elsewhere, and the Docker API's jobs get new tasks", () => {
  const site = new Site();
  site.apply(STOP);
  site.rest();
  site.liveness(present(site.before[0]?.node, "it is placed").slice("id-".length), "down");
  site.apply(START);
  site.rest();
  expect(new Set(site.resumptions)).toEqual(new Set([null, 1]));
  const swarm = new Site(WEB, { ...jobPut("j", WEB), origin: { kind: "docker-api" } });
  swarm.apply(RESTART);
  swarm.rest();
  expect(swarm.resumptions).toEqual([null, null]);
  expect(swarm.container?.options.labels).toBeUndefined();
});

test("a container has Compose's labels, and its name if the job has a tool on the socket", () => {
  const web = serviceSpec("web");
  expect(new Site(web).container?.options).toEqual({
    labels: {
      "com.docker.compose.project": "j",
      "com.docker.compose.service": "web",
      "com.docker.compose.container-number": "1",
    },
  });
  const path = "/var/run/docker.sock";
  const socket = {
    kind: "bind",
    source: path,
    target: path,
    readOnly: false,
    shared: true,
  } as const;
  const tool = serviceSpec("tool", { volumes: [socket] });
  expect(new Site(web, jobPut("j", web, tool)).container?.options.containerName).toBe("j-web-1");
});

test("data keeps the image that another program has given it, until the job has another", () => {
  const data = {
    kind: "bind",
    source: "/db",
    target: "/db",
    readOnly: false,
    shared: true,
  } as const;
  const db = serviceSpec("web", { volumes: [data] });
  const site = new Site(db);
  const id = `sha256:${"a".repeat(64)}`;
  const seen = (): readonly unknown[] => {
    const facts = jobFacts(site.state, present(site.state.jobs.get("j"), "the job"), site.now);
    const codes = jobConditions({ ...facts, routes: [] }, new Clock(site.now)).map((c) => c.code);
    return [site.container?.imagePin?.id, codes.includes("image-replaced")];
  };
  site.report(site.task("j", "web", 1), "running", { otherImage: id });
  for (const command of [RESTART, RECREATE, jobPut("j", { ...db, environment: { A: "1" } })]) {
    site.apply(command);
    site.rest();
    expect(seen()).toEqual([id, true]);
  }
  site.put("j", { ...db, image: "v2" });
  site.rest();
  expect(seen()).toEqual([undefined, false]);
});

test("the volume of an image keeps the other image, even after a task that never started", () => {
  const site = new Site(serviceSpec("web"));
  const otherImage = `sha256:${"a".repeat(64)}`;
  const ran = { otherImage, hasVolumes: true, startedAtMs: site.now } as const;
  site.report(site.task("j", "web", 1), "running", ran);
  site.apply(STOP);
  site.rest();
  site.apply(START);
  site.pass();
  site.report(site.task("j", "web", 1), "rejected");
  site.rest();
  expect([site.resumptions, site.container?.imagePin?.id]).toEqual([[null], otherImage]);
});
