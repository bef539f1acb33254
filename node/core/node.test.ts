import { describe, expect, it } from "vitest";
import { idOf, jobPut, nodeFacts, serviceSpec, USAGE } from "../../test/fixtures/cluster.ts";
import { type Machine, SECRET, NodeWorld } from "../../test/fixtures/node-world.ts";
import type { Response } from "./request.ts";
import { AUTOPILOT_MS, AUDIT_ENTRIES, SESSION_BEAT_MS, START_GRACE_MS, TICK_MS } from "./timing.ts";

const PUT = jobPut("web", serviceSpec("front", { image: null, command: ["serve"] }));

function code(response: Response): string {
  return response.kind === "ok" ? "ok" : response.fault.code;
}

function alone(): { world: NodeWorld; b: Machine } {
  const { world, a } = NodeWorld.founded();
  const b = world.join("b", a);
  a.isUp = false;
  b.deliver({ kind: "peer-lost", peer: a.id });
  world.pass(1000);
  return { world, b };
}

function three(): { world: NodeWorld; a: Machine; b: Machine; c: Machine } {
  const { world, a } = NodeWorld.founded();
  const b = world.join("b", a);
  const c = world.join("c", a);
  world.until("three voters", () => a.node.local().voters.length === 3);
  return { world, a, b, c };
}

/** A manager and two standbys that have its whole log, so that they would become voters next. */
function taught(): { world: NodeWorld; a: Machine; b: Machine; c: Machine } {
  const { world, a } = NodeWorld.founded();
  const b = world.join("b", a);
  const c = world.join("c", a);
  const { raft } = a.node.replica;
  const isTaught = ({ node }: Machine): boolean =>
    raft.progressOf(node.replica.raftId)?.match === raft.lastIndex;
  world.until("two standbys", () => isTaught(b) && isTaught(c));
  expect(a.node.local().voters).toEqual([1]);
  return { world, a, b, c };
}

describe("a single node", () => {
  it("becomes the manager of its new cluster", () => {
    const { a } = NodeWorld.founded();
    expect(a.node.memberList.members).toMatchObject([{ id: "id-a", raftId: 1, holdsLog: true }]);
    expect(a.node.local()).toMatchObject({
      clusterId: "c1",
      role: "leader",
      voters: [1],
      manager: "id-a",
      ready: true,
    });
  });

  it("sends nothing over the network, not even for its own session", () => {
    const { world, a } = NodeWorld.founded();
    expect(world.sent).toEqual([]);
    a.write(PUT, "k1");
    world.pass(5000);
    expect(world.sent).toEqual([]);
    // The worker has got its update, because it runs the task.
    expect([...a.machine.containers.values()].map(({ status }) => status.state)).toEqual([
      "running",
    ]);
    const [task] = a.node.replica.state.tasks.values();
    expect(task?.state).toBe("running");
  });

  it("answers a write only when it is durable", () => {
    const { world, a } = NodeWorld.founded();
    a.isSlow = true;
    const id = a.write(PUT, "k1");
    world.pass(1000);
    expect(a.replies.has(id)).toBe(false);
    expect(a.node.replica.state.jobs.size).toBe(0);
    a.isSlow = false;
    world.settle();
    expect(a.answer(id)).toMatchObject({
      kind: "ok",
      manager: "id-a",
      body: { version: 1, changed: true },
    });
    expect(a.image.entries.length).toBe(a.node.replica.raft.lastIndex);
  });

  it("answers linearizable and stale reads", () => {
    const { world, a } = NodeWorld.founded();
    const fresh = a.read({ kind: "nodes" });
    const stale = a.read({ kind: "nodes" }, true);
    world.settle();
    expect(a.answer(fresh)).toMatchObject({
      kind: "ok",
      body: [{ name: "a", manager: true, status: "ready" }],
    });
    expect(a.answer(stale)).toMatchObject({ kind: "ok", body: [{ name: "a" }] });
    const token = a.read({ kind: "token" });
    const staleToken = a.read({ kind: "token" }, true);
    world.settle();
    expect(a.answer(token)).toMatchObject({ body: { clusterId: "c1", joinSecret: SECRET } });
    expect(code(a.answer(staleToken))).toBe("no-manager");
  });

  it("does a write with the same key once, and repeats the answer", () => {
    const { world, a } = NodeWorld.founded();
    // Two requests come before the write is applied, and a third one afterwards.
    const ids = [a.write(PUT, "k1"), a.write(PUT, "k1")];
    world.settle();
    const { lastIndex } = a.node.replica.raft;
    ids.push(a.write(PUT, "k1"));
    expect(a.node.replica.raft.lastIndex).toBe(lastIndex);
    const fresh = a.write(PUT, "k2");
    world.settle();
    for (const id of ids)
      expect(a.answer(id)).toMatchObject({ body: { version: 1, changed: true } });
    expect(a.answer(fresh)).toMatchObject({ body: { version: 1, changed: false } });
    expect(a.events.filter(({ type }) => type === "job")).toHaveLength(1);
  });

  it("tells the user if the state refuses a write", () => {
    const { world, a } = NodeWorld.founded();
    const id = a.write({ kind: "job-stop", job: "none", service: null }, "k1");
    world.settle();
    expect(code(a.answer(id))).toBe("not-found");
  });

  it("continues after a restart, without restarting its task", () => {
    const { world, a } = NodeWorld.founded();
    a.write(PUT, "k1");
    world.pass(3000);
    const before = [...a.machine.containers.values()].map(({ run }) => run);
    const hash = a.node.replica.state.hash();
    const events = a.node.eventsSince(0);
    a.start();
    a.runEngine();
    world.settle();
    world.until("a manager", () => a.node.isManager);
    expect(a.node.replica.state.jobs.has("web")).toBe(true);
    world.pass(3000);
    expect([...a.machine.containers.values()].map(({ run }) => run)).toEqual(before);
    expect(a.node.replica.state.hash()).toBe(hash);
    expect(events).toContainEqual(expect.objectContaining({ type: "job" }));
    expect(a.node.eventsSince(0)).toEqual(events);
  });

  it("gossips digests with rising counts", () => {
    const { world, a } = NodeWorld.founded();
    world.pass(3000);
    expect(a.others.filter(({ kind }) => kind === "gossip")).toEqual([]);
    a.deliver({ kind: "usage", usage: USAGE });
    world.pass(5000);
    const counts = a.others.flatMap((effect) =>
      effect.kind === "gossip" ? [effect.digest.count] : [],
    );
    expect(counts.length).toBeGreaterThan(1);
    expect(counts).toEqual([...new Set(counts)].toSorted((x, y) => x - y));
  });
});

describe("a node without a manager", () => {
  it("refuses a request only at its deadline", () => {
    const { world, b } = alone();
    const ids = [b.write(PUT, "k1"), b.read({ kind: "jobs" })];
    world.pass(4900);
    expect(b.replies.size).toBe(0);
    world.pass(200);
    expect(ids.map((id) => code(b.answer(id)))).toEqual(["no-manager", "no-manager"]);
  });

  it("completes the write when there is a manager again", () => {
    const { world, b } = alone();
    const id = b.write(PUT, "k1");
    const a = world.machines.get(idOf("a"));
    a?.start();
    a?.runEngine();
    world.pass(4900);
    expect(b.answer(id)).toMatchObject({ kind: "ok", body: { version: 1 } });
  });
});

it("a flapping node is ready again only after it has had a session for a while", () => {
  const { world, a } = NodeWorld.founded();
  const b = world.join("b", a);
  world.pass(60_000);
  const liveness = (): string | undefined => a.node.replica.state.nodes.get(b.id)?.liveness;
  const waits: number[] = [];
  for (let time = 1; time <= 4; time++) {
    b.isUp = false;
    a.deliver({ kind: "peer-lost", peer: b.id });
    world.until("it is down", () => liveness() === "down");
    b.start();
    b.runEngine();
    a.deliver({ kind: "peer-up", peer: b.id });
    const startMs = world.now;
    // Each change of its facts opens another session.
    for (const engineVersion of ["1", "2"]) {
      world.pass(300);
      b.deliver({ kind: "new-facts", facts: { engineVersion } });
    }
    world.until("it is ready", () => liveness() === "ready");
    waits.push(world.now - startMs);
    world.pass(30_000);
  }
  expect(waits[0]).toBeLessThan(1_000);
  expect(waits[1]).toBeLessThan(1_000);
  expect(waits[2]).toBeGreaterThanOrEqual(5_000);
  expect(waits[3]).toBeGreaterThanOrEqual(15_000);
  const notes = a.others.filter((each) => each.kind === "note" && each.text.includes("is back"));
  expect(notes, "the log says it once for each return").toHaveLength(2);
});

it.each([
  [
    "older ones are still being committed",
    [
      [10, "old"],
      [20, "dc1"],
    ],
  ],
  [
    "the opening of an earlier session arrives late",
    [
      [20, "dc1"],
      [10, "old"],
    ],
  ],
] as const)("the newest facts of a node count, even if %s", (_name, openings) => {
  const { world, a } = NodeWorld.founded();
  const b = world.join("b", a);
  world.pass(60_000);
  const { facts } = b;
  const open = (session: number, datacenter: string): void => {
    const reports: never[] = [];
    const said = { ...facts, datacenter };
    const rest = { raftId: 2, facts: said, reports, members: "" };
    const message = { kind: "session-open", session, ...rest } as const;
    a.deliver({ kind: "message", from: b.id, message });
  };
  a.isSlow = true;
  for (const [afterMs, datacenter] of openings) open(world.now + afterMs, datacenter);
  a.isSlow = false;
  world.settle();
  expect(a.node.replica.state.nodes.get(b.id)?.datacenter).toBe(facts.datacenter);
});

describe("a node that joins", () => {
  it("becomes a member with a session, and is ready all the time", () => {
    const { world, a } = NodeWorld.founded();
    world.pass(60_000);
    const b = world.join("b", a);
    world.pass(2000);
    expect(b.node.manager).toBe(a.id);
    const id = b.read({ kind: "nodes" });
    world.settle();
    expect(b.answer(id)).toMatchObject({
      manager: "id-a",
      body: [
        { name: "a", status: "ready", role: "voter" },
        { name: "b", status: "ready", role: "standby" },
      ],
    });
  });

  it("has a grace time to open its session before it is declared down", () => {
    const { world, a } = NodeWorld.founded();
    world.pass(60_000);
    const facts = nodeFacts("b");
    a.write({ kind: "node-admit", joinSecret: SECRET, node: idOf("b"), facts }, "join-b");
    world.settle();
    world.pass(START_GRACE_MS - TICK_MS);
    expect(a.node.replica.state.nodes.get(idOf("b"))?.liveness).toBe("ready");
    world.pass(2 * TICK_MS);
    expect(a.node.replica.state.nodes.get(idOf("b"))?.liveness).toBe("down");
  });

  it("again without its log gets a new raft id, and the same grace time", () => {
    const { world, a } = NodeWorld.founded();
    const b = world.join("b", a);
    world.pass(60_000);
    b.isUp = false;
    a.deliver({ kind: "peer-lost", peer: b.id });
    world.pass(1000);
    a.write({ kind: "node-admit", joinSecret: SECRET, node: b.id, facts: b.facts }, "join-b-again");
    world.settle();
    a.deliver({ kind: "peer-up", peer: b.id });
    world.pass(START_GRACE_MS - TICK_MS);
    expect(a.node.replica.state.nodes.get(b.id)).toMatchObject({ liveness: "ready", raftId: 3 });
  });

  it("with an old log and a retired raft id learns that it is not a member", () => {
    const { world, a } = NodeWorld.founded();
    const b = world.join("b", a);
    b.isUp = false;
    a.deliver({ kind: "peer-lost", peer: b.id });
    world.pass(60_000);
    a.write({ kind: "node-admit", joinSecret: SECRET, node: b.id, facts: b.facts }, "join-b-again");
    world.pass(60_000);
    expect(a.node.replica.state.isRetired(2)).toBe(true);
    b.isUp = true;
    a.deliver({ kind: "peer-up", peer: b.id });
    world.pass(5_000);
    expect(b.others).toContainEqual(
      expect.objectContaining({
        kind: "stop",
        fault: expect.objectContaining({ code: "removed" }),
      }),
    );
  });
});

describe("a standby that is to become a voter", () => {
  it("must answer first, so one that has just gone down does not become a voter", () => {
    const { world, a, b, c } = taught();
    b.isUp = false;
    c.isUp = false;
    world.pass(60_000);
    expect(a.node.local().voters).toEqual([1]);
    const id = a.write(PUT, "k1");
    world.settle();
    expect(a.answer(id)).toMatchObject({ kind: "ok" });
  });

  it("becomes one a few ticks after it has answered", () => {
    const { world, a } = taught();
    world.pass(AUTOPILOT_MS + 2 * TICK_MS);
    expect(a.node.local().voters).toEqual([1, 2, 3]);
  });
});

/** The number of the session that the node opened last. */
function sessionOf(world: NodeWorld, { id }: Machine): number {
  const opened = world.sent.findLast(
    ({ from, message }) => from === id && message.kind === "session-open",
  );
  return opened?.message.kind === "session-open" ? opened.message.session : 0;
}

describe("a cluster of three", () => {
  it("has three voters, one state and a session for each worker", () => {
    const { world, a, b, c } = three();
    world.pass(2000);
    expect([...a.node.local().voters].toSorted((x, y) => x - y)).toEqual([1, 2, 3]);
    const hashes = [a, b, c].map(({ node }) => node.replica.state.hash());
    expect(new Set(hashes).size).toBe(1);
    expect([b, c].map(({ node }) => node.manager)).toEqual([a.id, a.id]);
  });

  it("elects another manager, which completes the requests to the first one", () => {
    const { world, a, b, c } = three();
    world.pass(1000);
    a.isUp = false;
    const id = b.write(PUT, "k1");
    for (const machine of [b, c]) machine.deliver({ kind: "peer-lost", peer: a.id });
    world.until("an answer", () => b.replies.has(id));
    expect(b.answer(id)).toMatchObject({ kind: "ok", body: { version: 1 } });
    const manager = [b, c].find(({ node }) => node.isManager);
    world.until(
      "a is down",
      () => manager?.node.replica.state.nodes.get(a.id)?.liveness === "down",
    );
  });

  it("answers requests to any node as soon as there is a manager", () => {
    const { world, a, b, c } = three();
    a.isUp = false;
    for (const machine of [b, c]) machine.deliver({ kind: "peer-lost", peer: a.id });
    const ids = [b, c].map((machine) => machine.write(PUT, `k-${machine.id}`));
    world.until("another manager", () => b.node.isManager || c.node.isManager);
    for (const [i, machine] of [b, c].entries())
      expect(code(machine.answer(ids[i] ?? 0))).toBe("ok");
  });

  it("creates a container, and then reports it, only when the worker's checkpoint is durable", () => {
    const { world, a, b } = three();
    world.pass(1000);
    b.isSlow = true;
    const before = world.sent.length;
    const front = serviceSpec("front", { image: null, command: ["serve"], replicas: 3 });
    a.write(jobPut("web", front), "k1");
    world.pass(1000);
    expect(b.machine.containers.size).toBe(0);
    const states = (): string[] =>
      [...b.machine.containers.values()].map(({ status }) => status.state);
    const reported = (): boolean =>
      world.sent
        .slice(before)
        .some(
          ({ from, message }) =>
            from === b.id &&
            message.kind === "session-reports" &&
            message.reports.some(({ state }) => state === "running"),
        );
    for (let writes = 0; writes < 10 && states().length === 0; writes++) {
      b.sync();
      world.settle();
    }
    expect(states()).toEqual(["running"]);
    expect(reported()).toBe(false);
    b.isSlow = false;
    world.settle();
    expect(reported()).toBe(true);
  });

  it("tells a worker to open another session if the manager does not know its session", () => {
    const { world, a, b } = three();
    world.pass(1000);
    const session = 1;
    world.send(b.id, a.id, { kind: "session-beat", session, usage: null, seq: 1, lease: null });
    world.settle();
    expect(world.sent.at(-1)).toEqual({
      from: a.id,
      to: b.id,
      message: { kind: "session-refused", session, manager: null },
    });
  });

  it("names the manager when a worker or a user's request asks another node", () => {
    const { world, a, b, c } = three();
    world.pass(1000);
    const open = { kind: "session-open", session: 9, facts: c.facts, reports: [] } as const;
    world.send(c.id, b.id, { ...open, raftId: 3, members: "" });
    world.send(c.id, b.id, {
      kind: "forward",
      id: 99,
      request: { kind: "read", query: { kind: "jobs" }, stale: false },
      since: 0,
    });
    world.settle();
    const [refused, forwarded] = world.sent.slice(-2).map(({ message }) => message);
    expect(refused).toMatchObject({ kind: "session-refused", manager: { id: a.id, raftId: 1 } });
    expect(forwarded).toMatchObject({
      id: 99,
      outcome: { kind: "try-again", manager: a.id, mayHaveApplied: false },
    });
  });

  it("stops a node that is no longer a member", () => {
    const { world, a, b, c } = three();
    world.send(a.id, b.id, { kind: "session-removed", session: sessionOf(world, b), left: false });
    world.send(a.id, c.id, { kind: "session-removed", session: sessionOf(world, c), left: true });
    world.settle();
    world.pass(TICK_MS);
    expect(b.others).toContainEqual(
      expect.objectContaining({
        kind: "stop",
        fault: expect.objectContaining({ code: "removed" }),
      }),
    );
    expect(c.others).toContainEqual({ kind: "left" });
    world.send(idOf("x"), a.id, {
      kind: "session-open",
      session: 1,
      raftId: 9,
      facts: nodeFacts("x"),
      reports: [],
      members: "",
    });
    world.settle();
    expect(world.sent.at(-1)?.message).toEqual({
      kind: "session-removed",
      session: 1,
      left: false,
    });
  });

  it("stops a node whose state differs from that of the others", () => {
    const { world, a, b } = three();
    for (let i = 0; i < AUDIT_ENTRIES; i++) a.write(PUT, `audit-${i}`);
    world.settle();
    const [index = 0] = b.node.replica.marks.keys();
    expect(index).toBe(AUDIT_ENTRIES);
    b.node.replica.marks.set(index, "another");
    world.until("it stops", () => b.others.some(({ kind }) => kind === "stop"));
    expect(b.others.find(({ kind }) => kind === "stop")).toMatchObject({
      fault: { code: "data-damaged", details: { index } },
    });
    expect(a.others.filter(({ kind }) => kind === "stop")).toEqual([]);
  });

  it("ignores Raft messages of another cluster and from a retired raft id", () => {
    const { world, a, b } = three();
    world.pass(1000);
    const { term } = a.node.local();
    const message = {
      kind: "append-reply",
      from: 2,
      to: 1,
      term: term + 5,
      index: 0,
      rejected: false,
    } as const;
    const { position: disk } = b.node.diskGuard;
    const frame = { kind: "raft", clusterId: "c1", disk, message } as const;
    world.send(b.id, a.id, { ...frame, clusterId: "c2" });
    world.send(b.id, a.id, { ...frame, message: { ...message, to: 9 } });
    world.send(b.id, a.id, { ...frame, message: { ...message, from: 1 } });
    world.settle();
    expect(a.node.local().term).toBe(term);
    world.send(b.id, a.id, frame);
    world.settle();
    expect(a.node.local().term).toBeGreaterThan(term);
  });

  it("declares no node down because the manager stalled", () => {
    const { world, a, b, c } = three();
    world.pass(SESSION_BEAT_MS);
    // All nodes stall, as on a laptop that sleeps.
    world.now += 60_000;
    world.pass(1000);
    const lived = [a, b, c].map(({ events }) => events.filter(({ to }) => to === "down"));
    expect(lived).toEqual([[], [], []]);
  });
});
