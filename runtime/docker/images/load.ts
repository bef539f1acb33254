import { Readable } from "node:stream";
import type Docker from "dockerode";
import { z } from "zod";
import { LineDecoder } from "../../../lib/bytes/line-buffer.ts";
import { TRAVEL_HOST } from "../../../state/services/image.ts";
import type { ImageBlobs, ImageLoader } from "../../engine.ts";
import { CALL_MS, withTimeout } from "../client.ts";
import { packImage } from "./archive.ts";
import { type DockerStorage, usesContainerd } from "./cleanup.ts";

const lineSchema = z.object({ stream: z.string().default(""), error: z.string().optional() });
const versionSchema = z.object({ ServerVersion: z.string().catch("") });
/** The first Docker that reads zstd. */
const ZSTD_VERSION = 23;

/** The containerd store keeps the name of a failed load, so the real name is given afterwards. */
const UNFINISHED = "unfinished.invalid/image";

/** Moves images into and out of an engine. Throws the client's errors. See decision 0080. */
export class Loader implements ImageLoader {
  readonly #client: Docker;
  readonly #storage: DockerStorage;
  /** The layers of each image by its id, as of the last search. They never change. */
  #layers: ReadonlyMap<string, readonly string[]> = new Map();
  /** Whether the engine decompresses layers and checks their hashes, as of the last search. */
  #takesCompressed = false;

  constructor(client: Docker, storage: DockerStorage) {
    this.#client = client;
    this.#storage = storage;
  }

  async sharedLayers(layers: readonly string[]): Promise<number> {
    const info: unknown = await withTimeout(CALL_MS, () => this.#client.info());
    const version = Number.parseInt(versionSchema.parse(info).ServerVersion, 10);
    this.#takesCompressed = !usesContainerd(info) && version >= ZSTD_VERSION;
    const all = await withTimeout(CALL_MS, (abortSignal) =>
      this.#client.listImages({ abortSignal }),
    );
    // The containerd store has a pulled layer in another form. An image on top of it would run, but
    // could not be listed or saved.
    const usable = usesContainerd(info)
      ? all.filter(({ RepoTags }) => RepoTags?.some((tag) => tag.startsWith(`${TRAVEL_HOST}/`)))
      : all;
    const found = new Map<string, readonly string[]>();
    for (const { Id } of usable) found.set(Id, this.#layers.get(Id) ?? (await this.#layersOf(Id)));
    this.#layers = found;
    const counts = [...found.values()].map((own) => layers.findIndex((each, i) => each !== own[i]));
    return counts.includes(-1) ? layers.length : Math.max(0, ...counts);
  }

  async #layersOf(id: string): Promise<readonly string[]> {
    const inspect = withTimeout(CALL_MS, () => this.#client.getImage(id).inspect());
    return (await inspect.catch(() => null))?.RootFS.Layers ?? [];
  }

  async load(name: string, image: ImageBlobs, omitted: number, signal: AbortSignal): Promise<void> {
    const [repo = "", tag = ""] = name.split(":");
    const unfinished = `${UNFINISHED}:${tag}`;
    const loaded = this.#client.getImage(unfinished);
    await this.#storage.pulling(name, async () => {
      try {
        await this.#send(unfinished, image, omitted, signal);
        await withTimeout(CALL_MS, () => loaded.tag({ repo, tag }));
      } finally {
        await withTimeout(CALL_MS, () => loaded.remove()).catch(() => undefined);
      }
    });
  }

  async #send(tag: string, image: ImageBlobs, omitted: number, signal: AbortSignal): Promise<void> {
    const form = (this.#takesCompressed && image.compressed) || image;
    const archive = Readable.from(packImage(tag, form, omitted), { objectMode: false });
    try {
      const lines = new LineDecoder();
      for await (const chunk of await this.#client.loadImage(archive, {
        quiet: true,
        abortSignal: signal,
      }))
        for (const line of lines.add(Buffer.from(chunk))) {
          const { stream, error } = lineSchema.parse(JSON.parse(line));
          // The containerd store reports a failure to unpack as plain output.
          if (error !== undefined || stream.startsWith("Error")) throw new Error(error ?? stream);
        }
    } catch (error) {
      throw archive.errored ?? error;
    } finally {
      archive.destroy();
    }
  }

  async *save(id: string): AsyncIterable<Uint8Array> {
    for await (const chunk of await this.#client.getImage(id).get())
      yield typeof chunk === "string" ? Buffer.from(chunk) : chunk;
  }
}
