import * as fc from "fast-check";
import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { takenPorts } from "../../state/overlay/handover.ts";
import { swarmNodeId } from "../../state/swarm/ids.ts";
import { composeFiles } from "./files.ts";
import { constraintHere, matchMachines } from "./machines.ts";
import { constraintsOf, memoOf, parked, placed, returning } from "./parking.ts";
import { type Plan, planImport } from "./plan.ts";
import type { Move } from "./service-plan.ts";
import type { Orch, OrchNode, Service, Spec, Swarm, SwarmNode } from "./shapes.ts";
import { specAt } from "./stages.ts";
import { type Step, stepsOf } from "./steps.ts";

function swarmNode(n: number, more: Partial<SwarmNode> = {}): SwarmNode {
  const Status = { State: "ready", Addr: `10.0.0.${n}` };
  return {
    ID: `s${n}`,
    Spec: { Availability: "active" },
    Description: { Hostname: `m${n}` },
    Status,
    ...more,
  };
}

function orchNode(n: number, more: Partial<OrchNode> = {}): OrchNode {
  const overlay = { status: "on", subnet: `10.193.${n}.0/24`, port: 1, unreachable: [] } as const;
  return {
    id: `o${n}`,
    name: `m${n}`,
    status: "ready",
    addresses: [`/ip4/10.0.0.${n}/tcp/1`],
    labels: {},
    overlay,
    ...more,
  };
}

interface Sketch {
  /** The machine of each slot. 0 leaves the slot out. Machine 4 has no node of orch. */
  readonly on?: readonly number[];
  readonly hasEnded?: boolean;
  readonly container?: object;
  readonly networks?: readonly string[];
  readonly spec?: object;
}

function entry(spec: Spec): Service {
  return { ID: spec.Name, Version: { Index: 1 }, Spec: spec };
}

function swarmOf(sketches: Readonly<Record<string, Sketch>>): Swarm {
  const all = Object.entries(sketches);
  return {
    nodes: [1, 2, 3, 4].map((n) => swarmNode(n)),
    networks: ["a", "b", "lan"].map((Name) => ({
      Id: `id-${Name}`,
      Name,
      Driver: Name === "lan" ? "macvlan" : "overlay",
      Scope: "swarm",
    })),
    configs: [{ ID: "c", Spec: { Name: "motto", Data: btoa("hello") } }],
    secrets: [],
    imageVolumes: new Map([
      ["app", []],
      ["redis", ["/data/"]],
    ]),
    services: all.map(([name, { on = [1], container, networks = ["a"], spec }]) =>
      entry({
        Name: `shop_${name}`,
        Labels: { "com.docker.stack.namespace": "shop" },
        Mode: { Replicated: { Replicas: on.filter(Boolean).length } },
        TaskTemplate: {
          ContainerSpec: { Image: "app", ...container },
          Networks: networks.map((each) => ({ Target: `id-${each}` })),
        },
        ...spec,
      }),
    ),
    tasks: all.flatMap(([name, { on = [1], hasEnded }]) =>
      on.flatMap((n, i) =>
        n === 0
          ? []
          : {
              ServiceID: `shop_${name}`,
              NodeID: `s${n}`,
              Slot: i + 1,
              DesiredState: hasEnded ? "shutdown" : "running",
              Status: { State: hasEnded ? "complete" : "running" },
            },
      ),
    ),
  };
}

function plan(swarm: Swarm, here: Partial<Orch> = {}, names: readonly string[] = []): Plan {
  const orch = {
    services: [],
    networks: [],
    configs: [],
    secrets: [],
    nodes: [1, 2, 3].map((n) => orchNode(n)),
    ...here,
  };
  return planImport(swarm, orch, { names, discardsAnonymous: false });
}

function firstMove({ services }: Plan): Move {
  return present(services[0]?.move, "the service can be translated");
}

function mount(Source: string, ReadOnly = false): object {
  return {
    Mounts: [
      { Type: Source.startsWith("/") ? "bind" : "volume", Source, Target: "/data", ReadOnly },
    ],
  };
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
  ["anonymous volume", { container: { Image: "redis" } }],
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

test("a global service of the managers does not spread to machines without its data", () => {
  const Placement = { Constraints: ["node.role==manager"] };
  const TaskTemplate = { ContainerSpec: { Image: "app", ...DATA }, Placement };
  const move = firstMove(plan(swarmOf({ db: { spec: { Mode: { Global: {} }, TaskTemplate } } })));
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

test("data never has two writers, and no client loses a stateless service or its backends", () => {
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
            at("park", b),
            at("moved", b),
          ]);
      }
    }
    expect(groups.flat()).toHaveLength(sketches.length);
    expect(orders.filter((order) => order.some((each, i) => each <= (order[i - 1] ?? -1)))).toEqual(
      [],
    );
  });
  fc.assert(property, { numRuns: 40 });
});
