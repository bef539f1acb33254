import { expect, test } from "vitest";
import { EMPTY_MEMBERSHIP } from "../../consensus/membership.ts";
import { decodeEnvelope, encodeEnvelope } from "../../state/cluster.ts";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import { jobPut, serviceSpec } from "../../test/fixtures/cluster.ts";
import { type Machine, NodeWorld } from "../../test/fixtures/node-world.ts";
import { type Presence, reasonToWait } from "./full-stop.ts";

/** The node is `self`, the others are n2, n3 and so on, and the raft ids 1 to 3 vote. */
function reason(presences: Presence[], isSettled = true, self = 1): string | undefined {
  const others = presences.map((presence, at) => ({
    name: `n${at + 2}`,
    raftId: at + 2,
    presence,
  }));
  const membership = { ...EMPTY_MEMBERSHIP, voters: [1, 2, 3] };
  return reasonToWait({ self, membership, others, isSettled })?.message.split(". ").at(-1);
}

test.each<[Presence[], string | undefined]>([
  [["absent", "absent", "waiting"], "It waits for n2 and n3"],
  [["older", "older"], "An older orch still runs on n2 and n3"],
  [["waiting", "older"], "An older orch still runs on n3"],
  [["waiting", "waiting", "older"], "An older orch still runs on n4"],
  [["waiting", "absent", "absent"], undefined],
  [["working", "older"], undefined],
])("a voter that finds %j: %s", (presences, expected) => {
  expect(reason(presences)).toBe(expected);
});

test("a quorum gives the other members time to connect, unless all are there", () => {
  expect(reason(["waiting", "absent"], false)).toBe("It waits for n3");
  expect(reason(["waiting", "waiting"], false)).toBeUndefined();
});

test("a node that does not vote follows the voters", () => {
  expect(reason(["waiting", "waiting"], true, 9)).toBe("It waits for the voters");
  expect(reason(["waiting", "working"], true, 9)).toBeUndefined();
});

/** Stops a node, and makes its log that of a cluster at an earlier level. */
function age(machine: Machine, featureLevel: number): void {
  const entries = machine.image.entries.map((entry) => {
    if (entry.kind !== "normal" || entry.data.length === 0) return entry;
    const envelope = decodeEnvelope(entry.data);
    if (envelope.command.kind !== "cluster-init") return entry;
    const command = { ...envelope.command, featureLevel };
    return { ...entry, data: encodeEnvelope({ ...envelope, command }) };
  });
  machine.image = { ...machine.image, entries };
  machine.facts = { ...machine.facts, featureLevel: FEATURE_LEVEL };
  machine.isUp = false;
}

test.each([1, 2, 3])(
  "the first entry after level %i raises the level, although a member is dead",
  (level) => {
    const { world, a } = NodeWorld.founded(4);
    const [b, c] = [world.join("b", a), world.join("c", a)];
    world.pass(30_000);
    for (const machine of [a, b, c]) age(machine, level);
    const lastOld = a.image.entries.length;
    for (const machine of [a, b]) machine.start();
    for (const machine of [a, b]) machine.runEngine();
    const write = b.write(jobPut("j", serviceSpec("web")), "early");
    world.until("an answer", () => b.replies.has(write));
    expect(b.answer(write).kind).toBe("ok");
    const [first] = world.sent
      .flatMap(({ message }) => (message.kind === "raft" ? message.message : []))
      .flatMap((message) => (message.kind === "append" ? message.entries : []))
      .filter(({ index, data }) => index > lastOld && data.length > 0);
    expect(first && decodeEnvelope(first.data).command).toEqual({
      kind: "feature-level",
      level: FEATURE_LEVEL,
    });
    c.start();
    c.runEngine();
    world.pass(30_000);
    const { state } = c.node.replica;
    expect(state.hash()).toBe(a.node.replica.state.hash());
    expect(state.nodes.get(c.id)).toMatchObject({ featureLevel: FEATURE_LEVEL, liveness: "ready" });
  },
);

test("a node ends if its manager works at a level before the shared one", () => {
  const { world, a } = NodeWorld.founded();
  world.lose = ({ message }) => {
    if (message.kind === "session-update") Object.assign(message, { featureLevel: 3 });
    return false;
  };
  const b = world.join("b", a, { mayVote: false });
  world.pass(2_000);
  expect(b.others.filter(({ kind }) => kind === "stop")).toMatchObject([
    { fault: { code: "too-old", hint: expect.stringContaining("orch cluster upgrade") } },
  ]);
});
