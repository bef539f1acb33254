import type { Build } from "../../compose/build/build.ts";
import type { ImageAdvice, ImageOffer } from "../../contract/jobs/image-advice.ts";
import type { JobSubmission } from "../../contract/jobs/submission.ts";
import { architectureOf, platformFor } from "../../lib/architecture.ts";
import { present } from "../../lib/assert.ts";
import { CACHE_IMAGE, type ImagePin, isPublished } from "../../state/services/image.ts";
import type { Client } from "../client/client.ts";
import { Progress } from "../output/progress.ts";
import { buildImages, hasContext, type NodeBuilder } from "./builder.ts";
import { type Platform, platformsOf } from "./command.ts";
import { ownBuilder, ownImages, variantsOf } from "./docker.ts";
import type { OwnImage } from "../artifacts/inspected.ts";
import { BuildTags } from "./tags.ts";
import type { InputOf } from "../../contract/calls.ts";

/* Gets the images of a job from this machine into the cluster. See decision 0083. */

export interface ImageFlags {
  /** True for --build, false for --no-build. */
  readonly build?: boolean | undefined;
  readonly pull?: boolean;
  /** The node that builds in place of this machine. */
  readonly buildOn?: string | undefined;
  /** Set if this process is that node's runner. */
  readonly node?: NodeBuilder;
}

/** A job, and the request that submits it. */
export interface JobRequest {
  readonly request: InputOf<"PUT /v1/jobs/{name}">;
  readonly images: ReadonlyMap<string, string>;
  readonly builds: readonly Build[];
}

interface Options extends ImageFlags {
  readonly quiet: boolean;
  /** False for a plan. */
  readonly sends: boolean;
}

/**
 * Builds and sends what the cluster advises, and returns the pins for the submission. If this
 * machine has nothing to offer, the cluster is not asked. Nothing is sent until all is built.
 */
export async function prepareImages(
  client: Client,
  job: JobRequest,
  options: Options,
): Promise<Pick<JobSubmission, "images">> {
  // A take-over keeps the images that Compose has run.
  if (job.request.body.takeOver) return {};
  const progress = new Progress({ json: false, quiet: options.quiet });
  const pull = options.pull === true;
  const { buildOn, node } = options;
  const tags = new BuildTags(node && CACHE_IMAGE);
  // Docker answers while the cluster is asked.
  if (job.builds.length > 0 && options.build !== false && !buildOn) void ownBuilder();
  try {
    const { offers, own } = await withVariants(client, job, await offersOf(job, options, progress));
    if (offers.length === 0 && !pull) return {};
    const advice = await askAdvice(client, job, offers, pull);
    const { builds } = job;
    const all = wantedBuilds(builds, advice);
    const isForced = pull || options.build === true;
    const how = { builds, advice, isForced, progress, isRemote: !!buildOn };
    const comparison =
      all.size === 0 ? null : await (await import("./keep.ts")).compareBuilds(client, all, how);
    const open = advice.filter(({ service }) => comparison?.kept.has(service) !== true);
    for (const { service, remark } of open)
      if (remark !== "") progress.note(`${service}: ${remark}`);
    const wanted = comparison?.wanted ?? all;
    const remote = buildOn ? await import("./remote.ts") : null;
    const built =
      (await remote?.buildRemotely(client, builds, wanted, { ...options, pull, progress })) ??
      (await buildImages(builds, wanted, { progress, tags, pull, flags: [], node }));
    const confirmed = comparison?.confirm(built);
    const sent = new Map<string, ImagePin>();
    const images = [...(comparison?.kept.values() ?? [])];
    for (const each of open) {
      const { service, action, offer, pin } = each;
      if (action === "pin" && pin !== null) images.push({ service, pin });
      if (action !== "build" && action !== "send") continue;
      const sources =
        action === "build"
          ? (comparison?.rebuilt.get(offer ?? "") ?? built.get(offer ?? "") ?? [])
          : present(own.get(offer ?? ""), "an offered image");
      const key = sources.map(({ id, platform }) => `${id} ${platform}`).join();
      const known =
        sent.get(key) ??
        (options.sends ? await sendBuilt(client, each, sources, progress) : await pinOf(sources));
      sent.set(key, known);
      // With `platform`, a node may emulate another processor.
      const architectures = sources.map(({ platform }) => architectureOf(platform)).toSorted();
      const inputs = action === "build" ? (await confirmed)?.get(offer ?? "") : undefined;
      images.push({
        service,
        pin: known,
        ...(each.platform === null && { architectures }),
        ...(inputs && { inputs }),
      });
    }
    return images.length === 0 ? {} : { images };
  } finally {
    progress.close();
    await tags.remove();
  }
}

/** A name without a digest. The node refuses what else is wrong with a name. */
const TAG = /^[\w.:/[\]-]+$/;

interface Offers {
  readonly offers: readonly ImageOffer[];
  /** What this machine would send for each service's offer: one image for each platform. */
  readonly own: ReadonlyMap<string, readonly OwnImage[]>;
}

/** An image that was pulled is left to its registry. */
async function offersOf(job: JobRequest, flags: ImageFlags, progress: Progress): Promise<Offers> {
  const tags = [...job.images].filter(([, image]) => TAG.test(image));
  const mayFallBack =
    flags.build === undefined && !flags.buildOn && job.builds.some(({ mayPull }) => mayPull);
  // The images in a node's engine belong to other jobs.
  const isOwn = (service: string): boolean =>
    !flags.node && !(flags.buildOn && job.builds.some((build) => build.service === service));
  const [own, problem] = await Promise.all([
    ownImages(
      tags.flatMap(([service, image]) => (isOwn(service) ? image : [])),
      (reason) => progress.note(`Warning: ${reason}, so none of its images is sent`),
    ),
    mayFallBack ? ownBuilder().then((builder) => builder.problem) : null,
  ]);
  const offers = tags.flatMap(([service, image]) => {
    const local = asOffered(own.get(image));
    const build = job.builds.find((each) => each.service === service);
    const when = build === undefined ? null : whenToBuild(build, flags);
    // The file may have come to a server without its sources, and then only names an image.
    const obstacle =
      build && when === "if-missing"
        ? (problem ?? (hasContext(build) ? null : `${build.context} does not exist`))
        : null;
    if (obstacle !== null) progress.note(`${service}: it is not built, because ${obstacle}`);
    const offer = { service, image, local, build: obstacle === null ? when : null };
    return offer.build === null && (local === null || isPublished(local)) ? [] : offer;
  });
  const images = offers.map(
    ({ service, image }) => [service, [own.get(image) ?? []].flat()] as const,
  );
  return { offers, own: new Map(images) };
}

/** Of a multi-platform image, each service is offered the variants that its nodes need. */
async function withVariants(client: Client, job: JobRequest, plain: Offers): Promise<Offers> {
  const own = new Map(plain.own);
  const indexes = plain.offers.filter(
    ({ service, build }) => build !== "always" && own.get(service)?.[0]?.isIndex === true,
  );
  if (indexes.length === 0) return plain;
  // The advice for a build names the platforms, and needs no engine or registry.
  const questions = indexes.map((offer) => ({ ...offer, build: "always" as const, local: null }));
  const advice = await askAdvice(client, job, questions, false);
  const offers: ImageOffer[] = [];
  for (const offer of plain.offers) {
    const needs = advice.find(({ service }) => service === offer.service);
    const image = own.get(offer.service)?.[0];
    if (needs === undefined || image === undefined || !indexes.includes(offer)) {
      offers.push(offer);
      continue;
    }
    const platforms =
      needs.platform === null ? needs.architectures.map(platformFor) : [needs.platform];
    const variants = await variantsOf(image, platforms);
    own.set(offer.service, variants);
    const [latest = image] = variants.toSorted((a, b) => (b.createdMs ?? 0) - (a.createdMs ?? 0));
    const whole = variants.length > 1 && { content: (await pinOf(variants)).content };
    offers.push({ ...offer, local: asOffered({ ...latest, ...whole }) });
  }
  return { offers, own };
}

function asOffered(image: OwnImage | undefined): ImageOffer["local"] {
  if (image === undefined) return null;
  const { details: _details, isIndex: _isIndex, ...local } = image;
  return local;
}

function whenToBuild({ mayPull }: Build, { build }: ImageFlags): ImageOffer["build"] {
  if (build === false) return mayPull ? null : "skipped";
  return mayPull && build === undefined ? "if-missing" : "always";
}

export function askAdvice(
  client: Client,
  { request: { name, body: job } }: JobRequest,
  offers: readonly ImageOffer[],
  pull: boolean,
): Promise<readonly ImageAdvice[]> {
  return client.ask("/v1/jobs/{name}/images", { name, body: { job, offers, pull } });
}

/** The platforms of each build. Several services may share its image. */
export function wantedBuilds(
  builds: readonly Build[],
  advice: readonly ImageAdvice[],
): ReadonlyMap<string, readonly Platform[]> {
  return new Map(
    builds.flatMap((build) => {
      const users = advice.filter(
        ({ action, offer }) => action === "build" && offer === build.service,
      );
      const platforms = new Set(users.flatMap((each) => platformsOf(build, each)));
      if (platforms.size > 1) platforms.delete(null);
      return users.length === 0 ? [] : [[build.service, [...platforms]] as const];
    }),
  );
}

/** An image that a node has built and sent is only confirmed, so no engine is asked for it. */
export async function sendBuilt(
  client: Client,
  { service, image }: Pick<ImageAdvice, "service" | "image">,
  sources: readonly OwnImage[],
  progress: Progress,
): Promise<ImagePin> {
  const { sendImage, withFiles } = await import("../artifacts/send-image.ts");
  const images = sources.map(({ details }) => withFiles(image, details));
  const pin = await sendImage(client, { name: image, images, origin: "job" }, (line) =>
    progress.set({ ...line, key: service }),
  );
  progress.finish(service, `the cluster has ${image} from this machine`);
  return pin;
}

/** The pin that `send` would return. */
async function pinOf(sources: readonly OwnImage[]): Promise<ImagePin> {
  const { keyOf } = await import("../artifacts/send-image.ts");
  const key = keyOf(sources);
  return { digest: null, id: key, content: key };
}
