import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { createInterface } from "node:readline";
import { stripVTControlCharacters } from "node:util";
import type { Build } from "../../compose/build/build.ts";
import { isRemoteContext } from "../../compose/document/paths.ts";
import { architectureOf } from "../../lib/architecture.ts";
import { present } from "../../lib/assert.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { listInWords } from "../../lib/words.ts";
import type { Progress } from "../output/progress.ts";
import { type BuildCommand, buildKey, buildWords, type Platform, taggedFor } from "./command.ts";
import { ownBuilder, ownImages } from "./docker.ts";
import type { OwnImage } from "../artifacts/inspected.ts";
import { showsTrigger, stepOf } from "./output.ts";
import type { BuildTags } from "./tags.ts";
import type { RunnerSettings } from "../../contract/runner.ts";

const PARALLEL_BUILDS = 4;
/** How much of the builder's output an error shows. */
const KEPT = { lines: 100, characters: 2_000 } as const;

/** The output of a build's own steps begins with the step's number. */
const ENGINE_LOST = /^ERROR: .*(?:code = Unavailable|Cannot connect to the Docker daemon)/;

export interface BuildOptions extends Pick<BuildCommand, "pull" | "flags"> {
  readonly progress: Progress;
  /** The caller removes the temporary tags when it no longer needs the images. */
  readonly tags: BuildTags;
  readonly node?: NodeBuilder | undefined;
}

/** What differs if this process builds on a node, for somebody else. */
export interface NodeBuilder {
  readonly limits: RunnerSettings["limits"];
  /** Throws OrchError if the build would reach something of the node. */
  readonly require: (build: Build) => void;
  /** Returns further variables for the builder. Throws OrchError like `require`. */
  readonly environment: (build: Build) => Promise<Readonly<Record<string, string>>>;
  /** Gets all that the builder prints. */
  readonly onLine: (service: string, line: string) => void;
}

interface Shared extends BuildOptions, Pick<BuildCommand, "hasBuildx"> {
  /** The builds that have started, by their `buildKey`. */
  readonly started: Map<string, Promise<Built>>;
}

/** One image that was built, and its tag in the user's engine. */
export interface Built extends OwnImage {
  readonly tag: string;
  /** Whether a base image has added steps, which may read any file of the context. */
  readonly hasTriggers: boolean;
}

export function hasContext({ context }: Build): boolean {
  return isRemoteContext(context) || existsSync(context);
}

/**
 * Builds the `wanted` services for their platforms, and before them the services that they use as
 * contexts. Equal builds run once. The first failure ends all builds. Throws OrchError
 * `engine-refused`.
 */
export async function buildImages(
  all: readonly Build[],
  wanted: ReadonlyMap<string, readonly Platform[]>,
  options: BuildOptions,
): Promise<ReadonlyMap<string, readonly Built[]>> {
  if (wanted.size === 0) return new Map();
  const needed = withBases(all, wanted);
  const { problem, hasBuildx } = await ownBuilder();
  for (const build of needed.keys()) requireBuilder(build, problem, hasBuildx);
  const done = new Map<string, readonly Built[]>();
  const failed = new AbortController();
  const running = new Set<Promise<void>>();
  const flags = [
    ...options.flags,
    ...(options.node?.limits[hasBuildx ? "buildx" : "classic"] ?? []),
  ];
  const shared: Shared = { ...options, flags, hasBuildx, started: new Map() };
  const start = (build: Build, platforms: readonly Platform[]): void => {
    const task = buildService(build, platforms, done, shared, failed.signal)
      .then((images) => void done.set(build.service, images))
      .catch((error: unknown) => failed.abort(error))
      .finally(() => running.delete(task));
    running.add(task);
    needed.delete(build);
  };
  do {
    for (const [build, platforms] of failed.signal.aborted ? [] : needed) {
      const isReady = Object.values(build.bases).every((base) => done.has(base));
      if (isReady && running.size < PARALLEL_BUILDS) start(build, platforms);
    }
    await Promise.race(running);
  } while (running.size > 0 || (needed.size > 0 && !failed.signal.aborted));
  failed.signal.throwIfAborted();
  return done;
}

/** A base is built for each platform of the builds that use it. */
export function withBases(
  all: readonly Build[],
  wanted: ReadonlyMap<string, readonly Platform[]>,
): Map<Build, readonly Platform[]> {
  const needed = new Map<Build, readonly Platform[]>();
  const add = (name: string, platforms: readonly Platform[]): void => {
    const build = present(
      all.find(({ service }) => service === name),
      "the build of a service",
    );
    const known = needed.get(build) ?? [];
    const more = platforms.filter((platform) => !known.includes(platform));
    if (more.length === 0) return;
    needed.set(build, [...known, ...more]);
    for (const base of Object.values(build.bases)) add(base, more);
  };
  for (const [name, platforms] of wanted) add(name, platforms);
  return needed;
}

function requireBuilder(build: Build, problem: string | null, isBuildx: boolean): void {
  if (problem !== null)
    throw failure(
      build,
      problem,
      "orch builds with the Docker of this machine. Install or start it, or let a node build with `--build-on NODE`. `orch run --no-build` keeps the image that the service has.",
    );
  requireInputs(build);
  if (!isBuildx && build.buildxKeys.length > 0)
    throw failure(
      build,
      `Docker needs its plugin buildx for ${listInWords(build.buildxKeys)}`,
      "Install the package docker-buildx or docker-buildx-plugin.",
    );
}

export function requireInputs(build: Build): void {
  if (!hasContext(build))
    throw failure(
      build,
      `its context ${build.context} does not exist`,
      "Copy the sources there, or correct `build.context`. Its path begins at the folder of the Compose file.",
    );
  if (build.missingSecret !== null)
    throw failure(
      build,
      build.missingSecret,
      "A build takes a secret from the `file` or `environment` of the top-level `secrets`. It cannot read the cluster's secrets.",
    );
}

async function buildService(
  build: Build,
  platforms: readonly Platform[],
  done: ReadonlyMap<string, readonly Built[]>,
  options: Shared,
  signal: AbortSignal,
): Promise<readonly Built[]> {
  const startedMs = performance.now();
  const images: Built[] = [];
  // The plain names go to the image that this machine can run.
  const main = platforms.find((each) => isFor(each, process.arch)) ?? platforms[0];
  for (const platform of platforms) {
    const names = [build.image, ...build.tags];
    const own = platform === main ? names : names.map((name) => taggedFor(name, platform ?? "own"));
    const tags = options.tags.givesNames ? own : [];
    const bases = Object.entries(build.bases).map(([name, base]) => {
      const built = done.get(base) ?? [];
      const fitting = built.find((each) => isFor(platform, architectureOf(each.platform)));
      return [name, present(fitting ?? built[0], "the image of a base").tag] as const;
    });
    const command = { ...options, build, platform, bases: new Map(bases) };
    const key = buildKey(command);
    const making =
      options.started.get(key) ??
      buildOne({ ...command, tag: options.tags.temporary() }, options, signal);
    options.started.set(key, making);
    const image = await making;
    const problem = await options.tags.name(image.tag, tags);
    if (problem !== null)
      throw failure(
        build,
        `its image cannot be named: ${problem}`,
        "Check `image` and `build.tags`.",
      );
    images.push({ ...image, tag: tags[0] ?? image.tag });
  }
  const seconds = ((performance.now() - startedMs) / 1_000).toFixed(1);
  const where = listInWords(images.map(({ platform }) => platform));
  options.progress.finish(build.service, `built ${build.image} for ${where} (${seconds} s)`);
  return images;
}

function isFor(platform: Platform, architecture: string): boolean {
  return platform === null || architectureOf(platform) === architecture;
}

async function buildOne(
  command: BuildCommand,
  options: BuildOptions,
  signal: AbortSignal,
): Promise<Built> {
  const [{ build, platform, tag }, { progress }] = [command, options];
  const { hasTriggers } = await runBuilder(command, options, signal);
  const found = await ownImages([tag], (reason) => progress.note(`Warning: ${reason}`));
  const image = found.get(tag);
  if (image === undefined)
    throw failure(
      build,
      `the engine does not have ${build.image} after the build`,
      "Check the builder with `docker buildx ls`.",
    );
  if (!isFor(platform, architectureOf(image.platform)))
    throw failure(
      build,
      `Docker has made an image for ${image.platform} instead of ${platform}`,
      "Install Docker's plugin buildx, and check `FROM --platform` in the Dockerfile.",
    );
  return { ...image, digest: null, tag, hasTriggers };
}

async function runBuilder(
  command: BuildCommand,
  { progress, node }: BuildOptions,
  signal: AbortSignal,
): Promise<Pick<Built, "hasTriggers">> {
  const { build, platform } = command;
  const key = build.service;
  progress.set({ key, text: "builds" });
  // An attestation has the date of the build, and would give an unchanged image a new id.
  const env = {
    BUILDX_NO_DEFAULT_ATTESTATIONS: "1",
    ...process.env,
    ...build.environment,
    ...(await node?.environment(build)),
  };
  const child = spawn("docker", buildWords(command), { env, signal });
  // A builder that fails early does not read its input. Its exit code reports that.
  child.stdin.on("error", () => undefined).end(build.inline ?? "");
  const kept: string[] = [];
  let hasTriggers = false;
  for (const input of [child.stdout, child.stderr])
    createInterface({ input }).on("line", (raw) => {
      const line = stripVTControlCharacters(raw).slice(0, KEPT.characters);
      if (line.trim() !== "" && kept.push(line) > KEPT.lines) kept.shift();
      hasTriggers ||= showsTrigger(line);
      const step = stepOf(line);
      if (node !== undefined && line.trim() !== "") node.onLine(key, line);
      else if (step !== null) progress.set({ key, ...step });
    });
  await once(child, "close");
  if (child.exitCode === 0) return { hasTriggers };
  const lost = kept.find((line) => ENGINE_LOST.test(line));
  if (lost !== undefined) {
    const message = `Cannot build ${build.service}, because the builder's Docker has stopped: ${lost}`;
    throw new OrchError(fault("engine-unavailable", message, "Run the command again."));
  }
  const hint = isFor(platform, process.arch)
    ? "Correct the build, and run the command again."
    : `To run the steps of a build for ${platform}, this machine needs emulation, such as the package qemu-user-static.`;
  const output = kept.map((line) => `\n  ${line}`).join("");
  throw failure(
    build,
    `the builder has failed${node ? "" : `. Its last output was:${output}`}`,
    `Nothing was deployed. ${hint}`,
  );
}

function failure({ service }: Build, reason: string, hint: string): OrchError {
  return new OrchError(
    fault("engine-refused", `Cannot build ${service}: ${reason}`, hint, { service }),
  );
}
