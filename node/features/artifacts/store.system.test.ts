import { createHash, randomBytes, randomUUID } from "node:crypto";
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { gzipSync, zstdCompressSync } from "node:zlib";
import { afterAll, expect, test, vi } from "vitest";
import type { BlobView, Manifest } from "../../../contract/artifacts.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { contentOfBlob } from "../../../runtime/blobs.ts";
import { type NodeId, nodeId } from "../../../state/ids.ts";
import { idOf } from "./manifest.ts";
import { Room } from "./room.ts";
import { ArtifactStore } from "./store.ts";
import { Transfers } from "./transfers.ts";

vi.mock("../../../runtime/blobs.ts", { spy: true });

const root = mkdtempSync(join(tmpdir(), "orch-artifacts-"));
afterAll(() => rmSync(root, { recursive: true }));
const NEVER = new AbortController().signal;
const MIB = 1 << 20;

const newStore = () => new ArtifactStore(mkdtempSync(join(root, "store-")));
const hashOf = (bytes: Buffer) => `sha256:${createHash("sha256").update(bytes).digest("hex")}`;
const filesIn = (store: ArtifactStore, part: string) => readdirSync(join(store.folder, part));

async function put(store: ArtifactStore, bytes: Buffer, packed = zstdCompressSync(bytes)) {
  await store.write("part", 0, [packed]);
  return store.admit("part", hashOf(bytes));
}

function manifestOf(name: string, ...blobs: BlobView[]): Manifest {
  const about = {
    kind: "image",
    name,
    key: hashOf(Buffer.from(name)),
    architecture: null,
  } as const;
  return { ...about, createdMs: null, blobs, origin: "push", addedAtMs: 1 };
}

/** Nodes that are connected in memory. A node sends only `limits[name]` bytes, and then dies. */
function network(limits: Record<string, number> = {}) {
  const handlers = new Map();
  const sent: Record<string, number> = {};
  async function* read(node: NodeId, asked: unknown) {
    for await (const chunk of handlers.get(node)(asked, { from: "own" })) {
      const bytes = (sent[node] ?? 0) + chunk.length;
      sent[node] = bytes;
      if (bytes > (limits[node] ?? Infinity))
        throw new OrchError(fault("unreachable", "The node is gone", ""));
      yield chunk;
    }
  }
  const add = (name: string) => {
    const store = newStore();
    const bytes = (_request: unknown, handle: unknown) => {
      handlers.set(name, handle);
      return read;
    };
    return {
      id: nodeId(name),
      store,
      transfers: new Transfers({ bytes }, store, { requireBlob: () => {} }, String),
    };
  };
  return { a: add("a"), b: add("b"), own: add("own"), sent };
}

const CONTENT = randomBytes(3 * MIB);

test.each([
  ["continues", zstdCompressSync(CONTENT), 2.6],
  ["begins again if it has other compressed bytes", gzipSync(CONTENT), 6],
])("a source dies, and the next one %s", async (_, packed, mostMib) => {
  const { a, b, own, sent } = network({ a: 1.5 * MIB });
  const blob = await put(a.store, CONTENT);
  await put(b.store, CONTENT, packed);
  await own.transfers.fetch([blob], [a.id, b.id], NEVER);
  expect(hashOf(await buffer(own.store.content(blob.hash)))).toBe(blob.hash);
  expect(sent["b"]).toBeLessThan(mostMib * MIB);
});

test("a dead source is tried once, and its error counts for more than a lacking copy", async () => {
  const { a, b, own, sent } = network({ a: 0 });
  const blobs = [];
  for (const bytes of [Buffer.from("one"), Buffer.from("two")]) {
    blobs.push(await put(a.store, bytes));
    await put(b.store, bytes);
  }
  await own.transfers.fetch(blobs, [a.id, b.id], NEVER);
  expect(sent["a"]).toBe(blobs[0]?.storedBytes);
  const rare = await put(a.store, Buffer.from("rare"));
  await expect(own.transfers.fetch([rare], [a.id, b.id], NEVER)).rejects.toThrow("is gone");
});

test("a blob stays if the node has no file handle to read it", async () => {
  const store = newStore();
  const blob = await put(store, Buffer.from("needed"));
  const shortage = new Error("EMFILE: too many open files");
  const next = () => Promise.reject(shortage);
  vi.mocked(contentOfBlob).mockReturnValueOnce({ [Symbol.asyncIterator]: () => ({ next }) });
  await expect(buffer(store.content(blob.hash))).rejects.toThrow("EMFILE");
  expect(store.blob(blob.hash)).toEqual(blob);
});

test("the first layer of a slow upload stays while the last one arrives", async () => {
  const [store, upload] = [newStore(), randomUUID()];
  for (const layer of ["first", "last"]) await store.write(`${upload}-${layer}`, 0, [CONTENT]);
  utimesSync(store.partPath(`${upload}-first`), 0, 0);
  await store.sweep(Date.now());
  expect(filesIn(store, "parts")).toHaveLength(2);
});

test("two fetches of one blob share a transfer", async () => {
  const { a, own, sent } = network();
  const blob = await put(a.store, CONTENT);
  await Promise.all([1, 2].map(() => own.transfers.fetch([blob], [a.id], NEVER)));
  expect(sent["a"]).toBe(blob.storedBytes);
});

test.each([
  ["other bytes", zstdCompressSync(randomBytes(100))],
  ["half of the file", zstdCompressSync(CONTENT).subarray(0, MIB)],
  ["an empty file", Buffer.alloc(0)],
])("a source with %s is passed over, and deletes its copy", async (_, damage) => {
  const { a, b, own } = network();
  const blob = await put(a.store, CONTENT);
  await put(b.store, CONTENT);
  writeFileSync(join(a.store.folder, "blobs", blob.hash.slice(7)), damage);
  await own.transfers.fetch([blob], [a.id, b.id], NEVER);
  expect(own.store.blob(blob.hash)).toEqual(blob);
  await expect.poll(() => a.store.blob(blob.hash)).toBeUndefined();
});

test("a full disk ends a fetch, and leaves nothing behind", async () => {
  const { a, own } = network();
  const blob = await put(a.store, CONTENT);
  mkdirSync(join(own.store.folder, "parts"));
  symlinkSync("/dev/full", own.store.partPath(blob.hash));
  await expect(own.transfers.fetch([blob], [a.id], NEVER)).rejects.toThrow("no space left");
  expect(filesIn(own.store, "parts")).toEqual([]);
});

test("artifacts survive a restart, share blobs, and do not count without one", async () => {
  const store = newStore();
  const base = await put(store, CONTENT);
  const one = manifestOf("one", base, await put(store, Buffer.from("one")));
  const two = manifestOf("two", base, await put(store, Buffer.from("two")));
  for (const manifest of [one, two]) await store.keep(manifest);
  const again = new ArtifactStore(store.folder);
  // The manager decided this before the latest push.
  await again.remove(idOf(two), 0);
  await again.remove(idOf(one), 1);
  expect(again.manifests()).toEqual([two]);
  expect(filesIn(again, "blobs")).toHaveLength(2);
  rmSync(join(again.folder, "blobs", base.hash.slice(7)));
  expect(again.manifests()).toEqual([]);
});

test("remains are swept after an hour, except for a blob that is in use", async () => {
  const store = newStore();
  const used = await put(store, Buffer.from("used"));
  await put(store, Buffer.from("forgotten"));
  await store.write("broken", 0, [CONTENT]);
  await store.using([used.hash], async () => {
    await store.sweep(Date.now());
    expect([filesIn(store, "blobs").length, filesIn(store, "parts").length]).toEqual([2, 1]);
    await store.sweep(Date.now() + 2 * 3_600_000);
    expect([...filesIn(store, "blobs"), ...filesIn(store, "parts")]).toEqual([used.hash.slice(7)]);
  });
  expect(filesIn(store, "blobs")).toEqual([]);
});

test.each([
  [1, 0, ["old", "older"], null],
  [3, 0, ["old"], null],
  [7, 0, ["old", "older"], "its budget is 6 MiB"],
  [1, 2 ** 40, ["old", "older"], "The disk of node n is too full"],
])("%i more MiB, with %i MiB kept free, leave %j", async (sizeMib, minFreeDiskMib, left, error) => {
  const store = newStore();
  const spare: Manifest[] = [];
  for (const name of ["older", "old"])
    spare.push(manifestOf(name, await put(store, randomBytes(2 * MIB))));
  for (const manifest of spare) await store.keep(manifest);
  const room = new Room(store, { name: "n", imageBudgetMib: 6, minFreeDiskMib });
  const blob = { hash: hashOf(CONTENT), bytes: 0, storedBytes: sizeMib * MIB };
  const outcome = await room
    .holding([blob], { isPulled: false, spare: () => spare, isNeeded: () => false }, async () => {})
    .then(() => null, String);
  expect(outcome ?? "accepted").toContain(error ?? "accepted");
  expect(
    store
      .manifests()
      .map(({ name }) => name)
      .toSorted(),
  ).toEqual(left);
});
