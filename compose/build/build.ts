/** How the image of one service is built. It stays on the machine where the command runs. */
export interface Build {
  readonly service: string;
  /** The service's `image`, or else the name that Docker Compose would give it. */
  readonly image: string;
  /** Whether the service has the key `image`. */
  readonly isNamed: boolean;
  /** The service's key `platform`. */
  readonly platform: string | null;
  /** Whether a registry may have the image, so that it is built only if it cannot be pulled. */
  readonly mayPull: boolean;
  /** An absolute path or a URL. */
  readonly context: string;
  /** The text of `dockerfile_inline`. */
  readonly inline: string | null;
  /** The platforms that the file allows, such as `linux/arm64`. Empty means all. */
  readonly platforms: readonly string[];
  /** More names for the image. */
  readonly tags: readonly string[];
  /** Whether newer base images are pulled. */
  readonly pull: boolean;
  /** The services whose images are additional contexts, by the names of these contexts. */
  readonly bases: Readonly<Record<string, string>>;
  /** The words for `docker build` that stand for all other keys. */
  readonly flags: readonly string[];
  /** The values of the secrets that `flags` name. They never appear in a command line. */
  readonly environment: Readonly<Record<string, string>>;
  /** Says which secret has no value. That matters only if the image is built. */
  readonly missingSecret: string | null;
  /** The keys that Docker's old builder does not know. */
  readonly buildxKeys: readonly string[];
}
