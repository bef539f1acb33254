import { createHash } from "node:crypto";
import { tmpdir } from "node:os";
import type { ArtifactAbout, BlobView } from "../../contract/artifacts.ts";
import { nodeArchitecture } from "../../lib/architecture.ts";
import { fault, messageOf, OrchError } from "../../lib/errors.ts";
import { sum } from "../../lib/collections.ts";
import { bytesAsBlob, layerAsBlob } from "../../runtime/blobs.ts";
import { type SavedBlob, unpackImage } from "../../runtime/docker/images/archive.ts";
import type { ImagePin } from "../../state/services/image.ts";
import { imageIn, type OwnDetails, type OwnImage } from "./inspected.ts";
import type { Client } from "../client/client.ts";
import { withTemporaryFolder } from "../temporary-folder.ts";
import { dockerOutput } from "./docker.ts";
import { readNewLayers } from "./new-layers.ts";
import { findHeld, type Report, sendArtifact } from "./send.ts";
import type { Upload } from "./upload.ts";

/**
 * Sends the layers that the cluster lacks, and returns the pin with which any node finds the image.
 * `images` are in the user's engine, one for each architecture. Throws OrchError.
 */
export async function sendImage(
  client: Client,
  {
    name,
    images,
    origin,
  }: Pick<ArtifactAbout, "name" | "origin"> & { readonly images: readonly OwnDetails[] },
  report: Report,
): Promise<ImagePin> {
  const key = keyOf(images);
  for (const image of images) {
    const architecture = nodeArchitecture(image.architecture);
    const { createdMs } = image;
    const about = { kind: "image", name, key, architecture, createdMs, origin } as const;
    await withTemporaryFolder((folder) =>
      sendArtifact(client, about, report, async (upload) => {
        const held = await findHeld(client, [key], image.layers);
        const same = held.manifests.find((each) => each.architecture === architecture);
        if (same) return same.blobs.map(({ hash }) => hash);
        report({ key: name, text: "reads the image" });
        const saved = await read({ ...image, name }, folder, held.blobs, upload);
        const files = saved.flatMap(({ hash, path }): [string, string][] =>
          path === null ? [] : [[hash, path]],
        );
        await upload.sendFiles(new Map(files), layerAsBlob);
        return saved.map(({ hash }) => hash);
      }),
    );
  }
  return { digest: null, id: key, content: key };
}

/** The key of a single image is its content, so an engine that has it needs no copy. */
export function keyOf(images: readonly { readonly content?: string | undefined }[]): string {
  const contents = [...new Set(images.flatMap(({ content }) => content ?? []))].toSorted();
  if (contents.length === 1) return contents.join();
  return `sha256:${createHash("sha256").update(contents.join()).digest("hex")}`;
}

export async function inspectImage(source: string): Promise<OwnImage> {
  const chunks = await Array.fromAsync(dockerOutput(["image", "inspect", "--", source]));
  return imageIn(Buffer.concat(chunks).toString(), source);
}

/** Throws OrchError `invalid` for an image without files, which has no details. */
export function withFiles(source: string, details: OwnDetails | null): OwnDetails {
  if (details !== null) return details;
  throw new OrchError(fault("invalid", `The image ${source} has no files`, "", { image: source }));
}

/**
 * Uploads the layers whose hashes the archive tells in advance, and leaves the others as files.
 * The id names the image, because another build may take its tag meanwhile.
 */
async function read(
  image: OwnDetails & { readonly name: string },
  folder: string,
  known: readonly BlobView[],
  upload: Upload,
): Promise<readonly SavedBlob[]> {
  const flags = image.variant === undefined ? [] : [`--platform=${image.variant}`];
  try {
    const layers = await readNewLayers(image, folder, known);
    if (layers !== null) return layers;
    const archive = dockerOutput(["image", "save", ...flags, image.id]);
    upload.expect(image.bytes - sum(known.map(({ bytes }) => bytes)));
    const hashes = new Set(known.map(({ hash }) => hash));
    return await unpackImage(archive, folder, image, hashes, (hash, content, bytes) =>
      upload.send(hash, bytesAsBlob(content), bytes),
    );
  } catch (error) {
    if (error instanceof OrchError) throw error;
    const message = `Cannot unpack ${image.name} in ${tmpdir()}: ${messageOf(error)}`;
    const hint = "Free space there, or set TMPDIR to a folder with room for the image.";
    throw new OrchError(fault("data-unwritable", message, hint), error);
  }
}
