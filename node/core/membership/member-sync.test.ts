import { describe, expect, it } from "vitest";
import { idOf, nodeFacts } from "../../../test/fixtures/cluster.ts";
import { type Machine, SECRET, NodeWorld } from "../../../test/fixtures/node-world.ts";
import type { Member, KnownMembers } from "../message.ts";
import { LOST_MS, SESSION_SILENT_MS, TICK_MS } from "../timing.ts";
import { knownMembersFor } from "./member-sync.ts";

const MARGIN_MS = 1_000;

function member(name: string, raftId: number, holdsLog: boolean): Member {
  return { id: idOf(name), raftId, name, addresses: [`/sim/${name}`], holdsLog, votes: holdsLog };
}

/** The `find-cluster` effects of a node. */
function seeks(machine: Machine): boolean[] {
  return machine.others.flatMap((effect) => (effect.kind === "find-cluster" ? [effect.on] : []));
}

function ids(machine: Machine): string[] {
  return machine.node.memberList.members.map(({ id }) => id);
}

/** Two nodes. b has had no connection to a for so long that it has lost its cluster. */
function lost(): { world: NodeWorld; a: Machine; b: Machine } {
  const { world, a } = NodeWorld.founded();
  const b = world.join("b", a);
  world.pass(MARGIN_MS);
  a.isUp = false;
  b.deliver({ kind: "peer-lost", peer: a.id });
  world.pass(LOST_MS + MARGIN_MS);
  return { world, a, b };
}

/** Like `lost`, but b has restarted since and knows only what is on its disk. */
function lostAndRestarted(): { world: NodeWorld; a: Machine; b: Machine } {
  const { world, a, b } = lost();
  b.start();
  b.others.splice(0);
  world.pass(LOST_MS + MARGIN_MS);
  return { world, a, b };
}

/** The member list that b gets after all nodes known to b were replaced. The manager is now c. */
function knownMembers(b: Machine, index: number): KnownMembers {
  const self = b.node.memberList.members.find(({ id }) => id === b.id);
  return {
    members: [self ?? member("b", 2, false), member("c", 3, true)],
    index,
  };
}

describe("a new join secret", () => {
  it("reaches the disk of every node, even if the node holds no log or was off", () => {
    const { world, a } = NodeWorld.founded();
    const [b, c, d, e] = ["b", "c", "d", "e"].map((name) => world.join(name, a));
    if (b === undefined || c === undefined || d === undefined || e === undefined) return;
    world.pass(60_000);
    expect([b, c, d, e].map(({ node }) => node.holdsLog)).toContain(true);
    d.isUp = false;
    for (const other of [a, b, c, e]) other.deliver({ kind: "peer-lost", peer: d.id });
    a.write({ kind: "join-secret-put", joinSecret: "another" }, "rotate");
    world.pass(5_000);
    d.isUp = true;
    for (const other of [a, b, c, e]) other.deliver({ kind: "peer-up", peer: d.id });
    world.pass(20_000);
    for (const machine of [a, b, c, d, e]) {
      expect(machine.node.memberList.secrets.joinSecret).toBe("another");
      const told = machine.others.filter((effect) => effect.kind === "members").at(-1);
      expect(told).toMatchObject({ secrets: { joinSecret: "another" } });
      expect(machine.image.identity?.joinSecret).toBe("another");
    }
  });
});

describe("a node without a session", () => {
  it("and without a log accepts an unknown manager that a refusal names", () => {
    const { world, a } = NodeWorld.founded();
    const b = world.join("b", a, { mayVote: false });
    world.pass(MARGIN_MS);
    expect(b.node.holdsLog).toBe(false);
    const sessions = world.sent.flatMap(({ from, message }) =>
      from === b.id && message.kind === "session-open" ? [message.session] : [],
    );
    const session = Math.max(...sessions);
    const refusal = { kind: "session-refused", session, manager: member("c", 3, true) } as const;
    b.deliver({ kind: "message", from: a.id, message: refusal });
    expect(ids(b)).toContain(idOf("c"));
  });

  it("searches for its cluster after a while, until it has a session", () => {
    const { world, a } = NodeWorld.founded();
    const b = world.join("b", a);
    world.pass(2 * LOST_MS);
    expect([seeks(a), seeks(b)]).toEqual([[], []]);
    a.isUp = false;
    b.deliver({ kind: "peer-lost", peer: a.id });
    world.pass(LOST_MS - TICK_MS);
    expect(seeks(b)).toEqual([]);
    world.pass(MARGIN_MS);
    expect(seeks(b)).toEqual([true]);
    a.isUp = true;
    world.until("the session stands", () => seeks(b).length > 1);
    expect(seeks(b)).toEqual([true, false]);
    expect(seeks(a)).toEqual([]);
  });

  it("does not count the time in which its process stalled", () => {
    const { world, a } = NodeWorld.founded();
    const b = world.join("b", a);
    a.isUp = false;
    world.now += 10 * LOST_MS;
    world.pass(LOST_MS - MARGIN_MS);
    expect(seeks(b)).toEqual([]);
    world.pass(SESSION_SILENT_MS + 2 * MARGIN_MS);
    expect(seeks(b)).toEqual([true]);
  });
});

describe("an unknown node that proved the member secret", () => {
  it("is added to the known members, with those that it names", () => {
    const { b } = lostAndRestarted();
    expect(ids(b)).not.toContain(idOf("c"));
    b.deliver({ kind: "known-members", by: idOf("c"), knownMembers: knownMembers(b, 1_000) });
    expect(ids(b)).toEqual([idOf("a"), idOf("b"), idOf("c")]);
    const told = b.others.findLast(({ kind }) => kind === "members");
    expect(told).toMatchObject({ secrets: { joinSecret: SECRET } });
    expect(told?.kind === "members" ? told.connect.map(({ id }) => id) : []).toContain(idOf("c"));
    b.sync();
    expect(b.image.identity).toMatchObject({ joinSecret: SECRET });
    expect(b.image.identity?.peers.map(({ id }) => id)).toContain(idOf("c"));
  });

  it("is asked for a session like any holder of the log", () => {
    const { world, b } = lostAndRestarted();
    b.deliver({ kind: "known-members", by: idOf("c"), knownMembers: knownMembers(b, 1_000) });
    world.sent.splice(0);
    world.pass(MARGIN_MS);
    const asked = world.sent.filter(({ message }) => message.kind === "session-open");
    expect(asked.map(({ to }) => to)).toContain(idOf("c"));
  });

  it("is replaced by the manager's own list, whatever index it named", () => {
    const { world, a, b } = lost();
    b.deliver({
      kind: "known-members",
      by: idOf("c"),
      knownMembers: knownMembers(b, Number.MAX_SAFE_INTEGER),
    });
    expect(ids(b)).toContain(idOf("c"));
    a.isUp = true;
    world.until("the session stands", () => b.node.manager === a.id);
    world.join("d", a);
    world.pass(MARGIN_MS);
    expect(ids(b)).toEqual([idOf("a"), idOf("b"), idOf("d")]);
  });

  it("is ignored by a node that has a session", () => {
    const { world, a } = NodeWorld.founded();
    const b = world.join("b", a);
    world.pass(MARGIN_MS);
    const before = ids(b);
    b.deliver({ kind: "known-members", by: idOf("c"), knownMembers: knownMembers(b, 1_000) });
    expect(ids(b)).toEqual(before);
  });

  it("is ignored if its list is older, or lacks one of the two nodes", () => {
    const { b } = lost();
    const before = ids(b);
    const { members, index } = knownMembers(b, 1_000);
    const { appliedIndex: known } = b.node.replica.raft;
    expect(known).toBeGreaterThanOrEqual(b.node.memberList.index);
    expect(b.node.memberList.index).toBeGreaterThan(0);
    const [first, ...others] = members;
    for (const bad of [
      { members, index: b.node.memberList.index - 1 },
      { members, index: known },
      { members: others, index },
      { members: first === undefined ? [] : [first], index },
      { members: [], index },
    ]) {
      b.deliver({ kind: "known-members", by: idOf("c"), knownMembers: bad });
    }
    expect(ids(b)).toEqual(before);
    expect(b.writes).toEqual([]);
    b.deliver({
      kind: "known-members",
      by: idOf("c"),
      knownMembers: { members, index: known + 1 },
    });
    expect(ids(b)).toContain(idOf("c"));
  });

  it.each([
    [
      "a member that was missed",
      { kind: "node-admit", joinSecret: SECRET, node: idOf("d"), facts: nodeFacts("d") },
    ],
    ["no member", { kind: "config-put", name: "d", data: "", ifVersion: null }],
  ] as const)(
    "stays in the list until the log, with %s, has reached the index of that list",
    (_, missed) => {
      const { world, a } = NodeWorld.founded();
      const b = world.join("b", a);
      const c = world.join("c", a);
      world.until("three voters", () => a.node.local().voters.length === 3);
      world.until("b knows all voters", () => b.node.local().voters.length === 3);
      b.isUp = false;
      const before = b.node.replica.raft.appliedIndex;
      a.write(missed, "missed");
      world.pass(MARGIN_MS);
      const index = a.node.replica.raft.appliedIndex + 3;
      b.isUp = true;
      a.isUp = false;
      c.isUp = false;
      world.pass(LOST_MS + SESSION_SILENT_MS + MARGIN_MS);
      expect(seeks(b)).toEqual([true]);
      const self = b.node.memberList.members.find(({ id }) => id === b.id) ?? member("b", 2, true);
      const ghost = { ...member("x", 99, true) };
      b.deliver({
        kind: "known-members",
        by: ghost.id,
        knownMembers: { members: [self, ghost], index },
      });
      expect(ids(b)).toContain(ghost.id);
      // The node x does not exist, so it never answers. Wait until b asks x for a session. If b
      // asked the manager, its answer would replace b's member list before b's log does.
      const asked = (): string | undefined =>
        world.sent.findLast(({ from, message }) => from === b.id && message.kind === "session-open")
          ?.to;
      world.until("b asks x for a session", () => asked() === ghost.id);
      a.isUp = true;
      c.isUp = true;
      world.until("b has applied another entry", () => b.node.replica.raft.appliedIndex > before);
      expect(b.node.replica.raft.appliedIndex).toBeLessThan(index);
      expect(ids(b)).toContain(ghost.id);
      const manager = [a, b, c].find(({ node }) => node.isManager) ?? a;
      for (const name of ["one", "two", "three", "four"]) {
        manager.write({ kind: "config-put", name, data: "", ifVersion: null }, name);
      }
      world.pass(MARGIN_MS);
      expect(b.node.replica.raft.appliedIndex).toBeGreaterThanOrEqual(index);
      expect(ids(b)).toEqual(a.node.memberList.members.map(({ id }) => id));
    },
  );
});

describe("the answer to a lost node", () => {
  it("names the log holders, the asker and the sender, and goes to members only", () => {
    const { world, a } = NodeWorld.founded();
    for (const name of ["b", "c", "d", "e", "f", "g", "h", "i", "j"]) world.join(name, a);
    world.pass(60_000);
    const { memberList } = a.node;
    const plain = memberList.members.filter(({ holdsLog }) => !holdsLog).map(({ id }) => id);
    const [asker, self] = plain;
    if (asker === undefined || self === undefined)
      throw new Error("There are no members without the log");
    const said = knownMembersFor(self, asker, memberList);
    expect(said?.index).toBe(memberList.index);
    const names = new Set(said?.members.map(({ id }) => id));
    expect(names).toEqual(new Set([asker, self, ...memberList.others("holders"), a.id]));
    expect(knownMembersFor(self, idOf("nobody"), memberList)).toBeNull();
  });
});
