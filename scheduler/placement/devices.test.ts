import * as fc from "fast-check";
import { expect, test } from "vitest";
import { parseCompose } from "../../compose/job/parse.ts";
import { present } from "../../lib/assert.ts";
import { assignmentChange } from "../../runtime/worker/assignment.ts";
import type { NodeDevices } from "../../state/services/devices.ts";
import { isTerminal } from "../../state/tasks/task.ts";
import { idOf, serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import { gpuCluster, gpus, gpuService } from "../../test/fixtures/gpus.ts";

/** Runs three replicas on one node. Returns what each container that fits is told. */
function told(node: NodeDevices, keys: string, reservations = ""): readonly string[] {
  const deploy = `{replicas: 3, resources: {reservations: {${reservations}}}}`;
  const text = `services: {s: {image: i, deploy: ${deploy}, ${keys}}}`;
  const read = parseCompose(text, { file: "f", defaultName: "j", environment: {} });
  if (read.kind === "invalid") return read.problems.map(({ message }) => message);
  const cluster = new TestCluster();
  cluster.admitWith("a", node);
  cluster.put("j", ...read.spec.services);
  cluster.settle();
  const { state } = cluster;
  const record = present(state.findNode("a"), "the node is a member");
  const change = assignmentChange(new Map(), record, state.tasksOfNode(record.id), state);
  return (change?.upsert ?? []).map(({ container: { options, environment } }) => {
    const requests = options.deviceRequests?.map(({ count, deviceIds }) =>
      count === 0 ? deviceIds.join() : `any ${count}`,
    );
    const variables = Object.entries(environment).filter(([name]) => name.startsWith("DOCKER_"));
    return (requests ?? variables.flat()).join(" ");
  });
}

const TWO = { devices: gpus(2, "NVIDIA A100-SXM4") };
const FOUND = {
  devices: gpus(2).map((gpu) => ({ ...gpu, id: `GPU-${gpu.id}` })),
  gpuUse: "shared",
} as const;
const ONE = "gpus: [{count: 1}]";

test.each<[string, NodeDevices, readonly string[]]>([
  [ONE, TWO, ["0", "1"]],
  [ONE, {}, []],
  [ONE, FOUND, ["GPU-0", "GPU-1", "GPU-0"]],
  [ONE, { gpuUse: "uncounted" }, ["any 1", "any 1", "any 1"]],
  ["gpus: all", TWO, ["0,1"]],
  ["gpus: [{count: 1}, {device_ids: ['0']}]", TWO, ["1 0"]],
  ["gpus: [{device_ids: ['1']}], x-orch: {gpu: {share: 1}}", FOUND, ["GPU-1"]],
  ["gpus: [{device_ids: ['0', '7']}]", TWO, []],
  ["gpus: [{device_ids: [MIG-a]}]", {}, ["MIG-a", "MIG-a", "MIG-a"]],
  [`${ONE}, pre_start: [{command: a}]`, TWO, ["0", "0", "1"]],
  [`${ONE}, x-orch: {gpu: {share: 0.5, models: [a100]}}`, TWO, ["0", "0", "1"]],
  [`${ONE}, x-orch: {gpu: {models: [A10]}}`, TWO, []],
  [`${ONE}, x-orch: {gpu: {share: 1.5}}`, TWO, ['"1.5" is not a share of a GPU']],
  ["x-orch: {gpu: {share: 1}}", TWO, ["the service asks for no GPU"]],
])("%s (case %#)", (keys, node, expected) => {
  expect(told(node, keys)).toEqual(expected);
});

test.each([
  ["kind: NVIDIA-GPU, value: 2", "DOCKER_RESOURCE_NVIDIA-GPU 0,1"],
  ["kind: Ssd, value: 3", "DOCKER_RESOURCE_SSD 3"],
  ["kind: ssd", "a generic resource needs a kind and a value"],
])("the generic resource %s", (spec, expected) => {
  const devices = [...gpus(2), { kind: "ssd", id: null, units: 5, model: null }];
  const reservations = `generic_resources: [{discrete_resource_spec: {${spec}}}]`;
  expect(told({ devices }, "", reservations)).toEqual([expected]);
});

test.each([FOUND, TWO])("an update never puts two tasks of a slot on one GPU (case %#)", (node) => {
  const cluster = new TestCluster();
  cluster.admitWith("a", node);
  const all = { driver: "", count: -1, deviceIds: [], capabilities: ["gpu"], options: {} };
  for (const image of ["old", "new"]) {
    cluster.put("j", serviceSpec("s", { image, options: { deviceRequests: [all] } }));
    for (let round = 0; round < 3; round++) {
      cluster.passWithChecks();
      expect(cluster.live("j")).toHaveLength(1);
      cluster.work();
    }
    expect(cluster.task("j", "s", 1)).toMatchObject({ state: "running", spec: { image } });
    cluster.now += 60_000;
  }
});

const STEP = fc.record({
  kind: fc.constantFrom("put", "put", "put", "pass", "settle", "settle", "flip", "wait", "end"),
  n: fc.nat(3),
  units: fc.integer({ min: 1, max: 3 }),
  cpuMilli: fc.constantFrom(0, 900, 2500),
  shareMilli: fc.constantFrom(300, 500, 1000),
  priority: fc.constantFrom(10, 45, 50, 90),
  replicas: fc.nat(4),
});

function overbooked({ state }: TestCluster): readonly string[] {
  const sums = new Map<string, number>();
  const add = (key: string, milli: number): unknown => sums.set(key, (sums.get(key) ?? 0) + milli);
  for (const { node, spec, devices = [], ...task } of state.tasks.values()) {
    if (node === null || isTerminal(task.state)) continue;
    const ids = new Set(devices.map(({ id }) => id));
    if (ids.size !== spec.genericResources?.[0]?.units) return [`the GPUs of ${task.id}`];
    add(`${node} CPU`, spec.reservations.cpuMilli / 4);
    for (const id of ids) add(`${node} GPU ${id}`, spec.gpu?.shareMilli ?? 0);
  }
  return [...sums].filter(([, milli]) => milli > 1000).map(([key]) => key);
}

test("no node is over capacity, no device is given twice, and preemption comes to rest", async () => {
  const property = fc.property(fc.array(STEP, { minLength: 12, maxLength: 24 }), (steps) => {
    const cluster = gpuCluster(1, 2, 4);
    for (const { kind, n, units, cpuMilli, shareMilli, ...rest } of steps) {
      const reservations = { cpuMilli, memoryMib: 0, diskMib: 0 };
      const service = gpuService(units, { ...rest, reservations, gpu: { shareMilli, models: [] } });
      const [task] = cluster.live(`j${n}`);
      const isDown = cluster.state.findNode(`n${n}`)?.liveness === "down";
      const kept = cluster.state.tasksOfNode(idOf(`n${n}`)).map(({ id }) => id);
      if (kind === "put")
        cluster.put(`j${n}`, n < 2 ? service : { ...service, type: "batch", strategy: "pack" });
      else if (kind === "pass") cluster.pass(units);
      else if (kind === "settle") cluster.settle();
      else if (kind === "flip") cluster.liveness(`n${n}`, isDown ? "ready" : "down", kept);
      else if (kind === "wait") cluster.now += 60_000;
      else if (task !== undefined) cluster.report(task, "complete");
      expect(overbooked(cluster)).toEqual([]);
    }
    cluster.settle();
    expect([overbooked(cluster), cluster.pass()]).toEqual([[], 0]);
  });
  await fc.assert(property, { numRuns: 100, endOnFailure: true });
});
