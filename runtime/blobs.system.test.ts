import { createHash, randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { zstdCompressSync } from "node:zlib";
import { afterAll, expect, test } from "vitest";
import { contentOfBlob, layerAsBlob } from "./blobs.ts";

const folder = mkdtempSync(join(tmpdir(), "orch-blobs-"));
afterAll(() => rmSync(folder, { recursive: true }));
const path = join(folder, "layer");

const PARTS = [randomBytes(700_000), Buffer.alloc(0), Buffer.alloc(3 << 20), randomBytes(9)];
const CONTENT = Buffer.concat(PARTS);
const HASH = `sha256:${createHash("sha256").update(CONTENT).digest("hex")}`;
const FRAMES = PARTS.map((part) => zstdCompressSync(part));

function skippable(totalBytes: number): Buffer {
  const frame = Buffer.alloc(totalBytes, 1);
  frame.writeUInt32LE(0x184d2a53);
  frame.writeUInt32LE(totalBytes - 8, 4);
  return frame;
}

test.each([
  ["several frames", FRAMES],
  ["skippable frames", FRAMES.flatMap((frame, i) => [frame, skippable(8 + i * 200_000)])],
  ["a first frame that is skippable, and ends with a read", [skippable(256 << 10), ...FRAMES]],
])("a zstd layer with %s is stored as it is, and read whole", async (_, frames) => {
  const layer = Buffer.concat(frames);
  writeFileSync(path, layer);
  expect((await buffer(layerAsBlob(path))).equals(layer)).toBe(true);
  expect((await buffer(contentOfBlob(path, HASH))).equals(CONTENT)).toBe(true);
});

test.each([
  ["a lost frame", Buffer.concat(FRAMES.slice(0, -1))],
  ["a cut frame", Buffer.concat(FRAMES).subarray(0, -3)],
  ["other bytes between frames", Buffer.concat(FRAMES.toSpliced(1, 0, Buffer.from("no frame")))],
])("a zstd layer with %s is damaged", async (_, layer) => {
  writeFileSync(path, layer);
  await expect(buffer(contentOfBlob(path, HASH))).rejects.toThrow(/hash|frame|end of file/u);
});
