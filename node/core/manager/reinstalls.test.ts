import { describe, expect, it } from "vitest";
import { idOf, jobPut, nodeFacts, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { onMachine, pinnedTo } from "../../../test/fixtures/node-names.ts";
import { type Machine, NodeWorld, SECRET } from "../../../test/fixtures/node-world.ts";
import type { UserCommand } from "../request.ts";
import { SESSION_ALONE_MS } from "../timing.ts";

const NEXT = idOf("next");
const FACTS = nodeFacts("c", onMachine(3));
const UNMARKED = { kind: "node-admit", node: NEXT, facts: FACTS, joinSecret: SECRET } as const;
const JOIN: UserCommand = { ...UNMARKED, guessed: [] };

interface Three {
  readonly world: NodeWorld;
  readonly a: Machine;
  readonly c: Machine;
}

/** Three voters. `a` manages, and `c` runs a task that may run nowhere else. */
function three(): Three {
  const world = new NodeWorld();
  const a = world.init("a", onMachine(1));
  world.until("a manager", () => a.node.isManager);
  world.join("b", a, onMachine(2));
  const c = world.join("c", a, onMachine(3));
  a.write(jobPut("shop", serviceSpec("web", pinnedTo("c"))), "job");
  world.until("three voters", () => a.node.replica.membership.voters.length === 3);
  world.until("the task runs", () => c.machine.containers.size === 1);
  return { world, a, c };
}

function stop({ world, c }: Three): void {
  c.isUp = false;
  for (const other of world.machines.values()) other.deliver({ kind: "peer-lost", peer: c.id });
}

/** Asks for the admission, and returns the name that the joining node has got. */
function ask({ world, a }: Three, command: UserCommand = JOIN): string | undefined {
  const id = a.request({ kind: "write", key: "join", command }, SESSION_ALONE_MS + 2_000);
  world.until("an answer", () => a.replies.has(id));
  expect(a.answer(id).kind).toBe("ok");
  return a.node.replica.state.nodes.get(NEXT)?.name;
}

describe("a machine that joins with the name and address of a member", () => {
  const ENDS: Readonly<Record<string, (cluster: Three) => void>> = {
    "is down": (cluster) => {
      stop(cluster);
      cluster.world.pass(20_000);
    },
    "has just stopped": stop,
    "has announced a restart": (cluster) => {
      cluster.c.deliver({ kind: "restarting" });
      cluster.world.settle();
      stop(cluster);
    },
  };

  it.each(Object.keys(ENDS))("takes over its task and its vote if the member %s", (end) => {
    const cluster = three();
    const { world, a, c } = cluster;
    ENDS[end]?.(cluster);
    expect(ask(cluster)).toBe("c");
    expect(ask(cluster), "the request is repeated").toBe("c");
    const next = world.join("next", a, FACTS, c);
    const { replica } = a.node;
    world.until("it votes", () => replica.membership.voters.includes(next.node.replica.raftId));
    world.pass(1_000);
    expect(replica.membership).toMatchObject({ voters: { length: 3 }, outgoing: [] });
    const owners = [...c.machine.containers.values()].map(({ owner }) => owner.nodeId);
    expect(owners).toEqual([NEXT]);
  });

  it("replaces a member that was admitted and never started", () => {
    const cluster = three();
    const facts = nodeFacts("d", onMachine(4));
    cluster.a.write({ ...JOIN, node: idOf("d"), facts }, "first");
    cluster.world.settle();
    expect(ask(cluster, { ...JOIN, facts })).toBe("d");
  });

  it("gets a number if the member runs, and does not replace it later", () => {
    const cluster = three();
    expect(ask(cluster, { ...JOIN, replaces: cluster.c.id })).toBe("c-2");
    stop(cluster);
    cluster.world.pass(20_000);
    expect(cluster.a.node.replica.state.findNode("c")?.id).toBe(cluster.c.id);
  });

  it("gets a number if the member was silent only for a moment", () => {
    const cluster = three();
    cluster.a.deliver({ kind: "peer-lost", peer: cluster.c.id });
    expect(ask(cluster)).toBe("c-2");
  });

  it("gets a number if nobody has said which of its addresses were guessed", () => {
    const cluster = three();
    stop(cluster);
    expect(ask(cluster, UNMARKED)).toBe("c-2");
  });
});

it("a replaced node that returns with its disk ends as a removed one", () => {
  const cluster = three();
  const { world, c } = cluster;
  stop(cluster);
  ask(cluster);
  c.start();
  c.runEngine();
  world.until("it stops", () => c.others.some(({ kind }) => kind === "stop"));
  expect(c.others.find(({ kind }) => kind === "stop")).toMatchObject({
    fault: { code: "removed" },
  });
  expect(c.machine.containers.size).toBe(0);
});

it("a machine that joins as a worker takes the place of no node, not even of a worker", () => {
  const cluster = three();
  cluster.a.write({ kind: "node-role", node: cluster.c.id, role: "worker" }, "demote");
  cluster.world.until("a worker", () => cluster.c.node.isWorker);
  stop(cluster);
  const { joinSecret } = cluster.a.node.replica.state;
  expect(
    ask(cluster, {
      ...UNMARKED,
      guessed: [],
      role: "worker",
      joinSecret,
    }),
  ).toBe("c-2");
});
