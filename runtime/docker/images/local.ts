import type Docker from "dockerode";
import {
  type Imaged,
  imageKeyOf,
  type ImagePin,
  isPublished,
  type LocalImage,
  parseImage,
  travelName,
} from "../../../state/services/image.ts";
import type { ImageDetails } from "../../engine.ts";
import { CALL_MS, statusOf, withTimeout } from "../client.ts";
import { contentOf, describe, detailsOf, type Inspection, inspectionSchema } from "./inspection.ts";

/** Other names that engines accept for an architecture, and those that Node uses. */
const ARCHITECTURES: ReadonlyMap<string, string> = new Map([
  ["x86_64", "amd64"],
  ["x86-64", "amd64"],
  ["x64", "amd64"],
  ["aarch64", "arm64"],
  ["armhf", "arm"],
  ["armel", "arm"],
  ["i386", "386"],
  ["ia32", "386"],
]);
const OWN_ARCHITECTURE = process.arch === "ppc64" ? "ppc64le" : process.arch;

/** Finds the images that an engine has. Throws the client's errors. See decision 0043. */
export class LocalImages {
  readonly #client: Docker;
  /** The content of each image by its id, as of the last search. It never changes. */
  #contents: ReadonlyMap<string, string | undefined> = new Map();

  constructor(client: Docker) {
    this.#client = client;
  }

  /** The image with this name or id. Null if the engine has none for the platform. */
  async named(name: string, platform: string | null): Promise<LocalImage | null> {
    const found = await this.#inspect(name);
    // A pull for another platform may have moved the tag.
    return found !== null && isFor(found, platform) ? describe(found, name) : null;
  }

  /** The pinned image, whichever name and id it has on this engine. `image` is its tag. */
  async pinned(image: string, pin: ImagePin, platform: string | null): Promise<LocalImage | null> {
    const tagged = await this.named(image, platform);
    if (tagged !== null && isPinned(tagged, pin)) return tagged;
    const byDigest = pin.digest && `${parseImage(image).repository}@${pin.digest}`;
    const key = imageKeyOf({ image, imagePin: pin });
    const found =
      (await this.#inspect(pin.id)) ??
      (await this.#inspect(byDigest)) ??
      (await this.#inspect(key && travelName(image, key))) ??
      (await this.#inspect(await this.#search(pin)));
    return found !== null && isFor(found, platform) ? describe(found, image) : null;
  }

  async details({ image, imagePin, options }: Imaged): Promise<ImageDetails | null> {
    const pin = imagePin ?? { digest: parseImage(image).digest, id: null };
    const pinned = await this.pinned(image, pin, options.platform ?? null);
    const found = await this.#inspect(pinned?.id ?? null);
    return found && detailsOf(found);
  }

  /** Finds the id of an image that has lost its tag. This is slow, so it is the last resort. */
  async #search(pin: ImagePin): Promise<string | null> {
    if (pin.content === undefined || isPublished(pin)) return null;
    const all = await withTimeout(CALL_MS, (abortSignal) =>
      this.#client.listImages({ abortSignal }),
    );
    const contents = new Map<string, string | undefined>();
    for (const { Id } of all) {
      const found = this.#contents.has(Id) ? null : await this.#inspect(Id).catch(() => null);
      const content = found === null ? this.#contents.get(Id) : contentOf(found);
      if (content === pin.content) return Id;
      if (content !== undefined) contents.set(Id, content);
    }
    this.#contents = contents;
    return null;
  }

  async #inspect(name: string | null): Promise<Inspection | null> {
    if (name === null) return null;
    try {
      const answer = await withTimeout(CALL_MS, () => this.#client.getImage(name).inspect());
      return inspectionSchema.safeParse(answer).data ?? null;
    } catch (error) {
      if (statusOf(error) === 404) return null;
      throw error;
    }
  }
}

function isPinned(local: LocalImage, pin: ImagePin): boolean {
  if (local.id === pin.id || (pin.digest !== null && local.digest === pin.digest)) return true;
  if (pin.content !== undefined) return local.content === pin.content;
  // Before feature level 2, a pin may have only an id of the classic store. The containerd store
  // cannot compare it, and must not reject an image that may well be the same.
  return pin.digest === null && local.digest === local.id;
}

/** `platform` is written as for Docker: `linux`, `amd64`, `linux/x86_64` or `linux/arm/v7`. */
function isFor({ Os, Architecture, Variant }: Inspection, platform: string | null): boolean {
  const parts = platform?.toLowerCase().split("/") ?? [];
  if (parts.length === 1 && parts[0] !== Os) parts.unshift(Os);
  const [os = Os, architecture = OWN_ARCHITECTURE, variant = ""] = parts;
  const [wanted, found] = [architecture, Architecture].map(
    (each) => ARCHITECTURES.get(each) ?? each,
  );
  const variants = new Set([variant, Variant ?? ""].map((each) => each.replace(/^v/u, "")));
  return os === Os && wanted === found && (variants.size === 1 || variants.has(""));
}
