import type Docker from "dockerode";
import { ERRORS, fault, messageOf, OrchError } from "../../../lib/errors.ts";
import { LineDecoder } from "../../../lib/bytes/line-buffer.ts";
import { isPublished, parseImage, travelName } from "../../../state/services/image.ts";
import type { ImageUser, ImageSupply, PullContext } from "../../engine.ts";
import { CALL_MS, statusOf, textOf, withTimeout } from "../client.ts";
import { type Credentials, credentialsFor } from "./credentials.ts";
import { isDenied, loadHint, outageOf, pullHint } from "./pull-hint.ts";
import type { DockerStorage } from "./cleanup.ts";
import { FetchProgress, PullProgress } from "./pull-progress.ts";
import { platformOf } from "../spec.ts";

/**
 * A pull fails if it makes no progress for this long. The whole pull has no limit, because a
 * large image may need hours on a slow connection.
 */
const SILENCE_MS = 5 * 60_000;
/**
 * How long tasks wait for a registry that does not answer. The wait is short, because the cause may
 * be this node's network, and another node could run them.
 */
const AWAY_MS = 30_000;
/** How often a task looks at the pull for which it waits. */
const LOOK_MS = 500;

export interface PullFailure {
  readonly kind: "failed";
  readonly reason: string;
  readonly hint: string;
  /** Whether a later pull will probably succeed. */
  readonly isPassing: boolean;
}

export type PullOutcome = { readonly kind: "pulled"; readonly digest: string | null } | PullFailure;

interface Transfer {
  readonly progress: PullProgress;
  readonly cancel: AbortController;
}

interface Shared {
  readonly progress: { readonly text: string };
  readonly cancel: AbortController;
  readonly outcome: Promise<PullOutcome>;
  tasks: number;
}

/**
 * The running pulls of one engine. Tasks that need the same image share one pull. The worker limits
 * their number, because each pull is part of a create: see start-places.ts.
 */
export class Pulls {
  readonly #client: Docker;
  readonly #storage: DockerStorage;
  readonly #running = new Map<string, Shared>();
  /** When each registry that does not answer has failed first and last. */
  readonly #away = new Map<string, { readonly firstMs: number; readonly lastMs: number }>();

  constructor(client: Docker, storage: DockerStorage) {
    this.#client = client;
    this.#storage = storage;
  }

  /**
   * Pulls an image for a task. Throws if the failure says nothing about the image: the engine or
   * the cluster does not answer, or the task was stopped. The pull ends when no task waits for it
   * any longer.
   */
  pull(image: string, spec: ImageUser, context: PullContext): Promise<PullOutcome> {
    const { repository, tag, digest } = parseImage(image);
    const key = `${repository} ${digest ?? tag} ${spec.options.platform ?? ""}`;
    return this.#share(key, context, (cancel) => {
      const progress = new PullProgress();
      return { progress, outcome: this.#run(image, spec, context, { progress, cancel }) };
    });
  }

  /** The same for an image from the cluster's holders. An empty reason says that none has it. */
  fetch(
    call: Omit<Parameters<ImageSupply>[0], "report" | "signal">,
    context: PullContext,
  ): Promise<PullOutcome> {
    const { spec, key, mayWait } = call;
    const name = `${travelName(spec.image, key)} ${spec.options.platform ?? ""} ${mayWait}`;
    return this.#share(name, context, ({ signal }) => {
      const progress = new FetchProgress();
      const fetch = async (): Promise<PullOutcome> => {
        try {
          const reason = await context.supply?.({ ...call, report: progress.set, signal });
          if (reason === null) return { kind: "pulled", digest: null };
          return { kind: "failed", reason: reason ?? "", hint: "", isPassing: false };
        } catch (error) {
          // This throws if the engine itself is the problem.
          await withTimeout(CALL_MS, () => this.#client.version());
          const known = error instanceof OrchError ? error.fault : null;
          const isPassing = known !== null && ERRORS[known.code].retryable;
          const reason = textOf(error);
          const hint = loadHint(reason) || (known?.hint ?? "");
          return { kind: "failed", reason, hint, isPassing };
        }
      };
      return { progress, outcome: fetch() };
    });
  }

  async #share(
    key: string,
    context: PullContext,
    begin: (cancel: AbortController) => Pick<Shared, "progress" | "outcome">,
  ): Promise<PullOutcome> {
    let pull = this.#running.get(key);
    if (pull === undefined) {
      const cancel = new AbortController();
      pull = { ...begin(cancel), cancel, tasks: 0 };
      this.#running.set(key, pull);
    }
    const { progress } = pull;
    let timer: NodeJS.Timeout | undefined;
    const stopped = new Promise<never>((_, reject) => {
      timer = setInterval(() => {
        if (context.isWanted()) context.progress(progress.text);
        else reject(new Error("the task was stopped while its image was pulled"));
      }, LOOK_MS);
    });
    pull.tasks += 1;
    try {
      return await Promise.race([pull.outcome, stopped]);
    } finally {
      clearInterval(timer);
      pull.tasks -= 1;
      if (pull.tasks === 0) {
        this.#running.delete(key);
        pull.cancel.abort();
      }
    }
  }

  async #run(
    image: string,
    spec: ImageUser,
    context: PullContext,
    transfer: Transfer,
  ): Promise<PullOutcome> {
    const { host, repository } = parseImage(image);
    // A public image must not wait for a cluster that does not answer.
    const login = await context.login(repository).catch(messageOf);
    const isUnknown = typeof login === "string";
    const credentials = await credentialsFor(host, isUnknown ? null : login, process.env);
    try {
      await this.#storage.pulling(image, () => this.#load(image, spec, credentials, transfer));
      this.#away.delete(host);
      return { kind: "pulled", digest: transfer.progress.digest };
    } catch (error) {
      // This throws if the engine itself is the problem.
      await withTimeout(CALL_MS, () => this.#client.version());
      const isSilent = transfer.cancel.signal.aborted;
      const reason = isSilent ? `no progress within ${SILENCE_MS / 1000} s` : textOf(error);
      const status = statusOf(error);
      if (!isUnknown || !isDenied(reason, status)) {
        const isPassing = this.#isPassing(outageOf(reason, status), host, spec);
        const hint = pullHint(reason, host, credentials, status);
        return { kind: "failed", reason, hint, isPassing };
      }
      const message = `The cluster's login for ${host} is not on this node yet: ${login}`;
      throw new OrchError(fault("engine-unavailable", message, ""), error);
    }
  }

  /** A task does not wait for a registry that may never have had its image. */
  #isPassing(outage: "busy" | "away" | null, host: string, { imagePin }: ImageUser): boolean {
    if (outage === "busy") return imagePin?.digest !== null;
    if (outage === null || imagePin === undefined || !isPublished(imagePin)) return false;
    const lastMs = performance.now();
    for (const [each, away] of this.#away)
      if (lastMs - away.lastMs > 2 * SILENCE_MS) this.#away.delete(each);
    const firstMs = this.#away.get(host)?.firstMs ?? lastMs;
    this.#away.set(host, { firstMs, lastMs });
    return lastMs - firstMs < AWAY_MS;
  }

  async #load(
    image: string,
    spec: ImageUser,
    credentials: Credentials,
    { progress, cancel }: Transfer,
  ): Promise<void> {
    const { repository, tag, digest } = parseImage(image);
    const silence = setTimeout(() => cancel.abort(), SILENCE_MS);
    try {
      const answer = await this.#client.createImage(
        credentials.kind === "found" ? credentials.auth : {},
        {
          fromImage: repository,
          tag: digest ?? tag,
          ...platformOf(spec),
          abortSignal: cancel.signal,
        },
      );
      const lines = new LineDecoder();
      for await (const chunk of answer) {
        for (const line of lines.add(Buffer.from(chunk))) if (progress.add(line)) silence.refresh();
      }
    } finally {
      clearTimeout(silence);
    }
  }
}
