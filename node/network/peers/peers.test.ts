import { once } from "node:events";
import { json, text } from "node:stream/consumers";
import { expect, test } from "vitest";
import { z } from "zod";
import { present } from "../../../lib/assert.ts";
import { faultOf } from "../../../lib/errors.ts";
import { type NodeId, nodeId } from "../../../state/ids.ts";
import { MemoryNode } from "../../../test/fixtures/api-server.ts";
import { NodeWorld } from "../../../test/fixtures/node-world.ts";
import { answerOf, peersOf, silence } from "../../../test/fixtures/peers.ts";
import type { Peers } from "./peers.ts";

const NAME = {
  schema: z.object({ kind: z.literal("status"), greeting: z.string() }),
  answer: z.string(),
} as const;
const ASKED = { kind: "status", greeting: "hi" } as const;
const { signal } = new AbortController();

/** The manager `a` is connected to `b` and `c`, which have no connection to each other. */
function star(): Record<"a" | "b" | "c", Peers> & {
  sent: string[];
  demote: (node: NodeId) => void;
} {
  const { world, a } = NodeWorld.founded();
  const machines = [a, world.join("b", a), world.join("c", a)];
  world.pass(30_000);
  const sent: string[] = [];
  const all: Peers[] = machines.map((machine) =>
    peersOf(
      machine.id,
      new MemoryNode(world, machine),
      (to, request) => {
        sent.push(`${to} ${Buffer.from(request).toString()}`);
        return at(machines.findIndex(({ id }) => id === to)).serve(machine.id, request, signal);
      },
      (peer) => machine === a || peer === a.id,
      (to, request, input, until) =>
        at(machines.findIndex(({ id }) => id === to)).serveChannel(
          machine.id,
          request,
          input,
          until,
        ),
    ),
  );
  const at = (index: number): Peers => present(all[index], "the node exists");
  const demote = (node: NodeId): void => {
    a.write({ kind: "node-role", node, role: "worker" }, node);
    world.until("a worker", () =>
      machines.every((each) => !each.node.memberList.isIn("full", node)),
    );
  };
  return { a: at(0), b: at(1), c: at(2), sent, demote };
}

function serve(peers: Peers, from: NodeId, request: unknown): Promise<string> {
  return text(peers.serve(from, Buffer.from(JSON.stringify(request)), signal));
}

test("a question reaches this node, a peer, and a node behind a log holder", async () => {
  const { a, b, c, sent } = star();
  const [, ask] = [a, b, c].map((peers) =>
    peers.question(NAME, async ({ greeting }) => `${greeting} from ${peers.self}`),
  );
  const nodes = [a, b, c].map(({ self }) => ({ id: self, name: self }));
  const answers = await ask?.all(nodes, ASKED, 5_000);
  expect(answers).toEqual(new Map(nodes.map(({ id }) => [id, `hi from ${id}`])));
  const envelope = '{"kind":"inspect","question":{"kind":"status","greeting":"hi"},"node":';
  expect(sent).toEqual([
    `id-a ${envelope}null}`,
    `id-a ${envelope}"id-c"}`,
    `id-c ${envelope}null,"origin":"id-b"}`,
  ]);
});

test("the answer to a question is read to its end, so that its stream can be used again", async () => {
  const { world, a } = NodeWorld.founded();
  let ends = 0;
  const peers = peersOf(a.id, new MemoryNode(world, a), async function* () {
    yield Buffer.from('"b"\n');
    ends += 1;
  });
  const ask = peers.question(NAME, async () => "a");
  expect([await ask.one({ id: "id-b", name: "b" }, ASKED, signal), ends]).toEqual(["b", 1]);
});

test("a stream is passed on only if its request allows it", async () => {
  for (const relayed of [() => "The name", null]) {
    const { a, b, c, sent } = star();
    const [, read] = [a, b, c].map((peers) =>
      peers.stream({ ...NAME, relayed }, () => [peers.self]),
    );
    expect(await text(present(read, "b reads")(c.self, ASKED, signal))).toBe(c.self);
    const head = '{"kind":"status","greeting":"hi"';
    const viaA = [`id-a ${head},"node":"id-c"}`, `id-c ${head},"node":null,"origin":"id-b"}`];
    expect(sent).toEqual(relayed === null ? [`id-c ${head}}`] : viaA);
    const answer = await serve(a, b.self, { ...ASKED, node: c.self });
    expect(answer).toBe(relayed === null ? '"id-a"\n' : '"id-c"\n');
  }
});

test.each([
  ["status", ["served", "served", "forbidden"]],
  ["snapshot", ["served", "forbidden", "forbidden"]],
] as const)("the request %s is served only to the callers of its rule", async (kind, expected) => {
  const { world, a } = NodeWorld.founded();
  const [holder, worker] = [world.join("b", a), world.join("c", a, { mayVote: false })];
  world.pass(30_000);
  const peers = peersOf(a.id, new MemoryNode(world, a));
  peers.bytes({ schema: z.object({ kind: z.literal(kind) }) }, () => [Uint8Array.of(1)]);
  const outcomes = [holder.id, worker.id, nodeId("stranger")].map((from) =>
    serve(peers, from, { kind }).then(
      () => "served",
      (error: unknown) => faultOf(error).code,
    ),
  );
  expect(await Promise.all(outcomes)).toEqual(expected);
});

test.each([ASKED, { kind: "inspect", question: ASKED, node: null }])(
  "an unknown request may be retried only while the node starts: %o",
  async (request) => {
    const { a, b } = star();
    await expect(serve(a, b.self, request)).rejects.toMatchObject({
      fault: { code: "unreachable" },
    });
    a.complete();
    await expect(serve(a, b.self, request)).rejects.toMatchObject({ fault: { code: "invalid" } });
  },
);

test.each([null, { kind: "status" }])("a malformed request is invalid: %o", async (request) => {
  const { a, b } = star();
  a.bytes(NAME, () => []);
  await expect(serve(a, b.self, request)).rejects.toMatchObject({ fault: { code: "invalid" } });
});

test("a kind cannot be registered twice", () => {
  const { a } = star();
  a.bytes(NAME, () => []);
  expect(() => a.stream({ ...NAME, relayed: null }, () => [])).toThrow("has one handler");
});

test("a channel reaches the handler of its kind, which learns who is behind the relay", async () => {
  const { a, b, c } = star();
  const plain = z.object({ node: z.string().nullable() });
  const [, open] = [a, b, c].map((peers) => ({
    plain: peers.channel(plain, () => answerOf("plain")),
    who: peers.channel(plain.extend({ kind: z.literal("data") }), (_asked, _input, { from }) =>
      answerOf([from, peers.self]),
    ),
  }));
  const { who, plain: withoutKind } = present(open, "b has channels");
  expect(await json(who({ kind: "data", node: c.self }, "It", silence(), signal))).toEqual([
    b.self,
    c.self,
  ]);
  expect(await json(withoutKind({ node: c.self }, "It", silence(), signal))).toBe("plain");
});

test("a kind without a rule cannot be registered", () => {
  const { a } = star();
  const schema = z.object({ kind: z.literal("new"), node: z.string().nullable() });
  expect(() => a.bytes({ schema }, () => [])).toThrow("has a rule for new");
  expect(() => a.question({ schema, answer: z.null() }, async () => null)).toThrow("has a rule");
  expect(() => a.channel(schema, silence)).toThrow("has a rule");
});

test("the handler of a question learns who is behind the relay", async () => {
  const { a, b, c } = star();
  const [, ask] = [a, b, c].map((peers) => peers.question(NAME, async (_asked, { from }) => from));
  const nodes = [a, b, c].map(({ self }) => ({ id: self, name: self }));
  const answers = await present(ask, "b asks").all(nodes, ASKED, 5_000);
  expect([...answers.values()]).toEqual([b.self, b.self, b.self]);
});

test("a worker gains nothing from a relay or a forged origin, and does not relay", async () => {
  const { a, b, c, sent, demote } = star();
  const events = { schema: z.object({ kind: z.literal("events") }), answer: z.string() };
  for (const peers of [a, b, c]) {
    peers.stream({ ...NAME, relayed: () => "It" }, () => ["served"]);
    peers.stream({ ...events, relayed: () => "It" }, (_asked, { from }) => [from]);
  }
  demote(b.self);
  for (const node of [null, c.self]) {
    const forged = { node, origin: a.self };
    await expect(serve(a, b.self, { ...ASKED, ...forged })).rejects.toThrow("it is a worker");
    expect(await serve(a, b.self, { kind: "events", ...forged })).toBe('"id-b"\n');
  }
  expect(sent).toHaveLength(1);
  // The target checks the origin too, in case the relay's member list is old.
  const passed = { ...ASKED, node: null, origin: b.self };
  await expect(serve(c, a.self, passed)).rejects.toThrow("it is a worker");
  await expect(serve(b, c.self, { ...ASKED, node: a.self })).rejects.toThrow(
    "passes no request on",
  );
  expect(await serve(b, a.self, { ...ASKED, node: null })).toBe('"served"\n');
});

test("a silent stream ends when its caller is demoted", async () => {
  const { a, b, demote } = star();
  a.bytes(NAME, async function* (_asked, call) {
    yield Uint8Array.of(1);
    await once(call.signal, "abort");
  });
  const stream = a.serve(b.self, Buffer.from(JSON.stringify(ASKED)), signal);
  await stream.next();
  const next = stream.next();
  demote(b.self);
  await expect(next).rejects.toThrow("it is a worker");
});

test("a channel takes no input after its caller is demoted", async () => {
  const { a, b, demote } = star();
  const taken: number[] = [];
  a.channel(z.object({ node: z.string().nullable() }), async function* (_asked, input) {
    for await (const message of input) taken.push(...message);
    yield Uint8Array.of(0);
  });
  async function* typed(): AsyncGenerator<Uint8Array> {
    yield Uint8Array.of(1);
    demote(b.self);
    yield Uint8Array.of(2);
  }
  const output = a.serveChannel(b.self, Buffer.from('{"node":null}'), typed(), signal);
  await expect(text(output)).rejects.toThrow("it is a worker");
  expect(taken).toEqual([1]);
});

test("a worker cannot fill the memory with one long answer, but a full member may send it", async () => {
  const { a, b, demote } = star();
  const read = a.stream(
    { ...NAME, answer: z.string().transform(({ length }) => length), relayed: null },
    () => [],
  );
  const piece = Buffer.alloc(1 << 20, "x");
  b.bytes(NAME, () => [
    Buffer.from('"'),
    ...Array.from({ length: 40 }, () => piece),
    Buffer.from('"\n'),
  ]);
  expect(await Array.fromAsync(read(b.self, ASKED, signal))).toEqual([40 << 20]);
  demote(b.self);
  await expect(Array.fromAsync(read(b.self, ASKED, signal))).rejects.toMatchObject({
    fault: { code: "too-large" },
  });
});
