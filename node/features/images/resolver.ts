import { z } from "zod";
import type { Manifest } from "../../../contract/artifacts.ts";
import type { RegistryAdvice } from "../../../contract/jobs/image-advice.ts";
import { mapParallel } from "../../../io/parallel.ts";
import { architectureOf } from "../../../lib/architecture.ts";
import { fault, messageOf, OrchError } from "../../../lib/errors.ts";
import type { Engines } from "../../../runtime/engines.ts";
import { isSameImage, presentPin } from "../../../state/apply/jobs/images.ts";
import type { NodeId } from "../../../state/ids.ts";
import {
  imageKeyOf,
  type ImagePin,
  isPublished,
  isSameName,
  type LocalImage,
  type Login,
  parseImage,
  type ResolvedImage,
  travelName,
} from "../../../state/services/image.ts";
import type { Job } from "../../../state/jobs/job.ts";
import { imageDigestSchema } from "../../../state/schemas/services/image.ts";
import { imageSchema } from "../../../state/schemas/services/image.ts";
import type { JobSpec, ServiceSpec } from "../../../state/spec.ts";
import type { Artifacts } from "../artifacts/artifacts.ts";
import type { Node } from "../../core/node.ts";
import type { Network } from "../../core/ports/network.ts";
import { type LocalNode, readJob } from "../../local-node.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { Vault } from "../secrets/vault.ts";
import { adviseAll, type Question } from "./advice.ts";
import { type Choice, chooseImage, type Copies, type Sources } from "./choice.ts";
import type { Survey, Surveys } from "./survey.ts";
import { serviceNamed } from "../../../state/jobs/service-index.ts";

/** How long a request waits for engines and registries. Docker Hub often needs two seconds. */
const LIMIT_MS = 5_000;
/** A registry that needs longer than SLOW_MS to fail counts as silent for SILENT_MS. */
const SLOW_MS = 2_500;
const SILENT_MS = 60_000;
const PARALLEL_SERVICES = 16;
/** How many other nodes are asked whether they have an engine. More than there are log holders. */
const MAX_PEERS = 10;
/** How long the nodes have to say whether they have an image. */
const SURVEY_MS = 2_000;
/** How long the holders have to say what was pushed. */
const PUSHED_MS = 1_000;
const MAX_PUBLISHED = 1_000;

const LATE = {
  kind: "failed",
  reason: "the engine or the registry did not answer in time",
  hint: "",
} as const;

const UNCONFIRMED = { kind: "failed", reason: "no registry has confirmed it", hint: "" } as const;

const answerSchema = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("digest"), digest: imageDigestSchema }),
  z.object({ kind: z.literal("failed"), reason: z.string(), hint: z.string() }),
  z.object({ kind: z.literal("no-engine") }),
]);
type Answer = z.infer<typeof answerSchema>;
const DIGEST = {
  schema: z.object({
    kind: z.literal("image-digest"),
    image: imageSchema,
    isAnonymous: z.literal(true).optional(),
  }),
  answer: answerSchema,
  relayed: null,
} as const;

/** Returns the digest of an image in its registry, or null. Never throws. */
export type DigestLookup = (image: string) => Promise<string | null>;

/** A warning about the image of a service. */
export type Remark = Readonly<Record<"service" | "message" | "hint", string>>;

export interface Resolution {
  readonly images: readonly ResolvedImage[];
  readonly failures: readonly Readonly<Record<"service" | "image" | "reason" | "hint", string>>[];
  readonly remarks?: readonly Remark[];
}

type Ask = (image: string, signal: AbortSignal) => Promise<Answer>;
/**
 * Whether only its registry is asked for an image, and without a login. The registry must then
 * also confirm a digest in the name.
 */
type MustBePublic = (image: string) => boolean;
const NO_IMAGE: MustBePublic = () => false;
type Tagged = ServiceSpec & { readonly image: string };
type KnownJob = Pick<Job, "spec" | "refreshed">;

/** What the services of one request share. */
interface Round {
  readonly old: KnownJob | undefined;
  /** Null if the holders have not answered. */
  readonly pushed: readonly Manifest[] | null;
  /** When the time for all questions to other nodes is up, by `performance.now()`. */
  readonly endMs: number;
  readonly ask: (image: string) => Promise<Answer>;
  /** The image that the service's tag has in this node's engine, if that counts. */
  readonly own: (service: ServiceSpec) => Promise<LocalImage | null>;
  readonly mustBePublic: MustBePublic;
  readonly surveys: Surveys;
}

export interface ResolverParts {
  readonly local: {
    readonly node: Pick<Node, "holdsLog" | "memberList" | "replica" | "timeMs">;
  };
  /** Reads a job as the cluster has it now. Undefined if there is none, or nobody answers. */
  readonly job: (
    name: string,
    timeoutMs: number,
    near?: ServiceSpec,
  ) => Promise<KnownJob | undefined>;
  readonly survey: Survey;
  readonly artifacts: Pick<Artifacts, "find">;
  readonly network: Pick<Network, "isConnected">;
  readonly engines: Partial<Pick<Engines, "images">>;
  readonly vault: Pick<Vault, "login">;
  /** Yields what `askRegistry` returns on another node. */
  readonly ask: (
    peer: NodeId,
    image: string,
    signal: AbortSignal,
    isAnonymous: boolean,
  ) => AsyncIterable<Answer>;
}

export function imageResolver(
  peers: Peers,
  parts: Omit<ResolverParts, "local" | "job" | "ask"> & { readonly local: LocalNode },
): ImageResolver {
  const read = peers.stream(DIGEST, async ({ image, isAnonymous }) => [
    await resolver.askRegistry(image, isAnonymous),
  ]);
  const resolver: ImageResolver = new ImageResolver({
    ...parts,
    job: (name, timeoutMs, near) => readJob(parts.local, name, timeoutMs, near),
    ask: (peer, image, signal, isAnonymous) =>
      read(peer, { kind: "image-digest", image, ...(isAnonymous && { isAnonymous }) }, signal),
  });
  return resolver;
}

/**
 * Resolves a job's image tags before the job is submitted. See decision 0043. `leftMs` is the time
 * that is left for the whole request.
 */
export class ImageResolver {
  readonly #parts: ResolverParts;
  /** Until when a series of requests does not ask each registry. */
  readonly #silent = new Map<string, number>();
  /** The digests that a registry has confirmed. Each question may count against its limit. */
  readonly #published = new Set<string>();

  constructor(parts: ResolverParts) {
    this.#parts = parts;
  }

  /** Never throws. */
  resolve(job: JobSpec, leftMs: number, mustBePublic = NO_IMAGE): Promise<Resolution> {
    const ask: Ask = (image, signal) => this.#askAnywhere(image, signal, mustBePublic(image));
    return this.#resolve(job, leftMs, ask, mustBePublic);
  }

  /**
   * The same for one of many requests in a row, such as those of `docker stack deploy`. It does not
   * wait again for a registry that has just been slow to fail. `first` is asked before the
   * cluster's own logins are tried.
   */
  resolveInSeries(job: JobSpec, leftMs: number, first?: DigestLookup): Promise<Resolution> {
    return this.#resolve(job, leftMs, async (image, signal) => {
      const { host } = parseImage(image);
      const beginMs = performance.now();
      for (const [each, untilMs] of this.#silent) if (untilMs <= beginMs) this.#silent.delete(each);
      const silent = {
        kind: "failed",
        reason: `${host} did not answer in time`,
        hint: "",
      } as const;
      if (this.#silent.has(host)) return silent;
      const ask = async (): Promise<Answer> => {
        const digest = (await first?.(image)) ?? null;
        return digest === null ? this.#askAnywhere(image, signal) : { kind: "digest", digest };
      };
      const answer = await Promise.race([ask(), whenAborted(signal, silent)]);
      const isSlow = answer.kind === "failed" && performance.now() - beginMs > SLOW_MS;
      if (answer === silent || isSlow) this.#silent.set(host, beginMs + SILENT_MS);
      return answer;
    });
  }

  /** Says which images a client should build or send. Throws OrchError. */
  async advise(
    job: JobSpec,
    question: Question,
    leftMs: number,
    mustBePublic = NO_IMAGE,
  ): Promise<readonly RegistryAdvice[]> {
    const ask: Ask = (image, signal) => this.#askAnywhere(image, signal, mustBePublic(image));
    const round = await this.#round(job, leftMs, ask, mustBePublic);
    const all = adviseAll(job, question, {
      sources: (service) => this.#sources(service, round),
      isInRegistry: (image, digest) => this.#isInRegistry(image, digest, round),
    });
    const late = whenAborted(AbortSignal.timeout(msUntil(round.endMs) + SURVEY_MS), null);
    const advice = await Promise.race([all, late]);
    if (advice !== null) return advice;
    const message = "The Docker engine of the answering node did not describe its images in time";
    throw new OrchError(fault("engine-unavailable", message, "Check `docker info` on that node."));
  }

  async #isInRegistry(image: string, digest: string, round: Round): Promise<boolean> {
    const name = `${parseImage(image).repository}@${digest}`;
    if (this.#published.has(name) && !round.mustBePublic(image)) return true;
    const answer = await round.ask(name);
    if (answer.kind !== "digest" || answer.digest !== digest) return false;
    if (this.#published.size >= MAX_PUBLISHED) this.#published.clear();
    this.#published.add(name);
    return true;
  }

  async #round(
    job: JobSpec,
    leftMs: number,
    askOnce: Ask,
    mustBePublic: MustBePublic,
  ): Promise<Round> {
    const endMs = performance.now() + limitMsOf(leftMs) + Math.min(SURVEY_MS, leftMs / 8);
    const signal = AbortSignal.timeout(limitMsOf(leftMs));
    const late = whenAborted(signal, LATE);
    // Services with the same tag get the same answer, even if the tag moves right now.
    const answers = new Map<string, Promise<Answer>>();
    const ask = (image: string): Promise<Answer> => {
      const answer =
        answers.get(image) ??
        (signal.aborted ? late : Promise.race([askOnce(image, signal), late]));
      answers.set(image, answer);
      return answer;
    };
    const only = job.services[1] ? undefined : job.services[0];
    // The engine answers while the holders do, because a stack has a request for each service.
    const isTag = only?.image && usesLocal(only) && parseImage(only.image).digest === null;
    const early = isTag ? this.#own(only) : null;
    const own: Round["own"] = (service) => early ?? this.#own(service);
    const [old, pushed] = await Promise.all([
      this.#parts.job(job.name, limitMsOf(leftMs), only),
      this.#pushed(job, leftMs),
    ]);
    return { old, pushed, endMs, ask, own, mustBePublic, surveys: new Map() };
  }

  async #own(service: ServiceSpec): Promise<LocalImage | null> {
    const { image, options } = service;
    if (image === null || !usesLocal(service)) return null;
    const found = this.#parts.engines.images?.local(image, options.platform ?? null);
    return (await found?.catch(() => null)) ?? null;
  }

  async #resolve(
    job: JobSpec,
    leftMs: number,
    askOnce: Ask,
    mustBePublic = NO_IMAGE,
  ): Promise<Resolution> {
    const round = await this.#round(job, leftMs, askOnce, mustBePublic);
    const { endMs } = round;
    const tooLate = whenAborted(AbortSignal.timeout(msUntil(endMs) + 100), LATE);
    const images: ResolvedImage[] = [];
    const failures: Resolution["failures"][number][] = [];
    const remarks: Remark[] = [];
    await mapParallel(job.services, PARALLEL_SERVICES, async (each) => {
      const { name, image } = each;
      if (image === null || (parseImage(image).digest !== null && !mustBePublic(image))) return;
      const service = { ...each, image };
      const choice = await (msUntil(endMs) === 0
        ? LATE
        : Promise.race([this.#choose(service, round), tooLate]));
      const held = choice?.kind === "failed" ? lastResort(service, round) : undefined;
      if (held !== undefined) {
        remarks.push(heldRemark(service));
        images.push({ service: name, source: "engine", pin: this.#pinOf(asLocal(held)) });
      } else if (choice?.kind === "failed") failures.push({ ...choice, service: name, image });
      if (choice?.kind !== "found") return;
      if (round.pushed === null && choice.source === "registry") remarks.push(doubtRemark(service));
      if (choice.hasOlder) remarks.push(olderRemark(service));
      images.push({ service: name, source: choice.source, pin: this.#pinOf(choice.pin) });
    });
    return { images, failures, remarks };
  }

  async #choose(service: Tagged, round: Round): Promise<Choice | null> {
    const { digest } = parseImage(service.image);
    if (digest === null) return this.#chooseForTag(service, round);
    const answer = await round.ask(service.image);
    if (answer.kind === "failed") return answer;
    return answer.kind === "digest" && answer.digest === digest ? null : UNCONFIRMED;
  }

  /**
   * The containerd store gives a digest to a build too. A new build loses it here, because a
   * service with data takes a new build, but no image that was only pulled.
   */
  async #chooseForTag(service: Tagged, round: Round): Promise<Choice | null> {
    const sources = await this.#sources(service, round);
    const [{ present }, choice] = [sources, await chooseImage(service, sources)];
    if (choice?.kind !== "found" || present === undefined || isPublished(present)) return choice;
    const { pin } = choice;
    if (pin.digest === null || isPublished(pin) || isSameImage(present, pin)) return choice;
    const isPulled = await this.#isInRegistry(service.image, pin.digest, round);
    return isPulled ? choice : { ...choice, pin: { ...pin, digest: null } };
  }

  async #sources(service: Tagged, round: Round): Promise<Sources> {
    const { name, image, pull } = service;
    const { platform = null } = service.options;
    const { images } = this.#parts.engines;
    const { old } = round;
    const present = presentPin(old, service);
    const lastMs = old?.refreshed?.find((each) => each.service === name)?.atMs ?? -Infinity;
    const own = await round.own(service);
    const sent = sentFor(service, round);
    // The image of an earlier `orch run` counts only through its pin, so --pull can replace it.
    const pushed = usesLocal(service) && sent[0]?.origin === "push" ? asLocal(sent[0]) : undefined;
    const presentKey = present && imageKeyOf({ image, imagePin: present });
    const held = {
      tagged: null,
      pinned: sent.map(asLocal).find(({ id }) => id === presentKey) ?? null,
    };
    const ofJob = {
      present,
      isUnpinned: (old && serviceNamed(old.spec, name))?.image === image,
      isFresh: pull?.kind === "refresh" && this.#logTimeMs() - lastMs < pull.afterMs,
      registry: () => round.ask(image),
    };
    if (round.mustBePublic(image))
      return { ...ofJob, local: null, pinned: async () => null, others: async () => [] };
    return {
      ...ofJob,
      local: laterOf(own, pushed),
      pinned: async () => {
        // A copy from the holders never had the tag, so it does not show that the tag has moved.
        const copy = presentKey && travelName(image, presentKey);
        if (!present || (copy && (await images?.local(copy, platform).catch(() => null))))
          return null;
        return (await images?.pinned(image, present, platform).catch(() => null)) ?? null;
      },
      others: async () => [held, ...(await this.#survey(service, present ?? null, round))],
    };
  }

  /** Only a log holder knows when a service was refreshed, so only its state matters. */
  #logTimeMs(): number {
    const { node } = this.#parts.local;
    return node.holdsLog ? node.timeMs : Infinity;
  }

  #pinOf({ digest, id, content }: ImagePin): ImagePin {
    return { digest, id, ...(content !== undefined && { content }) };
  }

  /** Returns nothing if this node is alone. */
  async #survey(service: Tagged, pin: ImagePin | null, round: Round): Promise<readonly Copies[]> {
    const { memberList } = this.#parts.local.node;
    const limitMs = Math.min(SURVEY_MS, msUntil(round.endMs));
    if (memberList.others("all").length === 0 || limitMs === 0) return [];
    return this.#parts.survey(service, pin, limitMs, round.surveys);
  }

  /** The images that clients have sent under the job's names, the latest first. */
  async #pushed({ services }: JobSpec, leftMs: number): Promise<readonly Manifest[] | null> {
    // A digest needs no choice, and `docker stack deploy` usually adds one to every image.
    const tags = services.flatMap(({ image }) => image ?? []);
    const names = [...new Set(tags)].filter((image) => parseImage(image).digest === null);
    if (names.length === 0) return [];
    const { held, isDoubtful } = await this.#parts.artifacts.find(
      { names },
      Math.ceil(Math.min(PUSHED_MS, leftMs / 8)),
    );
    if (isDoubtful === true && held.length === 0) return null;
    return held
      .map(({ manifest }) => manifest)
      .filter(({ origin, kind }) => origin !== "engine" && kind === "image")
      .toSorted((a, b) => b.addedAtMs - a.addedAtMs);
  }

  /** Falls back to other nodes if this node has no engine or might lack the cluster's login. */
  async #askAnywhere(image: string, signal: AbortSignal, isAnonymous = false): Promise<Answer> {
    const {
      local: { node },
      network,
      ask,
    } = this.#parts;
    const own = await this.askRegistry(image, isAnonymous);
    if (own.kind === "digest" || (own.kind === "failed" && (node.holdsLog || isAnonymous)))
      return own;
    const peers = new Set([
      ...node.memberList.others("holders"),
      ...node.memberList.others("full"),
    ]);
    for (const peer of [...peers].filter((id) => network.isConnected(id)).slice(0, MAX_PEERS)) {
      const answer = await answerIn(ask(peer, image, signal, isAnonymous)).catch(() => null);
      if (answer !== null && answer.kind !== "no-engine") return answer;
    }
    return own;
  }

  /** Asks the registry for the digest of a tag, through this node's engine. Never throws. */
  async askRegistry(image: string, isAnonymous = false): Promise<Answer> {
    const {
      engines: { images },
      vault,
    } = this.#parts;
    if (images === undefined) return { kind: "no-engine" };
    const login = isAnonymous
      ? "anonymous"
      : await vault.login(parseImage(image).repository).catch(() => null);
    try {
      return { kind: "digest", digest: await images.remote(image, login) };
    } catch (error) {
      return {
        kind: "failed",
        reason: messageOf(error),
        hint: error instanceof OrchError ? error.fault.hint : "",
      };
    }
  }

  /** See `ImageSource.checkLogin`. */
  async checkLogin(host: string, login: Login, leftMs: number): Promise<string | null> {
    const { images } = this.#parts.engines;
    if (images === undefined) return "this node has no Docker engine";
    const late = whenAborted(
      AbortSignal.timeout(limitMsOf(leftMs)),
      `${host} did not answer in time`,
    );
    return Promise.race([images.checkLogin(host, login), late]);
  }
}

function usesLocal({ pull }: ServiceSpec): boolean {
  return pull === undefined || pull.kind === "never";
}

function sentFor({ image, options }: Tagged, { pushed }: Round): readonly Manifest[] {
  const wanted = architectureOf(options.platform);
  return (pushed ?? []).filter(
    (each) => isSameName(each.name, image) && (wanted === "" || each.architecture === wanted),
  );
}

/** After a cluster's restore, only the holders have the image of an earlier `orch run`. */
function lastResort(service: Tagged, round: Round): Manifest | undefined {
  const { name, image, pull } = service;
  const isKnown = (round.old && serviceNamed(round.old.spec, name))?.image === image;
  if (isKnown || pull !== undefined || round.mustBePublic(image)) return undefined;
  return sentFor(service, round)[0];
}

function heldRemark({ name, image }: Tagged): Remark {
  return {
    service: name,
    message: `no engine or registry gives ${image}, so ${name} gets the last one that was sent to the cluster`,
    hint: "`orch image ls` shows it.",
  };
}

function asLocal({ key, createdMs }: Manifest): LocalImage {
  return { digest: null, id: key, content: key, ...(createdMs !== null && { createdMs }) };
}

/** A pushed image counts like one of this node's engine, unless the engine has a later build. */
function laterOf(own: LocalImage | null, pushed: LocalImage | undefined): LocalImage | null {
  if (own === null || pushed === undefined) return own ?? pushed ?? null;
  return (own.createdMs ?? 0) > (pushed.createdMs ?? Infinity) ? own : pushed;
}

function doubtRemark({ name, image }: Tagged): Remark {
  return {
    service: name,
    message: `the holders of images did not answer in time, so ${image} is taken from its registry`,
    hint: "If you have sent it with `orch image push`, run the job again.",
  };
}

function olderRemark({ name, image }: Tagged): Remark {
  return {
    service: name,
    message: `${image} is an older build than ${name} runs, so ${name} keeps its image`,
    hint: "To go back on purpose, use `orch rollback`, or give the older build a tag of its own.",
  };
}

function msUntil(endMs: number): number {
  return Math.max(0, Math.ceil(endMs - performance.now()));
}

/** Half of the request's time is left for its write. */
function limitMsOf(leftMs: number): number {
  return Math.min(LIMIT_MS, Math.ceil(leftMs / 2));
}

function whenAborted<T>(signal: AbortSignal, value: T): Promise<T> {
  return new Promise((resolve) => {
    signal.addEventListener("abort", () => resolve(value), { once: true });
  });
}

async function answerIn(values: AsyncIterable<Answer>): Promise<Answer | null> {
  for await (const value of values) return value;
  return null;
}
