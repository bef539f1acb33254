import type { Build } from "../../compose/build/build.ts";
import type { ImageAdvice } from "../../contract/jobs/image-advice.ts";
import { architectureOf, platformFor } from "../../lib/architecture.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { listInWords } from "../../lib/words.ts";

/* Decides which `docker build` commands a service needs. */

/** Null is the builder's own platform. */
export type Platform = string | null;

/**
 * Returns the platforms for which a service is built: its own `platform`, or else those of its
 * nodes that the file allows. Throws OrchError `cannot-place` if the file allows none of them.
 */
export function platformsOf(
  { service, platforms: allowed }: Pick<Build, "service" | "platforms">,
  { platform, architectures }: Pick<ImageAdvice, "platform" | "architectures">,
): readonly Platform[] {
  const wanted = platform === null ? architectures.map(platformFor) : [platform];
  if (allowed.length === 0) return wanted.length === 0 ? [null] : wanted;
  if (wanted.length === 0) return allowed;
  const common = wanted.flatMap(
    (each) => allowed.find((other) => architectureOf(other) === architectureOf(each)) ?? [],
  );
  if (common.length > 0) return common;
  const message = `The image of ${service} is built for ${listInWords(allowed)}, but the service needs ${listInWords(wanted)}. Nothing was changed`;
  const hint = "Add this platform to `build.platforms`, or remove that key.";
  throw new OrchError(fault("cannot-place", message, hint, { service }));
}

/** Docker's classic store has one image for each tag, so a further platform needs another tag. */
export function taggedFor(image: string, platform: string): string {
  const suffix = platform.replace(/^linux\//, "").replaceAll("/", "-");
  return /:[^/]+$/.test(image) ? `${image}-${suffix}` : `${image}:latest-${suffix}`;
}

export interface BuildCommand {
  readonly build: Build;
  readonly platform: Platform;
  readonly tag: string;
  /** The images of the services that are its contexts, by the names of these contexts. */
  readonly bases: ReadonlyMap<string, string>;
  readonly hasBuildx: boolean;
  /** Whether the command line asks for newer base images. */
  readonly pull: boolean;
  /** More words from the command line. */
  readonly flags: readonly string[];
}

/** Two commands with the same key make the same image, whatever their services are called. */
export function buildKey(command: Omit<BuildCommand, "tag">): string {
  const { inline, environment } = command.build;
  return JSON.stringify([buildWords({ ...command, tag: "" }), inline, environment]);
}

/** Returns the words after `docker`. */
export function buildWords(command: BuildCommand): readonly string[] {
  const { build, platform, tag, bases } = command;
  // With --pull, the builder would look for the image of another service in a registry.
  const pulls = (build.pull || command.pull) && bases.size === 0;
  return [
    ...(command.hasBuildx
      ? ["buildx", "build", "--load", "--progress=plain"]
      : ["build", "--force-rm"]),
    `--tag=${tag}`,
    ...(platform === null ? [] : [`--platform=${platform}`]),
    ...(pulls ? ["--pull"] : []),
    ...(build.inline === null ? [] : ["--file=-"]),
    ...[...bases].map(([name, image]) => `--build-context=${name}=docker-image://${image}`),
    ...build.flags,
    ...command.flags,
    "--",
    build.context,
  ];
}
