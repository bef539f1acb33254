import { createHash } from "node:crypto";
import { lstat, mkdir, readFile } from "node:fs/promises";
import { dirname, join, posix, resolve } from "node:path";
import { z } from "zod";
import { replaceFile } from "../../../../io/files.ts";
import { codeOf, fault, OrchError } from "../../../../lib/errors.ts";
import { someInWords } from "../../../../lib/words.ts";
import type { ContainerSpec } from "../../../../runtime/engine.ts";
import { CONFLICT_HINT, isSeeded, type Seed, sourcesIn } from "../../../../state/tasks/seeds.ts";
import { flush, homeAround } from "../seeds.ts";
import { filesAt, LivePath } from "./live-path.ts";
import {
  closestOf,
  type Files,
  FOLDER,
  isWithin,
  type Step,
  stepsOf,
  UNFINISHED,
} from "./merge.ts";
import type { EditsAnswer, EditsAsked } from "./request.ts";

/* Brings the edits of a sender into a path to which tasks write too. See decision 0149. */

/** No job has such a name, so no task mounts this folder. */
const RECORDS = ".orch-sent";
const MAX_APPLIED = 50;

/** What a node has put into one path. */
const recordSchema = z.object({
  identity: z.string(),
  files: z.array(
    z.tuple([
      z.string(),
      z.object({
        content: z.string(),
        isExecutable: z.boolean().optional(),
        sender: z.string().optional(),
      }),
    ]),
  ),
  /** What each service last started with. Until its edition changes, its tasks change nothing. */
  services: z.record(z.string(), z.object({ edition: z.string().nullable(), digest: z.string() })),
  /** The keys of the contents that the path has had. */
  applied: z.array(z.string()),
  /** The fingerprint of the seed that came with --overwrite. */
  overwrites: z.string().optional(),
});
type SentRecord = z.infer<typeof recordSchema>;

/** Calls `use` with the path of a seed's unpacked content. Throws if this node cannot get it. */
export type WithContent = <T>(
  seed: Pick<Seed, "source" | "content">,
  use: (top: string) => Promise<T>,
) => Promise<T>;

type Edit = NonNullable<ContainerSpec["edits"]>[number];
type Start = Pick<ContainerSpec, "job" | "service" | "volumes">;

export class Edits {
  readonly #homes: string;
  readonly #containers: () => readonly Pick<ContainerSpec, "volumes">[];
  /** By job, because the paths of two versions may contain each other. */
  readonly #turns = new Map<string, Promise<unknown>>();
  /** By the path of a seed: its last content that has changed files, and how it has left them. */
  readonly #merged = new Map<string, { content: string; stamps: Map<string, string> }>();

  /** `homes` is the folder with the homes of all jobs. `containers` are those of this node. */
  constructor(homes: string, containers: () => readonly Pick<ContainerSpec, "volumes">[]) {
    this.#homes = homes;
    this.#containers = containers;
  }

  /** Answers the request `EDITS`. */
  check(asked: EditsAsked, open: WithContent): Promise<EditsAnswer> {
    return this.#inTurn(asked.job, async () => {
      const { job, seed, before, after, mode } = asked;
      const live = this.#live(job, seed);
      if (await live.isLinked()) {
        const message = `${seed.path} is or lies behind a symbolic link, which orch does not follow`;
        const hint = "Edit the files on that node, and give the mount `x-orch: {copy: none}`.";
        throw new OrchError(fault("conflict", message, hint));
      }
      const identity = await live.identity();
      if (identity === null) return { changed: after.map(({ name }) => name), conflict: null };
      let record = await this.#load(job, seed, identity);
      if (record === null) {
        const earlier = before[0]?.seed;
        const files = earlier && (await filesOf(earlier, open));
        const services = files
          ? before.map((u) => [u.name, started(u.seed, u.sources, files)])
          : [];
        record = {
          ...blank(identity, files ?? new Map(), earlier ? [earlier.content] : []),
          services: Object.fromEntries(services),
        };
      }
      const base = new Map(record.files);
      // A plan has sent nothing, and a worker gets only its tasks' seeds. `apply` compares again.
      const wanted = await filesOf(seed, open);
      const scopes = after.flatMap(({ sources }) => scopesOf(seed, sources));
      const steps = wanted ? await stepsOf({ base, wanted, seed }, scopes, live) : [];
      const changed = after.filter(({ name, sources }) => {
        if (wanted === null) return true;
        const [own, { digest }] = [scopesOf(seed, sources), started(seed, sources, wanted)];
        const isTouched = steps.some((step) => own.some((scope) => isWithin(step.name, scope)));
        return isTouched || (record.services[name]?.digest ?? digest) !== digest;
      });
      const conflict = conflictOf(seed, steps);
      if (mode === "overwrite" || (mode === "run" && conflict === null)) {
        const due = new Set(steps.map(({ name }) => name));
        for (const [name, entry] of wanted ?? [])
          if (!due.has(name) && scopes.some((scope) => isWithin(name, scope)))
            base.set(name, entry);
        const overwrites = mode === "overwrite" ? seed.fingerprint : undefined;
        await this.#save(job, seed, { ...record, files: [...base], overwrites });
      }
      return { changed: changed.map(({ name }) => name), conflict };
    });
  }

  /**
   * Updates what a new container mounts of the path. `fill` creates a missing path, and returns
   * whether it did. Throws OrchError `engine-refused`, and changes nothing, if a task has changed a
   * file that the sender has changed too.
   */
  apply(
    container: Start,
    edit: Edit,
    open: WithContent,
    fill: (() => Promise<boolean>) | null,
  ): Promise<void> {
    return this.#inTurn(container.job, async () => {
      const isFilled = (await fill?.()) === true;
      const live = this.#live(container.job, edit);
      const identity = await live.identity();
      // The engine reports a missing path, whose disk may not be mounted.
      if (identity === null) return;
      const known = isFilled ? null : await this.#load(container.job, edit, identity);
      if (known?.services[container.service]?.edition === (edit.edition ?? null)) return;
      let isOpened = false;
      await open(edit, async (top) => {
        isOpened = true;
        const wanted = await filesAt(top, edit.sender);
        let record = isFilled ? blank(identity, wanted, []) : known;
        if (record === null) {
          // Recovered data may be older than the last edits.
          const versions = [wanted];
          for (const content of edit.earlier)
            versions.push((await filesOf({ ...edit, content }, open)) ?? wanted);
          // So may a folder that was there before the first task.
          if (fill !== null) versions.push(new Map());
          const closest = (await closestOf(versions, live.read)) ?? wanted;
          record = blank(identity, closest, [...edit.earlier, edit.content]);
        }
        const due = withoutSuperseded(wanted, edit, record);
        await this.#merge({ container, edit, live, top, wanted: due }, record);
      }).catch((error: unknown) => {
        // Data that has moved or was restored must start, also if the cluster has lost the seed.
        if (isOpened || known !== null) throw error;
      });
    });
  }

  /** Whether an edit has written or deleted the file last. After the node's restart, none has. */
  async isEdited(path: string): Promise<boolean> {
    const stamps = [...this.#merged.values()].flatMap((each) => each.stamps.get(path) ?? []);
    return stamps.length > 0 && stamps.includes(await stampOf(path));
  }

  async #merge(
    work: { container: Start; edit: Edit; live: LivePath; top: string; wanted: Files },
    record: SentRecord,
  ): Promise<void> {
    const { container, edit, live, top, wanted } = work;
    const [base, sources] = [new Map(record.files), sourcesIn(edit, container)];
    const scopes = scopesOf(edit, sources);
    const all = await stepsOf({ base, wanted, seed: edit }, scopes, live);
    const overwrites = record.overwrites === edit.fingerprint;
    const open = all.filter(
      ({ name, conflict }) => conflict && !overwrites && base.get(name)?.content !== UNFINISHED,
    );
    // A rollback must not fail for what a task has written since, and must not return it either.
    if (open.length > 0 && !record.applied.includes(edit.content)) {
      const message = `${edit.source} cannot be updated, because ${conflictOf(edit, open)}`;
      throw new OrchError(fault("engine-refused", message, CONFLICT_HINT));
    }
    const kept = open.filter(({ conflict }) => conflict === "changed");
    const steps = all.filter(({ name }) => !kept.some((each) => isWithin(name, each.name)));
    const { [container.service]: _, ...others } = record.services;
    if (steps.length > 0) {
      const begun = new Map(base);
      for (const { name } of steps) begun.set(name, { ...base.get(name), content: UNFINISHED });
      await this.#save(container.job, edit, { ...record, files: [...begun], services: others });
      await this.#perform(work, steps, top);
    }
    const isOwn = ([name]: readonly [string, unknown]): boolean =>
      scopes.some((scope) => isWithin(name, scope));
    await this.#save(container.job, edit, {
      identity: (await live.identity()) ?? record.identity,
      files: [...[...base].filter((each) => !isOwn(each)), ...[...wanted].filter(isOwn)],
      services: { ...others, [container.service]: started(edit, sources, wanted) },
      applied: [...new Set([edit.content, ...record.applied])].slice(0, MAX_APPLIED),
      overwrites: overwrites ? record.overwrites : undefined,
    });
  }

  async #perform(
    {
      container,
      edit,
      live,
      wanted,
    }: { container: Start; edit: Edit; live: LivePath; wanted: Files },
    steps: readonly Step[],
    top: string,
  ): Promise<void> {
    const users = [container, ...this.#containers()];
    const mounted = new Set(users.flatMap((each) => scopesOf(edit, sourcesIn(edit, each))));
    const aside = join(this.#homes, RECORDS, "replaced", container.job, new Date().toISOString());
    for (const { name, conflict } of steps.toReversed()) {
      const isFolder = (await live.read(name)) === FOLDER;
      if (conflict !== null && !(isFolder && (wanted.get(name)?.content ?? FOLDER) === FOLDER))
        await live.setAside(name, join(aside, posix.basename(edit.path), name));
      if (!wanted.has(name) && !mounted.has(name)) await live.remove(name);
    }
    for (const { name } of steps)
      if (wanted.has(name)) await live.write(name, join(top, name), mounted.has(name));
    await flush(edit.path);
    const earlier = this.#merged.get(edit.path);
    const stamps = earlier?.content === edit.content ? earlier.stamps : new Map<string, string>();
    for (const path of steps.map(({ name }) => join(edit.path, name)))
      stamps.set(path, await stampOf(path));
    this.#merged.set(edit.path, { content: edit.content, stamps });
  }

  #live(job: string, { path, source }: Seed): LivePath {
    const home = homeAround(path, join(this.#homes, job));
    // Outside the home, the folder of the project is the last one that no task can have replaced.
    const depth = Math.max(1, source.split("/").filter((part) => /[^.]/.test(part)).length);
    const anchor = isSeeded(path, { path: home }) ? home : resolve(path, "../".repeat(depth));
    return new LivePath(anchor, path);
  }

  #inTurn<T>(job: string, work: () => Promise<T>): Promise<T> {
    const done = (this.#turns.get(job) ?? Promise.resolve()).then(work, work);
    this.#turns.set(job, done);
    return done.finally(() => this.#turns.get(job) === done && this.#turns.delete(job));
  }

  #fileOf(job: string, { path }: Seed): string {
    // The record of a mirrored path is in its set, so that it follows the files.
    return join(homeAround(path, this.#homes), RECORDS, `${hashOf(`${job}:${path}`)}.json`);
  }

  /** Returns null if the node has no record, or one of the data that was there before. */
  async #load(job: string, seed: Seed, identity: string): Promise<SentRecord | null> {
    const text = await readFile(this.#fileOf(job, seed), "utf8").catch((error: unknown) => {
      if (codeOf(error) !== "ENOENT") throw error;
      return "null";
    });
    const record = recordSchema.nullable().parse(JSON.parse(text));
    return record?.identity === identity ? record : null;
  }

  async #save(job: string, seed: Seed, record: SentRecord): Promise<void> {
    await mkdir(dirname(this.#fileOf(job, seed)), { recursive: true, mode: 0o700 });
    await replaceFile(this.#fileOf(job, seed), JSON.stringify(record), { sync: "folder" });
  }
}

/** What a service of a later deployment has brought stays, because older files would undo it. */
function withoutSuperseded(wanted: Files, edit: Edit, record: SentRecord): Files {
  const scopes = (edit.later ?? [])
    .filter(({ service, edition }) => record.services[service]?.edition === edition)
    .flatMap(({ sources }) => scopesOf(edit, sources));
  const isSuperseded = ([name]: readonly [string, unknown]): boolean =>
    scopes.some((scope) => isWithin(name, scope));
  return new Map([
    ...[...wanted].filter((each) => !isSuperseded(each)),
    ...record.files.filter(isSuperseded),
  ]);
}

/** Changes with each write, but not with the owner, which many images set when they start. */
async function stampOf(path: string): Promise<string> {
  const stats = await lstat(path, { bigint: true }).catch(() => null);
  return stats === null ? "" : `${stats.ino} ${stats.size} ${stats.mtimeNs}`;
}

function blank(identity: string, files: Files, applied: string[]): SentRecord {
  return { identity, files: [...files], services: {}, applied };
}

function filesOf(seed: Seed, open: WithContent): Promise<Files | null> {
  return open(seed, (top) => filesAt(top, seed.sender)).catch(() => null);
}

function scopesOf({ path }: Seed, sources: readonly string[]): readonly string[] {
  return sources.map((source) => posix.relative(path, source));
}

function started(
  seed: Seed,
  sources: readonly string[],
  files: Files,
): SentRecord["services"][string] {
  const scopes = scopesOf(seed, sources);
  const lines = [...files]
    .filter(([name, { content }]) => content !== FOLDER && scopes.some((s) => isWithin(name, s)))
    .map(([name, { content, isExecutable }]) => [name, content, isExecutable].join("\0"));
  return { edition: seed.edition ?? null, digest: hashOf(lines.toSorted().join("\0")) };
}

function hashOf(text: string): string {
  return createHash("sha256").update(text).digest("hex");
}

function conflictOf({ path }: Seed, steps: readonly Step[]): string | null {
  const named = (kind: Step["conflict"]): readonly string[] =>
    steps.flatMap(({ name, conflict }) => (conflict === kind ? name || posix.basename(path) : []));
  const [changed, foreign] = [named("changed"), named("foreign")];
  if (changed.length > 0)
    return `the node has its own version of ${someInWords(changed)}, which would be overwritten`;
  if (foreign.length === 0) return null;
  return `you lack ${someInWords(foreign)}, which another checkout has sent and which would be deleted`;
}
