import type Docker from "dockerode";
import { z } from "zod";
import { fault, OrchError } from "../../../lib/errors.ts";
import {
  type Imaged,
  imageKeyOf,
  type ImagePin,
  isPublished,
  isPulled,
  isSent,
  type LocalImage,
  type Login,
  parseImage,
  travelName,
} from "../../../state/services/image.ts";
import { imageDigestSchema } from "../../../state/schemas/services/image.ts";
import type { ImageUser, ImageDetails, ImageSource, PullContext } from "../../engine.ts";
import { CALL_MS, statusOf, textOf, withTimeout } from "../client.ts";
import { type Credentials, credentialsFor } from "./credentials.ts";
import { Loader } from "./load.ts";
import { LocalImages } from "./local.ts";
import { type PullFailure, type PullOutcome, Pulls } from "./pull.ts";
import { isDenied, pullHint } from "./pull-hint.ts";
import type { DockerStorage } from "./cleanup.ts";

const remoteSchema = z.object({ Descriptor: z.object({ digest: imageDigestSchema }) });

type Task = ImageUser & { readonly image: string };

const PUSH_OR_LOAD = "If you have built the image, send it with `orch image push`.";
const HAS_ANOTHER =
  "`pull_policy: never` would use the other image that the node has with this tag.";

/** The context of a driver that is used without a node. */
const ALONE: PullContext = {
  login: () => Promise.resolve(null),
  progress: () => undefined,
  isWanted: () => true,
};

/** Resolves tags, and gets the images of tasks. See decision 0043. */
export class Images implements ImageSource {
  readonly loader: Loader;
  readonly #client: Docker;
  readonly #local: LocalImages;
  readonly #pulls: Pulls;
  readonly #storage: DockerStorage;

  constructor(client: Docker, storage: DockerStorage) {
    this.#client = client;
    this.#storage = storage;
    this.loader = new Loader(client, storage);
    this.#local = new LocalImages(client);
    this.#pulls = new Pulls(client, storage);
  }

  local(image: string, platform: string | null): Promise<LocalImage | null> {
    return this.#local.named(image, platform);
  }

  pinned(image: string, pin: ImagePin, platform: string | null): Promise<LocalImage | null> {
    return this.#local.pinned(image, pin, platform);
  }

  details(service: Imaged): Promise<ImageDetails | null> {
    return this.#local.details(service);
  }

  async remote(image: string, login: Login | null | "anonymous"): Promise<string> {
    const { host, repository, tag, digest } = parseImage(image);
    const credentials: Credentials =
      login === "anonymous" ? { kind: "none" } : await credentialsFor(host, login, process.env);
    const request = {
      path: `/distribution/${repository}${digest === null ? `:${tag}` : `@${digest}`}/json`,
      method: "GET",
      statusCodes: { 200: true },
      ...(credentials.kind === "found" && { authconfig: credentials.auth }),
    };
    try {
      const answer = await withTimeout(
        CALL_MS,
        (abortSignal) =>
          new Promise((resolve, reject) => {
            this.#client.modem.dial({ ...request, abortSignal }, (error, body) =>
              error === null ? resolve(body) : reject(error),
            );
          }),
      );
      return remoteSchema.parse(answer).Descriptor.digest;
    } catch (error) {
      const text = textOf(error);
      throw new OrchError(
        fault("image-missing", text, pullHint(text, host, credentials, statusOf(error))),
        error,
      );
    }
  }

  async checkLogin(host: string, login: Login): Promise<string | null> {
    const credentials = await credentialsFor(host, login, process.env);
    if (credentials.kind !== "found")
      return credentials.kind === "broken" ? credentials.problem : "it is empty";
    try {
      // Without `_query` the client would also put the password into the URL.
      await withTimeout(CALL_MS, (abortSignal) =>
        this.#client.checkAuth({ _query: {}, _body: credentials.auth, abortSignal }),
      );
      return null;
    } catch (error) {
      if (!isDenied(textOf(error), statusOf(error))) return textOf(error);
      const message = `The registry ${host} refuses the login: ${textOf(error)}`;
      throw new OrchError(
        fault("invalid", message, "Check the user name and the password."),
        error,
      );
    }
  }

  provide(spec: Task, context: PullContext): Promise<void> {
    const look = async (name: string): Promise<void> => {
      if ((await this.local(name, spec.options.platform ?? null)) === null)
        await this.#get(spec, null, context);
      await this.#storage.reserve(name);
    };
    return this.use(spec, look, context);
  }

  /**
   * Calls `create` with the name under which the engine has the task's image. If it fails with
   * status 404, pulls the image and calls it again. Throws OrchError `image-missing`, or
   * `engine-unavailable` if the registry will probably answer later.
   */
  async use(
    spec: Task,
    create: (image: string) => Promise<void>,
    context: PullContext = ALONE,
  ): Promise<void> {
    await this.#getMounted(spec, context);
    const { image, imagePin, pull } = spec;
    const digest = imagePin?.digest ?? parseImage(image).digest;
    const asksFirst = digest === null && (pull?.kind === "always" || pull?.kind === "refresh");
    const early = asksFirst ? await this.#pulls.pull(image, spec, context) : null;
    if (early?.kind === "failed" && pull?.kind === "always")
      throw missing(spec, `cannot be pulled: ${early.reason}`, early.hint, early.isPassing);
    try {
      const name = asksFirst ? image : await this.#nameOf(spec);
      if (name !== null) return await create(name);
    } catch (error) {
      if (statusOf(error) !== 404) throw error;
    }
    return create(await this.#get(spec, early, context));
  }

  /**
   * Gets the task's image from its registry or from the cluster's holders, and returns its name. A
   * registry that has the image comes first, so that a large cluster does not wait for three nodes.
   */
  async #get(spec: Task, early: PullOutcome | null, context: PullContext): Promise<string> {
    const key = imageKeyOf(spec);
    if (key === null) return this.#pull(spec, early, context);
    const name = travelName(spec.image, key);
    if ((await this.local(name, spec.options.platform ?? null)) !== null) return name;
    const fetch = (mayWait: boolean): Promise<PullOutcome> =>
      this.#pulls.fetch({ spec, key, loader: this.loader, mayWait }, context);
    const isBuild = spec.imagePin?.digest === null;
    const first = isPulled(spec) ? null : await fetch(isBuild);
    if (first?.kind === "pulled") return name;
    if (first !== null && isBuild && (first.reason !== "" || isSentTo(spec)))
      throw notFetched(spec, first);
    try {
      return await this.#pull(spec, early, context);
    } catch (error) {
      if (isBuild || !(error instanceof OrchError)) throw error;
      const last = await fetch(true);
      if (last.kind === "pulled") return name;
      throw last.reason === "" || isPulled(spec) ? error : notFetched(spec, last);
    }
  }

  /** Pulls the missing images that the task mounts as volumes, because the engine does not. */
  async #getMounted(spec: ImageUser, context: PullContext): Promise<void> {
    for (const volume of spec.volumes) {
      if (volume.kind !== "image" || (await this.local(volume.source, null)) !== null) continue;
      const outcome = await this.#pulls.pull(volume.source, spec, context);
      if (outcome.kind === "failed") throw notPulled({ ...spec, image: volume.source }, outcome);
    }
  }

  /**
   * The name under which the engine has the task's image. Null if it is known to lack the image.
   * Prefers the tag while it stands for the pinned image, because `docker ps` shows this name.
   */
  async #nameOf(spec: Task): Promise<string | null> {
    const { image, imagePin, pull } = spec;
    if (imagePin === undefined || imagePin.id === null) return withDigest(spec);
    const { platform = null } = spec.options;
    const id = (await this.pinned(image, imagePin, platform))?.id ?? null;
    if (id === null) {
      const mayDiffer = pull?.kind === "never" && !isSent(imagePin);
      return imagePin.digest === null && !mayDiffer ? null : withDigest(spec);
    }
    for (const name of [image, travelName(image, imageKeyOf(spec) ?? id)])
      if ((await this.local(name, platform))?.id === id) return name;
    return id;
  }

  /** Pulls the task's image, and returns its name. `early` is the outcome of a pull by its tag. */
  async #pull(spec: Task, early: PullOutcome | null, context: PullContext): Promise<string> {
    const { image, imagePin } = spec;
    const { platform = null } = spec.options;
    if (spec.pull?.kind === "never") {
      const hint = "Build or load the image on that node, or remove pull_policy.";
      throw missing(spec, "is not on this node, and its pull_policy forbids a pull", hint);
    }
    const isBuild = imagePin !== undefined && !isPublished(imagePin);
    if (imagePin?.digest === null) return this.#pullBuild(spec, imagePin, context);
    const name = withDigest(spec);
    const outcome = early ?? (await this.#pulls.pull(name, spec, context));
    if (outcome.kind === "pulled") return name;
    if (name !== image && /cannot overwrite digest/iu.test(outcome.reason)) {
      // The engine already has this digest for another platform. It can store the image for a
      // second platform only by tag.
      const byTag = await this.#pulls.pull(image, spec, context);
      if (byTag.kind === "pulled" && byTag.digest === imagePin?.digest) return image;
    }
    if (imagePin === undefined || outcome.isPassing) throw notPulled(spec, outcome);
    const isGone = /manifest unknown|not found/iu.test(outcome.reason);
    // A loaded copy of a registry's image has a digest of its own in the containerd store.
    if (isBuild && isGone) return this.#pullBuild(spec, imagePin, context);
    const hints = [
      isGone
        ? "The registry does not have the job's digest. Run the job with `pull_policy: always`."
        : outcome.hint,
      isBuild ? PUSH_OR_LOAD : "",
      (await this.local(image, platform)) === null ? "" : HAS_ANOTHER,
    ];
    throw notPulled(spec, { ...outcome, hint: hints.filter((each) => each !== "").join(" ") });
  }

  /** The registry may have a build under its tag. A pull must not replace the node's own build. */
  async #pullBuild(spec: Task, pin: ImagePin, context: PullContext): Promise<string> {
    const { image } = spec;
    const { platform = null } = spec.options;
    const what = "is another build on this node than the one that the job was run with";
    const other = missing(spec, what, `${PUSH_OR_LOAD} ${HAS_ANOTHER}`);
    if ((await this.local(image, platform)) !== null) throw other;
    const outcome = await this.#pulls.pull(image, spec, context);
    if (outcome.kind === "failed")
      throw notPulled(spec, { ...outcome, hint: `${outcome.hint} ${PUSH_OR_LOAD}` });
    if ((await this.pinned(image, pin, platform)) === null) throw other;
    return image;
  }
}

function notPulled(spec: ImageUser, { reason, hint, isPassing }: PullFailure): OrchError {
  return missing(spec, `is not on this node and cannot be pulled: ${reason}`, hint, isPassing);
}

function notFetched(spec: ImageUser, { reason, hint, isPassing }: PullFailure): OrchError {
  const why = reason === "" ? "no node holds it" : `cannot be fetched from others: ${reason}`;
  const again = "Build this version again, and send it with `orch run --build`.";
  return missing(spec, `is not on this node, and ${why}`, hint || again, isPassing);
}

function isSentTo({ imagePin }: Task): boolean {
  return imagePin !== undefined && isSent(imagePin);
}

function withDigest({ image, imagePin }: Task): string {
  const digest = imagePin?.digest ?? null;
  return digest === null ? image : `${image}@${digest}`;
}

/** `isPassing`: the registry will probably answer later, so the worker should try again. */
function missing(spec: ImageUser, what: string, hint: string, isPassing = false): OrchError {
  const { image, slot } = spec;
  const code = isPassing ? "engine-unavailable" : "image-missing";
  return new OrchError(
    fault(code, `The image "${image}" of ${slot} ${what}`, hint.trim(), { image }),
  );
}
