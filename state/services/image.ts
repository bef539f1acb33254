import type { DataOf } from "../schemas/data.ts";
import type {
  imagePinSchema,
  localImageSchema,
  loginSchema,
  resolvedImageSchema,
} from "../schemas/image.ts";

export interface ImagePin extends DataOf<typeof imagePinSchema> {}
export interface LocalImage extends DataOf<typeof localImageSchema> {}
export interface ResolvedImage extends DataOf<typeof resolvedImageSchema> {}
export type Login = DataOf<typeof loginSchema>;

export const DOCKER_HUB = "docker.io";
/** As in Docker, this user name says that the password is an identity token. */
export const TOKEN_USER = "<token>";
const HUB_ALIASES: ReadonlySet<string> = new Set(["index.docker.io", "registry-1.docker.io"]);

/** How a task's message begins while its image is pulled. */
export const PULLS = "pulls ";

/**
 * Whether the image is known to come from a registry. The containerd store also gives a digest to
 * an image that was built or loaded, and always uses the digest as the id.
 */
export function isPublished({ digest, id }: ImagePin): boolean {
  return digest !== null && digest !== id;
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

/** Returns the host of a registry that is written as a host or as a URL. */
export function registryHost(text: string): string {
  const [host = ""] = text
    .toLowerCase()
    .replace(/^https?:\/\//, "")
    .split("/");
  return HUB_ALIASES.has(host) ? DOCKER_HUB : host;
}
