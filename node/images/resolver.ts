import { z } from "zod";
import { messageOf, OrchError } from "../../lib/errors.ts";
import type { Engines } from "../../runtime/engines.ts";
import { followsRegistry, presentPin } from "../../state/apply/images.ts";
import type { NodeId } from "../../state/ids.ts";
import { type ImagePin, type Login, parseImage, type ResolvedImage } from "../../state/image.ts";
import { imageDigestSchema } from "../../state/schemas/image.ts";
import type { JobSpec, ServiceSpec } from "../../state/spec.ts";
import type { Registries, Resolution } from "../api/backend.ts";
import type { Node } from "../core/node.ts";
import type { Network } from "../core/ports/network.ts";
import type { Vault } from "../secrets/vault.ts";

/** How long a request waits for engines and registries. Docker Hub often needs two seconds. */
const LIMIT_MS = 5_000;
/** A registry that needs longer than SLOW_MS to fail counts as silent for SILENT_MS. */
const SLOW_MS = 2_500;
const SILENT_MS = 60_000;
const PARALLEL_SERVICES = 16;
/** How many other nodes are asked whether they have an engine. More than there are log holders. */
const MAX_PEERS = 10;

const answerSchema = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("digest"), digest: imageDigestSchema }),
  z.object({ kind: z.literal("failed"), reason: z.string(), hint: z.string() }),
  z.object({ kind: z.literal("no-engine") }),
]);
type Answer = z.infer<typeof answerSchema>;
type Outcome =
  | Exclude<Answer, { kind: "digest" }>
  | ({ readonly kind: "found" } & Omit<ResolvedImage, "service">);

export interface ResolverParts {
  readonly local: { readonly node: Pick<Node, "holdsLog" | "memberList"> };
  /** Reads a job as the cluster has it now. Undefined if there is none, or nobody answers. */
  readonly job: (
    name: string,
    timeoutMs: number,
  ) => Promise<{ readonly spec: JobSpec } | undefined>;
  readonly network: Pick<Network, "isConnected">;
  readonly engines: Partial<Pick<Engines, "images">>;
  readonly vault: Pick<Vault, "login">;
  /** Yields what `askRegistry` returns on another node. */
  readonly ask: (peer: NodeId, image: string, signal: AbortSignal) => AsyncIterable<unknown>;
}

/** Resolves a job's image tags before the job is submitted. See docs/decisions/0043. */
export class ImageResolver implements Registries {
  readonly #parts: ResolverParts;
  /** Until when a series of requests does not ask each registry. */
  readonly #silent = new Map<string, number>();

  constructor(parts: ResolverParts) {
    this.#parts = parts;
  }

  resolve(job: JobSpec, leftMs: number): Promise<Resolution> {
    return this.#resolve(job, leftMs, (image, signal) => this.#askAnywhere(image, signal));
  }

  resolveInSeries(job: JobSpec, leftMs: number): Promise<Resolution> {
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
      const answer = await Promise.race([
        this.#askAnywhere(image, signal),
        whenAborted(signal, silent),
      ]);
      const isSlow = answer.kind === "failed" && performance.now() - beginMs > SLOW_MS;
      if (answer === silent || isSlow) this.#silent.set(host, beginMs + SILENT_MS);
      return answer;
    });
  }

  async #resolve(
    job: JobSpec,
    leftMs: number,
    askOnce: (image: string, signal: AbortSignal) => Promise<Answer>,
  ): Promise<Resolution> {
    const signal = AbortSignal.timeout(limitMsOf(leftMs));
    const late = whenAborted(signal, {
      kind: "failed",
      reason: "the engine or the registry did not answer in time",
      hint: "",
    } as const);
    // Services with the same tag get the same answer, even if the tag moves right now.
    const answers = new Map<string, Promise<Answer>>();
    const ask = (image: string): Promise<Answer> => {
      const answer = answers.get(image) ?? askOnce(image, signal);
      answers.set(image, answer);
      return answer;
    };
    const old = await this.#parts.job(job.name, limitMsOf(leftMs));
    const images: ResolvedImage[] = [];
    const failures: Resolution["failures"][number][] = [];
    const queue = job.services.values();
    const work = async (): Promise<void> => {
      for (const service of queue) {
        const { name, image } = service;
        if (image === null || parseImage(image).digest !== null) continue;
        const outcome = await (signal.aborted
          ? late
          : Promise.race([this.#one({ ...service, image }, presentPin(old, service), ask), late]));
        if (outcome?.kind === "found")
          images.push({ service: name, source: outcome.source, pin: outcome.pin });
        if (outcome?.kind === "failed") failures.push({ ...outcome, service: name, image });
      }
    };
    await Promise.all(Array.from({ length: PARALLEL_SERVICES }, work));
    return { images, failures };
  }

  /** `present` is the pin that the service has now, if any. */
  async #one(
    service: ServiceSpec & { readonly image: string },
    present: ImagePin | undefined,
    ask: (image: string) => Promise<Answer>,
  ): Promise<Outcome | null> {
    const { image, pull, options } = service;
    const { images } = this.#parts.engines;
    const usesLocal = pull === undefined || pull.kind === "never";
    const local = usesLocal
      ? await images?.local(image, options.platform ?? null).catch(() => null)
      : null;
    if (pull?.kind === "never")
      return local ? { kind: "found", source: "engine", pin: { ...local, digest: null } } : null;
    if (local && !mayBeStale(local, present))
      return { kind: "found", source: "engine", pin: local };
    if (!local && present !== undefined && !followsRegistry(service))
      return { kind: "found", source: "job", pin: present };
    const answer = await ask(image);
    if (answer.kind !== "digest") return answer;
    if (answer.digest === local?.digest) return { kind: "found", source: "engine", pin: local };
    return { kind: "found", source: "registry", pin: { digest: answer.digest, id: null } };
  }

  /** Falls back to other nodes if this node has no engine or might lack the cluster's login. */
  async #askAnywhere(image: string, signal: AbortSignal): Promise<Answer> {
    const {
      local: { node },
      network,
      ask,
    } = this.#parts;
    const own = await this.askRegistry(image);
    if (own.kind === "digest" || (own.kind === "failed" && node.holdsLog)) return own;
    const peers = new Set([...node.memberList.others("holders"), ...node.memberList.others("all")]);
    for (const peer of [...peers].filter((id) => network.isConnected(id)).slice(0, MAX_PEERS)) {
      const answer = await answerIn(ask(peer, image, signal)).catch(() => null);
      if (answer !== null && answer.kind !== "no-engine") return answer;
    }
    return own;
  }

  /** Asks the registry for the digest of a tag, through this node's engine. Never throws. */
  async askRegistry(image: string): Promise<Answer> {
    const {
      engines: { images },
      vault,
    } = this.#parts;
    if (images === undefined) return { kind: "no-engine" };
    const login = await vault.login(parseImage(image).repository).catch(() => null);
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

/**
 * Whether the node may have pulled its image before the tag moved on. Such an image would take the
 * service back to an older version, so it counts only if the registry confirms it.
 */
function mayBeStale(local: ImagePin, present: ImagePin | undefined): boolean {
  if (present === undefined || local.digest === null) return false;
  return local.digest !== present.digest && local.id !== present.id;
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

async function answerIn(values: AsyncIterable<unknown>): Promise<Answer | null> {
  for await (const value of values) return answerSchema.parse(value);
  return null;
}
