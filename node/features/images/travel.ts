import { randomUUID } from "node:crypto";
import { statSync } from "node:fs";
import { mkdir, rm } from "node:fs/promises";
import { type BlobView, type Manifest, MAX_BLOBS } from "../../../contract/artifacts.ts";
import { architectureOf, nodeArchitecture } from "../../../lib/architecture.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { layerAsBlob } from "../../../runtime/blobs.ts";
import type { ImageBlobs, ImageLoader, ImageSource, ImageSupply } from "../../../runtime/engine.ts";
import { type Imaged, imageKeyOf, travelName } from "../../../state/services/image.ts";
import type { Artifacts } from "../artifacts/artifacts.ts";
import { withGarbage } from "../../../io/garbage.ts";
import type { Held } from "../artifacts/plan.ts";
import type { ArtifactStore } from "../artifacts/store.ts";
import type { Amount } from "../artifacts/transfers.ts";
import { pause } from "../../../io/waits.ts";

/* Moves images between a node's engine and the holders. See decision 0080. */

/** The wait for an image on its way to the holders. It grows, because many nodes may ask. */
const POLL_MS = { first: 200, last: 3_000 } as const;
/** An engine writes a saved image to its own disk first. Then it is unpacked and compressed. */
const SAVE_FACTOR = 2.5;

/** Asks the manager to get an image to its holders. See `Keeper.provide`. */
type Provide = (
  key: string,
  architecture: string,
) => Promise<{ readonly isComing: boolean; readonly message: string }>;

/** Returns the function with which a driver gets images from the holders. */
export function imageSupply(artifacts: Artifacts, provide: Provide): ImageSupply {
  return async ({ spec, key, loader, mayWait, report, signal }) => {
    const architecture = architectureOf(spec.options.platform, process.arch);
    for (let isLast = !mayWait, message = "", round = 1; ; round++) {
      const { held, isDoubtful } = await artifacts.find({ keys: [key] });
      const fitting = held.filter(({ manifest }) => manifest.architecture === architecture);
      if (fitting[0] !== undefined) {
        const found = {
          manifest: fitting[0].manifest,
          nodes: fitting.flatMap(({ nodes }) => nodes),
        };
        await load(artifacts, loader, travelName(spec.image, key), found, report, signal);
        return null;
      }
      const others = [...new Set(held.map(({ manifest }) => manifest.architecture))].join(" and ");
      if (isLast && mayWait && isDoubtful === true)
        throw new OrchError(fault("unreachable", "The holders of images do not answer", ""));
      if (isLast) return others === "" ? message : `the cluster has it only for ${others}`;
      const answer = await provide(key, architecture);
      [isLast, message] = [!answer.isComing, answer.message];
      if (answer.isComing) await pause(Math.min(POLL_MS.last, round * POLL_MS.first), signal);
      signal.throwIfAborted();
    }
  };
}

async function load(
  artifacts: Artifacts,
  loader: ImageLoader,
  name: string,
  { manifest, nodes }: Held,
  report: (amount: Amount) => void,
  signal: AbortSignal,
): Promise<void> {
  const [config, ...layers] = manifest.blobs;
  if (config === undefined) return;
  const { store } = artifacts;
  const image = { config, layers, content: (hash: string) => store.content(hash) };
  const loadWithout = (omitted: number, blobs: () => ImageBlobs): Promise<void> =>
    artifacts.borrow([config, ...layers.slice(omitted)], nodes, signal, report, () =>
      loader.load(name, blobs(), omitted, signal),
    );
  const shared = await loader.sharedLayers(layers.map(({ hash }) => hash));
  try {
    await loadWithout(shared, () => ({ ...image, compressed: asStored(store, image) }));
  } catch {
    // Engines tolerate missing layers, but do not promise it. And a local blob may be damaged.
    signal.throwIfAborted();
    for (const { hash } of layers.slice(shared)) await store.check(hash).catch(() => undefined);
    await loadWithout(0, () => image);
  }
}

/** An engine checks the layers against the configuration, so only that is checked here. */
function asStored(store: ArtifactStore, { config, layers }: ImageBlobs): ImageBlobs {
  const bytesOf = (hash: string): number =>
    statSync(store.blobPath(hash), { throwIfNoEntry: false })?.size ?? 0;
  return {
    config,
    layers: layers.map(({ hash }) => ({ hash, bytes: bytesOf(hash) })),
    content: (hash) =>
      hash === config.hash ? store.content(hash) : store.piece(hash, 0, Infinity),
  };
}

/** Copies an image from the engine into this node's store. Throws if that is not possible. */
export async function exportImage(
  artifacts: Pick<Artifacts, "dateMs" | "store" | "room" | "hold">,
  images:
    | (Pick<ImageSource, "details"> & { readonly loader: Pick<ImageLoader, "save"> })
    | undefined,
  service: Imaged,
): Promise<void> {
  const { image: name } = service;
  const key = imageKeyOf(service);
  const found = await images?.details(service);
  if (images === undefined || !found || key === null)
    throw new OrchError(fault("image-missing", `The engine no longer has ${name}`, ""));
  const architecture = nodeArchitecture(found.architecture);
  // Otherwise the manager would ask for the right one again and again.
  if (architecture !== architectureOf(service.options.platform, process.arch))
    throw new OrchError(fault("image-missing", `The engine has ${name} for ${architecture}`, ""));
  // Other nodes would refuse each answer that has such a manifest.
  if (found.layers.length >= MAX_BLOBS)
    throw new OrchError(fault("too-large", `${name} has over ${MAX_BLOBS - 1} layers`, ""));
  const { store, room } = artifacts;
  await room.require(found.bytes * SAVE_FACTOR);
  const { unpackImage } = await import("../../../runtime/docker/images/archive.ts");
  const folder = store.partPath(randomUUID());
  await mkdir(folder, { recursive: true, mode: 0o700 });
  try {
    await store.using(found.layers, async () => {
      const known = new Set(found.layers.filter((hash) => store.blob(hash)));
      const archive = withGarbage(images.loader.save(found.id));
      const saved = await unpackImage(archive, folder, { name, layers: found.layers }, known);
      const blobs: BlobView[] = [];
      await store.using([saved[0]?.hash ?? ""], async () => {
        for (const { hash, path } of saved)
          blobs.push(store.blob(hash) ?? (await admitLayer(store, hash, path ?? "")));
        const about = { kind: "image", name, key, architecture, createdMs: null } as const;
        const manifest: Manifest = {
          ...about,
          blobs,
          origin: "engine",
          addedAtMs: artifacts.dateMs,
        };
        // Only this engine may have the image, so a node without a budget must still pass it on.
        await (room.mayHold ? artifacts.hold(manifest, async () => {}) : store.keep(manifest));
      });
    });
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

async function admitLayer(store: ArtifactStore, hash: string, path: string): Promise<BlobView> {
  const part = randomUUID();
  let offset = 0;
  for await (const chunk of layerAsBlob(path)) {
    await store.write(part, offset, [chunk]);
    offset += chunk.length;
  }
  await rm(path);
  return store.admit(part, hash);
}
