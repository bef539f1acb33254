import { z } from "zod";
import type { JobSubmission } from "../../../contract/jobs/submission.ts";
import type { TokenHolder } from "../../../contract/access/tokens.ts";
import { OrchError } from "../../../lib/errors.ts";
import { imageNeed } from "../../../state/access/mounts.ts";
import { lackFault } from "../../../state/access/refusal.ts";
import { presentPin } from "../../../state/apply/jobs/images.ts";
import { same } from "../../../state/equal.ts";
import { jobSpecSchema } from "../../../state/schemas/jobs/job.ts";
import {
  isPublished,
  isSent,
  parseImage,
  type ResolvedImage,
} from "../../../state/services/image.ts";
import type { JobSpec, ServiceSpec } from "../../../state/spec.ts";
import { scopedKey, scopeOf } from "../../features/artifacts/scopes.ts";
import type { Resolution } from "../../features/images/resolver.ts";
import type { Cluster } from "../call.ts";

type Choices = NonNullable<JobSubmission["images"]>;
type Asked = Pick<Cluster, "token" | "read" | "left"> & {
  readonly registries: Pick<Cluster["registries"], "resolve">;
};

const presentSchema = z.object({ spec: jobSpecSchema.optional() });

/**
 * Chooses the images of a job that a `deploy` token submits. Without a grant, it gets only those
 * that it has sent, that the job has already, or that a registry gives to everybody.
 */
export class TokenImages {
  readonly #cluster: Asked;
  readonly #token: TokenHolder;
  readonly #scope: string;
  readonly #old: JobSpec | undefined;
  /** The services with the digests that the client has chosen, in the names of their images. */
  readonly #claimed: ServiceSpec[] = [];

  private constructor(cluster: Asked, token: TokenHolder, scope: string, old?: JobSpec) {
    this.#cluster = cluster;
    this.#token = token;
    this.#scope = scope;
    this.#old = old;
  }

  /**
   * Call this before anything else is done for a submission. Returns null for an admin. Throws
   * OrchError `forbidden` if the token lacks the job or a grant, as the write itself would.
   */
  static async admit(
    cluster: Asked,
    spec: JobSpec,
    only: readonly string[] | undefined,
  ): Promise<TokenImages | null> {
    const { token } = cluster;
    const scope = scopeOf(token);
    if (token === null || scope === null) return null;
    await cluster.read({ kind: "submission-access", spec, ...(only && { only }) });
    const { body } = await cluster.read({ kind: "present-spec", job: spec.name });
    return new TokenImages(cluster, token, scope, presentSchema.parse(body).spec);
  }

  /** Whether the image must be one that its registry gives out without a login. */
  readonly mustBePublic = (image: string): boolean => !imageNeed(image).isMetBy(this.#token.grants);

  /** Returns the client's choices with pins that cannot name another job's image. */
  confine({ services }: JobSpec, choices: Choices): Choices {
    return choices.flatMap((choice): Choices => {
      const { pin } = choice;
      const service = services.find(({ name }) => name === choice.service);
      const image = service?.image ?? null;
      const isKept = this.#old?.services.some(
        (each) => same(each.imagePin, pin) && (each.image === image || isSent(pin)),
      );
      if (service === undefined || image === null || isKept === true) return [choice];
      if (pin.content !== undefined && isSent(pin)) {
        const key = scopedKey(this.#scope, pin.content);
        return [{ ...choice, pin: { digest: null, id: key, content: key } }];
      }
      const { repository, digest } = parseImage(image);
      if (!isPublished(pin) || digest !== null) return [];
      this.#claimed.push({ ...service, image: `${repository}@${pin.digest}` });
      return [{ ...choice, pin: { digest: pin.digest, id: null } }];
    });
  }

  /** Resolves the other services. Throws OrchError `forbidden` if an image needs a grant. */
  async resolve(unresolved: JobSpec): Promise<Resolution> {
    const { registries } = this.#cluster;
    const services = [...unresolved.services, ...this.#claimed];
    const left = this.#cluster.left();
    const resolution = await registries.resolve(
      { ...unresolved, services },
      left,
      this.mustBePublic,
    );
    const doubtful = services.filter(({ name, image }) => {
      if (image === null || !this.mustBePublic(image)) return false;
      if (parseImage(image).digest !== null)
        return resolution.failures.some(({ service }) => service === name);
      return resolution.images.find(({ service }) => service === name)?.source !== "registry";
    });
    this.#requireKept(unresolved.name, doubtful, resolution);
    // Without a pin of its own, the command would depend on what the job has when it is applied.
    const kept = doubtful.flatMap((service): readonly ResolvedImage[] => {
      const pin = this.#old && presentPin({ spec: this.#old }, service);
      return pin === undefined ? [] : [{ service: service.name, source: "job", pin }];
    });
    const others = resolution.images.filter(
      (each) => !kept.some((it) => it.service === each.service),
    );
    return { ...resolution, images: [...others, ...kept] };
  }

  #requireKept(job: string, services: readonly ServiceSpec[], { failures }: Resolution): void {
    const lacks = services
      .filter((service) => !this.#keepsImage(service))
      .map(({ name, image }) => {
        return {
          service: name,
          key: "image",
          grant: imageNeed(image ?? "").grant,
          isPresent: false,
        };
      });
    const refusal = lackFault(this.#token.name, job, lacks);
    if (refusal === null) return;
    const failure = failures.find((each) => lacks.some(({ service }) => service === each.service));
    const why = failure
      ? ` Asked for ${failure.image} without a login, the answer was: ${failure.reason}.`
      : "";
    const hint = `An image needs no grant if this machine sends it, or if it is public.${why} ${refusal.hint}`;
    throw new OrchError({ ...refusal, hint });
  }

  /** Whether the service goes on with the very image that it has. */
  #keepsImage(service: ServiceSpec): boolean {
    const before = this.#old?.services.find(({ name }) => name === service.name);
    if (this.#old === undefined || before?.image !== service.image) return false;
    if (before.imagePin === undefined) return true;
    const pin = presentPin({ spec: this.#old }, service);
    // With a new policy, a node would pull the tag of a sent image, and use its login for that.
    return (
      pin !== undefined && (isPublished(pin) || !service.pull || same(service.pull, before.pull))
    );
  }
}
