import { createHash, randomBytes } from "node:crypto";
import { mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { setImmediate as turn } from "node:timers/promises";
import { zstdDecompressSync } from "node:zlib";
import { expect, onTestFinished, test } from "vitest";
import { fault, OrchError } from "../../lib/errors.ts";
import { bytesAsBlob } from "../../runtime/blobs.ts";
import { packImage, unpackImage } from "../../runtime/docker/images/archive.ts";
import type { Client } from "../client/client.ts";
import { Upload } from "./upload.ts";

const blobOf = (bytes: Buffer) => ({
  hash: `sha256:${createHash("sha256").update(bytes).digest("hex")}`,
  bytes: bytes.length,
});
const LAYER = randomBytes(3 << 20);
const layers = [blobOf(LAYER).hash, blobOf(LAYER).hash];
const CONFIG = Buffer.from(JSON.stringify({ rootfs: { diff_ids: layers } }));

/** Like a release, this node refuses a piece that comes early. `before` can delay or fail one. */
function node(before: (offset: number) => Promise<unknown>) {
  const got = { blob: Buffer.alloc(0), open: 0, mostOpen: 0, refused: 0 };
  const putPiece: Client["putPiece"] = async (_path, { offset, body }) => {
    got.mostOpen = Math.max(got.mostOpen, ++got.open);
    await before(Number(offset)).finally(() => got.open--);
    if (offset === got.blob.length) return void (got.blob = Buffer.concat([got.blob, body]));
    got.refused += 1;
    throw new OrchError(fault("not-found", "This node lacks bytes", ""));
  };
  return { got, upload: new Upload({ putPiece }, () => {}) };
}

/** Uploads an archive as it is read. Returns how many bytes it has written to files. */
async function send(upload: Upload, content = (bytes: Buffer) => Readable.from([bytes])) {
  const folder = mkdtempSync(join(tmpdir(), "orch-upload-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const image = {
    config: blobOf(CONFIG),
    layers: [blobOf(LAYER), blobOf(LAYER)],
    content: (hash: string) => (hash === layers[0] ? content(LAYER) : Readable.from([CONFIG])),
  };
  const archive = packImage("app:1", image, 0);
  await unpackImage(archive, folder, { name: "app", layers }, new Set(), (hash, layer, bytes) =>
    upload.send(hash, bytesAsBlob(layer), bytes),
  );
  return readdirSync(folder).reduce((sum, name) => sum + statSync(join(folder, name)).size, 0);
}

test("a layer is uploaded once and without a file, also if its pieces overtake each other", async () => {
  const overtaken = Promise.withResolvers<void>();
  const { got, upload } = node(async (offset) =>
    offset === 0 ? overtaken.promise.then(() => turn()) : overtaken.resolve(),
  );
  expect(await send(upload)).toBeLessThan(10_000);
  expect(zstdDecompressSync(got.blob).equals(LAYER)).toBe(true);
  expect([got.mostOpen, got.refused > 0, upload.failure]).toEqual([2, true, null]);
});

test.each([0, 1 << 20])(
  "a refusal after %i bytes ends the upload with its reason",
  async (bytes) => {
    const full = new OrchError(fault("too-large", "The disk is too full", ""));
    const { upload } = node(async (offset) => (offset >= bytes ? Promise.reject(full) : turn()));
    await expect(send(upload)).rejects.toBeInstanceOf(Error);
    expect(upload.failure).toBe(full);
  },
);

async function* broken(bytes: Buffer) {
  yield bytes.subarray(0, 1 << 20);
  throw new Error("the engine has died");
}

test("an archive that breaks off is not blamed on the node", async () => {
  const { upload } = node(() => turn());
  await expect(send(upload, (bytes) => Readable.from(broken(bytes)))).rejects.toThrow("has died");
  expect(upload.failure).toBeNull();
});
