import { createHash } from "node:crypto";
import { createWriteStream } from "node:fs";
import { readFile } from "node:fs/promises";
import { join, posix } from "node:path";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import tar from "tar-stream";
import { z } from "zod";
import { fault, OrchError } from "../../../lib/errors.ts";
import { hashOfFile } from "../../blobs.ts";
import type { ImageBlobs } from "../../engine.ts";
import { type TarContent, tarHeader } from "../../tar-header.ts";

/* Reads the archives that engines save, and writes those that they load. See decision 0080. */

const savedSchema = z.array(z.object({ Config: z.string(), Layers: z.array(z.string()) }));
const configSchema = z.object({ rootfs: z.object({ diff_ids: z.array(z.string()) }) });

/** Takes an uncompressed layer while the archive is read, so that it needs no file. */
type TakeLayer = (hash: string, content: AsyncIterable<Uint8Array>, bytes: number) => Promise<void>;

/** A file of a saved image. `path` is null for a layer that was not asked for, or was taken. */
export interface SavedBlob {
  readonly hash: string;
  readonly path: string | null;
}

/**
 * Unpacks the archive of the image `name` into an empty folder. Returns its configuration, and then
 * the `layers`, except for those that are `held`. Throws OrchError `image-missing` if one is not
 * there, because an engine may save an incomplete archive without an error.
 */
export async function unpackImage(
  archive: AsyncIterable<Uint8Array>,
  folder: string,
  { name, layers }: { readonly name: string; readonly layers: readonly string[] },
  held: ReadonlySet<string>,
  take?: TakeLayer,
): Promise<readonly SavedBlob[]> {
  const known = new Set(held);
  const pathOf = await extract(archive, folder, (hash, content, bytes) => {
    if (known.has(hash))
      return new Promise((skipped) => content.on("end", () => skipped()).resume());
    if (take === undefined || !layers.includes(hash)) return null;
    known.add(hash);
    return take(hash, Readable.from(content), bytes);
  });
  const json = async (entry: string): Promise<unknown> => {
    const path = pathOf(entry);
    return path === null ? null : JSON.parse(await readFile(path, "utf8"));
  };
  for (const { Config, Layers } of savedSchema.safeParse(await json("manifest.json")).data ?? []) {
    const config = pathOf(Config);
    const saved = configSchema.safeParse(await json(Config)).data?.rootfs.diff_ids;
    if (config === null || saved?.join() !== layers.join()) continue;
    const blobs = layers.map((hash, i) => ({
      hash,
      path: known.has(hash) ? null : pathOf(Layers[i] ?? ""),
    }));
    if (blobs.every(({ hash, path }) => path !== null || known.has(hash)))
      return [{ hash: await hashOfFile(config), path: config }, ...blobs];
  }
  const message = `The engine has saved ${name} without some of its layers`;
  const hint = "Remove the image and its base image from the engine. Then pull or build it again.";
  throw new OrchError(fault("image-missing", message, hint, { image: name }));
}

/** The files get numbers as names, so no name in the archive can lead out of the folder. */
async function extract(
  archive: AsyncIterable<Uint8Array>,
  folder: string,
  divert: (hash: string, content: TarContent, bytes: number) => Promise<void> | null,
): Promise<(entry: string) => string | null> {
  const paths = new Map<string, string>();
  const links = new Map<string, string>();
  const entries = tar.extract();
  entries.on("entry", ({ name, type, linkname, size }, content, next) => {
    // Older engines save a layer that occurs twice as a link.
    if (type === "symlink") links.set(name, posix.join(posix.dirname(name), linkname));
    if (type !== "file") return void content.on("end", next).resume();
    const diverted = divert(name.replace("blobs/sha256/", "sha256:"), content, size);
    if (diverted !== null) return void diverted.then(() => next(), next);
    const path = join(folder, String(paths.size));
    paths.set(name, path);
    const file = createWriteStream(path, { mode: 0o600, highWaterMark: 1 << 20 });
    pipeline(content, file).then(() => next(), next);
  });
  await pipeline(archive, entries);
  return (entry) => paths.get(links.get(entry) ?? entry) ?? null;
}

const BLOCK_BYTES = 512;
const OCI = "application/vnd.oci.image";
/** A larger size does not fit into the plain header of a tar entry. */
const MAX_PLAIN_BYTES = 2 ** 33 - 1;

/**
 * An archive of the image under the name `tag`, without its first `omitted` layers. It has both
 * formats, because the classic store needs the first for that, and the containerd store the second.
 */
export async function* packImage(
  tag: string,
  image: ImageBlobs,
  omitted: number,
): AsyncIterable<Uint8Array> {
  const { config, layers, content } = image;
  const descriptor = (type: string, { hash, bytes }: ImageBlobs["config"]): object => ({
    mediaType: `${OCI}.${type}`,
    digest: hash,
    size: bytes,
  });
  const manifest = JSON.stringify({
    schemaVersion: 2,
    mediaType: `${OCI}.manifest.v1+json`,
    config: descriptor("config.v1+json", config),
    layers: layers.map((layer) => descriptor("layer.v1.tar", layer)),
  });
  const hash = `sha256:${createHash("sha256").update(manifest).digest("hex")}`;
  const annotations = { "io.containerd.image.name": tag };
  const listed = {
    ...descriptor("manifest.v1+json", { hash, bytes: manifest.length }),
    annotations,
  };
  const Layers = layers.map((layer) => entryOf(layer.hash));
  const texts = {
    "oci-layout": JSON.stringify({ imageLayoutVersion: "1.0.0" }),
    "index.json": JSON.stringify({ schemaVersion: 2, manifests: [listed] }),
    "manifest.json": JSON.stringify([{ Config: entryOf(config.hash), RepoTags: [tag], Layers }]),
    [entryOf(hash)]: manifest,
  };
  for (const [name, text] of Object.entries(texts))
    yield* tarEntry(name, Buffer.byteLength(text), [Buffer.from(text)]);
  const sizes = new Map([config, ...layers.slice(omitted)].map((each) => [each.hash, each.bytes]));
  for (const [blob, size] of sizes) yield* tarEntry(entryOf(blob), size, content(blob));
  yield Buffer.alloc(2 * BLOCK_BYTES);
}

async function* tarEntry(
  name: string,
  size: number,
  content: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
): AsyncIterable<Uint8Array> {
  yield* tarHeader({ name, size, ...(size > MAX_PLAIN_BYTES && { pax: { size: String(size) } }) });
  yield* content;
  yield Buffer.alloc((BLOCK_BYTES - (size % BLOCK_BYTES)) % BLOCK_BYTES);
}

function entryOf(hash: string): string {
  return `blobs/${hash.replace(":", "/")}`;
}
