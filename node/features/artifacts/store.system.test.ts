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
import { constants, createZstdCompress, gzipSync, zstdCompressSync } from "node:zlib";
import { afterAll, expect, test, vi } from "vitest";
import type { BlobView, Manifest } from "../../../contract/artifacts.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { BlobCheck } from "../../../runtime/blob-check.ts";
import { contentOfBlob } from "../../../runtime/blobs.ts";
import { type NodeId, nodeId } from "../../../state/ids.ts";
import { type BytesRequest, kindsOf } from "../../network/peers/request.ts";
import { Forwarding } from "./forwarding.ts";
import { idOf } from "./manifest.ts";
import { Room } from "./room.ts";
import { ArtifactStore, uploadPart } from "./store.ts";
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
  async function* read(from: string, node: NodeId, asked: unknown) {
    const { kind } = Object(asked);
    for await (const chunk of handlers.get(`${node} ${kind}`)(asked, {
      from,
      signal: NEVER,
    })) {
      const bytes = (sent[node] ?? 0) + chunk.length;
      sent[node] = bytes;
      if (bytes > (limits[node] ?? Infinity))
        throw new OrchError(fault("unreachable", "The node is gone", ""));
      yield chunk;
    }
  }
  const add = (name: string) => {
    const store = newStore();
    const bytes = ({ schema }: BytesRequest<unknown>, handle: unknown) => {
      handlers.set(`${name} ${kindsOf(schema).join()}`, handle);
      return read.bind(null, name);
    };
    const transfers = new Transfers({ bytes }, store, { requireBlob: () => {} }, String);
    const room = new Room(store, { name, imageBudgetMib: 12, minFreeDiskMib: 0 });
    const forwarding = new Forwarding({ bytes }, store, room, transfers);
    return { id: nodeId(name), store, transfers, room, forwarding };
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

test.each([
  ["resumes there", zstdCompressSync(CONTENT), 2.1],
  ["begins again if those were other bytes", zstdCompressSync(randomBytes(3 * MIB)), 6],
  [
    "stops unpacking at the blob's size",
    zstdCompressSync(Buffer.concat([Buffer.alloc(8 * MIB), CONTENT])),
    6,
  ],
])("a node follows an upload, and its fetch %s", async (_, uploaded, mostMib) => {
  const { a, b, own, sent } = network();
  const [upload, blob] = [randomUUID(), await put(b.store, CONTENT)];
  for (const [start, end] of [
    [0, 1_000],
    [1_000, MIB],
  ] as const) {
    await a.store.write(uploadPart(upload, blob.hash), start, [uploaded.subarray(start, end)]);
    await own.transfers.follow({ upload, hash: blob.hash, bytes: end }, a.id, NEVER);
    expect(own.store.partBytes(blob.hash)).toBe(end);
  }
  expect(own.store.blob(blob.hash)).toBeUndefined();
  const admit = vi.spyOn(own.store, "admit");
  await own.transfers.fetch([blob], [b.id], NEVER);
  expect(admit).toHaveBeenCalledWith(blob.hash, blob.hash, CONTENT.length, blob);
  expect(hashOf(await buffer(own.store.content(blob.hash)))).toBe(blob.hash);
  expect(sent["b"]).toBeLessThan(mostMib * MIB);
});

test("a holder follows one layer at a time, and only while all parts fit its budget", async () => {
  const [{ a, own }, upload] = [network(), randomUUID()];
  const [first = "", second = "", third = ""] = Array.from("123", (each) =>
    hashOf(Buffer.from(each)),
  );
  for (const hash of [first, second, third])
    await a.store.write(uploadPart(upload, hash), 0, [Buffer.alloc(5 * MIB)]);
  const hasPlenty = vi.spyOn(own.room, "hasPlenty");
  const offer = (hash: string) => a.forwarding.offer(upload, hash, [own.id]);
  for (const hash of [first, second]) offer(hash);
  await expect.poll(() => own.store.partBytes(first)).toBe(5 * MIB);
  expect(hasPlenty).toHaveBeenCalledTimes(1);
  await expect.poll(() => (offer(second), own.store.partBytes(second))).toBe(5 * MIB);
  await expect.poll(() => (offer(third), hasPlenty.mock.lastCall?.[0])).toBe(third);
  expect(await hasPlenty.mock.results.at(-1)?.value).toBe(false);
  expect(own.store.partBytes(third)).toBe(0);
});

test("no part is admitted with other bytes than its check has seen", async () => {
  const [store, good, bad] = [newStore(), CONTENT.subarray(0, 4_000), CONTENT.subarray(1, 4_001)];
  for (let round = 0; round < 50; round++) {
    await Promise.all([bad, good].map((bytes) => store.write("race", 0, [bytes])));
    const late = [store.admit("race", hashOf(good)), store.write("race", 0, [bad])];
    await Promise.all(late);
    await store.check(hashOf(good));
    rmSync(store.partPath("race"));
  }
  await store.write("gone", 0, [CONTENT.subarray(0, MIB)]);
  rmSync(store.folder, { recursive: true });
  await store.write("gone", MIB, [CONTENT.subarray(MIB)]);
  await expect(store.admit("gone", hashOf(CONTENT))).rejects.toThrow("is damaged");
});

type Write = readonly [offset: number, bytes: Buffer];
const inPieces = (packed: Buffer): Write[] =>
  [0, MIB, 2 * MIB].map((at) => [at, packed.subarray(at, at === 2 * MIB ? undefined : at + MIB)]);
const PACKED = zstdCompressSync(CONTENT);
const WIDE = await buffer(
  createZstdCompress({ params: { [constants.ZSTD_c_windowLog]: 27 } }).end(CONTENT),
);
const HALVES = [CONTENT.subarray(0, 99), CONTENT.subarray(99)].map((half) =>
  zstdCompressSync(half),
);

test.each<[string, Write[], string]>([
  ["zstd", inPieces(PACKED), "is not read again"],
  ["gzip", inPieces(gzipSync(CONTENT)), "is not read again"],
  ["no compression", inPieces(CONTENT), "is not read again"],
  ["a huge window", inPieces(WIDE), "is read"],
  ["two frames", inPieces(Buffer.concat(HALVES)), "is not read again"],
  ["a repeated piece", [...inPieces(PACKED), [0, PACKED.subarray(0, 2_000)]], "is read"],
  ["a piece that was replaced", [...inPieces(PACKED), [MIB, randomBytes(9)]], "is damaged"],
  ["a first piece that was replaced", [...inPieces(PACKED), [0, randomBytes(MIB)]], "is damaged"],
  [
    "a good start over a longer file",
    [
      [0, randomBytes(4 * MIB)],
      [0, PACKED],
    ],
    "is damaged",
  ],
  ["more bytes in its last piece", inPieces(Buffer.concat([PACKED, ...HALVES])), "is damaged"],
  ["a further piece", [...inPieces(PACKED), [PACKED.length, PACKED]], "is damaged"],
  [
    "noise after its start",
    inPieces(Buffer.concat([PACKED.subarray(0, 5), CONTENT])),
    "is damaged",
  ],
  ["a missing end", inPieces(PACKED).slice(0, 2), "is damaged"],
])("a part with %s is judged by all its bytes", async (_, writes, fate) => {
  const store = newStore();
  for (const [offset, bytes] of writes) await store.write("part", offset, [bytes]);
  vi.mocked(contentOfBlob).mockClear();
  const outcome = await store.admit("part", hashOf(CONTENT)).then(({ bytes }) => {
    expect(bytes).toBe(CONTENT.length);
    return vi.mocked(contentOfBlob).mock.calls.length > 0 ? "is read" : "is not read again";
  }, String);
  expect(outcome).toContain(fate);
});

test("an exact copy is not unpacked again, and no other one passes for it", async () => {
  const { a, own } = network();
  const [blob, other] = [await put(a.store, CONTENT), await put(a.store, randomBytes(MIB))];
  vi.mocked(contentOfBlob).mockClear();
  await own.transfers.fetch([blob], [a.id], NEVER);
  expect([own.store.blob(blob.hash), vi.mocked(contentOfBlob).mock.calls]).toEqual([blob, []]);
  writeFileSync(a.store.blobPath(other.hash), PACKED);
  await expect(own.transfers.fetch([other], [a.id], NEVER)).rejects.toThrow("is damaged");
});

test("many parts can arrive in turns, and none may exceed its limit", async () => {
  const [store, names] = [newStore(), Array.from("abcdefg")];
  for (const [offset, bytes] of inPieces(PACKED))
    for (const name of names) await store.write(name, offset, [bytes]);
  await expect(store.admit("g", hashOf(CONTENT), MIB)).rejects.toThrow("may send no image");
  for (const name of names.slice(0, -1))
    expect((await store.admit(name, hashOf(CONTENT))).storedBytes).toBe(PACKED.length);
});

test("a bomb is not unpacked while it arrives", async () => {
  const bomb = zstdCompressSync(Buffer.alloc(200 * MIB));
  const check = new BlobCheck(bomb);
  await check.add([bomb]);
  expect(await check.end()).toBeNull();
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

test("a blob or a part stays if the node has no file handle to read it", async () => {
  const store = newStore();
  const blob = await put(store, Buffer.from("needed"));
  const shortage = new Error("EMFILE: too many open files");
  const next = () => Promise.reject(shortage);
  vi.mocked(contentOfBlob).mockReturnValueOnce({ [Symbol.asyncIterator]: () => ({ next }) });
  await expect(buffer(store.content(blob.hash))).rejects.toThrow("EMFILE");
  expect(store.blob(blob.hash)).toEqual(blob);
  vi.mocked(contentOfBlob).mockReturnValueOnce({ [Symbol.asyncIterator]: () => ({ next }) });
  await expect(put(store, Buffer.from("needed"))).rejects.toThrow("EMFILE");
  expect(await store.admit("part", blob.hash)).toEqual(blob);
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
