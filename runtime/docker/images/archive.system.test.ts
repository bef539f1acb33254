import { createHash } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import tar from "tar-stream";
import { expect, onTestFinished, test } from "vitest";
import { packImage, unpackImage } from "./archive.ts";

const hashOf = (text: string) => `sha256:${createHash("sha256").update(text).digest("hex")}`;
const blobOf = (text: string) => ({ hash: hashOf(text), bytes: text.length });
const TEXTS = ["base", "x".repeat(512), "base"];
const LAYERS = TEXTS.map(hashOf);
const CONFIG = JSON.stringify({ rootfs: { diff_ids: LAYERS } });

async function unpack(archive: AsyncIterable<Uint8Array>, known: string[] = []) {
  const folder = mkdtempSync(join(tmpdir(), "orch-archive-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const saved = await unpackImage(archive, folder, { name: "app", layers: LAYERS }, new Set(known));
  return saved.map(({ path }) => path && readFileSync(path, "utf8"));
}

function packed(omitted: number) {
  const content = (hash: string) =>
    Readable.from(
      [CONFIG, ...TEXTS]
        .filter((text) => hashOf(text) === hash)
        .slice(0, 1)
        .map((text) => Buffer.from(text)),
    );
  return packImage(
    "app:1",
    { config: blobOf(CONFIG), layers: TEXTS.map(blobOf), content },
    omitted,
  );
}

test("an archive gives back its layers, except for the known ones", async () => {
  expect(await unpack(packed(0))).toEqual([CONFIG, ...TEXTS]);
  expect(await unpack(packed(1), [hashOf("base")])).toEqual([CONFIG, null, TEXTS[1], null]);
});

test("an archive without a layer is refused", async () => {
  await expect(unpack(packed(2))).rejects.toThrow("saved app without some of its layers");
});

test("the old format has other names, and a link for a layer that occurs twice", async () => {
  const pack = tar.pack();
  pack.entry({ name: "a/layer.tar" }, "base");
  pack.entry({ name: "../b/layer.tar" }, TEXTS[1] ?? "");
  pack.entry({ name: "c/layer.tar", type: "symlink", linkname: "../a/layer.tar" });
  pack.entry({ name: "config.json" }, CONFIG);
  const Layers = ["a/layer.tar", "../b/layer.tar", "c/layer.tar"];
  pack.entry({ name: "manifest.json" }, JSON.stringify([{ Config: "config.json", Layers }]));
  pack.finalize();
  expect(await unpack(Readable.from(pack))).toEqual([CONFIG, ...TEXTS]);
});
