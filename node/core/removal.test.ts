import { describe, expect, it } from "vitest";
import { jobPut, serviceSpec } from "../../test/fixtures/cluster.ts";
import { type Machine, NodeWorld, SECRET } from "../../test/fixtures/node-world.ts";
import type { Effect } from "./effect.ts";
import type { Query } from "./request.ts";
import { TICK_MS } from "./timing.ts";

/** By when a removed node must be gone. */
const SOON_MS = 10_000;

interface Cast {
  readonly world: NodeWorld;
  readonly manager: Machine;
  readonly voter: Machine;
  readonly standby: Machine;
  readonly worker: Machine;
}

function cast(): Cast {
  const { world, a: manager } = NodeWorld.founded();
  const voter = world.join("b", manager);
  world.join("c", manager);
  world.until("three voters", () => manager.node.local().voters.length === 3);
  const standby = world.join("d", manager);
  const worker = world.join("e", manager, { mayVote: false });
  world.until("a standby", () => manager.node.local().learners.length === 1);
  world.pass(1_000);
  return { world, manager, voter, standby, worker };
}

/** Runs tasks on all nodes. Those on the node `hung` can then never be stopped. */
function runTasks(world: NodeWorld, manager: Machine, hung: Machine): void {
  const service = serviceSpec("s", { replicas: 10 });
  manager.write(jobPut("j", service), "job");
  world.pass(5_000);
  expect(manager.node.replica.state.tasksOfNode(hung.id)).not.toEqual([]);
  hung.isEngineHung = true;
}

function isMember(manager: Machine, { id }: Machine): boolean {
  return manager.node.replica.state.nodes.has(id);
}

it("a removal by force replaces tasks without restarts", () => {
  const { world, manager, voter } = cast();
  const restart = { ...serviceSpec("s").restart, condition: "none" } as const;
  manager.write(jobPut("j", serviceSpec("s", { replicas: 5, restart })), "job");
  world.pass(5_000);
  const { state } = manager.node.replica;
  expect(state.tasksOfNode(voter.id)).toHaveLength(1);
  manager.write({ kind: "node-remove", node: voter.id, force: true }, "rm");
  world.pass(SOON_MS);
  expect(isMember(manager, voter)).toBe(false);
  expect(state.tasksOfJob("j").filter((task) => task.state === "running")).toHaveLength(5);
});

describe("a node whose engine hangs, so that its tasks never end", () => {
  it.each(["voter", "standby", "worker"] as const)("is soon removed if it is a %s", (role) => {
    const { world, manager, [role]: hung } = cast();
    runTasks(world, manager, hung);
    const { raftId } = hung.node.replica;
    const id = manager.write({ kind: "node-remove", node: hung.id, force: true }, "rm");
    world.pass(SOON_MS);
    expect(manager.answer(id)).toMatchObject({ kind: "ok" });
    expect(isMember(manager, hung)).toBe(false);
    const { voters, learners } = manager.node.local();
    expect([...voters, ...learners]).not.toContain(raftId);
    expect(manager.node.memberList.secrets.joinSecret).not.toBe(SECRET);
  });

  it("is removed by the next manager if the first one fails", () => {
    const { world, manager, voter, standby } = cast();
    runTasks(world, manager, standby);
    const id = manager.write({ kind: "node-remove", node: standby.id, force: true }, "rm");
    world.settle();
    expect(manager.answer(id)).toMatchObject({ kind: "ok" });
    expect(isMember(manager, standby)).toBe(true);
    manager.isUp = false;
    for (const other of world.machines.values())
      other.deliver({ kind: "peer-lost", peer: manager.id });
    world.until("another manager", () => voter.node.manager !== manager.id);
    world.pass(SOON_MS);
    expect(isMember(voter, standby)).toBe(false);
  });

  it("stays a member if it was only told to leave", () => {
    const { world, manager, standby } = cast();
    runTasks(world, manager, standby);
    manager.write({ kind: "node-leave", node: standby.id, force: false }, "leave");
    world.pass(60_000);
    expect(isMember(manager, standby)).toBe(true);
  });

  it("is removed soon even if it was told to leave before", () => {
    const { world, manager, standby } = cast();
    runTasks(world, manager, standby);
    manager.write({ kind: "node-leave", node: standby.id, force: false }, "leave");
    world.settle();
    manager.write({ kind: "node-remove", node: standby.id, force: false }, "rm");
    world.pass(SOON_MS);
    expect(isMember(manager, standby)).toBe(false);
  });

  it("cannot join again to escape its removal", () => {
    const { world, manager, standby } = cast();
    runTasks(world, manager, standby);
    manager.write({ kind: "node-remove", node: standby.id, force: true }, "rm");
    world.settle();
    const { id: node, facts } = standby;
    const again = standby.write({ kind: "node-admit", node, facts, joinSecret: SECRET }, "again");
    world.settle();
    const message = "Node d is being removed from the cluster";
    expect(standby.answer(again)).toMatchObject({ kind: "refused", fault: { message } });
    world.pass(SOON_MS);
    expect(isMember(manager, standby)).toBe(false);
  });
});

describe("a removed node", () => {
  it("ends only when its containers are gone, and says that it waits", () => {
    const { world, manager, worker } = cast();
    runTasks(world, manager, worker);
    manager.write({ kind: "node-remove", node: worker.id, force: true }, "rm");
    world.pass(10 * 60_000);
    const ends = (): Effect[] => worker.others.filter(({ kind }) => kind === "stop");
    expect(ends()).toEqual([]);
    expect(worker.machine.containers.size).toBeGreaterThan(0);
    expect(worker.others).toContainEqual({
      kind: "note",
      text: expect.stringContaining("some of its containers have not ended yet"),
    });
    worker.isEngineHung = false;
    worker.start();
    worker.runEngine();
    world.pass(60_000);
    worker.deliver({ kind: "removed", by: manager.id });
    world.pass(60_000);
    expect(worker.machine.containers.size).toBe(0);
    expect(ends()).toMatchObject([{ fault: { code: "removed" } }]);
  });

  it.each(["voter", "worker"] as const)(
    "that was down learns of its removal from any node that holds the log (%s)",
    (role) => {
      const { world, manager, voter, standby, [role]: away } = cast();
      manager.write(jobPut("j", serviceSpec("s", { replicas: 10 })), "job");
      world.pass(5_000);
      away.isUp = false;
      manager.deliver({ kind: "peer-lost", peer: away.id });
      world.pass(60_000);
      const { raftId } = away.node.replica;
      manager.write({ kind: "node-remove", node: away.id, force: true }, "rm");
      world.pass(SOON_MS);
      const others = [manager, standby, role === "voter" ? manager : voter];
      expect(others.map(({ node }) => node.replica.hasLost(raftId))).toEqual([true, true, true]);
    },
  );
});

describe("a query that arrives just before its node is removed", () => {
  it.each<Query>([{ kind: "token" }, { kind: "config", config: "password" }, { kind: "nodes" }])(
    "is refused: $kind",
    (query) => {
      const { world, manager, worker } = cast();
      manager.write({ kind: "config-put", name: "password", data: "eA", ifVersion: null }, "put");
      world.settle();
      let isAsked = false;
      world.lose = ({ to, message }) => {
        const isAck = message.kind === "raft" && message.message.kind === "append-reply";
        if (isAsked || to !== manager.id || !isAck) return false;
        // Another voter has stored the removal, and its acknowledgement is on the way.
        isAsked = true;
        const request = { kind: "read", stale: false, query } as const;
        const forward = { kind: "forward", id: 7, since: 0, request } as const;
        manager.deliver({ kind: "message", from: worker.id, message: forward });
        return false;
      };
      manager.write({ kind: "node-remove", node: worker.id, force: true }, "rm");
      world.pass(200);
      expect(isMember(manager, worker)).toBe(false);
      const answers = world.sent.flatMap(({ to, message }) =>
        to === worker.id && message.kind === "forwarded" ? [message.outcome] : [],
      );
      const response = { kind: "refused", fault: { code: "removed" } };
      expect(answers).toMatchObject([{ kind: "answered", response }]);
    },
  );
});

describe("a node that is removed while it becomes a standby", () => {
  it.each(Array.from({ length: 10 }, (_, tick) => tick))(
    "does not receive the new join secret (removed after %i ticks)",
    (ticks) => {
      const { world, a: manager } = NodeWorld.founded();
      const others = [world.join("b", manager), world.join("c", manager)];
      world.until("three voters", () => manager.node.local().voters.length === 3);
      world.pass(3_000);
      const newcomer = world.join("d", manager);
      // The other voters need three ticks for a disk write, so that each entry is uncommitted for a
      // while.
      for (const other of others) other.isSlow = true;
      for (let tick = 0; tick < 100; tick++) {
        if (tick === ticks)
          manager.write({ kind: "node-remove", node: newcomer.id, force: true }, "rm");
        world.pass(TICK_MS);
        if (tick % 3 === 0) for (const other of others) other.sync();
        world.settle();
      }
      expect(isMember(manager, newcomer)).toBe(false);
      const { joinSecret } = manager.node.memberList.secrets;
      expect(joinSecret).not.toBe(SECRET);
      const received = world.sent.filter(({ to }) => to === newcomer.id);
      const texts = received.flatMap(({ message }) =>
        message.kind === "raft" && message.message.kind === "append"
          ? message.message.entries.map(({ data }) => Buffer.from(data).toString())
          : [JSON.stringify(message)],
      );
      expect(texts.filter((text) => text.includes(joinSecret))).toEqual([]);
    },
  );
});
