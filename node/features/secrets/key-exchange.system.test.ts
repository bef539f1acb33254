import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { NodeWorld } from "../../../test/fixtures/node-world.ts";
import { AdminToken } from "./admin-token.ts";
import { KeyExchange } from "./key-exchange.ts";
import { encodeKeys, newKey, SealingKey } from "./sealing-key.ts";

function newFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), "orch-keys-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return folder;
}

async function exchangeOf(node: ReturnType<NodeWorld["join"]>["node"]) {
  const key = new SealingKey(newFolder());
  await key.create();
  const ask = vi.fn<() => Promise<Uint8Array>>(async () => encodeKeys(key.all));
  return { key, ask, exchange: new KeyExchange({ key, node, ask, log: () => undefined }) };
}

test.each(['"formerId"', '{"formerId"', '{"command":{"kind":"formerId"}}'])(
  "the entry %s of a worker is left to the core, which refuses it",
  async (text) => {
    const { world, a } = NodeWorld.founded();
    const b = world.join("b", a);
    a.write({ kind: "node-role", node: b.id, role: "worker" }, "demote");
    world.pass(30_000);
    const { ask, exchange } = await exchangeOf(a.node);
    const entries = [{ term: 1, index: 1, kind: "normal", data: Buffer.from(text) } as const];
    const head = { from: 2, to: 1, term: 1, prevIndex: 0, prevTerm: 0, commit: 0 };
    const message = { kind: "append", ...head, entries } as const;
    const deliver = vi.fn<() => void>();
    exchange.admit(
      b.id,
      { kind: "raft", clusterId: "c", disk: { start: 1, write: 1 }, message },
      deliver,
    );
    expect([deliver.mock.calls.length, ask.mock.calls.length]).toEqual([1, 0]);
  },
);

test("a follower passes on no key until it knows who was removed before it", async () => {
  const { world, a } = NodeWorld.founded();
  const b = world.join("b", a);
  world.pass(30_000);
  const [leader, follower] = [await exchangeOf(a.node), await exchangeOf(b.node)];
  for (const { key } of [leader, follower]) await key.add([newKey(1)]);
  expect(leader.exchange.answer()).toEqual(encodeKeys(leader.key.all));
  expect(() => follower.exchange.answer()).toThrow("has not caught up");
  a.write({ kind: "key-rotate", key: "sealing" }, "rotate");
  world.pass(1_000);
  expect(follower.exchange.answer()).toEqual(encodeKeys(follower.key.all));
});

test("only a token that is newer than the request stays, in whichever cluster", async () => {
  const folder = newFolder();
  const isReplaced = async (cluster: string, adminToken: number, isNewcomer: boolean) => {
    const token = await AdminToken.open(folder, cluster);
    const before = token.value;
    await token.follow({ sealing: 0, adminToken, isNewcomer });
    return token.value !== before;
  };
  expect(await isReplaced("one", 2, true)).toBe(false);
  expect(await isReplaced("one", 2, false)).toBe(false);
  // The machine was removed before the request, and has joined again with its old folder.
  expect(await isReplaced("one", 3, true)).toBe(true);
  expect(await isReplaced("two", 1, false)).toBe(true);
  expect(await isReplaced("two", 1, false)).toBe(false);
});
