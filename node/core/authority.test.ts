import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { encodeChange } from "../../consensus/membership.ts";
import type { Message } from "../../consensus/message.ts";
import type { NodeId } from "../../state/ids.ts";
import { diskAt, forgedOrders, forgedRaft } from "../../test/fixtures/forged-messages.ts";
import { anyMessage, JSON_KINDS, RAFT } from "../../test/fixtures/messages.ts";
import { type Machine, NodeWorld } from "../../test/fixtures/node-world.ts";
import type { IncomingMessage } from "./access/messages.ts";
import type { Member, NodeMessage } from "./message.ts";
import { LOST_MS, MAX_ENTRY_BYTES, SESSION_SILENT_MS, SUCCESSION_MS, TICK_MS } from "./timing.ts";

interface Cast {
  readonly world: NodeWorld;
  readonly manager: Machine;
  /** A voter, which receives all messages of this test. */
  readonly receiver: Machine;
  readonly voter: Machine;
  readonly standby: Machine;
  /** A member without the log, because it was started with --no-vote. */
  readonly worker: Machine;
}

function cast(): Cast {
  const { world, a: manager } = NodeWorld.founded();
  const receiver = world.join("b", manager);
  const voter = world.join("c", manager);
  world.until("three voters", () => manager.node.local().voters.length === 3);
  const standby = world.join("d", manager);
  const worker = world.join("e", manager, { mayVote: false });
  world.until("a standby", () => manager.node.local().learners.length === 1);
  world.pass(1_000);
  return { world, manager, receiver, voter, standby, worker };
}

const KINDS = [...Object.keys(RAFT), ...Object.keys(JSON_KINDS)];
const EXAMPLES = await Array.fromAsync(KINDS, (kind) => {
  const isIt = (m: IncomingMessage): boolean =>
    kind === (m.kind === "raft" ? m.message.kind : m.kind);
  return fc.sample(anyMessage.filter(isIt), { numRuns: 1 });
});

/** Returns an example message of the given kind. */
function some(kind: string): IncomingMessage {
  const message = EXAMPLES[KINDS.indexOf(kind)]?.[0];
  if (message === undefined) throw new Error(`No example message has the kind ${kind}`);
  return message;
}

/** The names of the nodes from which the receiver accepts the message. */
function heardOf(
  receiver: Machine,
  others: Readonly<Record<string, Machine>>,
  incoming: IncomingMessage,
): string {
  const heard = Object.entries(others).filter(([, { id }]) =>
    receiver.node.authority.allows(id, incoming),
  );
  return heard.map(([name]) => name).join(" ");
}

/** For each kind: the nodes that may send it to a node that has a session with the manager. */
const MAY_SEND: Readonly<Record<string, string>> = {
  append: "manager voter",
  heartbeat: "manager voter",
  snapshot: "manager voter",
  "timeout-now": "manager voter",
  "pre-vote": "manager voter",
  "pre-vote-reply": "manager voter",
  vote: "manager voter",
  "vote-reply": "manager voter",
  "append-reply": "manager voter standby",
  "heartbeat-reply": "manager voter standby",
  "state-mark": "manager voter standby",
  "state-differs": "manager",
  "disk-at": "manager voter standby worker",
  "disk-seen": "manager voter standby worker",
  "session-open": "manager voter standby worker removed",
  "session-beat": "manager voter standby worker removed",
  "session-reports": "manager voter standby worker removed",
  "session-update": "manager",
  "session-refused": "manager",
  "session-removed": "manager",
  "session-beat-reply": "manager",
  "session-lease": "manager",
  "session-reports-ack": "manager",
  forward: "manager voter standby worker",
  forwarded: "",
  probe: "manager voter standby worker",
  "probe-reply": "manager voter standby worker",
  "probe-indirect": "manager voter standby worker",
  "probe-indirect-reply": "manager voter standby worker",
  alerts: "manager voter standby worker",
  restarting: "manager voter standby worker",
  "edition-request": "manager voter standby worker",
  "edition-reply": "manager voter standby worker",
  undialable: "manager voter standby worker",
};

describe("the nodes that may send", () => {
  const { world, receiver, ...others } = cast();
  const removed = world.join("f", others.manager, { mayVote: false });
  others.manager.write({ kind: "node-remove", node: removed.id, force: true }, "remove-f");
  world.until("it is removed", () => receiver.node.memberList.isDeparting(removed.id));

  it.each(KINDS)("%s", (kind) => {
    const before = receiver.node.authority.refused;
    const allowed = heardOf(receiver, { ...others, removed }, some(kind));
    expect(allowed).toBe(MAY_SEND[kind]);
    const count = allowed.split(" ").filter((name) => name !== "").length;
    expect(receiver.node.authority.refused).toBe(before + 5 - count);
  });

  it("the answer to a request are only those nodes to which the request was sent", () => {
    world.lose = ({ message }) => message.kind === "forwarded";
    const id = receiver.read({ kind: "jobs" });
    const outcome = { kind: "try-again", manager: null, mayHaveApplied: false } as const;
    const answer = { kind: "forwarded", id, outcome } as const;
    expect(heardOf(receiver, others, answer)).toBe("manager");
    expect(heardOf(receiver, others, { ...answer, id: id + 1 })).toBe("");
  });
});

describe("a confined worker", () => {
  it("may only speak for itself, however long the receiver is without a manager", () => {
    const { world, a } = NodeWorld.founded();
    const [receiver, worker] = [world.join("b", a), world.join("c", a)];
    a.write({ kind: "node-role", node: worker.id, role: "worker" }, "demote");
    world.until(
      "it is a worker",
      () => receiver.node.memberList.find(worker.id)?.isWorker === true,
    );
    const heard = (): readonly string[] =>
      KINDS.filter((kind) => receiver.node.authority.allows(worker.id, some(kind))).toSorted();
    const probes = ["probe", "probe-indirect", "probe-indirect-reply", "probe-reply"];
    const sessions = ["session-beat", "session-open", "session-reports"];
    const editions = ["edition-reply", "edition-request"];
    const own = ["alerts", ...editions, "forward", ...probes, "restarting", ...sessions];
    expect(heard()).toEqual(own);
    a.isUp = false;
    receiver.deliver({ kind: "peer-lost", peer: a.id });
    for (let ms = 0; ms < 3 * LOST_MS; ms += LOST_MS / 5) {
      world.pass(LOST_MS / 5);
      expect(heard()).toEqual(own);
    }
  });
});

const HEARTBEAT = some("heartbeat");

describe("a node whose knowledge may be old", () => {
  it("treats standbys as voters after a while without a manager, and all members when it has lost the cluster", () => {
    const { world, manager, receiver, voter, ...others } = cast();
    const hears = (): string => heardOf(receiver, others, HEARTBEAT);
    manager.isUp = false;
    voter.isUp = false;
    for (const { id } of [manager, voter]) receiver.deliver({ kind: "peer-lost", peer: id });
    world.pass(SUCCESSION_MS - TICK_MS);
    expect(hears()).toBe("");
    world.pass(SESSION_SILENT_MS);
    expect(hears()).toBe("standby");
    world.pass(LOST_MS);
    expect(hears()).toBe("standby worker");
    manager.isUp = true;
    world.until("it knows who votes", () => hears() === "");
  });

  it("treats a node as a voter if a change in its log makes it one", () => {
    const { world, manager, receiver, ...others } = cast();
    const { raft, raftId } = manager.node.replica;
    const prevIndex = raft.lastIndex;
    const { term } = raft;
    const change = { op: "add-voter", id: others.standby.node.replica.raftId } as const;
    const entry = { term, index: prevIndex + 1, kind: "conf" } as const;
    const message: Message = {
      kind: "append",
      from: raftId,
      to: receiver.node.replica.raftId,
      term,
      prevIndex,
      prevTerm: raft.termAt(prevIndex) ?? 0,
      commit: raft.commitIndex,
      entries: [{ ...entry, data: encodeChange({ changes: [change] }) }],
    };
    const { position: disk } = manager.node.diskGuard;
    world.send(manager.id, receiver.id, { kind: "raft", clusterId: "c1", disk, message });
    world.settle();
    expect(heardOf(receiver, others, HEARTBEAT)).toBe("voter standby");
  });

  it("accepts messages from the voters of its own configuration, unless it no longer holds the log", () => {
    const { world, manager, receiver, ...others } = cast();
    const { members } = receiver.node.memberList;
    const tell = (changes: Partial<Member>, ids: readonly NodeId[]): void => {
      const list = members.map((member) =>
        ids.includes(member.id) ? { ...member, ...changes } : member,
      );
      const index = receiver.node.replica.raft.appliedIndex + 1_000;
      receiver.node.memberList.learn(list, index, world.now);
    };
    tell({ holdsLog: false, votes: false }, [others.voter.id]);
    expect(receiver.node.memberList.isIn("voters", others.voter.id)).toBe(false);
    expect(heardOf(receiver, others, HEARTBEAT)).toBe("voter");
    tell({ holdsLog: false, votes: false }, [others.voter.id, receiver.id]);
    expect(heardOf(receiver, others, HEARTBEAT)).toBe("");
    expect(manager.node.isManager).toBe(true);
  });
});

describe("a member that sends forged messages", () => {
  it.each(["worker", "standby"] as const)("changes nothing if it is a %s", (role) => {
    const { world, manager, receiver, voter, [role]: hostile } = cast();
    const { term } = manager.node.local();
    for (const target of [manager, receiver, voter]) {
      const { raft, raftId } = target.node.replica;
      const { lastIndex } = raft;
      const lastTerm = raft.termAt(lastIndex) ?? 0;
      const known = { raftId, term, lastIndex, lastTerm, session: sessionOf(world, target) };
      const { position: disk } = hostile.node.diskGuard;
      const { raftId: sender } = hostile.node.replica;
      world.send(hostile.id, target.id, diskAt(sender, disk));
      world.settle();
      const forged = [...forgedRaft("c1", sender, disk, known), ...forgedOrders(hostile.id, known)];
      const { refused } = target.node.authority;
      for (const message of forged) world.send(hostile.id, target.id, message);
      world.settle();
      expect(target.node.authority.refused).toBe(refused + forged.length);
    }
    world.pass(3_000);
    for (const { node, others } of [manager, receiver, voter]) {
      expect(node.local()).toMatchObject({ term, manager: manager.id });
      expect(node.memberList.heardIndex).toBeLessThan(1_000);
      expect(others.filter(({ kind }) => kind === "stop" || kind === "left")).toEqual([]);
    }
  });

  it("cannot keep voters from electing a manager", () => {
    const { world, manager, receiver, voter, standby } = cast();
    const holders = [manager, receiver, voter];
    // The hostile program takes the place of the standby.
    standby.isUp = false;
    const { position: disk } = standby.node.diskGuard;
    const from = standby.node.replica.raftId;
    let managedMs = 0;
    for (let ms = 0; ms < 20_000; ms += 100) {
      for (const { id, node } of holders) {
        const { raft, raftId: to } = node.replica;
        const reply = { kind: "append-reply", from, to, index: 0, rejected: false } as const;
        const message = { ...reply, term: raft.term + 1 };
        world.send(standby.id, id, { kind: "raft", clusterId: "c1", disk, message });
      }
      world.pass(100);
      if (holders.some(({ node }) => node.isManager)) managedMs += 100;
    }
    expect(managedMs).toBeGreaterThan(15_000);
  });

  it("cannot put an entry into the log that is too large to be sent", () => {
    const { world, manager, receiver, worker } = cast();
    // `1e20` becomes four times as long when it is serialized again.
    const field = `[${Array(600_000).fill("1e20").join()}]`;
    const command = `{"kind":"hold-release","field":${field}}`;
    const request = `{"kind":"write","key":"k","command":${command}}`;
    const text = `{"kind":"forward","id":1,"since":0,"request":${request}}`;
    const message: NodeMessage = JSON.parse(text);
    world.send(worker.id, manager.id, message);
    world.settle();
    const { raft } = manager.node.replica;
    const sizes = raft.entriesFrom(1).map(({ data }) => data.length);
    expect(Math.max(...sizes)).toBeLessThan(MAX_ENTRY_BYTES);
    const id = receiver.write({ kind: "hold-release" }, "honest");
    world.until("the write is done", () => receiver.replies.get(id)?.at(-1)?.kind === "ok");
  });
});

/** The number of the session that the node opened last. */
function sessionOf(world: NodeWorld, { id }: Machine): number {
  const opened = world.sent.findLast(
    ({ from, message }) => from === id && message.kind === "session-open",
  );
  return opened?.message.kind === "session-open" ? opened.message.session : 0;
}
