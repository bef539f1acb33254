import { createHash } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { afterAll, expect, test } from "vitest";
import type { Manifest } from "../../../contract/artifacts.ts";
import { packImage } from "../../../runtime/docker/images/archive.ts";
import { Room } from "../artifacts/room.ts";
import { ArtifactStore } from "../artifacts/store.ts";
import { exportImage } from "./travel.ts";

const root = mkdtempSync(join(tmpdir(), "orch-travel-"));
afterAll(() => rmSync(root, { recursive: true }));

/** Exports an image with so many layers, and returns the names of what the node then has. */
async function exported(count: number, imageBudgetMib: number): Promise<string[]> {
  const texts = new Map<string, string>();
  const blobOf = (text: string) => {
    const hash = `sha256:${createHash("sha256").update(text).digest("hex")}`;
    texts.set(hash, text);
    return { hash, bytes: text.length };
  };
  const blobs = Array.from({ length: count }, () => blobOf("layer"));
  const layers = blobs.map(({ hash }) => hash);
  const config = blobOf(JSON.stringify({ rootfs: { diff_ids: layers } }));
  const content = (hash: string) => Readable.from([Buffer.from(texts.get(hash) ?? "")]);
  const pin = { id: config.hash, content: config.hash };
  const engine = {
    details: async () => ({ ...pin, architecture: process.arch, layers, bytes: 5, createdMs: 1 }),
    loader: { save: () => packImage("app:1", { config, layers: blobs, content }, 0) },
  };
  const store = new ArtifactStore(mkdtempSync(join(root, "store-")));
  const room = new Room(store, { name: "n", imageBudgetMib, minFreeDiskMib: 0 });
  const claims = { isPulled: false, spare: () => [], isNeeded: () => false };
  const hold = (manifest: Manifest) =>
    room.holding(manifest.blobs, claims, () => store.keep(manifest));
  const service = { image: "app:1", imagePin: { ...pin, digest: null }, options: {} };
  await exportImage({ store, room, hold, dateMs: 0 }, engine, service);
  return store.manifests().map(({ name }) => name);
}

test("a node without a budget still hands out an image of its engine", async () => {
  expect(await exported(1, 0)).toEqual(["app:1"]);
});

test("an image with too many layers is refused", async () => {
  await expect(exported(256, 1)).rejects.toThrow("app:1 has over 255 layers");
});
