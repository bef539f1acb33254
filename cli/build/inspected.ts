import { z } from "zod";
import type { ImageOffer } from "../../contract/image-advice.ts";
import { describe, detailsOf, inspectionSchema } from "../../runtime/docker/images/inspection.ts";
import type { ImageDetails } from "../../runtime/engine.ts";
import { isSameName } from "../../state/services/image.ts";

/** An image of the user's engine. */
export interface OwnImage extends NonNullable<ImageOffer["local"]> {
  /** What is needed to send it. Null if it has no files. */
  readonly details: ImageDetails | null;
}

const listSchema = z.array(inspectionSchema.extend({ RepoTags: z.array(z.string()).nullish() }));

/** Finds the images with these tags or ids in the output of `docker image inspect`. */
export function imagesIn(output: string, names: readonly string[]): ReadonlyMap<string, OwnImage> {
  const all = listSchema.safeParse(JSON.parse(output)).data ?? [];
  return new Map(
    names.flatMap((name) => {
      const found = all.find(
        ({ Id, RepoTags }) => Id === name || RepoTags?.some((tag) => isSameName(tag, name)),
      );
      if (found === undefined) return [];
      const platform = `${found.Os}/${found.Architecture}`;
      return [[name, { ...describe(found, name), platform, details: detailsOf(found) }] as const];
    }),
  );
}

/** The id differs between image stores. The date covers the settings that the content omits. */
export function identityIn(output: string, name: string): string {
  const [found] = z.tuple([inspectionSchema]).parse(JSON.parse(output));
  const { id, content = id, createdMs } = describe(found, name);
  return `${content} ${createdMs}`;
}
