import { randomBytes } from "node:crypto";
import { appendFileSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { LineStore } from "./line-store.ts";
import type { LineFilter } from "./segments.ts";

const ROOMY = { maxAgeMs: 86_400_000, maxBytes: 1e9 };

function newFolder(): string {
  const root = mkdtempSync(join(tmpdir(), "orch-lines-"));
  onTestFinished(() => rmSync(root, { recursive: true, force: true }));
  return join(root, "lines");
}

async function texts(store: LineStore, filter: LineFilter = {}): Promise<string[]> {
  return (await Array.fromAsync(store.read(filter))).flat().map(({ text }) => text);
}

test("lines are found by time, text and tail, in segments and in memory", async () => {
  const folder = newFolder();
  const nowMs = Date.now();
  const all = Array.from({ length: 30_000 }, (_, n) => `line ${n} é ${"x".repeat(80)}`);
  const first = new LineStore(folder, ROOMY);
  for (const [n, text] of all.entries()) first.append(nowMs + n, text);
  await first.close();
  expect(readdirSync(folder).filter((name) => name.endsWith(".zst"))).toHaveLength(3);
  for (const store of [first, new LineStore(folder, ROOMY)]) {
    expect(await texts(store)).toEqual(all);
    expect(await store.beginsAtMs()).toBe(nowMs);
    const range = { sinceMs: nowMs + 5, untilMs: nowMs + 20_000 };
    expect(await texts(store, range)).toEqual(all.slice(5, 20_000));
    expect(await texts(store, { tail: 12_000 })).toEqual(all.slice(-12_000));
    expect(await texts(store, { tail: 0 })).toEqual([]);
    expect(await texts(store, { text: "999 é", tail: 2 })).toEqual([all[28_999], all[29_999]]);
    expect(await texts(store, { text: "Z line" })).toEqual([]);
    await store.close();
  }
});

test("a line that a crash has torn is left out, and later lines are whole", async () => {
  const folder = newFolder();
  const first = new LineStore(folder, ROOMY);
  first.append(Date.now(), "one");
  await first.close();
  appendFileSync(join(folder, "0.log"), `${new Date().toISOString()} tw`);
  const second = new LineStore(folder, ROOMY);
  second.append(Date.now(), "three");
  await second.close();
  expect(await texts(new LineStore(folder, ROOMY))).toEqual(["one", "three"]);
});

test("the oldest lines go when they are too old, or take too much space", async () => {
  const folder = newFolder();
  const store = new LineStore(folder, { ...ROOMY, maxBytes: 1_200_000 });
  store.append(Date.now() - 2 * ROOMY.maxAgeMs, "old");
  await store.close();
  expect(await texts(store)).toEqual([]);
  const next = new LineStore(folder, { ...ROOMY, maxBytes: 1_200_000 });
  for (let n = 0; n < 5_000; n++)
    next.append(Date.now(), `${n} ${randomBytes(500).toString("hex")}`);
  await next.close();
  const packed = readdirSync(folder).filter((name) => name.endsWith(".zst"));
  expect(packed.map((name) => statSync(join(folder, name)).size < 600_000)).toEqual([true, true]);
  expect((await texts(next)).at(-1)).toMatch(/^4999 /);
});

test("while the disk refuses lines, a bounded number waits and the rest is dropped", async () => {
  const folder = newFolder();
  writeFileSync(folder, "");
  const store = new LineStore(folder, ROOMY);
  let taken = 0;
  while (store.append(Date.now(), "x".repeat(1_000))) taken += 1;
  expect(taken).toBeLessThan(10_000);
  expect(await texts(store)).toHaveLength(taken);
  rmSync(folder);
  await store.close();
  expect(await texts(new LineStore(folder, ROOMY))).toHaveLength(taken);
});
