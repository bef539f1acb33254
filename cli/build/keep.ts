import type { Build } from "../../compose/build/build.ts";
import type { ImageAdvice } from "../../contract/jobs/image-advice.ts";
import type { JobSubmission } from "../../contract/jobs/submission.ts";
import { architectureOf } from "../../lib/architecture.ts";
import type { BuildInputs, BuildRecord } from "../../state/services/image.ts";
import { keyOf } from "../artifacts/send-image.ts";
import { findHeld } from "../artifacts/send.ts";
import type { Client } from "../client/client.ts";
import type { Progress } from "../output/progress.ts";
import type { Built } from "./builder.ts";
import type { Platform } from "./command.ts";
import { identifyImage, ownBuilder } from "./docker.ts";
import { type BuildMachine, type Inputs, inputsOf, isUnchanged } from "./inputs.ts";
import type { OwnImage } from "../artifacts/inspected.ts";
import { ANY_PLATFORM, findRebuilt, rememberRebuilt } from "./rebuilt.ts";

/* A service keeps its image if the inputs of its build have not changed. See decision 0101. */

type ChosenImage = NonNullable<JobSubmission["images"]>[number];

export interface Comparison {
  /** The images that services keep, by the names of these services. */
  readonly kept: ReadonlyMap<string, ChosenImage>;
  /** The images that `orch build` has rebuilt on purpose, by the builds' services. */
  readonly rebuilt: ReadonlyMap<string, readonly OwnImage[]>;
  /** The builds that must still run. */
  readonly wanted: ReadonlyMap<string, readonly Platform[]>;
  /** Returns the inputs that are certain to have made these images, by the builds' services. */
  readonly confirm: (
    built: ReadonlyMap<string, readonly Built[]>,
  ) => Promise<ReadonlyMap<string, BuildInputs>>;
}

interface Options {
  readonly builds: readonly Build[];
  readonly advice: readonly ImageAdvice[];
  /** Whether the user has asked for a build in any case. */
  readonly isForced: boolean;
  readonly progress: Progress;
  /** Whether a node builds. */
  readonly isRemote: boolean;
}

/** Returns null if the cluster keeps no inputs, or if this machine cannot build. */
export async function compareBuilds(
  client: Client,
  all: Comparison["wanted"],
  { builds, advice, isForced, progress, isRemote }: Options,
): Promise<Comparison | null> {
  // The base images on a node are not known here, so they count by their names.
  const machine = isRemote
    ? { builds, hasBuildx: true, identify: async () => null }
    : await machineFor(builds);
  if (machine === null) return null;
  const rebuilt = new Map<string, readonly OwnImage[]>();
  const kept = new Map<string, ChosenImage>();
  const wanted = new Map(all);
  const before = new Map<Build, Inputs>();
  for (const build of builds) {
    const platforms = all.get(build.service);
    if (platforms === undefined) continue;
    const now = await inputsOf(build, platforms, machine);
    const users = advice.filter(
      ({ action, offer }) => action === "build" && offer === build.service,
    );
    if (isForced || now.kind === "unknown") {
      before.set(build, now);
      continue;
    }
    const held = await keptBy(client, users, now.inputs, platforms);
    const anew = isRemote
      ? []
      : await findRebuilt(build, platforms, machine, (images) => replaces(images, held));
    if (anew.length > 0) {
      rebuilt.set(build.service, anew);
      before.set(build, now);
      wanted.delete(build.service);
      progress.note(`${build.service}: it gets the image of \`orch build\``);
    } else if (held.images.length > 0) {
      for (const image of held.images) kept.set(image.service, image);
      wanted.delete(build.service);
      progress.note(
        `${build.service}: it keeps its image, because the inputs of its build have not changed (--build builds it again)`,
      );
    } else before.set(build, now);
  }
  return {
    kept,
    rebuilt,
    wanted,
    confirm: (built) => confirm(before, built, all, machine, progress),
  };
}

/**
 * Call this before builds that the next `orch run` should deploy even with unchanged inputs. Call
 * the returned function with their images.
 */
export async function beginRebuild(
  builds: readonly Build[],
  wanted: Comparison["wanted"],
  progress: Progress,
): Promise<(built: ReadonlyMap<string, readonly Built[]>) => Promise<void>> {
  const machine = await machineFor(builds);
  const before = new Map<Build, Inputs>();
  for (const build of builds)
    if (machine !== null && wanted.has(build.service))
      before.set(build, await inputsOf(build, ANY_PLATFORM, machine));
  return async (built) => {
    if (machine === null) return;
    const platforms = new Map([...wanted.keys()].map((service) => [service, ANY_PLATFORM]));
    const confirmed = await confirm(before, built, platforms, machine, progress);
    for (const build of before.keys()) {
      const inputs = confirmed.get(build.service);
      if (inputs) rememberRebuilt(build, built.get(build.service) ?? [], inputs, progress);
    }
  };
}

/** Null if this machine cannot build. */
async function machineFor(builds: readonly Build[]): Promise<BuildMachine | null> {
  const { problem, hasBuildx } = await ownBuilder();
  return problem === null ? { builds, hasBuildx, identify: identifyImage } : null;
}

/** The images that services can keep, and the date of the latest. */
interface Held {
  readonly images: readonly ChosenImage[];
  readonly createdMs: number;
}

/** A rebuilt image does not take back a later build that somebody else has deployed. */
function replaces(rebuilt: readonly OwnImage[], { images, createdMs }: Held): boolean {
  if (images.length === 0) return true;
  const key = keyOf(rebuilt);
  const isOlder = rebuilt.every((image) => (image.createdMs ?? Infinity) < createdMs);
  return !isOlder && images.some(({ pin }) => pin.content !== key);
}

/** The services that share a build keep their images together, or else none does. */
async function keptBy(
  client: Client,
  users: readonly ImageAdvice[],
  now: BuildInputs,
  platforms: readonly Platform[],
): Promise<Held> {
  const architectures = platforms.map((each) => architectureOf(each ?? undefined)).toSorted();
  const records = users.flatMap(({ presentBuild: it }) =>
    it && isUnchanged(it.inputs, now) ? it : [],
  );
  const held = new Set<string>();
  let createdMs = 0;
  for (const key of new Set(records.map((each) => each.key))) {
    const { manifests } = await findHeld(client, [key], []);
    if (architectures.every((it) => manifests.some(({ architecture }) => architecture === it)))
      held.add(key);
    createdMs = Math.max(createdMs, ...manifests.map((each) => each.createdMs ?? 0));
  }
  const usable: readonly BuildRecord[] = records.filter(({ key }) => held.has(key));
  const images = users.flatMap(({ service, platform }) => {
    const record = usable.find((each) => each.service === service) ?? usable[0];
    if (record === undefined) return [];
    const pin = { digest: null, id: record.key, content: record.key };
    return { service, pin, inputs: record.inputs, ...(platform === null && { architectures }) };
  });
  return { images, createdMs };
}

/** Reads the inputs again, because a file may have changed while the builder ran. */
async function confirm(
  before: ReadonlyMap<Build, Inputs>,
  built: ReadonlyMap<string, readonly Built[]>,
  wanted: Comparison["wanted"],
  machine: BuildMachine,
  progress: Progress,
): Promise<ReadonlyMap<string, BuildInputs>> {
  const confirmed = new Map<string, BuildInputs>();
  const hasTriggers = (service: string): boolean => {
    const bases = machine.builds.find((each) => each.service === service)?.bases ?? {};
    const own = built.get(service)?.some((image) => image.hasTriggers) === true;
    return own || Object.values(bases).some(hasTriggers);
  };
  for (const [build, first] of before) {
    const { service } = build;
    if (first.kind === "unknown" || hasTriggers(service)) {
      const reason = first.kind === "unknown" ? first.reason : "a base image has ONBUILD steps";
      progress.note(`${service}: the inputs of its build cannot be compared, because ${reason}`);
      continue;
    }
    const second = await inputsOf(build, wanted.get(service) ?? [], machine);
    // The builder may have pulled base images, so the second reading may have more of them.
    if (second.kind === "known" && isUnchanged(second.inputs, first.inputs))
      confirmed.set(service, second.inputs);
  }
  return confirmed;
}
