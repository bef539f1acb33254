import type { Build } from "../../compose/build/build.ts";
import type { ImageAdvice } from "../../contract/image-advice.ts";
import type { JobSubmission } from "../../contract/submission.ts";
import { architectureOf } from "../../lib/architecture.ts";
import type { BuildInputs, BuildRecord } from "../../state/services/image.ts";
import { findHeld } from "../artifacts/send.ts";
import type { Client } from "../client/client.ts";
import type { Progress } from "../output/progress.ts";
import type { Built } from "./builder.ts";
import type { Platform } from "./command.ts";
import { engineProblem, hasBuildx, identifyImage } from "./docker.ts";
import { type BuildMachine, type Inputs, inputsOf, isUnchanged } from "./inputs.ts";

/* A service keeps its image if the inputs of its build have not changed. See decision 0101. */

type ChosenImage = NonNullable<JobSubmission["images"]>[number];

export interface Comparison {
  /** The images that services keep, by the names of these services. */
  readonly kept: ReadonlyMap<string, ChosenImage>;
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
}

/** Returns null if the cluster keeps no inputs, or if this machine cannot build. */
export async function compareBuilds(
  client: Client,
  all: Comparison["wanted"],
  { builds, advice, isForced, progress }: Options,
): Promise<Comparison | null> {
  if (advice.every(({ presentBuild }) => presentBuild === undefined)) return null;
  const [problem, isBuildx] = await Promise.all([engineProblem(), hasBuildx()]);
  if (problem !== null) return null;
  const machine: BuildMachine = { builds, hasBuildx: isBuildx, identify: identifyImage };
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
    const images =
      isForced || now.kind === "unknown" ? [] : await keptBy(client, users, now.inputs, platforms);
    for (const image of images) kept.set(image.service, image);
    if (images.length === 0) before.set(build, now);
    else {
      wanted.delete(build.service);
      progress.note(
        `${build.service}: it keeps its image, because the inputs of its build have not changed (--build builds it again)`,
      );
    }
  }
  return { kept, wanted, confirm: (built) => confirm(before, built, all, machine, progress) };
}

/** The services that share a build keep their images together, or else none does. */
async function keptBy(
  client: Client,
  users: readonly ImageAdvice[],
  now: BuildInputs,
  platforms: readonly Platform[],
): Promise<readonly ChosenImage[]> {
  const architectures = platforms.map((each) => architectureOf(each ?? undefined)).toSorted();
  const records = users.flatMap(({ presentBuild: it }) =>
    it && isUnchanged(it.inputs, now) ? it : [],
  );
  const held = new Set<string>();
  for (const key of new Set(records.map((each) => each.key))) {
    const { manifests } = await findHeld(client, [key], []);
    if (architectures.every((it) => manifests.some(({ architecture }) => architecture === it)))
      held.add(key);
  }
  const usable: readonly BuildRecord[] = records.filter(({ key }) => held.has(key));
  return users.flatMap(({ service, platform }) => {
    const record = usable.find((each) => each.service === service) ?? usable[0];
    if (record === undefined) return [];
    const pin = { digest: null, id: record.key, content: record.key };
    return { service, pin, inputs: record.inputs, ...(platform === null && { architectures }) };
  });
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
