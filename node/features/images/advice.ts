import type { RegistryAdvice, ImageOffer } from "../../../contract/jobs/image-advice.ts";
import { mapParallel } from "../../../io/parallel.ts";
import { architectureOf, platformFor } from "../../../lib/architecture.ts";
import { type Fault, fault, OrchError } from "../../../lib/errors.ts";
import { listInWords } from "../../../lib/words.ts";
import {
  type ImagePin,
  isPublished,
  isSameName,
  parseImage,
} from "../../../state/services/image.ts";
import type { JobSpec, ServiceSpec } from "../../../state/spec.ts";
import { chooseImage, type RegistryAnswer, type Sources } from "./choice.ts";

/* Decides whether a client builds or sends the images of a job. See decision 0083. */

type Tagged = ServiceSpec & { readonly image: string };
type Local = NonNullable<ImageOffer["local"]>;

interface Situation {
  readonly service: Tagged;
  readonly offer: Pick<ImageOffer, "build" | "local">;
  /** Whether the user has asked for the newest image of every tag. */
  readonly pull: boolean;
  /** The architectures of the nodes that may run the service. */
  readonly architectures: readonly string[];
  /** What the answering node knows about the service. */
  readonly sources: Sources;
  /** Whether the image's registry has this digest. */
  readonly isInRegistry: (digest: string) => Promise<boolean>;
}

type Verdict = Pick<RegistryAdvice, "action" | "pin" | "remark"> | Fault;

/** What a client can do about the images of a job. */
export interface Question {
  readonly offers: readonly ImageOffer[];
  readonly pull: boolean;
  /** For each service, the architectures of the nodes that may run it. */
  readonly architectures: readonly (readonly string[])[];
}

interface Lookups {
  readonly sources: (service: Tagged) => Promise<Sources>;
  readonly isInRegistry: (image: string, digest: string) => Promise<boolean>;
}

const PARALLEL_SERVICES = 16;

/** Leaves out the services that the question is not about. Throws the first OrchError. */
export async function adviseAll(
  job: JobSpec,
  question: Question,
  lookups: Lookups,
): Promise<readonly RegistryAdvice[]> {
  const all: RegistryAdvice[] = [];
  await mapParallel(job.services, PARALLEL_SERVICES, async (each, index) => {
    const { name, image, options } = each;
    if (image === null || parseImage(image).digest !== null) return;
    const service = { ...each, image };
    const offer = offerFor(service, question.offers);
    if (offer === undefined && !question.pull) return;
    const architectures = question.architectures[index] ?? [];
    const answer =
      offer?.build === "always"
        ? verdict("build")
        : await advise({
            service,
            offer: offer ?? { build: null, local: null },
            pull: question.pull,
            architectures,
            sources: await lookups.sources(withoutPolicy(service)),
            isInRegistry: (digest) => lookups.isInRegistry(image, digest),
          });
    if ("code" in answer) throw new OrchError(answer);
    const about = { service: name, image, platform: options.platform ?? null, architectures };
    all[index] = { ...about, ...answer, offer: offer?.service ?? null };
  });
  return Object.values(all);
}

/** The same name counts as the same image, so several services can share one build. */
function offerFor(service: Tagged, offers: readonly ImageOffer[]): ImageOffer | undefined {
  const own = offers.find((offer) => offer.service === service.name);
  if (own !== undefined && own.build !== null) return own;
  const same = offers.filter(({ image }) => isSameName(image, service.image));
  return same.find(({ build }) => build !== null) ?? own ?? same[0];
}

/** A pin that a client brings is the service's image, whatever `pull_policy` says. */
export function withoutPolicy<Service extends ServiceSpec>(service: Service): Service {
  const rest = { ...service };
  Reflect.deleteProperty(rest, "pull");
  return rest;
}

/** Decides about a service that the client does not build in any case. */
async function advise(situation: Situation): Promise<Verdict> {
  const { service, offer } = situation;
  if (offer.build === "skipped") return withoutBuilding(situation);
  if (service.pull?.kind === "never") return verdict("leave");
  return (await fromRegistry(situation)) ?? fromClient(situation);
}

/** Asks the registry if --pull or a build depends on it. Null if its answer decides nothing. */
async function fromRegistry({ service, offer, pull, sources }: Situation): Promise<Verdict | null> {
  const { present = null } = sources;
  // A registry that is away must not turn a pulled image into a build.
  const wasPulled = present !== null && present.digest !== null;
  const mayBuild = offer.build === "if-missing" && !wasPulled;
  if (!pull && !mayBuild) return null;
  const answer = await sources.registry();
  if (answer.kind === "digest")
    return pull ? verdict("pin", { digest: answer.digest, id: null }) : null;
  const why = `${service.image} cannot be pulled: ${reasonOf(answer)}`;
  if (mayBuild) return verdict("build", null, `it is built, because ${why}`);
  // --pull does not apply to an image that has never come from a registry.
  if (!wasPulled && (offer.local !== null || present !== null)) return null;
  const hint = "Check the name of the image, or leave out --pull.";
  return fault("image-missing", `The image ${why}`, hint, { service: service.name });
}

async function fromClient(situation: Situation): Promise<Verdict> {
  const { service, offer, sources } = situation;
  const { present } = sources;
  const { local } = offer;
  if (local === null || service.pull !== undefined || isPublished(local)) return verdict("leave");
  // The containerd store gives a digest to every image, so only the registry can tell more.
  const { digest } = local;
  if (digest !== null && (digest === present?.digest || (await situation.isInRegistry(digest))))
    return verdict("leave");
  if (fits(local, situation)) return unlessStale(local, situation);
  return (await sources.registry()).kind === "digest" ? verdict("leave") : misfit(local, situation);
}

/** With --no-build, an earlier build counts. A registry's image of this name is a stranger's. */
async function withoutBuilding(situation: Situation): Promise<Verdict> {
  const { service, offer, sources } = situation;
  if (offer.local !== null && fits(offer.local, situation))
    return unlessStale({ ...offer.local, digest: null }, situation);
  if (sources.present !== undefined) return verdict("pin", sources.present);
  if (offer.local !== null) return misfit(offer.local, situation);
  // The nodes may have the image, and never ask a registry for it.
  if (service.pull?.kind === "never") return verdict("leave");
  const message = `The image ${service.image} of ${service.name} has not been built`;
  const hint = "Run `orch build`, or leave out --no-build.";
  return fault("image-missing", message, hint, { service: service.name });
}

/** Applies the rules for a node's own copy to the client's, so an old copy takes nothing back. */
async function unlessStale(local: Local, { service, sources }: Situation): Promise<Verdict> {
  const { present = null } = sources;
  // Only an engine that the client shares with this node can show that a tag was moved back.
  const isShared = sources.local?.id === local.id;
  const choice = await chooseImage(withoutPolicy(service), {
    ...sources,
    local,
    pinned: async () => (isShared ? sources.pinned() : null),
    others: async () => [
      { tagged: null, pinned: await sources.pinned() },
      ...(await sources.others()),
    ],
  });
  if (choice?.kind !== "found" || choice.source === "registry") return verdict("leave");
  if (choice.source === "engine") return verdict("send");
  if (present === null || isPublished(present)) return verdict("leave");
  const remark = `it keeps its image, because this machine has an older build of ${service.image}. To go back on purpose, use \`orch rollback\`, or give the older build a tag of its own`;
  return verdict("pin", present, choice.hasOlder ? remark : "");
}

function wanted({ service, architectures }: Situation): readonly string[] {
  const { platform } = service.options;
  return platform === undefined ? architectures : [architectureOf(platform)];
}

/** If no node may run the service yet, the scheduler says why. */
function fits({ platform }: Local, situation: Situation): boolean {
  const architectures = wanted(situation);
  return architectures.length === 0 || architectures.includes(architectureOf(platform));
}

function misfit({ platform }: Local, situation: Situation): Fault {
  const { name, image } = situation.service;
  const platforms = wanted(situation).map(platformFor);
  return fault(
    "cannot-place",
    `The image ${image} on this machine is for ${platform}, but ${name} needs ${listInWords(platforms)}. Nothing was changed`,
    `Build it with \`docker build --platform ${platforms[0] ?? ""}\`, or add \`build\` to the service.`,
    { service: name, image },
  );
}

function reasonOf(answer: Exclude<RegistryAnswer, { kind: "digest" }>): string {
  return answer.kind === "failed" ? answer.reason : "no node has a Docker engine";
}

function verdict(
  action: RegistryAdvice["action"],
  pin: ImagePin | null = null,
  remark = "",
): Verdict {
  return { action, pin, remark };
}
