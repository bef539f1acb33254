import * as fc from "fast-check";
import { expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import type { Assignment } from "../../../runtime/worker/checkpoint.ts";
import type { Command, PlanAction } from "../../../state/command.ts";
import type { NodeId, TaskId } from "../../../state/ids.ts";
import type { Outcome } from "../../../state/outcome.ts";
import { MONITOR_MS } from "../../../state/jobs/rollout.ts";
import { Directory } from "../../../state/overlay/directory.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import {
  idOf,
  jobPut,
  nodeFacts,
  serviceSpec,
  TestCluster,
} from "../../../test/fixtures/cluster.ts";
import { OVERLAY_OFF, OVERLAY_ON } from "../../../test/fixtures/overlay-facts.ts";
import { action, NODES, perform } from "../../../test/fixtures/random-cluster.ts";
import { decodeMessage, encodeMessage } from "../../network/wire.ts";
import { SessionTable } from "../manager/worker-sessions.ts";
import type { AssignmentUpdate } from "../message.ts";
import { DRAIN_MS, OVERLAY_PAGE_CHARACTERS, PROXY_DRAIN_MS } from "../timing.ts";
import { Pages } from "./pages.ts";
import { targetsOf } from "../../../state/overlay/targets.ts";
import { LOSS_WAIT_MS } from "../../../scheduler/rollout/steps.ts";
import { INGRESS_SETTINGS } from "../../../state/names.ts";
import { serviceCommandOf, serviceStep } from "../../../test/fixtures/service-commands.ts";
import { ClusterRows } from "./cluster-rows.ts";

const MEMBERS = {
  list: [],
  revision: 0,
  since: () => null,
  index: 1,
  keys: { memberSecret: "", memberKey: "" },
};
const PORTS = [{ container: 80, host: 80, protocol: "tcp" }] as const;
const [A, B] = [idOf("a"), idOf("b")];

/** Its nodes carry the overlay, unless their facts say otherwise. */
class OverlayCluster extends TestCluster {
  override apply(command: Command, key: string | null = null): Outcome {
    if (command.kind !== "node-admit" && command.kind !== "node-facts")
      return super.apply(command, key);
    return super.apply({ ...command, facts: { overlay: OVERLAY_ON, ...command.facts } }, key);
  }
}

/** A manager's sessions, and what its workers have received. */
class Sessions {
  readonly cluster: TestCluster;
  readonly table = new SessionTable(0);
  readonly assignments = new Map<TaskId, Assignment>();
  /** The nodes whose kernels confirm nothing. */
  readonly slow = new Set<NodeId>();
  readonly #workers = new Map<NodeId, { pages: Pages; rows: Directory }>();

  constructor(cluster: TestCluster, names: readonly string[] = NODES) {
    this.cluster = cluster;
    for (const name of names) this.open(idOf(name));
  }

  open(node: NodeId): void {
    this.table.open(node, 1, { reports: [], membersRevision: -1 }, this.cluster.now);
    this.#workers.set(node, { pages: new Pages(), rows: new Directory() });
  }

  rows(node: NodeId): Directory {
    return present(this.#workers.get(node), "the node has a session").rows;
  }

  send(): ReturnType<SessionTable["updates"]> {
    const { events, state, now } = this.cluster;
    for (const { node } of events) if (node !== null) this.table.touch(node);
    this.table.overlay.rows.note(events.splice(0));
    return this.table.updates(state, MEMBERS, now);
  }

  /** Delivers and acknowledges the updates that are due. */
  step(): readonly AssignmentUpdate[] {
    return this.send().map(({ to, message }) => {
      const { overlay, tasks, seq } = message;
      const whole = (overlay && this.#workers.get(to)?.pages.add(overlay)) ?? null;
      if (whole !== null) this.rows(to).apply(whole.change, whole.full);
      if (whole !== null && !this.slow.has(to)) this.table.overlay.confirm(to, seq);
      for (const each of tasks?.upsert ?? []) this.assignments.set(each.container.task, each);
      this.table.beat(to, null, seq, this.cluster.now);
      return message;
    });
  }

  sync(): readonly AssignmentUpdate[] {
    const updates = this.step();
    return updates.length === 0 ? [] : [...updates, ...this.sync()];
  }

  /** Lets time pass, and returns what the worker of a task has then been told. */
  desiredAfter(ms: number, task: TaskId): string | undefined {
    this.sync();
    this.cluster.now += ms;
    this.table.endDrains(this.cluster.now);
    this.sync();
    return this.assignments.get(task)?.desired;
  }
}

function on(node: string, name: string, changes: Partial<ServiceSpec> = {}): ServiceSpec {
  const constraints = [{ attribute: "node.name", operator: "==", value: node }] as const;
  return serviceSpec(name, { constraints, ...changes });
}

/** A cluster whose node `a` runs the service `j.web`. `task` is its first task. */
function running(changes: Partial<ServiceSpec> = {}) {
  const cluster = new OverlayCluster();
  cluster.admit("a", "b", "c");
  cluster.put("j", on("a", "web", changes));
  cluster.settle();
  cluster.report(cluster.task("j", "web", 1), "running", { attempts: 2, startedAtMs: cluster.now });
  const sessions = new Sessions(cluster);
  sessions.sync();
  return { cluster, sessions, task: cluster.task("j", "web", 1).id };
}

function contents({ peers, services, endpoints }: Directory): readonly object[] {
  return [peers, services, endpoints].map((rows) => Object.fromEntries<object>(rows));
}

test("after any commands, the changes add up to what a new manager would send", async () => {
  await fc.assert(
    fc.property(fc.array(action, { minLength: 20, maxLength: 50 }), (steps) => {
      const { cluster, sessions } = running({ ports: PORTS });
      const plans: (readonly PlanAction[])[] = [];
      for (const step of steps) {
        perform(cluster, step, plans);
        sessions.sync();
      }
      const anew = new Sessions(cluster);
      anew.sync();
      const ready = [...cluster.state.nodes.values()].filter((node) => node.liveness === "ready");
      for (const { id } of ready)
        expect(contents(sessions.rows(id))).toEqual(contents(anew.rows(id)));
    }),
    { numRuns: 60 },
  );
});

test("so do the changes of single services", async () => {
  await fc.assert(
    fc.property(fc.array(serviceStep, { minLength: 20, maxLength: 40 }), (steps) => {
      const { cluster, sessions } = running();
      const expectLikeNew = (): void => {
        sessions.sync();
        const anew = new ClusterRows();
        anew.refresh(cluster.state);
        expect(contents(sessions.table.overlay.rows.directory)).toEqual(contents(anew.directory));
      };
      for (const step of steps) {
        cluster.apply(serviceCommandOf(step, cluster.state));
        expectLikeNew();
        cluster.pass();
        cluster.work();
        expectLikeNew();
      }
    }),
    { numRuns: 12 },
  );
});

test("a node without tasks gets only the other nodes and the published services", () => {
  const { cluster, sessions } = running();
  cluster.put("k", on("a", "web", { ports: PORTS }));
  cluster.admitWith("d", { overlay: OVERLAY_OFF });
  sessions.sync();
  expect([...sessions.rows(A).services.keys()]).toEqual(["j.web", "k.web"]);
  expect([...sessions.rows(B).services.keys()]).toEqual(["k.web"]);
  expect(sessions.rows(B).peers.size).toBe(3);
  expect(sessions.rows(idOf("d")).range).toBeNull();
});

test("every node gets the routes and tasks of a service, for as long as it has a domain", () => {
  const { cluster, sessions, task } = running();
  const routes = [{ domain: "shop.test", path: "/", port: 80 }];
  const rowsOfB = (...services: readonly ServiceSpec[]) => {
    cluster.put("j", ...services);
    sessions.sync();
    const rows = sessions.rows(B);
    return [rows.services.get("j.web")?.routes, rows.endpoints.get(task)?.routePorts];
  };
  expect(rowsOfB(on("a", "web", { routes }))).toEqual([routes, []]);
  expect(rowsOfB(on("a", "web"))).toEqual([undefined, undefined]);
  expect(cluster.task("j", "web", 1)).toMatchObject({ id: task, desired: "running" });
});

test.for([
  [{}, []],
  [{ image: "next" }, [{ wanted: 90, own: 80 }]],
] as const)("an old task keeps its port only if more has changed: %j", ([changes, ports]) => {
  const route = { domain: "shop.test", path: "/" };
  const { cluster, sessions, task } = running({ routes: [{ ...route, port: 80 }] });
  cluster.put("j", on("a", "web", { routes: [{ ...route, port: 90 }], ...changes }));
  sessions.sync();
  expect(sessions.rows(B).endpoints.get(task)?.routePorts).toEqual(ports);
});

test("an old task keeps its protocol in an update, also one that was a fix", () => {
  const route = { domain: "shop.test", path: "/", port: 80 };
  const { cluster, sessions, task } = running({ routes: [route] });
  cluster.now += MONITOR_MS;
  const after = (changes: Partial<ServiceSpec>): unknown => {
    cluster.put("j", on("a", "web", changes));
    sessions.sync();
    return sessions.rows(B).endpoints.get(task)?.routeProtocols;
  };
  const secure = [{ ...route, protocol: "https" } as const];
  expect(after({ routes: secure })).toBeUndefined();
  expect(after({ routes: secure, image: "next" })).toBeUndefined();
  expect(after({ routes: [route], image: "plain" })).toEqual([
    { route: "shop.test/", own: "https" },
  ]);
});

test("a process reaches a service of its job, also after that has changed its network", () => {
  const { cluster, sessions } = running();
  const process = on("b", "tool", { image: null, driver: "process", command: ["x"] });
  for (const name of ["one", "two"]) {
    const options = { expose: ["5432/tcp"] };
    cluster.put("k", on("a", "1st-db", { networks: [{ name }], options }), process);
    cluster.settle();
    for (const update of sessions.sync())
      expect(decodeMessage(encodeMessage(update))).not.toBeNull();
    expect(sessions.rows(B).endpointsOf("k.1st-db")).toMatchObject([{ state: "serving" }]);
  }
  const { container } = sessions.assignments.get(cluster.task("k", "tool", 1).id) ?? {};
  expect(container?.environment).toMatchObject({
    "1ST_DB_HOST": "10.192.0.2",
    "1ST_DB_PORT": "5432",
  });
});

test.each<readonly [string, () => Command]>([
  ["its job is stopped", () => ({ kind: "job-stop", job: "j", service: null })],
  ["its slot is gone", () => jobPut("j", serviceSpec("web", { replicas: 0 }))],
  ["its node is removed", () => ({ kind: "node-remove", node: A, force: true })],
  [
    "its node has no overlay",
    () => ({ kind: "node-facts", node: A, facts: nodeFacts("a", { overlay: OVERLAY_OFF }) }),
  ],
])("a lost task has a row until %s", (_, command) => {
  const { cluster, sessions, task } = running({ ports: PORTS });
  cluster.liveness("a", "down");
  cluster.settle();
  sessions.sync();
  expect(sessions.rows(B).endpoints.get(task)?.state).toBe("unknown");
  cluster.apply(command());
  sessions.sync();
  expect(sessions.rows(B).endpoints.size).toBe(0);
});

/** The node of a task returns after the service has got `next`. The node `b` is slow. */
function returned(first: Partial<ServiceSpec>, next: Partial<ServiceSpec>) {
  const { cluster, sessions, task } = running({ ports: PORTS, ...first });
  cluster.liveness("a", "down");
  cluster.put("j", on("c", "web", { ports: PORTS, ...first, ...next }));
  for (let round = 0; round < 4; round++) {
    cluster.now += LOSS_WAIT_MS;
    cluster.settle();
  }
  sessions.sync();
  sessions.slow.add(B);
  const others = cluster.live("j").map(({ id }) => id);
  cluster.liveness("a", "ready", [task]);
  cluster.pass();
  sessions.sync();
  return { cluster, sessions, task, others };
}

test.for([{ image: "nginx:2" }, { replicas: 0 }])(
  "a task that returns after %j has its row until it has ended",
  (next) => {
    const { cluster, sessions, task, others } = returned({}, next);
    const states = () => [A, B].map((node) => sessions.rows(node).endpoints.get(task)?.state);
    expect(states()).toEqual(["draining", "draining"]);
    expect(sessions.desiredAfter(DRAIN_MS, task)).toBe("stopped");
    expect(states()).toEqual(["draining", "draining"]);
    cluster.settle();
    sessions.sync();
    expect(states()).toEqual([undefined, undefined]);
    expect(cluster.live("j").map(({ id }) => id)).toEqual(others);
  },
);

test.for<Partial<ServiceSpec>>([{ partition: "at-most-one" }, { update: { order: "stop-first" } }])(
  "with %j, a returned task does not drain beside its replacement",
  (first) => {
    const { sessions, task, others } = returned(first, { image: "nginx:2" });
    expect([others.length, sessions.rows(A).endpoints.has(task)]).toEqual([1, false]);
  },
);

test("a stop waits for a slow node, but for at most 10 s", () => {
  const { cluster, sessions, task } = running({ ports: PORTS });
  sessions.slow.add(B);
  cluster.apply({ kind: "task-stop", task });
  expect(sessions.desiredAfter(DRAIN_MS - 1, task)).toBe("running");
  expect(sessions.table.endDrains(cluster.now + 1)).toMatchObject([{ slow: "b" }]);
  expect(sessions.desiredAfter(1, task)).toBe("stopped");
});

test.each([
  [true, "running"],
  [false, "stopped"],
])(
  "a stop waits until a node has dropped a row that it needs no more (slow: %s)",
  (isSlow, desired) => {
    const { cluster, sessions, task } = running();
    cluster.put("j", on("a", "web"), on("b", "client"));
    cluster.put("other", on("a", "web"));
    cluster.settle();
    sessions.sync();
    expect(sessions.rows(B).endpoints.has(task)).toBe(true);
    if (isSlow) sessions.slow.add(B);
    cluster.put("j", on("a", "web"));
    cluster.settle();
    sessions.sync();
    expect(sessions.rows(B).endpoints.has(task)).toBe(false);
    cluster.apply({ kind: "task-stop", task });
    expect(sessions.desiredAfter(0, task)).toBe(desired);
    const unrelated = cluster.task("other", "web", 1).id;
    cluster.apply({ kind: "task-stop", task: unrelated });
    expect(sessions.desiredAfter(0, unrelated)).toBe("stopped");
  },
);

test.each(["never knew the task", "is down", "is cut off"])(
  "a stop does not wait for a node that %s",
  (why) => {
    const { cluster, sessions, task } = running({ ports: why.startsWith("never") ? [] : PORTS });
    sessions.slow.add(B);
    cluster.apply({ kind: "task-stop", task });
    if (why === "is down") cluster.liveness("b", "down");
    if (why === "is cut off") sessions.table.peerLost(B, cluster.now);
    expect(sessions.desiredAfter(0, task)).toBe("stopped");
  },
);

test("a new manager waits for a node that has not opened its session yet", () => {
  const { cluster, task } = running();
  cluster.apply({ kind: "task-stop", task });
  const sessions = new Sessions(cluster, ["a", "c"]);
  expect(sessions.desiredAfter(1_000, task)).toBe("running");
  sessions.open(B);
  expect(sessions.desiredAfter(0, task)).toBe("stopped");
});

test("a stop waits for a proxy, unless the whole service stops", () => {
  const { cluster, sessions, task } = running({
    replicas: 3,
    labels: { "traefik.enable": "true" },
  });
  cluster.apply({ kind: "task-stop", task });
  expect(sessions.desiredAfter(PROXY_DRAIN_MS - 1, task)).toBe("running");
  expect(sessions.desiredAfter(1, task)).toBe("stopped");
  const second = cluster.task("j", "web", 2).id;
  cluster.apply({ kind: "job-stop", job: "j", service: null });
  cluster.apply({ kind: "task-stop", task: second });
  expect(sessions.desiredAfter(0, second)).toBe("stopped");
});

test("a new manager keeps a replaced task for a proxy, even if it sees no other one serve", () => {
  const web = { labels: { "traefik.enable": "true" }, update: { monitorMs: 0 } };
  const { cluster, task } = running(web);
  cluster.put("j", on("a", "web", { ...web, image: "nginx:2" }));
  cluster.pass();
  cluster.work();
  cluster.pass();
  cluster.report(cluster.task("j", "web", 1), "running", { pause: "unseen" });
  const sessions = new Sessions(cluster);
  expect(sessions.desiredAfter(PROXY_DRAIN_MS - 1, task)).toBe("running");
  expect(sessions.desiredAfter(1, task)).toBe("stopped");
});

test.each([true, false])("a stop outlasts a poll of the Docker API (slow node: %s)", (isSlow) => {
  const { cluster, sessions, task } = running({
    replicas: 2,
    labels: { "traefik.enable": "true" },
  });
  cluster.put("edge", serviceSpec("proxy", { dockerApi: "swarm" }));
  if (isSlow) sessions.slow.add(A);
  cluster.apply({ kind: "task-stop", task });
  expect(sessions.desiredAfter(17_000, task)).toBe("running");
  expect(sessions.desiredAfter(1_000, task)).toBe("stopped");
});

/** Gives the node `b` its first task in a network whose rows have about 9 MB. */
function crowded() {
  const { cluster, sessions } = running();
  const aliases = Array.from({ length: 50 }, (_, i) => `${"a".repeat(200)}${i}`);
  const networks = [{ name: "n", engineName: "shared", aliases }];
  const services = Array.from({ length: 900 }, (_, i) =>
    serviceSpec(`s${i}`, { replicas: 0, networks }),
  );
  cluster.put("many", ...services);
  cluster.put("k", on("b", "web", { networks }));
  cluster.settle();
  return { cluster, sessions };
}

test("many rows come in pages, and take effect together with the task that needs them", () => {
  const { cluster, sessions } = crowded();
  const task = cluster.task("k", "web", 1).id;
  sessions.step();
  expect(sessions.rows(B).services.size).toBe(0);
  expect(sessions.assignments.has(task)).toBe(false);
  cluster.apply({ kind: "job-stop", job: "many", service: "s0" });
  for (const page of sessions.sync())
    expect(encodeMessage(page).length).toBeLessThan(1.1 * OVERLAY_PAGE_CHARACTERS);
  expect(sessions.rows(B).services.size).toBe(900);
  expect(sessions.assignments.has(task)).toBe(true);
});

test("only one page is under way, and all begin anew if it is lost", () => {
  const { cluster, sessions } = crowded();
  sessions.step();
  expect(sessions.send()).toHaveLength(1);
  cluster.apply({ kind: "job-stop", job: "many", service: "s0" });
  expect(sessions.send()).toEqual([]);
  cluster.now += 3_000;
  sessions.table.beat(B, null, 0, cluster.now);
  sessions.sync();
  expect(sessions.rows(B).services.size).toBe(900);
});

test("a network is internal for all jobs as long as one declares it so", () => {
  const networks = [{ name: "n", engineName: "shop_back", isExternal: true }] as const;
  const { cluster, sessions, task } = running({ networks });
  for (const isInternal of [true, false, true]) {
    cluster.put(
      "shop",
      on("b", "db", { networks: [{ name: "back", ...(isInternal && { isInternal }) }] }),
    );
    for (const manager of [sessions, new Sessions(cluster)]) {
      manager.sync();
      expect(manager.rows(A).endpoints.get(task)?.isInternal).toBe(isInternal);
    }
  }
});

test.each([
  ["after", "running"],
  ["before", "stopped"],
])("a sidecar that is stopped %s its primary is %s during the drain", (when, desired) => {
  const { cluster, sessions, task } = running({ ports: PORTS });
  cluster.put(
    "j",
    on("a", "web", { ports: PORTS }),
    serviceSpec("side", { options: { networkMode: "service:web" } }),
  );
  cluster.settle();
  sessions.sync();
  sessions.slow.add(B);
  const side = cluster.task("j", "side", 1).id;
  for (const id of when === "after" ? [task, side] : [side, task])
    cluster.apply({ kind: "task-stop", task: id });
  expect(sessions.desiredAfter(DRAIN_MS - 1, side)).toBe(desired);
  expect(sessions.desiredAfter(1, side)).toBe("stopped");
});

test("a successor gets connections after its trial, and only then does the old task stop", () => {
  const { cluster, sessions, task } = running({ ports: PORTS });
  const targets = (): readonly TaskId[] => {
    sessions.sync();
    return targetsOf(sessions.rows(B).endpointsOf("j.web"), new Set()).map((row) => row.task);
  };
  cluster.put("j", on("a", "web", { ports: PORTS, image: "nginx:2" }));
  cluster.pass();
  cluster.work();
  expect(cluster.live("j")).toMatchObject([{ state: "running" }, { state: "running" }]);
  expect(targets()).toEqual([task]);
  sessions.slow.add(B);
  cluster.now += 5_000;
  // One plan records that the rollout has begun, and the next one promotes the task.
  cluster.pass();
  cluster.pass();
  expect(targets()).toEqual([cluster.live("j")[1]?.id]);
  expect(sessions.desiredAfter(DRAIN_MS - 1, task)).toBe("running");
  expect(sessions.desiredAfter(1, task)).toBe("stopped");
});

test("an update keeps the old tasks for a while, if a node that knows them is lost", () => {
  const web = { constraints: [], replicas: 3, update: { monitorMs: 0 } };
  const { cluster } = running(web);
  const images = (): ReadonlySet<unknown> =>
    new Set(cluster.live("j").map(({ spec }) => spec.image));
  cluster.put("j", serviceSpec("web", { ...web, image: "nginx:2" }));
  cluster.liveness("c", "down");
  cluster.settle();
  expect(images()).toEqual(new Set(["nginx:1"]));
  cluster.now += LOSS_WAIT_MS;
  cluster.settle();
  expect(images()).toEqual(new Set(["nginx:2"]));
});

function needs(service: string): Pick<ServiceSpec, "dependsOn"> {
  return { dependsOn: [{ service, condition: "started", isRequired: true, restarts: false }] };
}

test.for<Command>([
  { kind: "job-stop", job: "j", service: null },
  { kind: "job-remove", job: "j", force: true },
])("after $kind, a service has its row until its dependents and its tasks have ended", (stop) => {
  const { cluster, sessions, task } = running({ ports: PORTS });
  cluster.put("j", on("a", "web", { ports: PORTS }), on("b", "app", needs("web")));
  cluster.settle();
  const row = (): unknown => {
    sessions.sync();
    return sessions.rows(A).services.get("j.web");
  };
  cluster.apply(stop);
  expect(row()).toMatchObject({ ports: PORTS });
  expect(sessions.rows(B).endpoints.get(task)?.state).toBe("serving");
  cluster.put("k", on("c", "web", { ports: PORTS }));
  expect(row()).toMatchObject({ ports: [] });
  cluster.report(cluster.task("j", "app", 1), "stopped");
  cluster.pass();
  expect(row()).toBeDefined();
  expect(sessions.rows(A).endpoints.get(task)?.state).toBe("draining");
  cluster.report(cluster.task("j", "web", 1), "stopped");
  expect(row()).toBeUndefined();
});

test("a worker gets the rows of other jobs only as a proxy, and only those with routes", () => {
  const { cluster, sessions } = running({ routes: [{ domain: "shop.test", path: "/", port: 80 }] });
  const keysAfter = (change: () => unknown): readonly string[] => {
    change();
    cluster.settle();
    sessions.sync();
    const { services, endpoints } = sessions.rows(B);
    expect(endpoints.size).toBe(services.size);
    return [...services.keys()].toSorted();
  };
  const enable = (workers: readonly NodeId[]) => () => {
    const rest = { httpPort: 80, httpsPort: 443, loadBalancers: [], authority: { kind: "none" } };
    const settings = JSON.stringify({ isEnabled: true, constraints: [], workers, ...rest });
    const data = Buffer.from(settings).toString("base64url");
    cluster.apply({ kind: "config-put", name: INGRESS_SETTINGS, data, ifVersion: null });
  };
  const publish = () => cluster.put("k", on("a", "web", { ports: PORTS }));
  expect(keysAfter(publish)).toEqual(["j.web", "k.web"]);
  expect(keysAfter(() => cluster.demote("b"))).toEqual([]);
  expect(keysAfter(enable([]))).toEqual([]);
  expect(keysAfter(enable([B]))).toEqual(["j.web"]);
  expect(keysAfter(enable([A]))).toEqual([]);
  const join = () => cluster.put("k", on("a", "web", { ports: PORTS }), on("b", "db"));
  expect(keysAfter(join)).toEqual(["k.db", "k.web"]);
  const promote = () => cluster.apply({ kind: "node-role", node: B, role: "member" });
  expect(keysAfter(promote)).toEqual(["j.web", "k.db", "k.web"]);
});

test("other nodes learn what a process on a worker may reach, until it has ended", () => {
  const { cluster, sessions } = running();
  const topics = () => {
    cluster.settle();
    sessions.sync();
    return sessions.rows(A).peers.get(B)?.workerTopics;
  };
  cluster.demote("b");
  expect(topics()).toEqual([]);
  cluster.put("j", on("a", "web"), on("b", "tool", { image: null, driver: null, command: ["x"] }));
  expect(topics()).toContain("job j");
  cluster.put("j", on("a", "web"));
  expect(topics()).toEqual([]);
});
