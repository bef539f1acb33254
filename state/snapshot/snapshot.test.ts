import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { AssertionError, present } from "../../lib/assert.ts";
import { idOf, serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import { action, JOBS, NODES, perform, STATES } from "../../test/fixtures/random-cluster.ts";
import { RollingHash } from "../../lib/bytes/rolling-hash.ts";
import { portKey } from "../jobs/allocation.ts";
import { ClusterState, decodeEnvelope, encodeEnvelope, MAX_KEYS } from "../cluster.ts";
import { FEATURE_LEVEL } from "../feature-level.ts";
import type { Envelope, PlanAction } from "../command.ts";
import { taskId } from "../ids.ts";
import { SnapshotError } from "../collections/snapshot-error.ts";
import { MAX_CHUNK_BYTES, snapshotChunks, SnapshotDecoder } from "./snapshot.ts";

function write(state: ClusterState): readonly Uint8Array[] {
  return [...snapshotChunks(state.freeze())];
}

function read(chunks: readonly Uint8Array[]): ClusterState {
  const reader = new SnapshotDecoder();
  for (const chunk of chunks) reader.add(chunk);
  return reader.finish();
}

function textOf(chunk: Uint8Array | undefined): string {
  return new TextDecoder().decode(chunk);
}

/** `toEqual` compares texts much faster than bytes. */
function hexOf(chunks: Iterable<Uint8Array>): readonly string[] {
  return Array.from(chunks, (chunk) => Buffer.from(chunk).toString("hex"));
}

function bytesOf(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

/** Adds the last chunk, with the right hash. */
function sealed(chunks: readonly Uint8Array[]): readonly Uint8Array[] {
  const sum = new RollingHash();
  for (const chunk of chunks) sum.add(textOf(chunk));
  return [...chunks, bytesOf(JSON.stringify({ chunks: chunks.length, hash: sum.digest() }))];
}

/**
 * Returns the decoder's error for these chunks, or "a state" if it accepts them. Other errors are
 * thrown.
 */
function verdict(chunks: readonly Uint8Array[]): string {
  try {
    read(chunks);
    return "a state";
  } catch (error) {
    if (error instanceof SnapshotError) return `${error.code}: ${error.message}`;
    throw error;
  }
}

function replay(log: readonly Envelope[]): ClusterState {
  const state = new ClusterState();
  for (const [i, envelope] of log.entries()) state.apply(i + 1, again(envelope));
  return state;
}

/** Returns the entry as another node reads it from its log. */
function again(envelope: Envelope): Envelope {
  return decodeEnvelope(encodeEnvelope(envelope));
}

/** Returns everything that can be read from a state, in the same order as the state. */
function facesOf(state: ClusterState): readonly unknown[] {
  const { clusterId, joinSecret, lastIndex, membersIndex, holdReleasedIndex } = state;
  return [
    [clusterId, joinSecret, lastIndex, membersIndex, holdReleasedIndex, state.hash()],
    // Compare these as text, because the order of the fields affects the hash of the state.
    JSON.stringify([[...state.nodes], [...state.jobs]]),
    [...state.tasks],
    STATES.map((each) => state.taskCount(each)),
    NODES.map((name) => [state.findNode(name), state.findNode(idOf(name))]),
    Array.from({ length: 100 }, (_, id) => state.isRetired(id)),
    JOBS.map((job) => [
      state.tasksOfJob(job),
      [...state.slotsOfJob(job)].map(([service, slots]) => [service, [...slots]]),
    ]),
    NODES.map((name) => {
      const { hostPorts, ...allocation } = state.allocated(idOf(name));
      const tasks = state.tasksOfNode(idOf(name));
      const held = tasks.flatMap((task) => task.ports.map((p) => hostPorts.has(portKey(p))));
      return [tasks, { ...allocation }, hostPorts.size, held];
    }),
  ];
}

/** Creates a cluster with rows in all tables, and with tasks in many states. */
function busy(): TestCluster {
  const cluster = new TestCluster();
  cluster.apply(
    { kind: "cluster-init", clusterId: "c1", joinSecret: "s", featureLevel: FEATURE_LEVEL },
    "init",
  );
  cluster.admit("b", "a", "c");
  cluster.admit("b");
  const ports = [{ container: 80, host: null, protocol: "tcp" }] as const;
  cluster.put("k", serviceSpec("t", { replicas: 2, ports }));
  cluster.put("j", serviceSpec("s", { replicas: 3, ports }), serviceSpec("t"));
  cluster.settle();
  cluster.put("j", serviceSpec("s", { replicas: 3, ports, image: "nginx:2" }), serviceSpec("t"));
  cluster.settle();
  cluster.report(cluster.task("k", "t", 1), "failed", { message: "cut \ud83d", exitCode: 3 });
  cluster.liveness("c", "down");
  cluster.apply({ kind: "hold-release" });
  cluster.apply({ kind: "network-create", network: { name: "back", labels: { a: "b" } } });
  cluster.apply({ kind: "job-stop", job: "gone", service: null }, "refused");
  cluster.apply({ kind: "job-stop", job: "j", service: "t" }, "done");
  return cluster;
}

describe("a snapshot", () => {
  it("restores any state, and later commands have the same effect on it", async () => {
    await fc.assert(
      fc.property(fc.array(action, { maxLength: 60, size: "max" }), fc.nat(), (actions, at) => {
        const cluster = new TestCluster();
        const plans: (readonly PlanAction[])[] = [];
        cluster.apply(
          { kind: "cluster-init", clusterId: "c1", joinSecret: "s", featureLevel: FEATURE_LEVEL },
          "init",
        );
        cluster.admit("a", "b");
        cluster.put("j", serviceSpec("s", { replicas: 4 }));
        cluster.settle();
        for (const step of actions) perform(cluster, step, plans);
        const point = at % (cluster.log.length + 1);

        const state = replay(cluster.log.slice(0, point));
        const frozen = state.freeze();
        const chunks = [...snapshotChunks(frozen)];
        const restored = read(chunks);
        expect(facesOf(restored)).toEqual(facesOf(state));
        expect(hexOf(write(restored))).toEqual(hexOf(chunks));
        for (const [i, envelope] of cluster.log.slice(point).entries()) {
          const index = point + i + 1;
          expect(restored.apply(index, again(envelope))).toEqual(
            state.apply(index, again(envelope)),
          );
          expect(restored.hash()).toBe(state.hash());
        }
        expect(facesOf(restored)).toEqual(facesOf(state));
        expect(hexOf(write(restored))).toEqual(hexOf(write(state)));
        expect(hexOf(snapshotChunks(frozen)), "the frozen state does not change").toEqual(
          hexOf(chunks),
        );
        // This state shares its objects with the commands, because the commands were never encoded.
        expect(hexOf(write(cluster.state))).toEqual(hexOf(write(state)));
      }),
      { numRuns: 60 },
    );
  });

  it("can contain an empty state", () => {
    expect(facesOf(read(write(new ClusterState())))).toEqual(facesOf(new ClusterState()));
  });

  it("keeps the order of slots, even if their first tasks were forgotten", () => {
    const cluster = new TestCluster();
    cluster.admit("a");
    cluster.put("j", serviceSpec("s", { replicas: 3 }), serviceSpec("t"));
    cluster.settle();
    const first = cluster.task("j", "s", 1);
    const last = cluster.task("j", "t", 1);
    cluster.apply({ kind: "task-stop", task: first.id });
    cluster.settle();
    const forgotten = { kind: "forget", task: first.id } as const;
    expect(cluster.apply({ kind: "plan", actions: [forgotten] })).toMatchObject({ changed: true });
    expect(cluster.state.tasksOfJob("j")).toContain(last);
    const slots = read(write(cluster.state)).slotsOfJob("j");
    expect([...slots].map(([service, numbers]) => [service, [...numbers.keys()]])).toEqual([
      ["s", [1, 2, 3]],
      ["t", [1]],
    ]);
  });

  it("shares equal services, even if no job has them anymore", () => {
    const cluster = busy();
    const state = read(write(cluster.state));
    const tasks = state.tasksOfJob("j").filter((task) => task.service === "s");
    const specs = (version: number): ReadonlySet<unknown> =>
      new Set(tasks.filter((task) => task.version === version).map((task) => task.spec));
    expect([specs(1).size, specs(2)]).toEqual([
      1,
      new Set([state.jobs.get("j")?.spec.services[0]]),
    ]);
    expect([...specs(1)]).toEqual([expect.objectContaining({ image: "nginx:1" })]);
    const written = write(cluster.state).map(textOf).join("\n");
    expect(written.split('"nginx:2"')).toHaveLength(2);
  });

  it("is the same whether equal services are one object or several", () => {
    const cluster = new TestCluster();
    cluster.admit("a");
    const spec = serviceSpec("s");
    cluster.put("j", spec, serviceSpec("t"));
    cluster.settle();
    cluster.put("j", spec, serviceSpec("t", { image: "nginx:2" }));
    cluster.put("k", spec);
    cluster.settle();
    const chunks = write(cluster.state);
    expect(write(replay(cluster.log))).toEqual(chunks);
    const restored = read(chunks);
    expect(restored.tasksOfJob("j").find((task) => task.service === "s")?.spec).toBe(
      restored.jobs.get("k")?.spec.services[0],
    );
    expect(chunks.map(textOf).join("\n").split('"stopGraceMs"')).toHaveLength(4);
  });

  it("keeps the order in which keys are forgotten", () => {
    const cluster = new TestCluster();
    const stop = { kind: "task-stop", task: taskId("9-9") } as const;
    for (let i = 0; i < MAX_KEYS; i++) cluster.apply(stop, `k${i}`);
    const restored = read(write(cluster.state));
    restored.apply(restored.lastIndex + 1, { command: stop, timeMs: 1, key: "new", since: null });
    expect(restored.cachedOutcome("k0", stop)).toBeUndefined();
    expect(restored.cachedOutcome("k1", stop)).toEqual(cluster.state.cachedOutcome("k1", stop));
    expect(restored.cachedOutcome("k1", { ...stop, task: taskId("8-8") })).toMatchObject({
      fault: { code: "conflict" },
    });
  });

  it("has chunks of limited size, even if a row is large", () => {
    const cluster = new TestCluster();
    cluster.admit("a");
    const services = Array.from({ length: 1000 }, (_, i) =>
      serviceSpec(`s${i}`.padEnd(63, "x"), { environment: { A: "ü".repeat(300) } }),
    );
    cluster.put("j", ...services);
    cluster.put("k", serviceSpec("s", { replicas: 5000 }));
    cluster.apply({ kind: "config-put", name: "c", data: "YWJj".repeat(150_000), ifVersion: null });
    cluster.apply({ kind: "job-stop", job: "j", service: null });
    cluster.pass(10_000);
    const chunks = write(cluster.state);
    const sizes = chunks.map((chunk) => chunk.length);
    expect(Math.max(...sizes)).toBeLessThan(MAX_CHUNK_BYTES / 2);
    const tasks = chunks.filter((chunk) => textOf(chunk).startsWith('{"section":"tasks"'));
    expect(tasks.length).toBeGreaterThan(3);
    expect(Math.max(...tasks.map((chunk) => chunk.length))).toBeLessThan(129 * 1024);
    expect(chunks.map(textOf).filter((text) => text.includes('"part":')).length).toBeGreaterThan(4);
    const restored = read(chunks);
    expect(restored.configs).toEqual(cluster.state.configs);
    expect(restored.jobs).toEqual(cluster.state.jobs);
    expect(hexOf(write(restored))).toEqual(hexOf(chunks));
  });
});

describe("a decoder", () => {
  const whole = write(busy().state);
  const others = whole.slice(0, -1);
  const without = (i: number): readonly Uint8Array[] => whole.filter((_, at) => at !== i);
  const replaced = (i: number, chunk: Uint8Array): readonly Uint8Array[] => whole.with(i, chunk);

  it("accepts a complete snapshot", () => {
    expect(verdict(whole)).toBe("a state");
    expect(verdict(sealed(others))).toBe("a state");
    expect(whole.length).toBeGreaterThan(8);
  });

  it("refuses missing, repeated, reordered, empty and truncated chunks", () => {
    for (const [i, chunk] of whole.entries()) {
      const damaged: Readonly<Record<string, readonly Uint8Array[]>> = {
        missing: without(i),
        "all that follows missing": whole.slice(0, i),
        twice: whole.toSpliced(i, 0, chunk),
        later: [...without(i), chunk],
        sooner: [chunk, ...without(i)],
        "an empty one before": whole.toSpliced(i, 0, new Uint8Array()),
        empty: replaced(i, new Uint8Array()),
        half: replaced(i, chunk.subarray(0, chunk.length / 2)),
        "one byte short": replaced(i, chunk.subarray(0, -1)),
        "with a byte order mark": replaced(i, Uint8Array.from([0xef, 0xbb, 0xbf, ...chunk])),
        "too long": replaced(i, bytesOf(`${textOf(chunk)}${" ".repeat(MAX_CHUNK_BYTES)}`)),
      };
      for (const [how, chunks] of Object.entries(damaged)) {
        const same =
          chunks.length === whole.length && chunks.every((each, at) => each === whole[at]);
        expect(verdict(chunks), `chunk ${i} ${how}`).toMatch(
          same ? /^a state$/ : /^data-damaged: /,
        );
      }
    }
  });

  it("refuses a snapshot with any flipped bit", () => {
    for (const [i, chunk] of whole.entries()) {
      for (let at = i % 5; at < chunk.length; at += 5) {
        const damaged = chunk.with(at, (chunk[at] ?? 0) ^ (1 << (at % 8)));
        // A flipped bit in the format or in the name of a section may look like a newer version.
        expect(verdict(replaced(i, damaged)), `chunk ${i}, byte ${at}`).toMatch(/^data-/);
      }
    }
  });

  it("refuses a repeated row, even if the hash is right", () => {
    for (const [i, chunk] of others.entries()) {
      if (i === 0 || textOf(chunk).startsWith('{"section":"services"')) continue;
      expect(verdict(sealed(others.toSpliced(i, 0, chunk)))).toMatch(/comes twice$/);
    }
  });

  it("throws only SnapshotError, whatever the rows contain", async () => {
    const value = fc.oneof(
      fc.jsonValue({ maxDepth: 1 }),
      fc.integer({ min: -1, max: 5 }),
      fc.constantFrom<unknown>("a", "running", "__proto__", 1e15, [], {}, [{}], [[]], undefined),
    );
    let refused = 0;
    await fc.assert(
      fc.property(
        fc.nat(),
        fc.array(fc.nat(), { minLength: 2, maxLength: 6 }),
        value,
        (n, path, put) => {
          const i = n % others.length;
          const chunk: unknown = JSON.parse(textOf(others[i]));
          spoil(chunk, path, put);
          const answer = verdict(sealed(others.with(i, bytesOf(JSON.stringify(chunk)))));
          if (answer !== "a state") refused += 1;
        },
      ),
      { numRuns: 600 },
    );
    expect(refused).toBeGreaterThan(100);
  });

  it("says that a newer version of orch wrote the snapshot", () => {
    const first = textOf(whole[0]).replace(/"orchSnapshot":\d+/, '"orchSnapshot":99');
    expect(verdict([bytesOf(first)])).toBe(
      `data-newer: Snapshot, chunk 1: it has format 99, but this version of orch reads up to ${FEATURE_LEVEL}; a newer version of orch wrote it`,
    );
    const section = bytesOf('{"section":"moods","rows":[1]}');
    expect(verdict(sealed([...others, section]))).toMatch(
      /^data-newer: Snapshot, chunk \d+: it has a section "moods"; a newer version of orch wrote it$/,
    );
  });

  it.each([
    ["of another program", '{"version":1}', "it is not the start of a snapshot of orch"],
    ["that is not an object", "[1]", "it is not a JSON object"],
    ["that is not JSON", "SQLite format 3", "it is not JSON"],
    ["with an unknown format", '{"orchSnapshot":0}', "this version of orch cannot read format 0"],
    [
      "without the cluster's record",
      '{"orchSnapshot":1}',
      "clusterId: Invalid input: expected string, received undefined",
    ],
  ])("refuses a first chunk %s", (_, text, why) => {
    expect(verdict([bytesOf(text)])).toBe(`data-damaged: Snapshot, chunk 1: ${why}`);
  });

  it("says which row is wrong", () => {
    const at = whole.findIndex((chunk) => textOf(chunk).startsWith('{"section":"tasks"'));
    const text = textOf(whole[at]).replace('"running","running"', '"flying","running"');
    expect(verdict(replaced(at, bytesOf(text)))).toMatch(
      /^data-damaged: Snapshot, chunk \d+: tasks, row \d+: state: Invalid option/,
    );
    const slots = whole.findIndex((chunk) => textOf(chunk).startsWith('{"section":"slots"'));
    const extra = textOf(whole[slots]).replace("[1,2,3]", "[1,2,3,4]");
    expect(verdict(sealed(others.with(slots, bytesOf(extra))))).toMatch(/: a slot has no task$/);
  });

  it("accepts nothing after an error, and returns the state once", () => {
    const reader = new SnapshotDecoder();
    reader.add(present(whole[0], "a first chunk"));
    expect(() => reader.add(bytesOf("{"))).toThrow(SnapshotError);
    for (const chunk of whole.slice(1)) expect(() => reader.add(chunk)).toThrow(SnapshotError);
    expect(() => reader.finish()).toThrow(/one of its chunks was refused/);
    const good = new SnapshotDecoder();
    expect(() => good.finish()).toThrow(/cut off after 0 chunks/);
    for (const chunk of whole) good.add(chunk);
    expect(() => good.add(bytesOf("{}"))).toThrow(/there is data after its last chunk/);
    good.finish();
    expect(() => good.finish()).toThrow(AssertionError);
  });
});

/**
 * Replaces a value in a tree of JSON, or removes it if `value` is undefined. `path` selects a key
 * at each level.
 */
function spoil(tree: unknown, path: readonly number[], value: unknown): void {
  let at = tree;
  for (const [depth, n] of path.entries()) {
    if (typeof at !== "object" || at === null) return;
    const keys = Object.keys(at);
    const key = keys[n % Math.max(1, keys.length)] ?? "0";
    const next: unknown = Reflect.get(at, key);
    const leaf = typeof next !== "object" || next === null || depth === path.length - 1;
    if (!leaf) at = next;
    else if (value === undefined && Array.isArray(at)) at.splice(Number(key), 1);
    else Reflect.set(at, key, value);
    if (leaf) return;
  }
}
