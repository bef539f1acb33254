import type { OutdatedView } from "../../../../contract/artifacts.ts";
import { messageOf } from "../../../../lib/errors.ts";
import type { Job } from "../../../../state/jobs/job.ts";
import {
  type ImageName,
  isPulled,
  type Login,
  parseImage,
} from "../../../../state/services/image.ts";
import { RateLimited, RegistryClient } from "./registry.ts";
import { isVersion, newerTags } from "./tags.ts";
import { credentialsFor } from "../../../../runtime/docker/images/credentials.ts";

/** How long an answer is kept, and how long a registry that has limited the requests is spared. */
const KEPT_MS = 3_600_000;
/** A failure is asked again soon, because the user may have mended its cause. */
const FAILED_MS = 10_000;

interface Answer {
  readonly digest: string | null;
  readonly newer: readonly string[];
  readonly failure: string | null;
}

/** Asks each registry one question at a time, and no question twice within an hour. */
export class ImageCheck {
  readonly #login: (host: string) => Promise<Login | null>;
  readonly #answers = new Map<string, { untilMs: number; readonly answer: Promise<Answer> }>();
  readonly #hosts = new Map<string, { last: Promise<unknown>; limitedUntilMs: number }>();

  constructor(login: (host: string) => Promise<Login | null>) {
    this.#login = login;
  }

  /** Returns the services whose images are outdated, or could not be checked. */
  async check(jobs: readonly Job[]): Promise<readonly OutdatedView[]> {
    for (const [key, { untilMs }] of this.#answers)
      if (untilMs < performance.now()) this.#answers.delete(key);
    const services = jobs.flatMap(({ name: job, spec }) =>
      spec.services.flatMap(({ name: service, image, imagePin, oneOff }) =>
        image === null || oneOff || !isPulled({ image, imagePin })
          ? []
          : { job, service, image, imagePin },
      ),
    );
    const views = services.map(async ({ imagePin, ...names }): Promise<OutdatedView> => {
      const name = parseImage(names.image);
      const own = name.digest ?? imagePin?.digest;
      const { digest, newer, failure } = await this.#answerFor(name, own);
      // A digest without a tag follows nothing.
      const hasTag = /:[^/]+$/.test(names.image.split("@")[0] ?? "") || name.digest === null;
      return { ...names, hasMoved: hasTag && digest !== null && digest !== own, newer, failure };
    });
    return (await Promise.all(views)).filter((it) => it.hasMoved || it.newer[0] || it.failure);
  }

  /** `own` is in the key, because a service may have got a newer image than the kept answer. */
  #answerFor(name: ImageName, own: string | null | undefined): Promise<Answer> {
    return this.#answers.getOrInsertComputed(`${name.repository}:${name.tag} ${own}`, () => {
      const host = this.#hosts.getOrInsert(name.host, {
        last: Promise.resolve(),
        limitedUntilMs: 0,
      });
      const answer = host.last
        .then(() => this.#ask(name, host.limitedUntilMs))
        .catch((error: unknown): Answer => {
          kept.untilMs = performance.now() + FAILED_MS;
          if (error instanceof RateLimited && host.limitedUntilMs < performance.now())
            host.limitedUntilMs = performance.now() + KEPT_MS;
          return { digest: null, newer: [], failure: messageOf(error) };
        });
      const kept = { untilMs: performance.now() + KEPT_MS, answer };
      host.last = answer;
      return kept;
    }).answer;
  }

  async #ask(name: ImageName, limitedUntilMs: number): Promise<Answer> {
    if (performance.now() < limitedUntilMs)
      throw new RateLimited("the registry has limited the requests, and is spared for an hour");
    const login = await this.#login(name.repository);
    const client = new RegistryClient(name, await credentialsFor(name.host, login, process.env));
    const digest = await client.digestOf(name.tag);
    const newer = isVersion(name.tag) ? newerTags(name.tag, await client.tags()) : [];
    return { digest, newer, failure: null };
  }
}
