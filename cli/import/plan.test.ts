import * as fc from "fast-check";
import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import type { RunningContainer } from "../../compose/swarm/shape.ts";
import { takenPorts } from "../../state/overlay/handover.ts";
import { swarmNodeId } from "../../state/swarm/ids.ts";
import {
  entry,
  mount,
  orchNode,
  type Sketch,
  swarmNode,
  swarmOf,
} from "../../test/fixtures/swarm-sketch.ts";
import { composeFiles } from "./files.ts";
import { constraintHere, matchMachines } from "./machines.ts";
import { constraintsOf, memoOf, parked, placed, returning } from "./parking.ts";
import { type Plan, planImport } from "./plan.ts";
import type { Orch, Swarm } from "./shapes.ts";
import { type Move, specAt } from "./stages.ts";
import { type Step, stepsOf } from "./steps.ts";

/** The image `redis` declares a volume. */
function containersOf({ services, tasks }: Swarm): Orch["containers"] {
  const on = (n: number): RunningContainer[] =>
    services
      .filter(({ ID }) =>
        tasks.some(
          (task) =>
            task.ServiceID === ID && task.NodeID === `s${n}` && task.Status.State === "running",
        ),
      )
      .map(({ ID, Spec }) => ({
        serviceId: ID,
        serviceName: ID,
        volumes: Spec.TaskTemplate.ContainerSpec?.Image === "redis" ? ["/data/"] : [],
      }));
  return new Map([1, 2, 3].map((n) => [`o${n}`, on(n)]));
}

function obstaclesOf(swarm: Swarm, here: Partial<Orch> = {}): string | undefined {
  return plan(swarm, here).services[0]?.obstacles.join();
}

function plan(swarm: Swarm, here: Partial<Orch> = {}, names: readonly string[] = []): Plan {
  const orch = {
    services: [],
    networks: [],
    configs: [],
    secrets: [],
    nodes: [1, 2, 3].map((n) => orchNode(n)),
    containers: containersOf(swarm),
    ...here,
  };
  return planImport(swarm, orch, { names, discardsAnonymous: false });
}

function firstMove({ services }: Plan): Move {
  return present(services[0]?.move, "the service can be translated");
}

function port(PublishMode: string, PublishedPort?: number): object {
  return {
    EndpointSpec: { Ports: [{ Protocol: "tcp", TargetPort: 80, PublishedPort, PublishMode }] },
  };
}

const DATA = mount("shop_data");
const MOTTO = {
  Configs: [
    {
      ConfigID: "c",
      ConfigName: "motto",
      File: { Name: "/motto", UID: "0", GID: "0", Mode: 0o444 },
    },
  ],
};

test("machines are matched by address before name, and a dead twin gets no node", () => {
  const twin = swarmNode(1, { ID: "old", Status: { State: "down", Addr: "10.0.0.1" } });
  const paused = swarmNode(3, { Spec: { Availability: "pause", Labels: { a: "1", b: "2" } } });
  const machines = matchMachines(
    [twin, swarmNode(1), swarmNode(2), paused],
    [orchNode(1, { name: "m2" }), orchNode(3, { addresses: [], labels: { a: "own" } })],
  );
  expect(Object.fromEntries(machines.map(({ swarmId, node }) => [swarmId, node?.id]))).toEqual({
    s1: "o1",
    s3: "o3",
  });
  expect([machines[3]?.labels, machines[3]?.action]).toEqual([{ b: "2" }, "cordon"]);
  expect(constraintHere("node.hostname==M1", machines)).toBe("node.hostname == m2");
  expect(constraintHere("node.id != s3", machines)).toBe(`node.id != ${swarmNodeId("o3")}`);
});

test.for([
  ["shop_data", false, true],
  ["shop_data", true, false],
  ["/srv", false, true],
  ["/srv", true, false],
  ["/var/run/docker.sock", false, false],
] as const)("a mount of %s, read-only: %s, stops first: %s", ([source, isReadOnly, stopsFirst]) => {
  const made = plan(
    swarmOf({ db: { container: { Image: "redis", ...mount(source, isReadOnly) } } }),
  );
  expect(made.services[0]).toMatchObject({ obstacles: [], move: { stopsFirst } });
});

test.for<[string, Sketch]>([
  ["are on m4", { container: DATA, on: [4] }],
  ["is unknown", { container: DATA, spec: { Mode: { Replicated: { Replicas: 2 } } } }],
  ["other names", { container: mount("d-{{.Task.Slot}}"), on: [1, 0, 2] }],
  ["other names", { container: mount("d-{{.Node.ID}}") }],
  ["anonymous volume", { container: mount("") }],
  ["anonymous volume", { container: { Image: "redis" }, on: [3] }],
  ["may have anonymous", { on: [4] }],
  ["macvlan", { networks: ["lan"] }],
  ["other content", { container: MOTTO }],
])("a service cannot move: %s", ([words, db]) => {
  const configs = [{ ID: "x", Spec: { Name: "motto", Data: btoa("bye") } }];
  expect(plan(swarmOf({ db }), { configs }).services[0]?.obstacles.join()).toContain(words);
});

test.for([
  ["10.193.0.0/16", 1],
  ["10.0.1.0/24", 0],
  ["fd00::/64", 0],
] as const)("a network of Swarm with %s makes %i obstacles", ([Subnet, count]) => {
  const swarm = swarmOf({ web: {} });
  const other = {
    Id: "x",
    Name: "x",
    Driver: "overlay",
    Scope: "swarm",
    IPAM: { Config: [{ Subnet }] },
  };
  expect(
    plan({ ...swarm, networks: [...swarm.networks, other] }).services[0]?.obstacles,
  ).toHaveLength(count);
});

test.for([
  ["updating", true],
  ["paused", true],
  ["rollback_started", true],
  ["rollback_paused", true],
  ["completed", false],
  ["rollback_completed", false],
] as const)("an update that is %s is an obstacle: %s", ([State, isObstacle]) => {
  const swarm = swarmOf({ web: {} });
  const services = swarm.services.map((each) => ({ ...each, UpdateStatus: { State } }));
  expect(obstaclesOf({ ...swarm, services }) !== "").toBe(isObstacle);
});

test.for([{}, { Mode: { Global: {} } }])("data moves only if all writers are known: %j", (spec) => {
  const swarm = swarmOf({ db: { container: DATA, spec } });
  const lost = {
    ServiceID: "shop_db",
    NodeID: "s4",
    DesiredState: "shutdown",
    Status: { State: "running" },
  };
  const services = [entry(specAt(firstMove(plan(swarm)), "serving"))];
  const seenOn = (...on: number[]): string | undefined =>
    obstaclesOf(swarm, { containers: containersOf(swarmOf({ db: { on } })) });
  expect(seenOn(1)).toBe("");
  expect(seenOn()).toContain("same engine");
  expect(seenOn(1, 2)).toContain("may run on m2");
  expect(obstaclesOf({ ...swarm, tasks: [...swarm.tasks, lost] })).toContain("may run on m4");
  expect(obstaclesOf(swarm, { services })).toContain("started again in Swarm");
});

test("a global service must run somewhere in orch, even if none of its machines is usable", () => {
  expect(
    firstMove(plan(swarmOf({ web: { on: [4], spec: { Mode: { Global: {} } } } }))).needed,
  ).toBe(1);
});

test.for(["drain", "pause"])(
  "a node with tasks does not get the availability %s",
  (Availability) => {
    const machines = matchMachines(
      [swarmNode(1, { Spec: { Availability } })],
      [orchNode(1, { tasks: 1 })],
    );
    expect(machines[0]?.action).toBeNull();
  },
);

test.for([
  [1, "swarm"],
  [2, undefined],
] as const)("only a manager's socket shows the cluster: machine %i", ([n, dockerApi]) => {
  const swarm = swarmOf({ proxy: { on: [n], container: mount("/var/run/docker.sock") } });
  const nodes = [swarmNode(1, { ManagerStatus: { Addr: "10.0.0.1:2377" } }), swarmNode(2)];
  expect(firstMove(plan({ ...swarm, nodes })).service.dockerApi).toBe(dockerApi);
});

test("services that share a volume get slots that agree, or do not move", () => {
  const { places } = plan(
    swarmOf({ a: { container: DATA, on: [1, 3] }, b: { container: DATA, on: [3] } }),
  );
  expect(places.get("shop_a")?.map(({ node }) => node)).toEqual(["o3", "o1"]);
  const apart = plan(swarmOf({ a: { container: DATA, on: [1] }, b: { container: DATA, on: [3] } }));
  expect(apart.services[1]?.obstacles.join()).toContain("same volume");
});

test("what has ended does not run again", () => {
  const made = plan(
    swarmOf({
      a: { hasEnded: true },
      b: { spec: { Mode: { ReplicatedJob: {} } } },
      c: { hasEnded: true, spec: { Mode: { Global: {} } } },
    }),
  );
  expect(made.groups.flat().map(({ name, service }) => [name, service.replicas])).toEqual([
    ["shop_a", 0],
  ]);
});

test("a host port is taken only on its machines, and the service stays on them", () => {
  const move = firstMove(plan(swarmOf({ web: { on: [1, 3], spec: port("host", 81) } })));
  expect(constraintsOf(move.spec)).toEqual(["node.hostname != m2"]);
  const stages = (["hidden", "serving", "bound", "moved"] as const).map((stage) =>
    specAt(move, stage),
  );
  const taken = [{ host: 81, container: 80, protocol: "tcp", nodes: ["o1", "o3"] }];
  expect(stages.map(({ Labels }) => takenPorts({ labels: Labels }))).toEqual([
    [],
    taken,
    taken,
    null,
  ]);
  expect(stages.map(({ EndpointSpec }) => EndpointSpec?.Ports?.length)).toEqual([0, 0, 1, 1]);
});

test.for([
  [{ Global: {} }, DATA],
  [{ Replicated: {} }, mount("/etc/traefik", true)],
])("a service of the managers does not go to machines without its data: %j", ([Mode, data]) => {
  const Placement = { Constraints: ["node.role==manager"] };
  const TaskTemplate = { ContainerSpec: { Image: "app", ...data }, Placement };
  const move = firstMove(plan(swarmOf({ db: { spec: { Mode, TaskTemplate } } })));
  expect(constraintsOf(move.spec).slice(1)).toEqual(["node.hostname != m2", "node.hostname != m3"]);
});

test("a port that Swarm has chosen keeps its number", () => {
  const swarm = swarmOf({ web: { spec: port("ingress") } });
  const Endpoint = { Ports: [{ Protocol: "tcp", TargetPort: 80, PublishedPort: 30_007 }] };
  const services = swarm.services.map((each) => ({ ...each, Endpoint }));
  expect(firstMove(plan({ ...swarm, services })).ports[0]?.host).toBe(30_007);
});

test.for([{}, { Mode: { Global: {} } }])("an interrupted move has the same plan: %j", (spec) => {
  const swarm = swarmOf({ db: { container: DATA, on: [3, 2], spec } });
  const move = firstMove(plan(swarm));
  const stopped = parked(present(swarm.services[0], "it exists").Spec, move.memo);
  for (const there of [
    stopped,
    parked(stopped, move.memo),
    returning(stopped, move.memo, 1, ["s2", "s3"]),
  ]) {
    const later = { ...swarm, tasks: [], services: [entry(there)] };
    for (const services of [[], [entry(specAt(move, "serving"))]])
      expect(plan(later, { services }).groups).toEqual([[move]]);
    expect(plan(later, { services: [entry(move.spec)] }).groups).toEqual([]);
  }
  expect(memoOf(placed(stopped, 1, []))).toBeNull();
  expect(plan(swarm, { services: [entry(move.spec)] }).services[0]?.obstacles.join()).toContain(
    "already has",
  );
});

test("a part of a stack moves with a warning, and its file has the whole stack", () => {
  const swarm = swarmOf({ api: { container: MOTTO }, web: {}, far: { networks: ["b"] } });
  const made = plan(swarm, {}, ["shop_web"]);
  expect(made.notes.join()).toContain("shop_web will be cut off from shop_api, because");
  expect([made.networks.map(({ Name }) => Name), made.configs]).toEqual([["a"], []]);
  expect(composeFiles(made, swarm).get("shop")).toMatch(/api:.*far:.*web:.*content: hello/s);
  expect(() => plan(swarm, {}, ["shpo"])).toThrow("no stack or service");
});

test("data never has two writers, and no client loses a stateless service or its backends", async () => {
  const anySketch = fc.record({
    container: fc.constantFrom({}, DATA),
    networks: fc.subarray(["a", "b"]),
    spec: fc.constantFrom({}, port("host", 81), port("ingress", 82)),
  });
  const property = fc.property(fc.array(anySketch, { maxLength: 5 }), (sketches) => {
    const { groups } = plan(
      swarmOf(Object.fromEntries(sketches.map((each, i) => [`s${i}`, each]))),
    );
    const steps = groups.map(stepsOf).flatMap(({ trial, finish }) => [...trial, ...finish]);
    const at = (kind: Step["kind"], move: Move): number =>
      steps.findIndex((step) => step.kind === kind && step.moves.includes(move));
    const orders: number[][] = [];
    for (const a of groups.flat()) {
      for (const b of groups.flat()) {
        if (a.stopsFirst && b.stopsFirst)
          orders.push([at("adopt", b), at("park", a), at("serving", b)]);
        const meet = a.spec.TaskTemplate.Networks?.some((x) =>
          b.spec.TaskTemplate.Networks?.some((y) => x.Target === y.Target),
        );
        if (meet && !a.stopsFirst && !b.stopsFirst && a.ports.length > 0)
          orders.push([
            at("healthy", b),
            at("serving", a),
            at("switched", a),
            at("retire", b),
            at("moved", b),
          ]);
      }
    }
    expect(groups.flat()).toHaveLength(sketches.length);
    expect(orders.filter((order) => order.some((each, i) => each <= (order[i - 1] ?? -1)))).toEqual(
      [],
    );
  });
  await fc.assert(property, { numRuns: 40 });
});

test.for([
  [[1, 2], false],
  [[1, 1], false],
  [[1, 2, 1], true],
] as const)("the way back of slots on %j is uncertain: %s", ([on, isUncertain]) => {
  const { services } = plan(swarmOf({ db: { container: mount("d-{{.Task.Slot}}"), on } }));
  expect(services[0]?.notes.join().includes("If the move fails")).toBe(isUncertain);
});

test("the plan says that workers will be able to read every secret", () => {
  const swarm = swarmOf({});
  const manager = swarmNode(1, { ManagerStatus: { Addr: "10.0.0.1:2377" } });
  const notes = (nodes: Swarm["nodes"]): string => plan({ ...swarm, nodes }).notes.join();
  expect(notes([manager, swarmNode(2)])).toMatch(
    /workers \(\w+2\) become full members.*every secret/,
  );
  expect(notes([manager])).not.toContain("workers");
});

test("only a Swarm's worker that is a full member here gets a warning", () => {
  const swarm = [
    swarmNode(1, { ManagerStatus: { Addr: "10.0.0.1:2377" } }),
    swarmNode(2),
    swarmNode(3),
  ];
  const machines = matchMachines(swarm, [
    orchNode(1),
    orchNode(2),
    orchNode(3, { worker: "confined" }),
  ]);
  const warning = expect.stringContaining("orch node demote m2");
  expect(machines.map(({ notes }) => notes)).toEqual([[], [warning], []]);
});
