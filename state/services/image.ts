import type { DataOf } from "../schemas/data-of.ts";
import type {
  buildInputsSchema,
  buildRecordSchema,
  imagePinSchema,
  localImageSchema,
  loginSchema,
  resolvedImageSchema,
} from "../schemas/services/image.ts";

export interface ImagePin extends DataOf<typeof imagePinSchema> {}
export interface LocalImage extends DataOf<typeof localImageSchema> {}
export interface ResolvedImage extends DataOf<typeof resolvedImageSchema> {}
export interface BuildInputs extends DataOf<typeof buildInputsSchema> {}
export interface BuildRecord extends DataOf<typeof buildRecordSchema> {}
export type Login = DataOf<typeof loginSchema>;

export const DOCKER_HUB = "docker.io";
/** As in Docker, this user name says that the password is an identity token. */
export const TOKEN_USER = "<token>";
const HUB_ALIASES: ReadonlySet<string> = new Set(["index.docker.io", "registry-1.docker.io"]);

/**
 * Whether the image is known to come from a registry. The containerd store also gives a digest to
 * an image that was built or loaded, and always uses the digest as the id.
 */
export function isPublished({ digest, id }: ImagePin): boolean {
  return digest !== null && digest !== id;
}

/** A service or a container that has an image. */
export interface Imaged {
  readonly image: string;
  readonly imagePin?: ImagePin | undefined;
  readonly options: { readonly platform?: string | undefined };
}
type Pinned = Pick<Imaged, "imagePin"> & { readonly image: string | null };

/** Whether a client has sent the image to the cluster. No engine gives an image such an id. */
export function isSent({ id, content }: ImagePin): boolean {
  return id === content;
}

/** Whether a registry is known to have the image. */
export function isPulled({ image, imagePin }: Pinned): boolean {
  return imagePin === undefined ? image?.includes("@") === true : isPublished(imagePin);
}

/** What the holders call the image. Null if replicas may differ. See decision 0080. */
export function imageKeyOf(service: Pinned): string | null {
  const { image, imagePin } = service;
  if (image === null) return null;
  if (!isPulled(service)) return imagePin?.content ?? null;
  const digest = imagePin?.digest ?? parseImage(image).digest;
  return /^sha256:[0-9a-f]{64}$/.test(digest ?? "") ? digest : null;
}

/** Compares the contents if both are known, and else the names. */
export function haveSameImage(one: Pinned, other: Pinned): boolean {
  const [a, b] = [imageKeyOf(one), imageKeyOf(other)];
  return a === null || b === null ? one.image === other.image : a === b;
}

/** No registry can have this name, so an engine never pulls such an image. */
export const TRAVEL_HOST = "orch.invalid";
/** The name of the images that a node keeps as the cache of its builds. */
export const CACHE_IMAGE: string = `${TRAVEL_HOST}/cache`;

/** The name under which an engine has an image that has come from the holders. */
export function travelName(image: string, key: string): string {
  const name = parseImage(image).repository.split("/").at(-1) ?? "";
  return `${TRAVEL_HOST}/${name.slice(0, 200)}:${key.slice("sha256:".length).slice(0, 24)}`;
}

export interface ImageName {
  readonly host: string;
  /** The full name without tag and digest, such as `docker.io/library/nginx`. */
  readonly repository: string;
  readonly tag: string;
  readonly digest: string | null;
}

/** Splits the name of an image, and fills in Docker's defaults. */
export function parseImage(image: string): ImageName {
  const [tagged = "", digest = null] = image.split("@");
  const [, name = tagged, tag = "latest"] = /^(.*):([^/:]+)$/.exec(tagged) ?? [];
  const [first = "", ...rest] = name.split("/");
  const hasHost = rest.length > 0 && /[.:A-Z]|^localhost$/.test(first);
  const host = hasHost ? registryHost(first) : DOCKER_HUB;
  const path = hasHost ? rest.join("/") : name;
  const library = host === DOCKER_HUB && !path.includes("/") ? "library/" : "";
  return { host, repository: `${host}/${library}${path}`, tag, digest };
}

/** Whether two names differ only in Docker's defaults, as `app` and `app:latest` do. */
export function isSameName(a: string, b: string): boolean {
  const [first, second] = [parseImage(a), parseImage(b)];
  return first.repository === second.repository && first.tag === second.tag;
}

/** Returns the host of a registry that is written as a host or as a URL. */
export function registryHost(text: string): string {
  const [host = ""] = text
    .toLowerCase()
    .replace(/^https?:\/\//, "")
    .split("/");
  return HUB_ALIASES.has(host) ? DOCKER_HUB : host;
}
