import { createHash, scryptSync } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Build } from "../../compose/build/build.ts";
import { isRemoteContext } from "../../compose/document/paths.ts";
import { present } from "../../lib/assert.ts";
import { messageOf, orNull } from "../../lib/errors.ts";
import { hashOfFile } from "../../runtime/blobs.ts";
import { MAX_BASE_IMAGES } from "../../state/schemas/services/image.ts";
import { type BuildInputs, isSameName, parseImage } from "../../state/services/image.ts";
import type { Platform } from "./command.ts";
import { hashOfContext } from "./context-hash.ts";
import { frontendsOf, isTrustedFrontend, type Reads, readsOf } from "./dockerfile.ts";
import { type IgnoreRule, ignoreRules } from "./dockerignore.ts";
import { IMAGE_CONTEXT } from "./paths.ts";

/* Hashes all that a build depends on, as far as this machine can know it. See decision 0101. */

export interface BuildMachine {
  /** All builds of the job. */
  readonly builds: readonly Build[];
  readonly hasBuildx: boolean;
  /** A text that changes with the engine's image. Null if it has none. Throws if it cannot tell. */
  readonly identify: (image: string) => Promise<string | null>;
}

/** `reason` continues "the inputs cannot be compared, because". */
export type Inputs =
  | { readonly kind: "known"; readonly inputs: BuildInputs }
  | { readonly kind: "unknown"; readonly reason: string };

/** The paths in these flags differ between machines. What the files contain counts instead. */
const LOCAL_FLAG = /^--(?:file|build-context|secret|ssh|cache-from|cache-to)=/;

export async function inputsOf(
  build: Build,
  platforms: readonly Platform[],
  machine: BuildMachine,
): Promise<Inputs> {
  try {
    if (platforms.includes(null)) throw new Error("the platform of its nodes is not known");
    const images = new Set<string>();
    const parts = [platforms.map(String).toSorted(), await partsOf(build, machine, images)];
    const baseImages = await hashesOfImages(images, machine);
    requireIndependent(build, images, machine.builds);
    // A slow hash makes it costly to guess an argument or a secret.
    const hash = scryptSync(JSON.stringify(parts), "orch build inputs", 32);
    return { kind: "known", inputs: { hash: hashOf(hash), baseImages } };
  } catch (error) {
    return { kind: "unknown", reason: messageOf(error) };
  }
}

/** A base image that the engine lacks would come from its registry, and counts by its name. */
export function isUnchanged(before: BuildInputs, now: BuildInputs): boolean {
  return before.hash === now.hash && now.baseImages.every((it) => before.baseImages.includes(it));
}

/** Adds the build's base images to `images`. Throws if an input cannot be known. */
async function partsOf(build: Build, machine: BuildMachine, images: Set<string>): Promise<unknown> {
  const { context, flags, environment } = build;
  if (build.pull || flags.some((flag) => flag.startsWith("--no-cache")))
    throw new Error("its `build` has `pull`, `no_cache` or `no_cache_filter`");
  if (build.missingSecret !== null) throw new Error(build.missingSecret);
  const { bytes, reads, path } = dockerfileOf(build);
  if (reads.doubts.length > 0) throw new Error(reads.doubts[0]);
  const contexts = pairsOf(build, "--build-context");
  for (const name of reads.images)
    if (!contexts.has(name) && !Object.hasOwn(build.bases, name)) images.add(name);
  const parts: unknown[] = [
    hashOf(bytes),
    flags.filter((flag) => !LOCAL_FLAG.test(flag)),
    environment,
    await hashOfContext(context, reads.paths, ignoresOf(context, path, machine.hasBuildx)),
  ];
  for (const [name, place] of contexts) {
    const isImage = place.startsWith(IMAGE_CONTEXT);
    if (isImage) images.add(place.slice(IMAGE_CONTEXT.length));
    else if (isRemoteContext(place)) throw new Error(`its context ${name} is not on this machine`);
    parts.push(name, isImage ? place : await hashOfContext(place, [""], [rulesOf(place)]));
  }
  for (const [name, service] of Object.entries(build.bases)) {
    const base = machine.builds.find((each) => each.service === service);
    parts.push(name, await partsOf(present(base, "the build of a service"), machine, images));
  }
  for (const secret of valuesOf(build, "--secret")) {
    const [, id = secret, file] = /^(.*),"src=(.*)"$/s.exec(secret) ?? [];
    parts.push(id, file && (await hashOfFile(file.replaceAll('""', '"'))));
  }
  return parts;
}

function dockerfileOf(build: Build): { bytes: Buffer; reads: Reads; path: string | null } {
  const { context, inline } = build;
  if (isRemoteContext(context)) throw new Error("its context is not on this machine");
  const named = valuesOf(build, "--file").at(-1) ?? join(context, "Dockerfile");
  // Docker falls back to this spelling.
  const path = existsSync(named) ? named : named.replace(/(?<=\/)Dockerfile$/, "dockerfile");
  const bytes = inline === null ? readFileSync(path) : Buffer.from(inline);
  const target = valuesOf(build, "--target")[0] || null;
  const reads = readsOf(bytes.toString(), pairsOf(build, "--build-arg"), target);
  return { bytes, reads, path: inline === null ? path : null };
}

/**
 * BuildKit prefers the Dockerfile's own list. Without buildx, either builder may be at work. The
 * command `docker` may also be Podman, which prefers lists of another name.
 */
function ignoresOf(
  context: string,
  dockerfile: string | null,
  hasBuildx: boolean,
): readonly (readonly IgnoreRule[])[] {
  const own = `${dockerfile}.dockerignore`;
  const ofPodman = [`${context}/`, dockerfile ?? []]
    .flat()
    .map((start) => `${start}.containerignore`)
    .flatMap((path) => (existsSync(path) ? [rulesIn(path)] : []));
  if (dockerfile === null || !existsSync(own)) return [rulesOf(context), ...ofPodman];
  return [rulesIn(own), ...(hasBuildx ? [] : [rulesOf(context)]), ...ofPodman];
}

function rulesOf(context: string): readonly IgnoreRule[] {
  const path = join(context, ".dockerignore");
  return existsSync(path) ? rulesIn(path) : [];
}

export function rulesIn(path: string): readonly IgnoreRule[] {
  const rules = ignoreRules(readFileSync(path, "utf8"));
  if (rules === null) throw new Error(`${path} has a pattern that orch does not know`);
  return rules;
}

/** As for the image of a service, only the tag `latest` is followed in its registry. */
async function hashesOfImages(
  images: ReadonlySet<string>,
  { identify }: BuildMachine,
): Promise<readonly string[]> {
  if (images.size > MAX_BASE_IMAGES)
    throw new Error(`it has more than ${MAX_BASE_IMAGES} base images`);
  const hashes: string[] = [];
  for (const image of images) {
    const { tag, digest } = parseImage(image);
    if (digest !== null) continue;
    const identity = await identify(image);
    if (identity !== null) hashes.push(hashOf(`${image} ${identity}`));
    else if (tag === "latest")
      throw new Error(`the tag of its base image ${image} names no version`);
  }
  return hashes;
}

/** A Dockerfile may name the image of another service, which must then be built on this machine. */
function requireIndependent(own: Build, images: Set<string>, builds: readonly Build[]): void {
  for (const other of builds) {
    if ([...images].some((name) => makes(other, name)))
      throw new Error(`its Dockerfile names the image of ${other.service}`);
    if (imagesNamedBy(other).some((name) => makes(own, name)))
      throw new Error(`the Dockerfile of ${other.service} names its image`);
  }
}

function makes({ image, tags }: Build, name: string): boolean {
  return [image, ...tags].some((each) => isSameName(each, name));
}

/** Whether the build chooses the program that reads its Dockerfile. A context can replace that. */
export function choosesFrontend(build: Build): boolean {
  const text = orNull(() => dockerfileOf(build).bytes.toString()) ?? "";
  const contexts = [...pairsOf(build, "--build-context").keys(), ...Object.keys(build.bases)];
  return (
    !frontendsOf(text, pairsOf(build, "--build-arg")).every(isTrustedFrontend) ||
    contexts.some((name) => name.includes("docker/dockerfile"))
  );
}

export function imagesNamedBy(build: Build): readonly string[] {
  try {
    const contexts = pairsOf(build, "--build-context");
    return dockerfileOf(build)
      .reads.images.filter((name) => !Object.hasOwn(build.bases, name))
      .map((name) => contexts.get(name)?.replace(IMAGE_CONTEXT, "") ?? name);
  } catch {
    // The builder reports a missing Dockerfile, if that service is built at all.
    return [];
  }
}

function valuesOf({ flags }: Build, flag: string): readonly string[] {
  return flags.flatMap((each) => (each.startsWith(`${flag}=`) ? each.slice(flag.length + 1) : []));
}

function pairsOf(build: Build, flag: string): ReadonlyMap<string, string> {
  return new Map(
    valuesOf(build, flag).map((pair) => {
      const [name = "", ...value] = pair.split("=");
      return [name, value.join("=")];
    }),
  );
}

function hashOf(data: string | Buffer): string {
  return `sha256:${createHash("sha256").update(data).digest("hex")}`;
}
