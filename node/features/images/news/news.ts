import { z } from "zod";
import { outdatedSchema, type OutdatedView } from "../../../../contract/artifacts.ts";
import { Repeated } from "../../../../io/repeated.ts";
import { messageOf } from "../../../../lib/errors.ts";
import { onPulse } from "../../../../runtime/pulse.ts";
import { awaitsImages } from "../../../../state/receivers.ts";
import { MAX_NOTES } from "../../../../state/schemas/receiver.ts";
import { askManager } from "../../../ask-manager.ts";
import type { LocalNode } from "../../../local-node.ts";
import type { Peers } from "../../../network/peers/peers.ts";
import type { Asker } from "../../../network/peers/request.ts";
import { write } from "../../backups/context.ts";
import type { Vault } from "../../secrets/vault.ts";
import type { ImageCheck } from "./check.ts";
import { since } from "../../../../state/schemas/levels.ts";
import type { DataOf } from "../../../../state/schemas/data-of.ts";

const TICK_MS = 60_000;

export const IMAGE_NEWS = {
  schema: since(5, z.object({ kind: z.literal("image-news"), jobs: z.array(z.string()) })),
  answer: since(5, z.array(outdatedSchema)),
} as const;

interface Parts {
  readonly peers: Peers;
  readonly loop: LocalNode;
  readonly vault: Pick<Vault, "login">;
  readonly log: (line: string) => void;
}

/** Finds outdated images, for a user and once a week for receivers. Only the manager asks. */
export class ImageNews {
  readonly #parts: Parts;
  readonly #asker: Asker<z.infer<typeof IMAGE_NEWS.schema>, DataOf<typeof IMAGE_NEWS.answer>>;
  #check: Promise<ImageCheck> | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#asker = parts.peers.question(IMAGE_NEWS, ({ jobs }) => this.#outdated(jobs));
  }

  readonly list = (jobs: string[], leftMs: number): Promise<readonly OutdatedView[]> => {
    const [asked, signal] = [{ kind: "image-news", jobs } as const, AbortSignal.timeout(leftMs)];
    return askManager(this.#parts.loop, (node) => this.#asker.one(node, asked, signal), { signal });
  };

  /** Returns a function that ends the weekly messages. */
  start(): () => void {
    const ticks = new Repeated(async () => {
      await this.#report().catch((error: unknown) =>
        this.#parts.log(`Cannot report outdated images: ${messageOf(error)}`),
      );
      return TICK_MS;
    }, onPulse);
    ticks.runWithin(TICK_MS);
    return () => ticks.stop();
  }

  async #outdated(names: Iterable<string>): Promise<readonly OutdatedView[]> {
    const { loop, vault } = this.#parts;
    this.#check ??= import("./check.ts").then(
      (it) => new it.ImageCheck((host) => vault.login(host)),
    );
    const jobs = [...names].flatMap((name) => loop.node.replica.state.jobs.get(name) ?? []);
    return (await this.#check).check(jobs);
  }

  async #report(): Promise<void> {
    const { isManager, replica, timeMs } = this.#parts.loop.node;
    if (!isManager || !replica.state.receivers.values().some((row) => awaitsImages(row, timeMs)))
      return;
    const { jobs, clones } = replica.state;
    const own = jobs.keys().filter((job) => clones.get(job)?.purpose !== "clone");
    const lines = (await this.#outdated(own)).map(lineOf);
    const rest = `\`orch image outdated\` shows ${lines.length - MAX_NOTES + 1} more`;
    const notes = lines.length > MAX_NOTES ? [...lines.slice(0, MAX_NOTES - 1), rest] : lines;
    await write(this.#parts, { kind: "receiver-images", notes });
  }
}

function lineOf({ job, service, image, hasMoved, newer, failure }: OutdatedView): string {
  const news = [
    hasMoved && "its tag has a newer image",
    newer.length > 0 && `there is ${newer.join(" and ")}`,
    failure !== null && `not checked, because ${failure}`,
  ];
  return `${job}.${service} runs ${image}: ${news.filter(Boolean).join(", and ")}`.slice(0, 1_000);
}
