import { join } from "node:path";
import type { Credentials } from "../../../contract/data/backups.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { someInWords } from "../../../lib/words.ts";
import { placesOf } from "../../../runtime/data/places.ts";
import { removeTree, statOrNull, treeBytes } from "../../../runtime/data/tools.ts";
import type { DataHost, Work } from "../../../runtime/data/work.ts";
import type { DataResult, OrderOf } from "../../../state/data/records.ts";
import { isLocal, isPath, requireServer } from "./address.ts";
import {
  type BackupParts,
  ensurePrograms,
  folderOf,
  presentState,
  type TaskContext,
} from "./context.ts";
import { downloadData, uploadData } from "./data-snapshot.ts";
import { openRepository, snapshotsToRestore } from "./repository.ts";
import type { BackupTask } from "./requests.ts";
import type { Access } from "./restic.ts";
import { restoreCluster } from "./restoration.ts";
import { recordNamed, planVolume, usualTarget } from "./restore-plan.ts";
import { snapshotView } from "./snapshots.ts";
import { uploadState } from "./state-snapshot.ts";
import { addTarget, listingOf, targetNamed } from "./targets.ts";
import { keepUp } from "./upkeep.ts";
import { otherWriter } from "./writers.ts";
import { beginClone } from "./clone-start.ts";

const MAX_CACHE_BYTES = 1 << 30;

/** All that a node does with repositories. Its methods throw OrchError. */
export class RepositoryWork {
  readonly #parts: BackupParts;
  #users = 0;
  #trimmed: Promise<unknown> = Promise.resolve();
  /** The steps of a restore share a folder, so they take turns. */
  #restored: Promise<unknown> = Promise.resolve();

  constructor(parts: BackupParts) {
    this.#parts = parts;
  }

  perform(
    host: DataHost,
    order: OrderOf<"upload" | "download">,
    credentials: Credentials,
    { signal, progress }: Work,
  ): Promise<DataResult> {
    const parts = this.#parts;
    return this.#withCache(async (cache) => {
      const access = { repository: order.target.repository, credentials, cache, signal };
      await ensurePrograms(parts, access.repository, signal);
      await openRepository(access);
      const places = await placesOf(host, order.parts);
      if (order.kind === "download") return downloadData(access, { host, places }, order, progress);
      const findings = { isLocal: await isLocal(access.repository) };
      if (order.volumes.length > 0)
        return { ...(await uploadData(access, places, order, progress)), findings };
      const lacking = await uploadState(parts, access, order, progress);
      if (lacking.length > 0) {
        // Nothing is pruned, because an older snapshot may have the only copy.
        const message = `The state was saved without ${someInWords(lacking)}, which no node holds`;
        throw new OrchError(fault("image-missing", message, "Send it again with `orch run`."));
      }
      const { failure, ...found } = await keepUp(access, order, parts.log);
      return { findings: { ...findings, ...found, isSaved: true }, ...(failure && { failure }) };
    });
  }

  answer(context: TaskContext, task: BackupTask): Promise<unknown> {
    return this.#withCache(async () => {
      const state = await presentState(context);
      if (task.kind === "add") return addTarget(context, task.name, task.input);
      if (task.kind === "clone") return beginClone(context, task);
      if (task.kind === "snapshots") {
        const { snapshots } = await listingOf(context, targetNamed(state, task.name));
        // A round may have begun meanwhile.
        const target = targetNamed(await presentState(context), task.name);
        return snapshots.map((each) =>
          Object.assign(snapshotView(state, each), { otherWriter: otherWriter(target, each) }),
        );
      }
      if (task.kind === "cluster") {
        const step = this.#restored.then(() => restoreCluster(context, task.input));
        this.#restored = step.then(
          () => null,
          () => null,
        );
        return step;
      }
      const record = recordNamed(state, task.name, task.input.slot);
      const name = task.input.target ?? usualTarget(state, record);
      const listing = await listingOf(context, targetNamed(state, name));
      const all = snapshotsToRestore(listing, task.input.snapshot ?? task.input.atMs);
      const target = targetNamed(await presentState(context), name);
      return planVolume(
        state,
        recordNamed(state, task.name, record.slot),
        { target, all, nowMs: Date.now() - state.dateOffsetMs },
        task.input,
      );
    });
  }

  /** Opens a repository for a caller that reads it. */
  use<Result>(
    where: Omit<Access, "cache">,
    read: (access: Access) => Promise<Result>,
  ): Promise<Result> {
    return this.#withCache(async (cache) => {
      await ensurePrograms(this.#parts, where.repository, where.signal);
      await openRepository({ ...where, cache });
      return read({ ...where, cache });
    });
  }

  async probe(repository: string, marker: string, signal: AbortSignal): Promise<void> {
    await requireServer(repository);
    if (
      isPath(repository) &&
      (await statOrNull(join(repository, marker)).catch(() => null)) === null
    ) {
      const message = `It does not share the folder ${repository} with the manager`;
      throw new OrchError(
        fault("invalid", message, "Mount the same storage there on all nodes, or use S3 or SFTP."),
      );
    }
    await ensurePrograms(this.#parts, repository, signal);
  }

  /** restic has no limit for its cache, so the last user deletes one that is too large. */
  async #withCache<Result>(use: (cache: string) => Promise<Result>): Promise<Result> {
    const cache = folderOf(this.#parts, "cache");
    this.#users += 1;
    try {
      await this.#trimmed;
      return await use(cache);
    } finally {
      if (--this.#users === 0)
        this.#trimmed = treeBytes(cache, new AbortController().signal)
          .then((bytes) => (bytes > MAX_CACHE_BYTES ? removeTree(cache) : undefined))
          .catch(() => this.#parts.log(`Cannot tidy ${cache}`));
    }
  }
}
