import { z } from "zod";
import { Repeated } from "../../../io/repeated.ts";
import { faultOf, messageOf } from "../../../lib/errors.ts";
import { parseJson } from "../../../lib/json.ts";
import type { Program } from "../../../lib/programs.ts";
import { sentences } from "../../../lib/words.ts";
import { onPulse } from "../../../runtime/pulse.ts";
import { ATTEMPT_MS, type Listing, type Repository } from "../../../state/git/repository.ts";
import { canBuild, dueWork, isNews, type Work } from "../../../scheduler/git-work.ts";
import type { NodeId } from "../../../state/ids.ts";
import { jobSecretName } from "../../../state/names.ts";
import { MAX_CAUSE_CHARACTERS } from "../../../state/schemas/git/repository.ts";
import { askManager } from "../../ask-manager.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { Asker } from "../../network/peers/request.ts";
import { write } from "../backups/context.ts";
import type { Vault } from "../secrets/vault.ts";
import { isSsh } from "../git/address.ts";
import { attempt, type AttemptParts } from "./attempt.ts";
import { listBranches } from "../git/listing.ts";
import { type Access, credentialsSchema } from "../git/remote.ts";
import { pause } from "../../../io/waits.ts";
import { since } from "../../../state/schemas/levels.ts";

const TICK_MS = { repositories: 1_000, none: 5_000 } as const;
/** However many webhooks arrive, a host is asked at most once in `least`. */
const POLL_MS = { usual: 30_000, least: 500 } as const;
const MAX_POLLS = 4;
const ASK_MS = 5_000;

export const GIT_POLL = {
  schema: since(5, z.object({ kind: z.literal("git-poll"), job: z.string() })),
  answer: since(5, z.object({})),
} as const;

interface Parts extends AttemptParts {
  readonly peers: Peers;
  readonly vault: Pick<Vault, "open">;
  readonly ensureProgram: (program: Program, signal: AbortSignal) => Promise<void>;
  readonly log: (line: string) => void;
}

interface Running {
  readonly run: number;
  readonly builder: NodeId;
  readonly abort: AbortController;
}

/** Polls the repositories and has their commits deployed, while this node is the manager. */
export class Follower {
  readonly #parts: Parts;
  readonly #ticks = new Repeated(async () => this.#tick(), onPulse);
  readonly #asker: Asker<z.infer<typeof GIT_POLL.schema>, object>;
  readonly #stopped = new AbortController();
  /** By the repository's job. The times are those of `performance.now()`. */
  readonly #polls = new Map<string, { dueMs: number; beganMs: number; isBusy: boolean }>();
  /** By the job that is being deployed. */
  readonly #running = new Map<string, Running>();

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#asker = parts.peers.question(GIT_POLL, async ({ job }) => {
      const poll = this.#polls.get(job);
      if (poll !== undefined) poll.dueMs = poll.beganMs + POLL_MS.least;
      void this.#ticks.now();
      return {};
    });
  }

  /** Returns a function that ends the work. */
  start(): () => void {
    this.#ticks.runWithin(TICK_MS.repositories);
    return () => {
      this.#ticks.stop();
      this.#stopped.abort();
    };
  }

  /** Has the manager poll a repository now. Throws OrchError. */
  readonly poll = async (job: string): Promise<void> => {
    const signal = AbortSignal.timeout(ASK_MS);
    const asked = { kind: "git-poll", job } as const;
    await askManager(this.#parts.loop, (node) => this.#asker.one(node, asked, signal), { signal });
  };

  #tick(): number {
    const { isManager, holdsLog, replica, timeMs } = this.#parts.loop.node;
    const { state } = replica;
    for (const [job, { run, builder, abort }] of this.#running) {
      const [row, node] = [state.branches.get(job), state.nodes.get(builder)];
      const isWanted = row?.runs.some(({ id, status }) => id === run && status !== "superseded");
      if (!isManager || isWanted !== true || node === undefined || !canBuild(node)) abort.abort();
    }
    for (const job of this.#polls.keys())
      if (!isManager || !state.repositories.has(job)) this.#polls.delete(job);
    if (!holdsLog || state.repositories.size === 0) return TICK_MS.none;
    if (!isManager) return TICK_MS.repositories;
    const busy = new Map(this.#running.entries().map(([job, { builder }]) => [job, builder]));
    this.#beginPolls();
    for (const work of dueWork(state, busy, this.#parts.peers.self, timeMs)) this.#begin(work);
    const waitsMs = this.#polls.values().map(({ dueMs }) => dueMs - performance.now());
    return Math.min(TICK_MS.repositories, ...waitsMs.filter((waitMs) => waitMs > 0));
  }

  #beginPolls(): void {
    const nowMs = performance.now();
    for (const repository of this.#parts.loop.node.replica.state.repositories.values()) {
      const fresh = { dueMs: 0, beganMs: -Infinity, isBusy: false };
      const poll = this.#polls.getOrInsert(repository.job, fresh);
      const busy = [...this.#polls.values()].filter(({ isBusy }) => isBusy).length;
      if (poll.isBusy || nowMs < poll.dueMs || busy >= MAX_POLLS) continue;
      Object.assign(poll, { dueMs: nowMs + POLL_MS.usual, beganMs: nowMs, isBusy: true });
      void this.#list(repository)
        .catch((error: unknown) => this.#complain(repository.job, error))
        .finally(() => {
          poll.isBusy = false;
          void this.#ticks.now();
        });
    }
  }

  async #list(repository: Repository): Promise<void> {
    const { loop, ensureProgram } = this.#parts;
    const [{ job, revision, url }, { signal }] = [repository, this.#stopped];
    let [listing, failure]: [Listing | null, string | null] = [null, null];
    try {
      await ensureProgram("git", signal);
      if (isSsh(url)) await ensureProgram("ssh", signal);
      if (repository.pause === null)
        listing = await listBranches(repository, this.#accessTo(repository), signal);
    } catch (error) {
      const { message, hint } = faultOf(error);
      failure = sentences(message, hint).slice(0, MAX_CAUSE_CHARACTERS).toWellFormed();
    }
    const { replica, timeMs, isManager } = loop.node;
    // The words of a failure may differ each time, and must not fill the log.
    const hasChanged =
      isNews(replica.state, repository, listing, timeMs) ||
      failure?.replaceAll(/\d/g, "") !== repository.failure?.replaceAll(/\d/g, "");
    if (hasChanged && isManager && !signal.aborted)
      await write(this.#parts, { kind: "git-listing", job, revision, listing, failure });
  }

  #begin(work: Work): void {
    const [{ job }, abort] = [work.branch, new AbortController()];
    const signal = AbortSignal.any([
      abort.signal,
      this.#stopped.signal,
      AbortSignal.timeout(ATTEMPT_MS),
    ]);
    this.#running.set(job, { run: work.run.id, builder: work.builder.id, abort });
    void Promise.try(() => attempt(this.#parts, work, this.#accessTo(work.repository), signal))
      .catch((error: unknown) => {
        this.#complain(job, error);
        return pause(TICK_MS.repositories, signal);
      })
      .finally(() => {
        this.#running.delete(job);
        // The attempt may have found that the branch has moved on.
        void this.poll(work.repository.job).catch(() => undefined);
      });
  }

  #accessTo({ job, url, hostKeys }: Repository): Access {
    const { loop, vault } = this.#parts;
    const name = jobSecretName("git", job);
    const content = vault.open(name, loop.node.replica.state.secrets.get(name)?.data ?? "");
    const { key, login } = credentialsSchema.parse(parseJson(Buffer.from(content).toString()));
    return { url, hostKeys, key, login };
  }

  #complain(job: string, error: unknown): void {
    this.#parts.log(`Cannot follow the repository of ${job}: ${messageOf(error)}`);
  }
}
