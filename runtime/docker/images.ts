import type Docker from "dockerode";
import { z } from "zod";
import { fault, OrchError } from "../../lib/errors.ts";
import { type ImagePin, type Login, parseImage } from "../../state/image.ts";
import { imageDigestSchema } from "../../state/schemas/image.ts";
import type { ContainerSpec, ImageSource, PullContext } from "../engine.ts";
import { CALL_MS, statusOf, textOf, withTimeout } from "./client.ts";
import { credentialsFor } from "./credentials.ts";
import { type PullOutcome, Pulls } from "./pull.ts";
import { isDenied, pullHint } from "./pull-hint.ts";
import type { DockerStorage } from "./storage.ts";

const OWN_ARCHITECTURE = process.arch === "x64" ? "amd64" : process.arch;

const localSchema = z.object({
  Id: imageDigestSchema,
  RepoDigests: z.array(z.string()).nullish(),
  Os: z.string(),
  Architecture: z.string(),
});
const remoteSchema = z.object({ Descriptor: z.object({ digest: imageDigestSchema }) });

/** The context of a driver that is used without a node. */
const ALONE: PullContext = {
  login: () => Promise.resolve(null),
  progress: () => undefined,
  isWanted: () => true,
};

/** Resolves tags, and gets the images of tasks. See docs/decisions/0043. */
export class Images implements ImageSource {
  readonly #client: Docker;
  readonly #pulls: Pulls;

  constructor(client: Docker, storage: DockerStorage) {
    this.#client = client;
    this.#pulls = new Pulls(client, storage);
  }

  async local(image: string, platform: string | null): Promise<ImagePin | null> {
    const answer = await withTimeout(CALL_MS, () => this.#client.getImage(image).inspect()).catch(
      (error: unknown) => {
        if (statusOf(error) === 404) return null;
        throw error;
      },
    );
    const { data } = localSchema.safeParse(answer);
    if (data === undefined) return null;
    // A pull for another platform may have moved the tag.
    const [os = data.Os, architecture = OWN_ARCHITECTURE] = platform?.split("/") ?? [];
    if (os !== data.Os || architecture !== data.Architecture) return null;
    const { repository } = parseImage(image);
    const named = data.RepoDigests?.map(parseImage).find((each) => each.repository === repository);
    const { data: digest } = imageDigestSchema.safeParse(named?.digest);
    return { digest: digest ?? null, id: data.Id };
  }

  async remote(image: string, login: Login | null): Promise<string> {
    const { host, repository, tag } = parseImage(image);
    const credentials = await credentialsFor(host, login, process.env);
    const request = {
      path: `/distribution/${repository}:${tag}/json`,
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
      throw new OrchError(fault("image-missing", text, pullHint(text, host, credentials)), error);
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
      if (!isDenied(textOf(error))) return textOf(error);
      const message = `The registry ${host} refuses the login: ${textOf(error)}`;
      throw new OrchError(
        fault("invalid", message, "Check the user name and the password."),
        error,
      );
    }
  }

  /**
   * Calls `create` with the name under which the engine has the task's image. If it fails with
   * status 404, pulls the image and calls it again. Throws OrchError `image-missing`.
   */
  async use(
    spec: ContainerSpec & { readonly image: string },
    create: (image: string) => Promise<void>,
    context: PullContext = ALONE,
  ): Promise<void> {
    await this.#getMounted(spec, context);
    const { image, imagePin, pull } = spec;
    const digest = imagePin?.digest ?? parseImage(image).digest;
    const asksFirst = digest === null && (pull?.kind === "always" || pull?.kind === "refresh");
    const early = asksFirst ? await this.#pulls.pull(image, spec, context) : null;
    if (early?.kind === "failed" && pull?.kind === "always")
      throw missing(spec, `cannot be pulled: ${early.reason}`, early.hint);
    try {
      return await create(asksFirst ? image : await this.#nameOf(spec));
    } catch (error) {
      if (statusOf(error) !== 404) throw error;
    }
    if (pull?.kind === "never") {
      const hint = "Build or load the image on that node, or remove pull_policy.";
      throw missing(spec, "is not on this node, and its pull_policy forbids a pull", hint);
    }
    const name = withDigest(spec);
    const outcome = early ?? (await this.#pulls.pull(name, spec, context));
    if (outcome.kind === "pulled") return create(name);
    if (name !== image && /cannot overwrite digest/iu.test(outcome.reason)) {
      // The engine already has this digest for another platform. It can store the image for a
      // second platform only by tag.
      const byTag = await this.#pulls.pull(image, spec, context);
      if (byTag.kind === "pulled" && byTag.digest === digest) return create(image);
    }
    throw await this.#notPulled(spec, outcome);
  }

  /** Pulls the missing images that the task mounts as volumes, because the engine does not. */
  async #getMounted(spec: ContainerSpec, context: PullContext): Promise<void> {
    for (const volume of spec.volumes) {
      if (volume.kind !== "image" || (await this.local(volume.source, null)) !== null) continue;
      const outcome = await this.#pulls.pull(volume.source, spec, context);
      if (outcome.kind === "pulled") continue;
      const what = `is not on this node and cannot be pulled: ${outcome.reason}`;
      throw missing({ ...spec, image: volume.source }, what, outcome.hint);
    }
  }

  /** Prefers the tag while it stands for the pinned image, because `docker ps` shows this name. */
  async #nameOf(spec: ContainerSpec & { readonly image: string }): Promise<string> {
    const { image, imagePin } = spec;
    const id = imagePin?.id ?? null;
    if (id === null) return withDigest(spec);
    const { platform = null } = spec.options;
    if ((await this.local(image, platform))?.id === id) return image;
    return (await this.local(id, platform)) === null ? withDigest(spec) : id;
  }

  async #notPulled(
    spec: ContainerSpec & { readonly image: string },
    { reason, hint }: Extract<PullOutcome, { kind: "failed" }>,
  ): Promise<OrchError> {
    const { image, imagePin } = spec;
    const what = `is not on this node and cannot be pulled: ${reason}`;
    if (imagePin === undefined) return missing(spec, what, hint);
    if (imagePin.digest === null)
      return missing(
        spec,
        what,
        `${hint} If you have built the image, push it, or load it on each node.`,
      );
    if ((await this.local(image, spec.options.platform ?? null)) !== null)
      return missing(
        spec,
        what,
        `${hint} The node has another image with this tag, which \`pull_policy: never\` would use.`,
      );
    const isGone = /manifest unknown|not found/iu.test(reason);
    return missing(
      spec,
      what,
      isGone
        ? "The registry does not have the job's digest. Run the job with `pull_policy: always`."
        : hint,
    );
  }
}

function withDigest({ image, imagePin }: ContainerSpec & { readonly image: string }): string {
  const digest = imagePin?.digest ?? null;
  return digest === null ? image : `${image}@${digest}`;
}

function missing({ image, slot }: ContainerSpec, what: string, hint: string): OrchError {
  return new OrchError(
    fault("image-missing", `The image "${image}" of ${slot} ${what}`, hint.trim(), { image }),
  );
}
