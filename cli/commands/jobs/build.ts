import { OrchError } from "../../../lib/errors.ts";
import { listInWords } from "../../../lib/words.ts";
import { buildImages } from "../../build/builder.ts";
import { type Platform, platformsOf } from "../../build/command.ts";
import { askAdvice, wantedBuilds } from "../../build/prepare.ts";
import { BuildTags } from "../../build/tags.ts";
import type { Client } from "../../client/client.ts";
import type { CommandContext } from "../../context.ts";
import { usageError } from "../../errors.ts";
import { problemText } from "../../boundary.ts";
import { print, printJson } from "../../output/output.ts";
import { Progress } from "../../output/progress.ts";
import { type ComposeSubmission, readSubmission, requestOf } from "../../submit/submission.ts";
import { requireName } from "../../target.ts";
import { keptBy, type KeptLookup } from "../../submit/kept-variables.ts";

export interface BuildFlags {
  readonly name?: string;
  readonly file?: readonly string[];
  readonly profile?: readonly string[];
  readonly envFile?: readonly string[];
  readonly localEnv?: boolean;
  readonly pull?: boolean;
  readonly cache: boolean;
  readonly buildArg?: readonly string[];
}

/** `orch build [SERVICE…]` */
export async function build(
  context: CommandContext,
  services: readonly string[],
  flags: BuildFlags,
): Promise<void> {
  const job = await readFor(context.client, services, flags);
  const progress = new Progress(context);
  const tags = new BuildTags();
  try {
    for (const warning of job.warnings)
      if (warning.path.includes(".build"))
        progress.note(`Warning: ${problemText({ ...warning }, job.file)}`);
    const wanted = await platformsFor(context.client, job, services, progress);
    const words = [
      ...(flags.cache ? [] : ["--no-cache"]),
      ...(flags.buildArg ?? []).map((each) => `--build-arg=${each}`),
    ];
    const pull = flags.pull === true;
    // With other arguments, the images are not those of the file.
    const isRebuild = (pull || !flags.cache) && (flags.buildArg ?? []).length === 0;
    const keep = isRebuild ? await import("../../build/keep.ts") : null;
    const remember = await keep?.beginRebuild(job.builds, wanted, progress);
    const built = await buildImages(job.builds, wanted, { progress, tags, pull, flags: words });
    await remember?.(built);
    const images = [...built].flatMap(([service, all]) =>
      all.map(({ tag, platform, id }) => ({ service, image: tag, platform, id })),
    );
    if (context.json) printJson(images);
    else if (context.quiet) for (const { image } of images) print(image);
  } finally {
    progress.close();
    await tags.remove();
  }
}

/** As in Docker Compose, a service that is named needs no --profile. */
async function readFor(
  client: Client,
  services: readonly string[],
  flags: BuildFlags,
): Promise<ComposeSubmission> {
  const { name = null, file: files = [], profile: profiles = [], envFile: envFiles = [] } = flags;
  if (name !== null) requireName("job", name);
  // A build works without a cluster too.
  const kept: KeptLookup = (job) => keptBy(client)(job).catch(() => null);
  const choice = { files, name, envFiles, kept, prefersLocal: flags.localEnv };
  let job = await readSubmission({ ...choice, profiles });
  if (services.some((service) => !job.images.has(service)) && !files.includes("-"))
    job = await readSubmission({ ...choice, profiles: ["*"] });
  const known = job.builds.map(({ service }) => service);
  if (known.length === 0)
    throw usageError(
      `No service in ${job.file} has \`build\``,
      "Add `build: .` to a service, or choose its profile with --profile.",
    );
  const unknown = services.find((service) => !known.includes(service));
  if (unknown === undefined) return job;
  throw usageError(
    `There is no service "${unknown}" with \`build\` in ${job.file}`,
    `You can build ${listInWords(known)}.`,
  );
}

/** Without a cluster to ask, the file decides about the platforms, and otherwise the builder. */
async function platformsFor(
  client: Client,
  job: ComposeSubmission,
  services: readonly string[],
  progress: Progress,
): Promise<ReadonlyMap<string, readonly Platform[]>> {
  const builds = job.builds.filter(
    ({ service }) => services.length === 0 || services.includes(service),
  );
  const offers = builds.map(({ service, image }) => ({
    service,
    image,
    build: "always" as const,
    local: null,
  }));
  const advice = await askAdvice(client, { ...job, request: requestOf(job) }, offers, false).catch(
    (error: unknown) => {
      if (!(error instanceof OrchError)) throw error;
      progress.note(`Building without knowing the platforms of the nodes. ${error.message}`);
      return [];
    },
  );
  const advised = wantedBuilds(builds, advice);
  return new Map(
    builds.map((each) => [
      each.service,
      advised.get(each.service) ??
        platformsOf(each, { platform: each.platform, architectures: [] }),
    ]),
  );
}
