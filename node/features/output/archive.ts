import { mkdir, readdir, readFile, rm, statfs } from "node:fs/promises";
import { dirname, join } from "node:path";
import { z } from "zod";
import { readJsonFile, replaceFile, syncFolder } from "../../../io/files.ts";
import { orNull } from "../../../lib/errors.ts";
import type { LogLine, LogOrigin } from "../../../runtime/engine.ts";
import { minFreeBytes } from "../../machine/disk-pressure.ts";
import type { NodeSettings } from "../../machine/settings/settings.ts";
import {
  Draft,
  listSegments,
  type Segment,
  SEGMENT_BYTES,
  type TimedLine,
  writeSegment,
} from "../../storage/lines/segments.ts";
import { bytesOf, evictions } from "./eviction.ts";
import { indexOfTask, partsOfSlot } from "./scope.ts";

/*
 *     output/JOB/TASK.TIME/*.zst       the lines of one container
 *     output/JOB/TASK.TIME/about.json  written last; a folder without it is deleted at the start
 *     output/JOB/lost.json             for each service, up to when output was deleted
 */

const ABOUT_FILE = "about.json";
const LOST_FILE = "lost.json";
const MIB = 1024 * 1024;
const AUTO_BYTES = 1024 * MIB;
const AUTO_SHARE = 0.05;
/** On a disk that is almost full, the archive may still grow to this size. */
const LEAST_BYTES = 16 * MIB;
/** The last space belongs to the Raft log, because the node ends if it cannot write that. */
const UNTOUCHED_BYTES = 32 * MIB;
/** Both names have six letters, so the text of each line begins at the same place. */
const STREAM_LENGTH = "stdout ".length;

const aboutSchema = z.object({
  task: z.string(),
  slot: z.string(),
  container: z.string(),
  startedAtMs: z.number().nullable(),
  savedAtMs: z.number(),
  segmentCount: z.int(),
});
const lostSchema = z.record(z.string(), z.object({ untilMs: z.number(), task: z.string() }));

/** The saved output of one container of a task. */
export interface Saved extends z.infer<typeof aboutSchema> {
  readonly job: string;
  readonly service: string;
  readonly folder: string;
  readonly segments: Segment[];
  /** False while it is written. */
  isComplete: boolean;
}

export type ArchiveSettings = Pick<
  NodeSettings,
  "dataDir" | "logMaxAgeMs" | "logMaxSizeMib" | "minFreeDiskMib"
>;

/** Whether the output was saved after the container's last run. */
export function isCurrent(saved: Saved, { container, startedAtMs }: LogOrigin): boolean {
  return saved.container === container && saved.startedAtMs === startedAtMs;
}

export function savedLine({ timeMs, text }: TimedLine): LogLine {
  const stream = text.startsWith("stderr") ? "stderr" : "stdout";
  return { stream, timeMs, text: text.slice(STREAM_LENGTH) };
}

/** Keeps the output of ended tasks on this node. It makes one change at a time. */
export class OutputArchive {
  readonly #settings: ArchiveSettings;
  readonly #folder: string;
  #saved: Saved[] = [];
  /** By job. */
  readonly #lost = new Map<string, z.infer<typeof lostSchema>>();
  /** The size of the archive when the disk ran short. Null while the disk has room. */
  #roomBytes: number | null = null;
  #loaded: Promise<void> | null = null;
  #changes: Promise<unknown> = Promise.resolve();

  constructor(settings: ArchiveSettings) {
    this.#settings = settings;
    this.#folder = join(settings.dataDir, "output");
  }

  async list(): Promise<readonly Saved[]> {
    await (this.#loaded ??= this.#load());
    return this.#saved.filter(({ isComplete }) => isComplete);
  }

  /** The jobs of which something is stored. */
  async jobs(): Promise<ReadonlySet<string>> {
    await this.list();
    return new Set([...this.#saved.map(({ job }) => job), ...this.#lost.keys()]);
  }

  /** The tasks of a job of which something is stored. */
  async tasksOf(job: string): Promise<readonly string[]> {
    const saved = (await this.list()).filter((each) => each.job === job);
    return [...saved, ...Object.values(this.#lost.get(job) ?? {})].map(({ task }) => task);
  }

  /** Up to which time output of a job or service is gone; 0 if none is. Call `list` first. */
  lostUntilMs(job: string, service: string | null, fromIndex: number): number {
    const marks = Object.entries(this.#lost.get(job) ?? {}).filter(
      ([name, { task }]) => (service ?? name) === name && indexOfTask(task) >= fromIndex,
    );
    return Math.max(0, ...marks.map(([, { untilMs }]) => untilMs));
  }

  /** Saves a container's output durably, unless that was done. Throws if that fails. */
  save(task: string, origin: LogOrigin, lines: () => AsyncIterable<LogLine>): Promise<void> {
    return this.#change(async () => {
      const { slot, container, startedAtMs } = origin;
      if (this.#saved.some((old) => old.task === task && isCurrent(old, origin))) return;
      await this.#delete((old) => old.task === task && old.container === container);
      const about = { task, slot, container, startedAtMs, savedAtMs: Date.now(), segmentCount: 0 };
      const parts = partsOfSlot(slot);
      if (this.#settings.logMaxSizeMib === 0) return this.#markLost({ task, ...parts }, Date.now());
      const folder = join(this.#folder, parts.job, `${task}.${about.savedAtMs}`);
      const saved: Saved = { ...about, ...parts, folder, segments: [], isComplete: false };
      try {
        await mkdir(folder, { recursive: true, mode: 0o700 });
        this.#saved.push(saved);
        const firstMs = await this.#write(saved, lines());
        const text = JSON.stringify({ ...about, segmentCount: saved.segmentCount });
        await replaceFile(join(folder, ABOUT_FILE), text, { sync: "folder" });
        await syncFolder(dirname(folder));
        saved.isComplete = true;
        if (origin.mayBeRotated && firstMs !== null) await this.#markLost(saved, firstMs);
      } catch (error) {
        await this.#delete((each) => each === saved);
        throw error;
      }
      if (saved.segmentCount > 0 && saved.segments.length === 0)
        await this.#delete((each) => each === saved);
      await this.#trim();
    });
  }

  /** Notes that a task's output could not be saved. */
  noteLoss(task: string, slot: string): Promise<void> {
    return this.#change(() => this.#markLost({ task, ...partsOfSlot(slot) }, Date.now()));
  }

  /** Deletes the output of those tasks of a job that were created before the log index. */
  forget(job: string, beforeIndex: number): Promise<void> {
    const isOld = ({ task }: { task: string }): boolean => indexOfTask(task) < beforeIndex;
    return this.#change(async () => {
      await this.#delete((saved) => saved.job === job && isOld(saved));
      if (!Object.values(this.#lost.get(job) ?? {}).every(isOld)) return;
      this.#lost.delete(job);
      const isEmpty = !this.#saved.some((saved) => saved.job === job);
      await rm(join(this.#folder, job, isEmpty ? "" : LOST_FILE), { recursive: true, force: true });
    });
  }

  /** Deletes what is too old, or does not fit. */
  trim(): Promise<void> {
    return this.#change(() => this.#trim());
  }

  #change(work: () => Promise<void>): Promise<void> {
    const done = this.#changes.then(() => this.list()).then(work);
    this.#changes = done.catch(() => undefined);
    return done;
  }

  /** Returns the time of the first line. */
  async #write(saved: Saved, lines: AsyncIterable<LogLine>): Promise<number | null> {
    let draft = new Draft();
    let firstMs: number | null = null;
    const seal = async (): Promise<void> => {
      const { bavail, bsize } = await statfs(saved.folder);
      if (bavail * bsize < UNTOUCHED_BYTES) throw new Error("the disk is full");
      saved.segments.push(await writeSegment(saved.folder, saved.segmentCount++, draft));
      draft = new Draft();
      await this.#trim();
    };
    for await (const { stream, timeMs, text } of lines) {
      firstMs ??= timeMs;
      draft.add(timeMs, `${stream} ${text}`);
      if (draft.length >= SEGMENT_BYTES) await seal();
    }
    if (draft.length > 0) await seal();
    return firstMs;
  }

  async #trim(): Promise<void> {
    if (this.#saved.length === 0) return;
    const retention = { maxAgeMs: this.#settings.logMaxAgeMs, maxBytes: await this.#budgetBytes() };
    const present = this.#saved.filter((each) => each.isComplete || each.segments.length > 0);
    const due = evictions(present, retention, Date.now());
    // With the newest first, the mark of each service is written once.
    for (const { output, lastMs } of due.toSorted((a, b) => b.lastMs - a.lastMs))
      if (output.segments.length > 0) await this.#markLost(output, lastMs);
    for (const { output } of due) {
      const first = output.segments.shift();
      if (first !== undefined) await rm(first.path, { force: true });
    }
    const touched = new Set(due.map(({ output }) => output));
    await this.#delete(
      (each) => touched.has(each) && each.isComplete && each.segments.length === 0,
    );
  }

  /** When the disk runs short, the archive stops growing. It does not give up what it has. */
  async #budgetBytes(): Promise<number> {
    const { logMaxSizeMib, minFreeDiskMib } = this.#settings;
    const { blocks, bavail, bsize } = await statfs(this.#folder);
    const autoBytes = Math.min(AUTO_BYTES, blocks * bsize * AUTO_SHARE);
    const spareBytes = bavail * bsize - minFreeBytes(blocks * bsize, minFreeDiskMib);
    const usedBytes = bytesOf(this.#saved);
    if (spareBytes >= 0) this.#roomBytes = null;
    else this.#roomBytes ??= usedBytes;
    return Math.min(
      logMaxSizeMib === null ? autoBytes : logMaxSizeMib * MIB,
      Math.max(LEAST_BYTES, this.#roomBytes ?? Infinity),
    );
  }

  async #markLost(
    { job, service, task }: Pick<Saved, "job" | "service" | "task">,
    untilMs: number,
  ): Promise<void> {
    const marks = this.#lost.get(job) ?? {};
    if (Object.hasOwn(marks, service) && (marks[service]?.untilMs ?? 0) >= untilMs) return;
    const next = { ...marks, [service]: { untilMs, task } };
    this.#lost.set(job, next);
    // On a full disk, the mark stays in memory.
    await mkdir(join(this.#folder, job), { recursive: true, mode: 0o700 })
      .then(() => replaceFile(join(this.#folder, job, LOST_FILE), JSON.stringify(next)))
      .catch(() => undefined);
  }

  async #delete(isMeant: (saved: Saved) => boolean): Promise<void> {
    const meant = this.#saved.filter(isMeant);
    if (meant.length > 0) this.#saved = this.#saved.filter((saved) => !isMeant(saved));
    for (const { folder } of meant) await rm(folder, { recursive: true, force: true });
  }

  async #load(): Promise<void> {
    for (const job of await readdir(this.#folder).catch(() => [])) {
      this.#lost.set(job, readJsonFile(join(this.#folder, job, LOST_FILE), lostSchema) ?? {});
      for (const name of await readdir(join(this.#folder, job)).catch(() => [])) {
        if (name === LOST_FILE) continue;
        const folder = join(this.#folder, job, name);
        const text = await readFile(join(folder, ABOUT_FILE), "utf8").catch(() => "");
        const about = orNull(() => aboutSchema.parse(JSON.parse(text)));
        if (about === null) await rm(folder, { recursive: true }).catch(() => undefined);
        else {
          const segments = await listSegments(folder);
          this.#saved.push({
            ...about,
            ...partsOfSlot(about.slot),
            folder,
            segments,
            isComplete: true,
          });
        }
      }
    }
  }
}
