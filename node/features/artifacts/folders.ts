import { randomUUID } from "node:crypto";
import { existsSync, renameSync } from "node:fs";
import { mkdir, readdir, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { fault, faultOf, messageOf, OrchError } from "../../../lib/errors.ts";
import { HOMES } from "../../../runtime/data/paths.ts";
import { closeHomes } from "../../../runtime/private-homes.ts";
import { FetchProgress } from "../../../runtime/docker/images/pull-progress.ts";
import type { ContainerSpec, PullContext } from "../../../runtime/engine.ts";
import { TOP, unpackEntries } from "../../../runtime/folder-archive.ts";
import type { Seed } from "../../../state/tasks/seeds.ts";
import { dataHome } from "../../../state/tasks/volume.ts";
import { Repeated } from "../../../io/repeated.ts";
import { type Artifacts, REPORT_MS } from "./artifacts.ts";
import { Edits, type WithContent } from "./edits/edits.ts";
import type { EditsAnswer, EditsAsked } from "./edits/request.ts";
import type { Keeper } from "./keeper.ts";
import { fillOnce, homeAround, flush, isPresent } from "./seeds.ts";

const SWEEP_MS = 30_000;

type Folder = Pick<NonNullable<ContainerSpec["folders"]>[number], "source" | "content">;
type Waiter = Pick<PullContext, "progress" | "isWanted">;

export interface FolderParts {
  /** Nothing else may use this folder. */
  readonly folder: string;
  readonly artifacts: Pick<Artifacts, "withFile" | "find"> & {
    readonly room: Pick<Artifacts["room"], "require">;
  };
  readonly keeper: Pick<Keeper, "provide">;
  /** The containers that run on this node, or may still start. */
  readonly containers: () => readonly Pick<ContainerSpec, "folders" | "volumes">[];
  /** False while tasks may run that `containers` leaves out. */
  readonly knowsTasks: () => boolean;
  readonly log: (line: string) => void;
}

/**
 * The unpacked folders of this node's tasks. Each is named by its key, appears whole or not at all,
 * and never changes. See decision 0086.
 */
export class Folders {
  readonly #parts: FolderParts;
  /** By the name of the folder, or the path of a seed. */
  readonly #arriving = new Map<string, { waiters: Set<Waiter>; done: Promise<void> }>();
  /** The names of the seeds that are unpacked for a comparison. */
  readonly #opened = new Set<string>();
  readonly #edits: Edits;

  constructor(parts: FolderParts) {
    this.#parts = parts;
    this.#edits = new Edits(HOMES, parts.containers);
  }

  /** Begins to delete unused folders. Returns a function that ends this. */
  start(): () => void {
    const sweeps = new Repeated(async () => {
      // A move, a restore or an earlier release may have created the first home.
      await closeHomes();
      await this.sweep().catch((error: unknown) =>
        this.#parts.log(`Cannot tidy ${this.#parts.folder}: ${messageOf(error)}`),
      );
      return SWEEP_MS;
    });
    void sweeps.now();
    return () => sweeps.stop();
  }

  /** Returns the path of the folder, and first fetches it if it is missing. Throws OrchError. */
  async provide(folder: Folder, waiter: Waiter): Promise<string> {
    const name = nameOf(folder);
    const path = join(this.#parts.folder, name, TOP);
    if (existsSync(path)) return path;
    await this.#share(name, waiter, (waiters) => this.#keep(folder, waiters));
    return path;
  }

  /** Creates the missing paths of a container's seeds, and applies its edits. Throws OrchError. */
  async fill(
    container: Pick<ContainerSpec, "job" | "service" | "volumes" | "seeds" | "edits">,
    waiter: Waiter,
  ): Promise<void> {
    const { job, seeds = [], edits } = container;
    const create = async (seed: Seed): Promise<boolean> => {
      const { path } = seed;
      const isMissing = !(await isPresent(path).catch(() => false));
      await this.#share(path, waiter, (waiters) =>
        fillOnce(path, homeAround(path, dataHome(job)), (into) =>
          this.#unpack(seed, waiters, into),
        ).catch((error: unknown) => fail(seed, dirname(path), error)),
      );
      await closeHomes();
      return isMissing;
    };
    if (edits === undefined) for (const seed of seeds) await create(seed);
    for (const edit of edits ?? []) {
      const fill = seeds.some(({ path }) => path === edit.path) ? () => create(edit) : null;
      await this.#edits
        .apply(container, edit, this.#opener(waiter), fill)
        .catch((error: unknown) => {
          if (faultOf(error).code.startsWith("engine-")) throw error;
          fail(edit, edit.path, error);
        });
    }
  }

  /** Answers the request `EDITS`. */
  checkEdits(asked: EditsAsked, signal: AbortSignal): Promise<EditsAnswer> {
    const waiter = { progress: () => undefined, isWanted: () => !signal.aborted };
    return this.#edits.check(asked, this.#opener(waiter));
  }

  /** Whether the file is as an edit has left it. */
  isEdited(path: string): Promise<boolean> {
    return this.#edits.isEdited(path);
  }

  #opener(waiter: Waiter): WithContent {
    return async (folder, use) => {
      const name = randomUUID();
      const part = join(this.#parts.folder, name);
      this.#opened.add(name);
      try {
        await this.#unpack(folder, new Set([waiter]), part);
        return await use(join(part, TOP));
      } finally {
        await rm(part, { recursive: true, force: true }).finally(() => this.#opened.delete(name));
      }
    };
  }

  /** Lets all tasks that need `name` wait for one run of `work`. */
  #share(
    name: string,
    waiter: Waiter,
    work: (waiters: ReadonlySet<Waiter>) => Promise<void>,
  ): Promise<void> {
    const waiters = new Set<Waiter>();
    const arrival = this.#arriving.get(name) ?? {
      waiters,
      done: work(waiters).finally(() => this.#arriving.delete(name)),
    };
    this.#arriving.set(name, arrival);
    arrival.waiters.add(waiter);
    return arrival.done;
  }

  /** Deletes the folders that no task needs, and what a crash has left. */
  async sweep(): Promise<void> {
    const { folder, containers, knowsTasks } = this.#parts;
    if (!knowsTasks()) return;
    for (const name of existsSync(folder) ? await readdir(folder) : []) {
      const isUsed =
        this.#opened.has(name) ||
        containers().some(({ folders = [] }) => folders.map(nameOf).includes(name));
      const path = join(folder, name);
      if (isUsed || this.#arriving.has(name.split(".")[0] ?? "") || !existsSync(path)) continue;
      // A task that comes now must not find half a folder.
      const old = join(folder, randomUUID());
      renameSync(path, old);
      await rm(old, { recursive: true, force: true });
    }
  }

  async #keep(folder: Folder, waiters: ReadonlySet<Waiter>): Promise<void> {
    const path = join(this.#parts.folder, nameOf(folder));
    const part = `${path}.${randomUUID()}`;
    try {
      await this.#unpack(folder, waiters, part);
      await flush(part);
      await rm(path, { recursive: true, force: true });
      await rename(part, path);
    } catch (error) {
      await rm(part, { recursive: true, force: true }).catch(() => undefined);
      fail(folder, this.#parts.folder, error);
    }
  }

  async #unpack(folder: Folder, waiters: ReadonlySet<Waiter>, part: string): Promise<void> {
    const { artifacts } = this.#parts;
    const progress = new FetchProgress();
    const unwanted = new AbortController();
    const reports = setInterval(() => {
      const wanting = [...waiters].filter((waiter) => waiter.isWanted());
      if (wanting.length === 0) unwanted.abort(new Error("no task needs it any longer"));
      for (const waiter of wanting) waiter.progress(`${folder.source} ${progress.text}`);
    }, REPORT_MS);
    try {
      const bytes = await this.#sizeOf(folder);
      await artifacts.withFile(folder.content, unwanted.signal, progress.set, async (archive) => {
        await artifacts.room.require(bytes);
        await mkdir(part, { recursive: true, mode: 0o700 });
        await unpackEntries(archive, part);
      });
    } finally {
      clearInterval(reports);
    }
  }

  async #sizeOf({ content }: Folder): Promise<number> {
    const [held] = (await this.#parts.artifacts.find({ keys: [content] })).held;
    if (held !== undefined) return held.manifest.blobs.reduce((sum, { bytes }) => sum + bytes, 0);
    // A node that no longer holds the log may have it. The worker tries again.
    const { isComing } = await this.#parts.keeper.provide(content);
    const message = isComing
      ? "it is still being copied to its holders"
      : "no node that answers has it, so `orch run` must send it again";
    throw new OrchError(fault("not-found", message, ""));
  }
}

function fail({ source }: Folder, place: string, error: unknown): never {
  const message = `Cannot get ${source} onto this node: ${messageOf(error)}`;
  const hint =
    error instanceof OrchError
      ? faultOf(error).hint
      : `Check that ${place} is writable and not full.`;
  throw new OrchError(fault("engine-unavailable", message, hint), error);
}

function nameOf({ content }: Folder): string {
  return content.replace("sha256:", "");
}
