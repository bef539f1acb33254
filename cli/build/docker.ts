import { runProgram } from "../../io/programs.ts";
import { architectureOf } from "../../lib/architecture.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import type { OwnImage } from "../artifacts/inspected.ts";

/* Asks the user's own `docker` command, so that its contexts and settings apply. */

/** An engine that needs longer to describe its images counts as absent. */
const LIMIT_MS = 10_000;

interface Outcome {
  readonly stdout: string;
  /** Why the command has failed. Null if it has not. */
  readonly failure: string | null;
  readonly isLate: boolean;
}

export async function docker(words: readonly string[]): Promise<Outcome> {
  const { stdout, stderr, end, isLate } = await runProgram("docker", words, { limitMs: LIMIT_MS });
  let failure = end === 0 ? null : stderr.trim().split("\n", 1)[0] || `docker ended with ${end}`;
  if (isLate) failure = `docker has not answered within ${LIMIT_MS / 1_000} s`;
  if (end === "ENOENT") failure = "this machine has no docker command";
  return { stdout, failure, isLate };
}

interface OwnBuilder {
  /** Why this machine cannot build. Null if its engine answers. */
  readonly problem: string | null;
  readonly hasBuildx: boolean;
}

let builder: Promise<OwnBuilder> | undefined;

/** Asks Docker only once in a command. Never throws. */
export function ownBuilder(): Promise<OwnBuilder> {
  builder ??= Promise.all([docker(["version"]), docker(["buildx", "version"])]).then(
    ([engine, buildx]) => ({ problem: engine.failure, hasBuildx: buildx.failure === null }),
  );
  return builder;
}

/**
 * Returns the images that have these tags or ids. A machine without Docker has none. `warn` is
 * called if the engine hangs, because it may well have one.
 */
export async function ownImages(
  names: readonly string[],
  warn: (reason: string) => void,
): Promise<ReadonlyMap<string, OwnImage>> {
  if (names.length === 0) return new Map();
  // The command fails if one image is missing, but still describes the others.
  const { stdout, failure, isLate } = await docker(["image", "inspect", "--", ...new Set(names)]);
  if (isLate) warn(failure ?? "");
  if (isLate || !/^\[\s*\{/.test(stdout)) return new Map();
  // The schemas are slow to load, and most jobs name no image of this machine.
  const { imagesIn } = await import("../artifacts/inspected.ts");
  return imagesIn(stdout, names);
}

/**
 * Returns the variants of a multi-platform image that the engine has for these platforms, or else
 * the image itself. They keep its id and digest. Throws OrchError if the engine hangs.
 */
export async function variantsOf(
  image: OwnImage,
  platforms: readonly string[],
): Promise<readonly OwnImage[]> {
  const { id, digest } = image;
  const variants: OwnImage[] = [];
  for (const variant of image.isIndex ? platforms : []) {
    // Without a platform, the engine has described the variant for its own processor.
    if (architectureOf(variant) === architectureOf(image.platform)) {
      variants.push(image);
      continue;
    }
    const { stdout, failure, isLate } = await docker([
      "image",
      "inspect",
      `--platform=${variant}`,
      id,
    ]);
    if (isLate) {
      const message = `Cannot look for ${variant} in an image of this machine: ${failure}`;
      throw new OrchError(fault("engine-unavailable", message, "Check `docker info`."));
    }
    // The variant is absent, or Docker is older than 28.1 and lacks the flag.
    if (failure !== null) continue;
    const { details, ...found } = (await import("../artifacts/inspected.ts")).imageIn(stdout, id);
    if (details !== null)
      variants.push({ ...found, id, digest, details: { ...details, id, variant } });
  }
  return variants.length === 0 ? [image] : variants;
}

/**
 * Returns a text that changes with the engine's image of this name, or null if the engine has none.
 * Throws if the engine does not say which.
 */
export async function identifyImage(name: string): Promise<string | null> {
  const { stdout, failure } = await docker(["image", "inspect", "--", name]);
  if (failure === null) return (await import("../artifacts/inspected.ts")).identityIn(stdout, name);
  // The command has the same exit code for all failures. The second wording is Podman's.
  if (/no such image|image not known/i.test(failure)) return null;
  throw new Error(`Docker does not describe ${name}: ${failure}`);
}
