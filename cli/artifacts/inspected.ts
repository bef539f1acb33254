import { z } from "zod";
import type { ImageOffer } from "../../contract/jobs/image-advice.ts";
import { describe, detailsOf, inspectionSchema } from "../../runtime/docker/images/inspection.ts";
import type { ImageDetails } from "../../runtime/engine.ts";
import { isSameName } from "../../state/services/image.ts";

export interface OwnDetails extends ImageDetails {
  /** Set for a variant of a multi-platform image, which has no id of its own in the engine. */
  readonly variant?: string;
  /** As Docker writes it, such as `linux/arm/v7`. */
  readonly platform: string;
  /** The JSON of a configuration with its layers and settings, but without its history. */
  readonly config: string;
  readonly isTagged: boolean;
  /** Whether the engine is known to keep it as a registry would, as the containerd store does. */
  readonly hasManifest: boolean;
}

/** An image of the user's engine. */
export interface OwnImage extends NonNullable<ImageOffer["local"]> {
  readonly id: string;
  /** What is needed to send it. Null if it has no files. */
  readonly details: OwnDetails | null;
  /** Whether the engine may have variants of it for other platforms. */
  readonly isIndex: boolean;
}

const ownSchema = inspectionSchema.extend({
  RepoTags: z.array(z.string()).nullish(),
  Descriptor: z.object({ mediaType: z.string() }).nullish(),
});
const listSchema = z.array(ownSchema);
/** The media types of OCI's image index and of Docker's manifest list. */
const INDEX = /\.(?:image\.index|manifest\.list)\./;

/** Finds the images with these tags or ids in the output of `docker image inspect`. */
export function imagesIn(output: string, names: readonly string[]): ReadonlyMap<string, OwnImage> {
  const all = listSchema.safeParse(JSON.parse(output)).data ?? [];
  return new Map(
    names.flatMap((name) => {
      const found = all.find(
        ({ Id, RepoTags }) => Id === name || RepoTags?.some((tag) => isSameName(tag, name)),
      );
      return found === undefined ? [] : [[name, asOwn(found, name)] as const];
    }),
  );
}

/** Reads the output of `docker image inspect` for one image. */
export function imageIn(output: string, name: string): OwnImage {
  return asOwn(z.tuple([ownSchema]).parse(JSON.parse(output))[0], name);
}

function asOwn(found: z.infer<typeof ownSchema>, name: string): OwnImage {
  return {
    ...describe(found, name),
    id: found.Id,
    platform: `${found.Os}/${found.Architecture}`,
    details: ownDetailsOf(found),
    isIndex: INDEX.test(found.Descriptor?.mediaType ?? ""),
  };
}

function ownDetailsOf(found: z.infer<typeof ownSchema>): OwnDetails | null {
  const details = detailsOf(found);
  if (details === null) return null;
  const { Os, Architecture, Variant } = found;
  const config = {
    created: found.Created || undefined,
    architecture: Architecture,
    variant: Variant || undefined,
    os: Os,
    config: found.Config ?? {},
    rootfs: { type: "layers", diff_ids: details.layers },
  };
  return {
    ...details,
    platform: [Os, Architecture, Variant].filter(Boolean).join("/"),
    config: JSON.stringify(config),
    isTagged: found.RepoTags?.some((tag) => !tag.includes("@")) === true,
    hasManifest: Boolean(found.Descriptor),
  };
}

/** The id differs between image stores. The date covers the settings that the content omits. */
export function identityIn(output: string, name: string): string {
  const [found] = z.tuple([inspectionSchema]).parse(JSON.parse(output));
  const { id, content = id, createdMs } = describe(found, name);
  return `${content} ${createdMs}`;
}
