import * as fc from "fast-check";
import { expect, test } from "vitest";
import { nodeId, taskId } from "../../../../state/ids.ts";
import { subnetAt, USUAL_RANGE as range } from "../../../../state/overlay/addresses.ts";
import { Directory } from "../../../../state/overlay/directory.ts";
import type { EndpointRow, OverlayChange, ServiceRow } from "../../../../state/overlay/rows.ts";
import { innerTargetsOf, targetsOf } from "../../../../state/overlay/targets.ts";
import { Elements, type Local } from "./elements.ts";

const [HERE, THERE] = [nodeId("here"), nodeId("there")];
const SITE = { node: HERE, tag: "", folder: "", range, subnet: subnetAt(range, 0), publish: null };
const PORTS = [{ host: 80, container: 8080, protocol: "tcp" }] as const;
const CALM: Local = { silent: new Set(), heldPorts: new Set() };

function service(n: number): ServiceRow {
  const rest = { job: "j", isDnsrr: false, networks: [], ports: n === 0 ? PORTS : [] };
  return { key: `j.s${n}`, name: `s${n}`, address: `service-${n}`, ...rest };
}

function endpoint(n: number, more: Partial<EndpointRow>): EndpointRow {
  return {
    task: taskId(`t${n}`),
    job: "j",
    service: `j.s${n % 2}`,
    slot: 1,
    node: n % 3 === 0 ? HERE : THERE,
    address: `task-${n}`,
    state: "serving",
    networks: ["a"],
    ports: n % 2 === 0 ? PORTS : [],
    isInternal: false,
    hostname: null,
    resolvers: [],
    ...more,
  };
}

function rows(services: readonly ServiceRow[], endpoints: readonly EndpointRow[]): OverlayChange {
  return {
    range,
    peers: { upsert: [], remove: [] },
    services: { upsert: services, remove: [] },
    endpoints: { upsert: endpoints, remove: [] },
  };
}

const anyEndpoint = fc.record({
  state: fc.constantFrom("waiting", "unready", "serving", "unknown", "draining"),
  networks: fc.subarray(["a", "b", "c"], { minLength: 1 }),
  isInternal: fc.boolean(),
});
const anyMoment = fc.record({
  services: fc.subarray([service(0), service(1)]),
  endpoints: fc
    .array(fc.option(anyEndpoint), { maxLength: 7 })
    .map((all) => all.flatMap((more, n) => (more === null ? [] : endpoint(n, more)))),
  local: fc.record({
    silent: fc.subarray([THERE]).map((nodes) => new Set(nodes)),
    heldPorts: fc.subarray(["80/tcp"]).map((ports) => new Set(ports)),
  }),
});

test("after any changes, the kernel leads to the right tasks and allows only shared networks", async () => {
  const property = fc.property(fc.array(anyMoment), (moments) => {
    const directory = new Directory();
    const elements = new Elements(SITE, directory, CALM);
    const kernel = new Map<string, string | undefined>();
    const valuesOf = (start: string): unknown[] =>
      [...kernel.keys()]
        .filter((key) => key.startsWith(start))
        .map((_, i) => kernel.get(`${start} . ${i}`));
    for (const { services, endpoints, local } of moments) {
      elements.update(directory.apply(rows(services, endpoints), true), local);
      const { removed, added } = elements.store.take();
      // The kernel refuses to delete what it lacks, and to overwrite what it has.
      expect(removed.filter(([set, key]) => !kernel.delete(`${set} ${key}`))).toEqual([]);
      expect(added.filter(([set, key]) => kernel.has(`${set} ${key}`))).toEqual([]);
      for (const [set, key, value] of added) kernel.set(`${set} ${key}`, value);
      expect(kernel.size).toBe(new Elements(SITE, directory, local).store.take().added.length);
      for (const { key, address, ports } of services) {
        const targets = targetsOf(directory.endpointsOf(key), local.silent);
        const inner = innerTargetsOf(directory.endpointsOf(key), local.silent);
        expect(valuesOf(`targets ${address}`)).toEqual(inner.map((row) => row.address));
        if (ports.length === 0) continue;
        const hasNear = targets.some(({ node }) => node === HERE);
        const used = targets.filter(
          ({ node }) => local.heldPorts.size > 0 && (!hasNear || node === HERE),
        );
        expect(valuesOf("port_targets tcp . 80")).toEqual(
          used.map((row) => `${row.address} . 8080`),
        );
      }
      for (const caller of directory.endpointsOn(HERE)) {
        expect(kernel.has(`outbound ${caller.address}`)).toBe(!caller.isInternal);
        for (const { address, networks } of endpoints) {
          const group = kernel.get(`groups ${address}`);
          expect(kernel.has(`allowed ${caller.address} . ${group}`)).toBe(
            networks.some((key) => caller.networks.includes(key)),
          );
        }
      }
    }
  });
  await fc.assert(property, { numRuns: 200 });
});

test("one change among 5,000 services writes one element", () => {
  const numbers = Array.from({ length: 5_000 }, (_, n) => n);
  const directory = new Directory();
  const endpoints = numbers.map((n) => endpoint(n, { service: `j.s${n}`, node: THERE }));
  const sibling = endpoint(5_000, { service: "j.s7", node: THERE });
  directory.apply(rows(numbers.map(service), [...endpoints, sibling]), true);
  const elements = new Elements(SITE, directory, CALM);
  elements.store.take();
  const change = rows([], [endpoint(7, { service: "j.s7", state: "draining" })]);
  const retired = elements.update(directory.apply(change, false), CALM);
  expect(retired).toEqual([{ address: "task-7", answers: "yes" }]);
  expect(elements.store.take()).toEqual({ removed: [["targets", "service-7 . 1"]], added: [] });
});

test.for([
  [[], "serving", true],
  [[HERE], "serving", true],
  [[THERE], "serving", false],
  [[], "unready", false],
] as const)(
  "a port that is taken on %j leads to a task that is %s: %s",
  ([nodes, state, leads]) => {
    const directory = new Directory();
    const taking = { ...service(0), ports: [], takenPorts: [{ ...PORTS[0], nodes }] };
    directory.apply(rows([taking], [endpoint(0, { state })]), true);
    const { store } = new Elements(SITE, directory, CALM);
    store.take();
    expect(store.has("ports", "tcp . 80")).toBe(leads);
    expect(store.has("port_targets", "tcp . 80 . 0")).toBe(leads);
  },
);

test.for([
  [["unready", "draining", "serving"], "task-5"],
  [["unready", "draining", "unknown"], "task-5"],
  [["waiting", "draining", "unready"], "task-5"],
  [["waiting", "draining"], "task-3"],
  [["waiting"], undefined],
] as const)("the address of a service whose tasks are %j leads to %s", ([states, wanted]) => {
  const directory = new Directory();
  const tasks = states.map((state, n) => endpoint(2 * n + 1, { state }));
  directory.apply(rows([service(1)], tasks), true);
  const { added } = new Elements(SITE, directory, CALM).store.take();
  expect(added.filter(([set]) => set === "targets")).toEqual(
    wanted === undefined ? [] : [["targets", "service-1 . 0", wanted]],
  );
});
