import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { present } from "../../../lib/assert.ts";
import { idOf, nodeFacts, serviceSpec, TestCluster } from "../../../test/fixtures/cluster.ts";
import type { ClusterState } from "../../cluster.ts";
import type { Outcome } from "../../outcome.ts";
import { SnapshotDecoder, snapshotChunks } from "../../snapshot/snapshot.ts";
import { Tables } from "../../tables/tables.ts";
import type { Task } from "../../tasks/task.ts";
import { refuseRemoval } from "./nodes.ts";
import { FEATURE_LEVEL } from "../../feature-level.ts";

/** Returns the state as another node restores it from a snapshot. */
function restored(state: ClusterState): ClusterState {
  const decoder = new SnapshotDecoder();
  for (const chunk of snapshotChunks(state.freeze())) decoder.add(chunk);
  return decoder.finish();
}

function code(outcome: ReturnType<TestCluster["apply"]>): string {
  return outcome.kind === "refused"
    ? outcome.fault.code
    : `done ${outcome.changed} ${outcome.version}`;
}

/** Creates a cluster in which the nodes a and b run two tasks each, all of one service. */
function running(): TestCluster {
  const cluster = new TestCluster();
  cluster.apply({
    kind: "cluster-init",
    clusterId: "c1",
    joinSecret: "s1",
    featureLevel: FEATURE_LEVEL,
  });
  cluster.admit("a", "b");
  cluster.put("j", serviceSpec("s", { replicas: 4 }));
  cluster.settle();
  return cluster;
}

function leave(cluster: TestCluster, name: string): string {
  return code(cluster.apply({ kind: "node-leave", node: idOf(name), force: false }));
}

function remove(cluster: TestCluster, name: string): string {
  return code(cluster.apply({ kind: "node-remove", node: idOf(name), force: true }));
}

function on(cluster: TestCluster, name: string): readonly Task[] {
  return cluster.live("j").filter((task) => task.node === idOf(name));
}

describe("removal without force", () => {
  it("is refused for a node that is up, with a hint how that node can leave", () => {
    const cluster = running();
    const refusal = refuseRemoval(cluster.state.nodes.get(idOf("b")), false);
    expect(refusal?.hint).toContain("`orch node leave b`");
    leave(cluster, "b");
    expect(refuseRemoval(cluster.state.nodes.get(idOf("b")), false)).toBeNull();
  });
});

describe("a node that leaves", () => {
  it("by force stops its tasks at once, which then run elsewhere", () => {
    const cluster = running();
    expect(on(cluster, "a")).toHaveLength(2);
    cluster.apply({ kind: "node-leave", node: idOf("a"), force: true });
    expect(on(cluster, "a").map((task) => task.desired)).toEqual(["stopped", "stopped"]);
    expect(on(cluster, "b").map((task) => task.desired)).toEqual(["running", "running"]);
    expect(cluster.events.slice(-3).map(({ type, message }) => [type, message])).toEqual([
      ["node", "a leaves the cluster without delay, because a user removed it"],
      ["task", "told to stop: its node a leaves the cluster"],
      ["task", "told to stop: its node a leaves the cluster"],
    ]);
    cluster.settle();
    expect(on(cluster, "a")).toEqual([]);
    expect(on(cluster, "b").map((task) => task.state)).toEqual(Array(4).fill("running"));
  });

  it("can then be told to leave by force, and not the other way round", () => {
    const cluster = running();
    const node = idOf("a");
    const record = (): unknown => cluster.state.nodes.get(node);
    leave(cluster, "a");
    expect(record()).toMatchObject({ leaving: true, removing: false });
    expect(code(cluster.apply({ kind: "node-leave", node, force: true }))).toBe("done true null");
    expect(cluster.events.findLast(({ type }) => type === "node")?.message).toBe(
      "a leaves the cluster without delay, because a user removed it",
    );
    expect(leave(cluster, "a")).toBe("done false null");
    cluster.apply({ kind: "node-facts", node, facts: nodeFacts("a", { datacenter: "dc2" }) });
    expect(record()).toMatchObject({ leaving: true, removing: true, datacenter: "dc2" });
  });

  it("stays a member until it is removed, and keeps leaving when its facts change", () => {
    const cluster = running();
    leave(cluster, "a");
    const index = cluster.state.membersIndex;
    expect(index).toBe(cluster.log.length);
    expect(leave(cluster, "a")).toBe("done false null");
    const facts = nodeFacts("a", { datacenter: "dc2" });
    cluster.apply({ kind: "node-facts", node: idOf("a"), facts });
    cluster.liveness("a", "down");
    cluster.liveness("a", "ready");
    expect(cluster.state.nodes.get(idOf("a"))).toMatchObject({
      leaving: true,
      datacenter: "dc2",
      liveness: "ready",
      raftId: 1,
    });
    expect(cluster.state.nodes.get(idOf("b"))?.leaving).toBe(false);
    expect(leave(cluster, "nobody")).toBe("not-found");
  });

  it("cannot leave if no other node could keep the log", () => {
    const cluster = running();
    expect(leave(cluster, "a")).toBe("done true null");
    expect(leave(cluster, "b")).toBe("conflict");
    const facts = nodeFacts("c", { mayVote: false });
    cluster.apply({ kind: "node-admit", joinSecret: "s1", node: idOf("c"), facts });
    expect(leave(cluster, "b")).toBe("conflict");
    cluster.admit("d");
    expect(leave(cluster, "b")).toBe("done true null");
    expect(leave(cluster, "c")).toBe("done true null");
  });

  it("gets no task, not even from an older plan, until it is admitted again", () => {
    const cluster = new TestCluster();
    cluster.admit("a", "b");
    cluster.put("j", serviceSpec("s"));
    leave(cluster, "a");
    const create = {
      kind: "create",
      job: "j",
      service: "s",
      slot: 1,
      version: 1,
      previous: null,
      rejections: 0,
      node: idOf("a"),
      ports: [],
      reason: { code: "placed", nodeName: "a", previous: null },
    } as const;
    const plan = { kind: "plan", actions: [create] } as const;
    expect(code(cluster.apply(plan))).toBe("done false null");
    cluster.admit("a");
    expect(cluster.state.nodes.get(idOf("a"))?.leaving).toBe(false);
    expect(code(cluster.apply(plan))).toBe("done true null");
  });
});

describe("a stale admission request", () => {
  const command = {
    kind: "node-admit",
    joinSecret: "",
    node: idOf("a"),
    facts: nodeFacts("a"),
  } as const;

  it("does not change the admission that came after it", () => {
    const cluster = new TestCluster();
    cluster.admit("a");
    const { state } = cluster;
    const admit = (index: number, since: number): string =>
      code(state.apply(index, { command, timeMs: 0, key: `k${index}`, since }).outcome);
    expect(admit(3, 1), "the node asked before index 2").toBe("conflict");
    expect(state.nodes.get(idOf("a"))).toMatchObject({ raftId: 1, admittedIndex: 2 });
    expect(admit(4, 2), "the node asks again because it has lost its log").toBe("done true null");
    expect(state.nodes.get(idOf("a"))).toMatchObject({ raftId: 2, admittedIndex: 4 });
    expect(state.isRetired(1)).toBe(true);
  });
});

describe("a node that is removed", () => {
  it("frees its name, but its raft id is never given again", () => {
    const cluster = running();
    const hash = cluster.state.hash();
    expect(remove(cluster, "a")).toBe("done true null");
    expect(cluster.state.hash()).not.toBe(hash);
    expect(cluster.state.nodes.has(idOf("a"))).toBe(false);
    expect(cluster.state.findNode("a")).toBeUndefined();
    expect(cluster.state.isRetired(1)).toBe(true);
    expect(cluster.state.membersIndex).toBe(cluster.log.length);
    expect(remove(cluster, "a")).toBe("not-found");
    cluster.apply({
      kind: "node-admit",
      joinSecret: "s1",
      node: idOf("c"),
      facts: nodeFacts("a"),
    });
    expect(cluster.state.findNode("a")).toMatchObject({ id: idOf("c"), raftId: 3 });
    cluster.admit("a");
    expect(cluster.state.nodes.get(idOf("a"))).toMatchObject({ name: "a-2", raftId: 4 });
  });

  it("leaves orphaned tasks, whose slots get new ones", () => {
    const cluster = running();
    const ended = on(cluster, "a")[0];
    if (ended === undefined) throw new Error("nothing runs on a");
    cluster.report(ended, "failed", { message: "exit 3" });
    remove(cluster, "a");
    const tasks = cluster.state.tasksOfNode(idOf("a")).map((task) => [task.state, task.message]);
    expect(tasks).toEqual([
      ["failed", "exit 3"],
      ["orphaned", "its node a was removed"],
    ]);
    expect(cluster.state.allocated(idOf("a"))).toMatchObject({
      tasks: 0,
      resources: { cpuMilli: 0 },
    });
    expect(cluster.events.slice(-2)).toMatchObject([
      { type: "node", node: idOf("a"), from: "ready", to: "removed", message: "a was removed" },
      { type: "task", from: "running", to: "orphaned" },
    ]);
    cluster.settle();
    expect(on(cluster, "b")).toHaveLength(3);
  });

  it("counts as having left if it was told to leave", () => {
    const cluster = running();
    leave(cluster, "a");
    cluster.settle();
    remove(cluster, "a");
    expect(cluster.events.at(-1)).toMatchObject({ type: "node", to: "left", message: "a left" });
  });

  it("does not prevent its lost tasks from being forgotten", () => {
    const cluster = running();
    cluster.liveness("a", "down");
    cluster.settle();
    const lost = cluster.state.tasksOfNode(idOf("a"))[0];
    if (lost === undefined) throw new Error("nothing ran on a");
    const forget = { kind: "plan", actions: [{ kind: "forget", task: lost.id }] } as const;
    expect(code(cluster.apply(forget))).toBe("done false null");
    remove(cluster, "a");
    expect(code(cluster.apply(forget))).toBe("done true null");
  });
});

function rise(cluster: TestCluster, level: number): string {
  return code(cluster.apply({ kind: "feature-level", level }));
}

describe("the join secret", () => {
  const admit = { kind: "node-admit", node: idOf("c"), facts: nodeFacts("c") } as const;

  it("is replaced when a node is removed, and the old one admits no node", () => {
    const { state, log } = running();
    const removal = {
      command: { kind: "node-remove", node: idOf("a"), force: true },
      joinSecret: "s2",
      timeMs: 1,
      key: null,
      since: null,
    } as const;
    const { events } = state.apply(log.length + 1, removal);
    expect(state.joinSecret).toBe("s2");
    expect(events.map(({ message }) => message)).toContain(
      "the join token was replaced, because a knows the old one",
    );
    const join = (joinSecret: string, index: number): Outcome =>
      state.apply(index, { command: { ...admit, joinSecret }, timeMs: 2, key: null, since: null })
        .outcome;
    expect(code(join("s1", log.length + 2))).toBe("token-refused");
    expect(state.nodes.has(idOf("c"))).toBe(false);
    expect(code(join("s2", log.length + 3))).toBe("done true null");
  });

  it("stays the same if a removal is refused", () => {
    const cluster = running();
    expect(remove(cluster, "nobody")).toBe("not-found");
    expect(cluster.state.joinSecret).toBe("s1");
  });
});

describe("the number of failures of a node", () => {
  it("rises each time the node goes down, and starts again after the node was ready for long enough", () => {
    const cluster = new TestCluster();
    cluster.admit("a");
    const downs = (): number | undefined => cluster.state.nodes.get(idOf("a"))?.downs;
    expect(downs()).toBe(0);
    for (const count of [1, 2, 3]) {
      cluster.liveness("a", "down");
      expect(downs()).toBe(count);
      cluster.now += 3_600_000;
      cluster.liveness("a", "ready");
      expect(downs()).toBe(count);
      cluster.now += 599_999;
    }
    cluster.now += 1;
    cluster.liveness("a", "down");
    expect(downs()).toBe(1);
    cluster.admit("a");
    expect(downs()).toBe(1);
  });
});

describe("the feature level", () => {
  it("starts with the level of the founder, and only rises", () => {
    const cluster = new TestCluster(0);
    expect(cluster.state.featureLevel).toBe(0);
    cluster.apply({ kind: "cluster-init", clusterId: "c", joinSecret: "s", featureLevel: 5 });
    cluster.admitWith("a", { featureLevel: 7 });
    expect([rise(cluster, 4), rise(cluster, 5)]).toEqual(["done false null", "done false null"]);
    const hash = cluster.state.hash();
    expect(rise(cluster, 7)).toBe("done true null");
    expect(cluster.state.hash()).not.toBe(hash);
    expect(cluster.state.featureLevel).toBe(7);
    expect(cluster.events.at(-1)).toMatchObject({
      type: "cluster",
      message: "the cluster rose to feature level 7",
    });
  });

  it("does not rise above the level of any member", () => {
    const cluster = new TestCluster(4);
    cluster.admitWith("a", { featureLevel: 5 });
    cluster.admitWith("b", { featureLevel: 4 });
    const refused = cluster.apply({ kind: "feature-level", level: 5 });
    expect(refused).toMatchObject({ fault: { code: "too-old", details: { node: idOf("b") } } });
    cluster.apply({
      kind: "node-facts",
      node: idOf("b"),
      facts: nodeFacts("b", { featureLevel: 5 }),
    });
    expect(rise(cluster, 5)).toBe("done true null");
  });

  it("refuses facts with a lower level, because they come from an earlier process", () => {
    const cluster = new TestCluster(4);
    cluster.admitWith("a", { featureLevel: 5 });
    rise(cluster, 5);
    const facts = nodeFacts("a", { featureLevel: 4 });
    expect(cluster.apply({ kind: "node-facts", node: idOf("a"), facts })).toMatchObject({
      fault: { code: "too-old" },
    });
    expect(cluster.state.nodes.get(idOf("a"))?.featureLevel).toBe(5);
  });

  it("keeps out nodes with a lower level, even former members", () => {
    const cluster = new TestCluster(4);
    cluster.admitWith("a", { featureLevel: 5 });
    rise(cluster, 5);
    const before = cluster.state.nodes.get(idOf("a"));
    for (const name of ["a", "b"]) {
      const facts = nodeFacts(name, { featureLevel: 4 });
      expect(
        cluster.apply({ kind: "node-admit", joinSecret: "", node: idOf(name), facts }),
      ).toMatchObject({
        fault: {
          code: "too-old",
          message: `Node ${name} runs orch ${facts.orchVersion}, which supports feature level 4, but the cluster is at level 5`,
        },
      });
    }
    expect([...cluster.state.nodes.values()]).toEqual([before]);
    cluster.admitWith("b", { featureLevel: 6 });
    expect(cluster.state.nodes.get(idOf("b"))?.raftId).toBe(2);
  });
});

describe("the name of a node", () => {
  const step = fc.record({
    kind: fc.constantFrom("admit", "facts", "remove", "restore"),
    node: fc.constantFrom("a", "b", "c", "d"),
    name: fc.constantFrom("x", "x-2", "x-3", "y"),
  });

  it("is unique, and finds the node after every change and after a restore", async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 30 }), (steps) => {
        const cluster = new TestCluster();
        let { state } = cluster;
        for (const [at, { kind, node, name }] of steps.entries()) {
          if (kind === "restore") {
            state = restored(state);
            continue;
          }
          const id = idOf(node);
          const command =
            kind === "remove"
              ? ({ kind: "node-remove", node: id, force: true } as const)
              : kind === "facts"
                ? ({ kind: "node-facts", node: id, facts: nodeFacts(name) } as const)
                : ({
                    kind: "node-admit",
                    node: id,
                    facts: nodeFacts(name),
                    joinSecret: "",
                  } as const);
          state.apply(at + 2, { command, timeMs: at, key: null, since: null, joinSecret: "" });
          const nodes = [...state.nodes.values()];
          expect(nodes.map((each) => state.findNode(each.name)?.id)).toEqual(
            nodes.map((each) => each.id),
          );
          const names = new Set(nodes.map((each) => each.name));
          const unused = ["x", "x-2", "x-3", "x-4", "y"].filter((each) => !names.has(each));
          expect(unused.filter((each) => state.findNode(each) !== undefined)).toEqual([]);
        }
      }),
    );
  });

  it("is found without a look at all other nodes", () => {
    const cluster = new TestCluster();
    cluster.admit("a");
    const record = present(cluster.state.nodes.get(idOf("a")), "a was admitted");
    const tables = new Tables();
    let looks = 0;
    for (let n = 0; n < 100; n++) {
      const node = {
        ...record,
        id: idOf(`n${n}`),
        get name() {
          looks += 1;
          return `n${n}`;
        },
      };
      tables.putNode(
        node,
        { index: n, since: null, timeMs: n, joinSecret: null, events: [], forgottenOn: [] },
        "",
      );
    }
    looks = 0;
    for (let n = 0; n < 100; n++) expect(tables.nodeNamed(`n${n}`)?.id).toBe(idOf(`n${n}`));
    expect(looks).toBeLessThanOrEqual(100);
  });
});

describe("a recovered cluster", () => {
  const recover = { kind: "cluster-recover", clusterId: "c2", joinSecret: "s2" } as const;

  it("has a new id and one node; it keeps jobs and configs, and tasks of other nodes are orphaned", () => {
    const cluster = running();
    cluster.admit("c");
    cluster.apply({ kind: "config-put", name: "app", data: "YQ", ifVersion: null });
    leave(cluster, "b");
    const hash = cluster.state.hash();
    expect(code(cluster.apply({ ...recover, node: idOf("b") }))).toBe("done true null");
    const { state } = cluster;
    expect(state.hash()).not.toBe(hash);
    expect([state.clusterId, state.joinSecret, state.featureLevel]).toEqual([
      "c2",
      "s2",
      FEATURE_LEVEL,
    ]);
    expect(state.membersIndex).toBe(cluster.log.length);
    expect([...state.nodes.values()]).toMatchObject([{ name: "b", raftId: 2, leaving: false }]);
    expect([1, 2, 3].map((id) => state.isRetired(id))).toEqual([true, false, true]);
    expect(state.tasksOfNode(idOf("a")).map((task) => task.state)).toEqual([
      "orphaned",
      "orphaned",
    ]);
    expect([state.jobs.size, state.configs.size]).toEqual([1, 1]);
    const message = "the cluster was recovered from the data of b";
    expect(cluster.events).toContainEqual(expect.objectContaining({ type: "cluster", message }));
    cluster.settle();
    expect(on(cluster, "b")).toHaveLength(4);
  });

  it("needs a node that it knows", () => {
    const cluster = running();
    const hash = cluster.state.hash();
    expect(code(cluster.apply({ ...recover, node: idOf("x") }))).toBe("not-found");
    expect(cluster.state.hash()).toBe(hash);
    expect(cluster.state.clusterId).toBe("c1");
  });
});
