import { describe, expect, it, test } from "vitest";
import { present } from "../../lib/assert.ts";
import type { NodeRecord } from "../../state/nodes/node-record.ts";
import { containerSchema } from "../../state/schemas/tasks/task.ts";
import { idOf, serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import type { Assignment } from "./checkpoint.ts";
import { type AssignmentChange, assignmentChange, type SentAssignments } from "./assignment.ts";
import { swarmTaskName } from "../../state/tasks/swarm-identity.ts";
import { swarmNodeId } from "../../state/swarm/ids.ts";

const HTTP = { container: 80, host: 8080, protocol: "tcp" } as const;

class Worker {
  readonly cluster = new TestCluster();
  readonly told: SentAssignments = new Map();

  constructor() {
    this.cluster.admit("a", "b");
  }

  get record(): NodeRecord {
    const record = this.cluster.state.nodes.get(idOf("a"));
    if (record === undefined) throw new Error("node a was admitted");
    return record;
  }

  /** Returns the changed assignments that the manager would send to node a now. */
  change(): AssignmentChange | null {
    const { state } = this.cluster;
    return assignmentChange(this.told, this.record, state.tasksOfNode(idOf("a")), state);
  }

  /** Submits a job with one task, which is placed on node a. */
  place(changes: Parameters<typeof serviceSpec>[1] = {}): void {
    const onA = { attribute: "node.name", operator: "==", value: "a" } as const;
    this.cluster.put("web", serviceSpec("front", { constraints: [onA], ...changes }));
    this.cluster.pass();
  }
}

describe("the assignments that a worker gets", () => {
  it("are empty while it has no tasks", () => {
    expect(new Worker().change()).toBeNull();
  });

  it("contain each of its tasks once", () => {
    const worker = new Worker();
    worker.place();
    const { id } = worker.cluster.task("web", "front", 1);
    expect(worker.change()).toMatchObject({
      upsert: [{ task: id, desired: "running", container: { stopGraceMs: 10_000 } }],
      remove: [],
    });
    expect(worker.change()).toBeNull();
    worker.cluster.report(worker.cluster.task("web", "front", 1), "running");
    expect(worker.change()).toBeNull();
  });

  it("have exactly the fields that a container needs, and share their values with the task", () => {
    const worker = new Worker();
    worker.place({ command: ["serve"], volumes: [] });
    const { spec } = worker.cluster.task("web", "front", 1);
    const container = present(worker.change()?.upsert[0], "a task was placed").container;
    expect(Object.keys(container).toSorted()).toEqual(
      Object.keys(
        containerSchema.omit({
          confinement: true,
          isOfClone: true,
          isCheck: true,
          seeds: true,
          edits: true,
          usedAnonymous: true,
          mirrored: true,
        }).shape,
      ).toSorted(),
    );
    expect(container.command).toBe(spec.command);
    expect(container.volumes).toBe(spec.volumes);
  });

  it("do not contain tasks of other nodes", () => {
    const worker = new Worker();
    worker.place({ constraints: [{ attribute: "node.name", operator: "==", value: "b" }] });
    expect(worker.cluster.task("web", "front", 1).node).toBe(idOf("b"));
    expect(worker.change()).toBeNull();
  });

  it("stop a task once, and keep tasks that have ended", () => {
    const worker = new Worker();
    worker.place();
    worker.change();
    const { id } = worker.cluster.task("web", "front", 1);
    worker.cluster.apply({ kind: "job-stop", job: "web", service: null });
    worker.cluster.pass();
    expect(worker.change()).toMatchObject({ upsert: [{ task: id, desired: "stopped" }] });
    worker.cluster.report(worker.cluster.task("web", "front", 1), "stopped");
    expect(worker.change()).toBeNull();
  });

  it("do not let a failed task run again", () => {
    const worker = new Worker();
    worker.place();
    worker.change();
    const task = worker.cluster.task("web", "front", 1);
    worker.cluster.report(task, "failed");
    expect(worker.change()).toMatchObject({ upsert: [{ task: task.id, desired: "stopped" }] });
  });

  it.each(["rejected", "lost"] as const)("remove a task that was %s", (end) => {
    const worker = new Worker();
    worker.place();
    worker.change();
    const task = worker.cluster.task("web", "front", 1);
    if (end === "lost") worker.cluster.liveness("a", "down");
    else worker.cluster.report(task, end);
    expect(worker.cluster.state.tasks.get(task.id)?.state).toBe(end);
    expect(worker.change()).toEqual({ upsert: [], remove: [task.id] });
    expect(worker.change()).toBeNull();
  });

  it("remove a task that was deleted from the history", () => {
    const worker = new Worker();
    worker.place();
    worker.change();
    const task = worker.cluster.task("web", "front", 1);
    worker.cluster.apply({ kind: "task-stop", task: task.id });
    worker.cluster.report(task, "stopped");
    worker.cluster.now += 60_000;
    worker.cluster.pass();
    const next = worker.cluster.task("web", "front", 1);
    worker.cluster.apply({ kind: "plan", actions: [{ kind: "forget", task: task.id }] });
    expect(worker.cluster.state.tasks.has(task.id)).toBe(false);
    expect(worker.change()).toMatchObject({ upsert: [{ task: next.id }], remove: [task.id] });
  });
});

function environment(changes: Parameters<typeof serviceSpec>[1]): Readonly<Record<string, string>> {
  const worker = new Worker();
  worker.place(changes);
  return worker.change()?.upsert[0]?.container.environment ?? {};
}

describe("a task's variables", () => {
  it("contain the ids of the task, its slot and its node", () => {
    const worker = new Worker();
    worker.place({ environment: { GREETING: "hello", ORCH_TASK: "mine" } });
    const assignment = worker.change()?.upsert[0];
    expect(assignment?.container).toMatchObject({
      slot: "web.front.1",
      job: "web",
      service: "front",
      publishAddress: "10.0.0.1",
      environment: {
        GREETING: "hello",
        ORCH_JOB: "web",
        ORCH_SERVICE: "front",
        ORCH_SLOT: "web.front.1",
        // The user's variables cannot override those of orch.
        ORCH_TASK: assignment?.task,
        ORCH_NODE: "id-a",
        ORCH_NODE_NAME: "a",
      },
    });
  });

  it("give a container the port inside the container, on all addresses", () => {
    expect(environment({ ports: [HTTP] })).toMatchObject({
      ORCH_PORT_80: "80",
      ORCH_PUBLISH_ADDRESS: "0.0.0.0",
    });
  });

  it("give a process the machine's port, on the publish address", () => {
    expect(environment({ ports: [HTTP], image: null, command: ["serve"] })).toMatchObject({
      ORCH_PORT_80: "8080",
      ORCH_PUBLISH_ADDRESS: "10.0.0.1",
    });
  });
});

function containerOf(changes: Parameters<typeof serviceSpec>[1]): Assignment["container"] {
  const worker = new Worker();
  worker.place(changes);
  return present(worker.change()?.upsert[0], "a task was placed").container;
}

describe("the templates of Docker Swarm", () => {
  it("are replaced in variables, the host name and the sources of mounts", () => {
    const volume = { target: "/d", readOnly: false, shared: true } as const;
    const {
      swarm,
      environment: found,
      options,
      volumes,
    } = containerOf({
      environment: {
        NODE: "{{.Node.Hostname}} {{ .Node.ID }}",
        TASK: "{{.Service.Name}}.{{.Task.Slot}} {{.Task.ID}}",
        PLATFORM: "{{.Node.Platform.OS}}/{{.Node.Platform.Architecture}}",
      },
      options: { hostname: "db-{{.Task.Slot}}", user: "{{.Task.Slot}}" },
      volumes: [
        { kind: "bind", source: "/srv/{{.Node.Hostname}}", ...volume },
        {
          kind: "named",
          name: "v",
          engineName: "v-{{.Task.Slot}}",
          driver: null,
          ...volume,
          target: "/v",
        },
      ],
    });
    expect(found).toMatchObject({
      NODE: `a ${swarmNodeId("id-a")}`,
      TASK: `web_front.1 ${swarm?.taskId}`,
    });
    expect(found["PLATFORM"]).toMatch(/^linux\/(?:x86_64|aarch64)$/);
    expect(options).toMatchObject({ hostname: "db-1", user: "{{.Task.Slot}}" });
    expect(volumes).toMatchObject([{ source: "/srv/a" }, { engineName: "v-1" }]);
  });

  it.each([
    ["{{.Task.Slot}}", ["v-1"]],
    ["{{ .Node.Hostname }}", ["v-a"]],
    // Each task has its own volume, so a new task must not look for the previous task's data.
    ["{{.Task.ID}}", []],
    ["{{ .Task.Name }}", []],
    ["{{.Service.ID}}", []],
    ['{{index .Service.Labels "a"}}', []],
    ["{{.Node.ID}}", [`v-${swarmNodeId("id-a")}`]],
  ])("are replaced in the names of volumes that must exist: %s", (template, expected) => {
    const worker = new Worker();
    const volume = { target: "/v", readOnly: false, shared: false, driver: null } as const;
    worker.place({
      volumes: [{ kind: "named", name: "v", engineName: `v-${template}`, ...volume }],
    });
    const first = worker.cluster.task("web", "front", 1);
    worker.cluster.report(first, "running");
    worker.cluster.apply({ kind: "task-stop", task: first.id });
    worker.cluster.report(first, "stopped");
    worker.cluster.now += 60_000;
    worker.cluster.pass();
    const next = worker.cluster.task("web", "front", 1);
    const change = worker.change()?.upsert.find(({ task }) => task === next.id);
    expect(change?.container.usedVolumes).toEqual(expected);
  });
});

describe("the values of templates", () => {
  it.each([
    ["{{.Service.ID}}", /^[0-9a-z]{25}$/],
    ["{{.Task.Name}}", /^web_front\.1\.[0-9a-z]{25}$/],
    ['{{ index .Service.Labels "com.docker.stack.namespace" }}', /^web$/],
    ['{{.Service.Labels.tier}}{{index .Service.Labels "constructor"}}', /^gold$/],
    ["a {{- .Task.Slot -}} b {{.Task.Slot}} c", /^a1b 1 c$/],
    ['{{"{{"}}.Task.Slot{{ "}}" }} {{`{{.Task.ID}}`}}', /^{{.Task.Slot}} {{.Task.ID}}$/],
    ["{{.Service.Labels}}", /^map\[com.docker.stack.namespace:web tier:gold\]$/],
  ])("include %s", (A, expected) => {
    const container = containerOf({ labels: { tier: "gold" }, environment: { A } });
    expect(container.environment["A"]).toMatch(expected);
  });

  it("reach each text of a mount, so that replicas do not share a folder", () => {
    const [written = [], filled] = ["/{{.Task.Slot}}", "/1"].map((path) => [
      { kind: "anonymous", target: `${path}/a`, readOnly: false } as const,
      {
        kind: "named",
        name: "v",
        target: path,
        labels: { path },
        driver: { name: "local", options: { device: path } },
        readOnly: false,
        shared: true,
      } as const,
    ]);
    expect(containerOf({ volumes: written }).volumes).toEqual(filled);
  });

  it("have the node's id as the slot of a global service", () => {
    const A = "{{.Service.Name}}.{{.Task.Slot}}.{{.Task.ID}}";
    const found = containerOf({ type: "system", swarmName: "Agent", environment: { A } });
    expect(found.environment["A"]).toBe(`Agent.${swarmNodeId("id-a")}.${found.swarm?.taskId}`);
    expect(found.swarm && swarmTaskName(found.swarm)).toBe(found.environment["A"]);
  });

  it.each(["", "a b\n/", "x".repeat(4_000)])(
    "never make an assignment invalid or huge: %#",
    (a) => {
      const label = "{{.Service.Labels.a}}";
      const volume = { target: "/v", readOnly: false, shared: false, driver: null } as const;
      const container = containerOf({
        labels: { a },
        options: { hostname: label },
        environment: { A: label.repeat(100) },
        volumes: [{ kind: "named", name: "v", engineName: label, ...volume }],
      });
      expect(containerSchema.safeParse(container).error).toBeUndefined();
      expect(JSON.stringify(container).length).toBeLessThan(40_000);
    },
  );

  it("are left alone if they are not those of Swarm", () => {
    const texts = { A: "{{.Name}}", B: "{{ index .Labels }}", C: "{{", D: "{{.constructor}}" };
    expect(containerOf({ environment: texts }).environment).toMatchObject(texts);
  });
});

describe("a missing folder of the machine", () => {
  const mount = {
    kind: "bind",
    source: "/srv/x",
    target: "/x",
    readOnly: false,
    shared: false,
  } as const;

  it("may be created until a task of the slot has started", () => {
    const worker = new Worker();
    worker.place({ volumes: [mount] });
    const first = worker.cluster.task("web", "front", 1);
    expect(worker.change()?.upsert[0]?.container.newMounts).toEqual(["/x"]);
    worker.cluster.report(first, "running");
    worker.cluster.apply({ kind: "task-stop", task: first.id });
    worker.cluster.report(first, "stopped");
    worker.cluster.now += 60_000;
    worker.cluster.pass();
    const next = worker.cluster.task("web", "front", 1);
    expect(next.id).not.toBe(first.id);
    const change = worker.change()?.upsert.find(({ task }) => task === next.id);
    expect(change?.container.newMounts).toEqual([]);
  });

  it.each([
    ["is only read", { readOnly: true }],
    ["must exist", { mustExist: true }],
    ["is the same on all nodes", { shared: true }],
  ] as const)("is never created if it %s", (_, changes) => {
    const worker = new Worker();
    worker.place({ volumes: [{ ...mount, ...changes }] });
    expect(worker.change()?.upsert[0]?.container.newMounts).toEqual([]);
  });
});

test("a port has the address that the service names", () => {
  const worker = new Worker();
  worker.place({
    ports: [
      { ...HTTP, address: "127.0.0.1" },
      { ...HTTP, host: 8081 },
    ],
  });
  expect(worker.change()?.upsert[0]?.container.ports).toEqual([
    { ...HTTP, address: "127.0.0.1" },
    { ...HTTP, host: 8081 },
  ]);
});

test("anonymous volumes are new only for a service that was created again by itself", () => {
  const worker = new Worker();
  const { cluster } = worker;
  const [db, idle] = [serviceSpec("db", { type: "system" }), serviceSpec("idle", { replicas: 0 })];
  const origin = (): unknown => {
    cluster.now += 60_000;
    cluster.settle();
    return worker.change()?.upsert.find(({ desired }) => desired === "running")?.container
      .volumesSinceMs;
  };
  cluster.put("j", db, idle);
  const first = origin();
  cluster.put("j", idle);
  origin();
  cluster.apply({ kind: "job-rollback", job: "j", to: 1, ifVersion: null });
  expect(origin()).toBe(first);
  cluster.apply({ kind: "service-remove", job: "j", service: "db", createdVersion: 3 });
  cluster.apply({ kind: "service-put", job: "j", service: db, ifIndex: 0 });
  const second = origin();
  expect(second).toBeGreaterThan(Number(first));
  cluster.put("j", { ...db, image: "new" });
  expect(origin()).toBe(second);
});
