import { setImmediate as nextTurn } from "node:timers/promises";
import { describe, expect, it } from "vitest";
import { present } from "../../../lib/assert.ts";
import { idOf, jobPut, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { type Machine, NodeWorld } from "../../../test/fixtures/node-world.ts";
import { Gate } from "../../network/peers/gate.ts";
import { encodeMessage } from "../../network/wire.ts";
import type { Member, NodeMessage } from "../message.ts";
import { EDITION_PATIENCE_MS, MEMBERS_MAX_MS, TICK_MS } from "../timing.ts";
import { neighboursOf } from "./rings.ts";

/** A cluster with seven log holders, whose other nodes have joined at once. */
class Crowd {
  readonly world = new NodeWorld();
  readonly manager: Machine;
  readonly others: readonly Machine[];
  /** A node without the log. */
  readonly node: Machine;

  constructor(size: number, { longSections = 0 } = {}) {
    const { world } = this;
    world.memberBounds = { sentMax: 8, longSections };
    const manager = (this.manager = world.init("a"));
    world.until("a manager", () => manager.node.isManager);
    for (const name of "bcdefg") world.join(name, manager);
    world.until("seven holders", () => manager.node.memberList.others("holders").length === 6);
    world.sent.splice(0);
    this.others = Array.from({ length: size - 7 }, (_, i) => world.join(`n${i}`, manager));
    this.node = present(this.others[0], "there are more than seven nodes");
    this.agree();
  }

  agree(): void {
    const { world, manager } = this;
    world.until("all know all", () =>
      [...world.machines.values()].every(
        ({ node }) =>
          node.manager !== null && node.memberList.hash === manager.node.memberList.hash,
      ),
    );
  }

  restart(machines: readonly Machine[]): void {
    this.world.sent.splice(0);
    for (const machine of machines) {
      machine.start();
      machine.runEngine();
    }
  }

  /** Restarts `node`, and lets it get its excerpt, but no edition. */
  restartWithoutEdition(): void {
    this.world.lose = ({ message }) => message.kind === "edition-reply";
    this.restart([this.node]);
    this.world.until("a request", () => this.sent("edition-request").length > 0);
  }

  /** The nodes that `node` does not need at once. */
  far(): Machine[] {
    const { subjects, observers } = neighboursOf(this.node.id, [...this.world.machines.keys()]);
    const near = new Set([this.node.id, ...subjects, ...observers]);
    return this.others.filter(({ id }) => !near.has(id));
  }

  sent(kind: NodeMessage["kind"]): NodeWorld["sent"] {
    return this.world.sent.filter(({ message }) => message.kind === kind);
  }

  /** The most bytes that a log holder has sent, for each node of the cluster. */
  bytesPerNode(): number {
    const { sent, machines } = this.world;
    const totals = [...Map.groupBy(sent, ({ from }) => from)]
      .filter(([from]) => machines.get(from)?.node.holdsLog)
      .map(([, all]) => all.reduce((sum, { message }) => sum + encodeMessage(message).length, 0));
    return Math.max(...totals) / machines.size;
  }
}

describe("many nodes that start at once", () => {
  it("cost the log holders about the same for each node, even in a cluster four times as large", () => {
    const [small, large] = [40, 160].map((size) => {
      const crowd = new Crowd(size);
      const joining = crowd.bytesPerNode();
      crowd.restart(crowd.others);
      crowd.agree();
      return { joining, restarting: crowd.bytesPerNode() };
    });
    expect(Number(large?.joining) / Number(small?.joining)).toBeLessThan(1.6);
    expect(Number(large?.restarting) / Number(small?.restarting)).toBeLessThan(1.6);
  }, 120_000);
});

describe("a single node that starts", () => {
  it("gets the whole list from the manager", () => {
    const crowd = new Crowd(20, { longSections: 1 });
    crowd.world.pass(2 * MEMBERS_MAX_MS + TICK_MS);
    crowd.restart([crowd.node]);
    crowd.agree();
    expect(crowd.sent("edition-request")).toEqual([]);
  });
});

describe("a node that waits for an edition", () => {
  it("knows its subjects, its observers and that there are workers", () => {
    const crowd = new Crowd(30);
    const { world, manager, node } = crowd;
    const { neighbours } = node.node.memberList;
    const worker = present(crowd.far()[0], "some node is far");
    manager.write({ kind: "node-role", node: worker.id, role: "worker" }, "demote");
    world.until("it is a worker", () => worker.node.isWorker);
    world.pass(1_000);
    crowd.restartWithoutEdition();
    const { memberList } = node.node;
    expect(memberList.members.length).toBeLessThan(30);
    expect(memberList.neighbours).toEqual(neighbours);
    expect(memberList.members.some(({ isWorker }) => isWorker)).toBe(true);
  });

  it("gets back neither a removed node nor the rights of a demoted one with it", () => {
    const crowd = new Crowd(30);
    const { world, manager, node } = crowd;
    const [removed = node, ...demoted] = crowd.far().slice(0, 3);
    crowd.restartWithoutEdition();
    manager.write({ kind: "node-remove", node: removed.id, force: true }, "rm");
    for (const { id } of demoted)
      manager.write({ kind: "node-role", node: id, role: "worker" }, id);
    world.until("they are workers", () => demoted.every((each) => each.node.isWorker));
    world.machines.delete(removed.id);
    world.pass(500);
    const old = world.sent.find(
      ({ message }) => message.kind === "edition-reply" && message.members,
    );
    expect(JSON.stringify(old)).toContain(`"${removed.id}"`);
    expect(node.node.memberList.members.length).toBeLessThan(29);
    node.deliver({ kind: "message", ...present(old, "a reply was lost") });
    expect(node.node.memberList.members).toEqual(manager.node.memberList.members);
  });

  it("does not gossip, because it does not know how large the cluster is", () => {
    const crowd = new Crowd(30);
    const { world, node } = crowd;
    crowd.restartWithoutEdition();
    const usage = {
      cpuMilli: 1,
      memoryMib: 1,
      diskMib: 1,
      load1Milli: 1,
      networkRxBytesPerS: null,
      networkTxBytesPerS: null,
    };
    const hasGossiped = (): boolean => node.others.some(({ kind }) => kind === "gossip");
    node.deliver({ kind: "usage", usage });
    world.pass(1_000);
    expect(hasGossiped()).toBe(false);
    world.lose = () => false;
    world.until("it gossips", hasGossiped);
  });

  it("judges the request of a distant node only when it has the edition", async () => {
    const crowd = new Crowd(30);
    const { world, manager, node } = crowd;
    const far = present(crowd.far()[0], "some node is far");
    crowd.restartWithoutEdition();
    const { signal } = new AbortController();
    const answers = [far.id, idOf("stranger")].map((origin) =>
      new Gate(node).serve({ kind: "data", peer: manager.id, origin, signal }, () => []),
    );
    const outcomes = Promise.allSettled(answers.map((answer) => Array.fromAsync(answer)));
    await nextTurn();
    world.lose = () => false;
    crowd.agree();
    expect(await outcomes).toMatchObject([
      { status: "fulfilled" },
      { reason: { fault: { code: "forbidden" } } },
    ]);
  });

  it("takes no list that differs from the manager's", () => {
    const crowd = new Crowd(30);
    const { world, manager, node } = crowd;
    const { members, hash } = manager.node.memberList;
    const far = present(crowd.far()[0], "some node is far");
    const changes: readonly Partial<Member>[] = [{ votes: true }, { id: idOf("stranger") }];
    for (const change of changes) {
      crowd.restartWithoutEdition();
      const before = node.node.memberList.members;
      const upsert = members.map((each) => (each.id === far.id ? { ...each, ...change } : each));
      const from = present(crowd.sent("edition-request")[0], "it has asked").to;
      const message = {
        kind: "edition-reply",
        hash,
        members: { whole: true, upsert, gone: [] },
      } as const;
      node.deliver({ kind: "message", from, message });
      expect(node.node.memberList.members).toBe(before);
    }
    world.lose = () => false;
    crowd.agree();
  });

  it("asks the manager if it reaches no neighbour", () => {
    const crowd = new Crowd(30);
    const { world, manager, node } = crowd;
    world.lose = ({ to, message }) => message.kind === "edition-request" && to !== manager.id;
    crowd.restart([node]);
    world.pass(EDITION_PATIENCE_MS + MEMBERS_MAX_MS + 1_000);
    expect(node.node.memberList.members).toEqual(manager.node.memberList.members);
  });
});

describe("a node that has an edition", () => {
  it("sends it once, however often another node asks in a moment", () => {
    const crowd = new Crowd(20);
    const { hash } = crowd.node.node.memberList;
    crowd.world.pass(5_000);
    crowd.world.sent.splice(0);
    const message = { kind: "edition-request", hash, base: null } as const;
    for (const from of [idOf("stranger"), idOf("n1"), idOf("n1")])
      crowd.node.deliver({ kind: "message", from, message });
    expect(crowd.sent("edition-reply").map(({ to }) => to)).toEqual([idOf("n1")]);
  });
});

describe("a node beside the containers of a removed node", () => {
  it("gets the whole list from the manager, and ends them without an edition", () => {
    const crowd = new Crowd(20);
    const { world, manager, node } = crowd;
    manager.write(jobPut("site", serviceSpec("web", { replicas: 20 })), "job");
    world.until("it runs a task", () => node.machine.containers.size > 0);
    node.isUp = false;
    world.machines.delete(node.id);
    manager.write({ kind: "node-remove", node: node.id, force: true }, "rm");
    world.pass(1_000);
    world.lose = ({ message }) => message.kind === "edition-reply";
    const next = world.join("next", manager, {}, node);
    world.pass(1_000);
    const owners = [...next.machine.containers.values()].map(({ owner }) => owner.nodeId);
    expect(owners).not.toContain(node.id);
    expect(next.node.memberList.members).toEqual(manager.node.memberList.members);
  });
});
