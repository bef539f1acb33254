import * as fc from "fast-check";
import { expect, test } from "vitest";
import { MAX_ENTRY_BYTES } from "../../../node/core/timing.ts";
import { idOf, jobPut, serviceSpec, TestCluster } from "../../../test/fixtures/cluster.ts";
import type { CommandOf } from "../../command.ts";
import { MAX_SECRET_BYTES } from "../../config-content.ts";
import { keyIdOf, keyOrders, nextSealingTask, sealedValues } from "../../keys.ts";
import type { Outcome } from "../../outcome.ts";
import { backupLines } from "../../snapshot/backup.ts";
import { SnapshotDecoder, snapshotChunks } from "../../snapshot/snapshot.ts";
import type { ServiceFile } from "../../spec.ts";
import { FEATURE_LEVEL } from "../../feature-level.ts";

const KEY_CHANGES = { kind: "refused", fault: { details: { isKeyChanging: true } } };
const FILE: ServiceFile = {
  kind: "secret",
  external: false,
  name: "db",
  version: 0,
  isFolder: false,
  target: "/db",
  uid: 0,
  gid: 0,
  mode: 0o444,
};

const keyId = (generation: number): string => `key${generation}`.padEnd(12, "_");
/** The state only reads the key's id, so the rest can stay plain. */
const sealed = (generation: number, text: string): string =>
  keyId(generation) + text.padEnd(Math.max(64, text.length), "_");

class Rotating extends TestCluster {
  /** Other keys that the manager has. */
  spareIds: readonly string[] = [];

  constructor() {
    super();
    this.apply({
      kind: "cluster-init",
      clusterId: "c",
      joinSecret: "s",
      featureLevel: FEATURE_LEVEL,
    });
    for (const name of ["a", "b"]) this.admit(name);
  }

  get generation(): number {
    return this.state.keys.sealing.generation;
  }

  set(name: string, data: string, key: string | null = null): Outcome {
    return this.apply({ kind: "secret-put", name, data, ifVersion: null }, key);
  }

  run(data: string): Outcome {
    const put = jobPut("shop", serviceSpec("web", { files: [FILE] }));
    return this.apply({ ...put, contents: [{ kind: "secret", name: "db", data }] });
  }

  rotate(): Outcome {
    return this.apply({ kind: "key-rotate", key: "sealing" });
  }

  /** What a manager would propose now. */
  next(): CommandOf<"sealing-step"> | null {
    const task = nextSealingTask(this.state.keys.sealing, this.state.secrets, this.spareIds);
    const [kind, id] = ["sealing-step" as const, keyId(this.generation)];
    if (task.kind === "none") return null;
    if (task.kind === "end") return { kind, id, step: task };
    if (task.kind === "switch")
      return { kind, id: keyId(task.generation), step: { ...task, formerId: id } };
    const values = task.values.map(({ key, version, data }) => ({
      key,
      version,
      data: id + data.slice(12),
    }));
    return { kind, id, step: { kind: "reseal", values } };
  }

  step(): boolean {
    const command = this.next();
    if (command !== null) this.apply(command);
    return command !== null;
  }

  finish(): void {
    while (this.step());
  }

  get keyIds(): readonly string[] {
    return [...new Set([...sealedValues(this.state.secrets)].map(({ data }) => keyIdOf(data)))];
  }
}

test("a rotation seals all versions again, and changes no version and no task", () => {
  const cluster = new Rotating();
  cluster.set("shared", sealed(0, "one"));
  for (const text of ["old", "new"]) {
    cluster.run(sealed(0, text));
    cluster.settle();
  }
  const look = (): string =>
    JSON.stringify([...cluster.state.secrets.values(), ...cluster.state.tasks.values()]);
  const before = look();
  expect(cluster.live("shop")).toMatchObject([{ state: "running" }]);
  expect(cluster.state.secrets.get("shop/db")?.older).toHaveLength(1);
  expect(cluster.rotate()).toMatchObject({ version: 1 });
  cluster.finish();
  cluster.settle();
  expect(look()).toBe(before.replaceAll(keyId(0), keyId(1)));
  expect(cluster.state.purgedIndex).toBeGreaterThan(0);
  expect(cluster.run(sealed(1, "new"))).toMatchObject({ kind: "done", changed: false });
});

test("a value with the old key is refused after the switch, and can be sent again", () => {
  const cluster = new Rotating();
  cluster.run(sealed(0, "same"));
  cluster.rotate();
  expect(cluster.set("early", sealed(0, "x")).kind).toBe("done");
  cluster.step();
  expect(cluster.set("late", sealed(0, "x"), "write")).toMatchObject(KEY_CHANGES);
  expect(cluster.set("late", sealed(1, "x"), "write").kind).toBe("done");
  // The stored text still differs, so this would replace the job's tasks.
  expect(cluster.run(sealed(1, "same"))).toMatchObject(KEY_CHANGES);
  cluster.step();
  expect(cluster.run(sealed(1, "same"))).toMatchObject({ kind: "done", changed: false });
  cluster.finish();
  expect(cluster.keyIds).toEqual([keyId(1)]);
});

test("a key that was made before the last request is not used", () => {
  const cluster = new Rotating();
  cluster.rotate();
  const early = cluster.next();
  expect(cluster.rotate()).toMatchObject({ version: 2 });
  expect(early && cluster.apply(early)).toMatchObject({ changed: false });
  cluster.finish();
  expect(cluster.generation).toBe(2);
});

test("no key is made while a node that is being removed could still get it", () => {
  const cluster = new Rotating();
  cluster.apply({ kind: "node-leave", node: idOf("b"), force: true });
  expect(cluster.rotate()).toMatchObject({ fault: { code: "conflict" } });
  cluster.apply({ kind: "node-remove", node: idOf("b"), force: true });
  expect(cluster.rotate().kind).toBe("done");
});

test("thousands of secrets, and the largest ones, fit into entries", () => {
  const cluster = new Rotating();
  for (let i = 0; i < 5_000; i++) cluster.set(`small${i}`, sealed(0, ""));
  const largest = "A".repeat(Math.floor(MAX_SECRET_BYTES / 3) * 4);
  for (let i = 0; i < 10; i++) cluster.set(`large${i}`, sealed(0, largest));
  expect(cluster.state.secrets.size).toBe(5_010);
  cluster.rotate();
  do expect(JSON.stringify(cluster.next()).length).toBeLessThan(MAX_ENTRY_BYTES / 2);
  while (cluster.step());
  expect(cluster.keyIds).toEqual([keyId(1)]);
});

test("in any order of writes, requests and late steps, no value is lost or left behind", async () => {
  const action = fc.tuple(fc.constantFrom("set", "rotate", "plan", "apply", "step"), fc.nat(5));
  await fc.assert(
    fc.property(fc.array(action, { minLength: 20, maxLength: 60 }), (actions) => {
      const cluster = new Rotating();
      const planned: CommandOf<"sealing-step">[] = [];
      const contents = new Map<string, string>();
      for (const [at, [kind, n]] of actions.entries()) {
        const data = sealed(Math.max(0, cluster.generation - (n % 2)), `at${at}`);
        const [next, late] = [cluster.next(), planned[n]];
        if (kind === "set" && cluster.set(`s${n}`, data).kind === "done")
          contents.set(`s${n}`, data.slice(12));
        if (kind === "rotate") cluster.rotate();
        if (kind === "plan" && next !== null) planned.unshift(next);
        if (kind === "apply" && late !== undefined) cluster.apply(late);
        if (kind === "step") cluster.step();
        const kept = [keyId(cluster.generation), cluster.state.keys.sealing.former?.id];
        expect(kept).toEqual(expect.arrayContaining([...cluster.keyIds]));
      }
      cluster.finish();
      const id = keyId(cluster.state.keys.sealing.wanted);
      for (const [name, text] of contents)
        expect(cluster.state.secrets.get(name)?.data).toBe(id + text);
    }),
  );
});

test("a snapshot has the record of the keys, and a backup does not", () => {
  const cluster = new Rotating();
  cluster.rotate();
  cluster.step();
  const decoder = new SnapshotDecoder();
  for (const chunk of snapshotChunks(cluster.state.freeze())) decoder.add(chunk);
  expect(decoder.finish().keys).toEqual(cluster.state.keys);
  const about = { index: 1, time: "", orchVersion: "" };
  expect([...backupLines(cluster.state.freeze(), about, null)].join()).not.toContain(keyId(1));
});

test("a survivor without the key may seal with one of its own", () => {
  const cluster = new Rotating();
  cluster.rotate();
  cluster.finish();
  const recover = { kind: "cluster-recover", clusterId: "d", joinSecret: "t" } as const;
  cluster.apply({ ...recover, node: idOf("a") });
  expect(cluster.set("db", sealed(7, "x"))).toMatchObject(KEY_CHANGES);
  cluster.apply({ ...recover, node: idOf("a"), isKeyLost: true });
  expect(cluster.set("db", sealed(7, "x")).kind).toBe("done");
});

test("after a recovery with an old key, its values get a key newer than all before", () => {
  const cluster = new Rotating();
  for (let i = 0; i < 2; i++) {
    cluster.rotate();
    cluster.finish();
  }
  cluster.set("db", sealed(2, "x"));
  cluster.rotate();
  cluster.step();
  const recover = { kind: "cluster-recover", clusterId: "d", joinSecret: "t" } as const;
  cluster.apply({ ...recover, node: idOf("a"), isKeyLost: true });
  cluster.set("unreadable", sealed(9, "x"));
  cluster.spareIds = [keyId(2), keyId(3)];
  cluster.finish();
  expect(cluster.keyIds).toEqual([keyId(3), keyId(9)]);
});

test("only the nodes that were members at the request must replace their admin tokens", () => {
  const cluster = new Rotating();
  expect(keyOrders(cluster.state.keys, 0)).toBeUndefined();
  cluster.apply({ kind: "key-rotate", key: "admin-token" });
  cluster.now += 1;
  cluster.admit("c");
  const nodes = [...cluster.state.nodes.values()];
  const orders = nodes.map(({ joinedAtMs }) => keyOrders(cluster.state.keys, joinedAtMs));
  expect(orders.map((each) => each?.isNewcomer)).toEqual([false, false, true]);
});
