import { readdir, realpath, rename, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { z } from "zod";
import type { Command } from "../../daemon/launch.ts";
import { listingOf } from "../changes.ts";
import { requireSource } from "../checks.ts";
import {
  areAlike,
  isCurrent,
  isReliable,
  list,
  listRunning,
  type Moment,
  SETTLE_MS,
  thisMoment,
  writeChanges,
} from "../listing.ts";
import type { Place } from "../places.ts";
import { cloneCommand, hasReflinks } from "../reflinks.ts";
import { confined, LIVE_EXITS, PARTIAL_EXIT, RSYNC_FLAGS, rsyncSource } from "../rsync.ts";
import {
  captureFolder,
  dataIn,
  generationFolder,
  makeFolder,
  seal,
  sealOf,
  snapshotNote,
  unseal,
} from "../store.ts";
import {
  flush,
  jsonOrNull,
  outcomeOf,
  removeTree,
  runTool,
  statOrNull,
  treeBytes,
  treeInodes,
  type TreeSize,
} from "../tools.ts";
import { areEqual, patchFiles, type Trees } from "./blocks.ts";
import { fingerprintOf } from "./fingerprint.ts";
import { addMovedFiles, writeVisits } from "./visits.ts";
import { replaceFile, syncFolder } from "../../../io/files.ts";

/** A peer with an older generation than these compares all files. */
const KEPT_LISTINGS = 4;

/**
 * Settles a folder's copy. The patched files, which `$0` lists, get their times first, or rsync
 * would copy them again. The second rsync repairs whatever the first has left.
 */
const LAST_PASS = `sed -zn "s|^f [^ ]* [^ ]* |./|p" "$0" |
  rsync -t --modify-window=-1 --size-only --existing --from0 --files-from=- "$1" "$2" 2>/dev/null
  exec rsync ${RSYNC_FLAGS.join(" ")} --delete "$@"`;

/** This file in a listing says that the copy has the names and attributes of all its entries. */
const WHOLE = "whole";

/** rsync ends so if a folder above those in its list is renamed meanwhile. */
const MOVED_EXIT = 2;

/** Describes a prepared copy that is exact as long as the live data has this fingerprint. */
const exactSchema = z.object({ fingerprint: z.string(), bytes: z.number() });

/** The steps that capture one part. steps.ts takes all parts through them together. */
export class PartCapture {
  readonly place: Place;
  /** The generation of the last capture, if that is complete. */
  readonly earlier: string | null;
  readonly #folder: string;
  readonly #copy: string;
  readonly #scratch: string;
  /** The listing of an order that has only prepared the copy. It may not exist. */
  readonly #prepared: string;
  #isCloned = false;
  #flushed: Moment = thisMoment();
  #listings = 0;
  /** The listing whose settled files are known to be in the copy. */
  #copied: string | null;

  static async open(place: Place): Promise<PartCapture> {
    return new PartCapture(place, await sealOf(captureFolder(place)));
  }

  private constructor(place: Place, earlier: string | null) {
    this.place = place;
    this.#folder = captureFolder(place);
    this.#copy = dataIn(this.#folder);
    this.#scratch = join(this.#folder, "scratch");
    this.earlier = earlier;
    this.#prepared = join(this.#folder, "prepared");
    this.#copied = this.earlier === null ? this.#prepared : listingOf(place, this.earlier);
  }

  get #latest(): string {
    return join(this.#scratch, String(this.#listings));
  }

  /** Flushes and lists the data while it is in use. */
  async look(signal: AbortSignal): Promise<void> {
    this.#listings += 1;
    this.#flushed = await listRunning(this.place, this.#latest, signal);
  }

  async isUnchanged(signal: AbortSignal): Promise<boolean> {
    if (this.#copied === null || (await statOrNull(this.#copy)) === null) return false;
    if (!(await areAlike(this.#copied, this.#latest, signal))) return false;
    return areEqual(await this.#trees(), await this.#changes(signal), signal);
  }

  /** From here on, the last capture no longer counts. Returns how much more room it needs. */
  async begin(signal: AbortSignal): Promise<TreeSize> {
    const { place } = this;
    await unseal(place, this.#folder);
    // After a failure, the next order must not trust it.
    if (this.#copied === this.#prepared && (await statOrNull(this.#prepared)) !== null)
      await rename(this.#prepared, (this.#copied = join(this.#scratch, "prepared")));
    await removeTree(this.#prepared, signal);
    this.#isCloned = await hasReflinks(place);
    const isFile = (await requireSource(place)) === "file";
    if (this.#isCloned || (await statOrNull(this.#copy))?.isFile() !== isFile)
      await removeTree(this.#copy, signal);
    const [liveBytes, bytes, liveInodes, inodes] = await Promise.all([
      this.#isCloned ? 0 : treeBytes(place.live, signal),
      this.bytes(signal),
      treeInodes(place.live, signal),
      treeInodes(this.#copy, signal),
    ]);
    return { bytes: liveBytes - bytes, inodes: liveInodes - inodes };
  }

  /** Does all that is possible before the pause. */
  async prepare(signal: AbortSignal): Promise<void> {
    if (this.#isCloned) return removeTree(this.#copy, signal);
    let scope: readonly string[] | null = [];
    if ((await statOrNull(this.#copy)) === null) {
      // cp is faster than rsync, and reads no holes. If it fails, rsync repairs that or says why.
      const cp = ["cp", "-aT", "--preserve=xattr", "--"] as const;
      if ((await this.#run(cp, signal, [0, 1])) === 0) scope = null;
    } else {
      const changes = await this.#changes(signal);
      if (this.#copied !== null && changes !== join(this.#latest, "all"))
        await addMovedFiles(this.place, [this.#copied, this.#latest], changes);
      scope = await this.#patch(changes, this.#mayBlock, signal);
    }
    const rsync = ["rsync", ...RSYNC_FLAGS, "--delete", "--size-only", ...(scope ?? [])] as const;
    const exits = scope?.length ? [...LIVE_EXITS, MOVED_EXIT] : LIVE_EXITS;
    const exit = scope === null ? 0 : await this.#run(rsync, signal, exits);
    // A capture that was killed may have left this file.
    if (exit === PARTIAL_EXIT || exit === MOVED_EXIT)
      await rm(join(this.#latest, WHOLE), { force: true });
    else await writeFile(join(this.#latest, WHOLE), "");
    this.#copied = this.#latest;
  }

  /** Leaves the prepared copy to a later order, which then has little to compare. */
  async suspend(signal: AbortSignal): Promise<void> {
    const fingerprint = this.#fingerprint(this.#flushed.dateMs - SETTLE_MS);
    // The pass may fail if the data changes meanwhile. The later order then copies as usual.
    const isExact =
      fingerprint !== null &&
      (await Promise.allSettled([this.copyPaused(true, signal)]))[0].status === "fulfilled";
    if (isExact) {
      const exact = { fingerprint, bytes: await this.bytes(signal) };
      await replaceFile(join(this.#latest, "exact"), JSON.stringify(exact));
    } else if (this.#isCloned) return;
    await flush(this.#folder, signal);
    await rename(this.#latest, this.#prepared);
  }

  /**
   * Returns the size of the prepared copy if the live data has not changed since, and else null.
   * It starts no program, so that a service is not down for longer with each small mount.
   */
  async exactBytes(): Promise<number | null> {
    const exact = await jsonOrNull(join(this.#prepared, "exact"), exactSchema);
    if (!exact || (await statOrNull(this.#copy)) === null) return null;
    const isSame = this.#fingerprint() === exact.fingerprint;
    return isSame && (await isReliable(this.place, this.#prepared)) ? exact.bytes : null;
  }

  /** Seals the exact copy, which `suspend` has flushed. */
  async finishExact(generation: string): Promise<void> {
    await rm(this.#prepared, { recursive: true });
    await replaceFile(join(this.#folder, "seal"), generation, { sync: "folder" });
  }

  /** Lists the data once its writers are paused. */
  async listPaused(signal: AbortSignal): Promise<void> {
    await requireSource(this.place);
    this.#listings += 1;
    await list(this.place, this.#latest, this.#flushed, signal);
  }

  /** `isIdle`: the part has no writer, so that nothing is paused for it. */
  async copyPaused(isIdle: boolean, signal: AbortSignal): Promise<void> {
    if (this.#isCloned) {
      await removeTree(this.#copy, signal);
      await runTool(cloneCommand(this.place.live, this.#copy), signal);
      return;
    }
    if ((await statOrNull(this.#copy)) === null) await this.prepare(signal);
    const changes = await this.#changes(signal);
    const scope = await this.#patch(changes, isIdle, signal);
    if (scope === null) return;
    const source = rsyncSource(this.place.live, "folder");
    const command = ["sh", "-c", LAST_PASS, changes, source, this.#copy, ...scope] as const;
    if ((await requireSource(this.place)) === "file")
      await this.#run(["rsync", ...RSYNC_FLAGS, "--size-only"], signal);
    else await runTool(await confined(this.place, command), signal);
  }

  /** Whether nothing has changed since `listPaused`. This notices writers outside containers. */
  isUndisturbed(signal: AbortSignal): Promise<boolean> {
    return isCurrent(this.place, this.#latest, signal);
  }

  /** Makes the next `prepare` compare all files. */
  distrust(): void {
    this.#copied = null;
  }

  /** Keeps the latest listing as that of the generation, and seals the capture. */
  async finish(generation: string, signal: AbortSignal): Promise<void> {
    const listing = listingOf(this.place, generation);
    await makeFolder(this.place, dirname(listing));
    await removeTree(listing, signal);
    await pruneListings(dirname(listing));
    // The next capture walks the whole copy once, which also repairs what was deleted by hand.
    await rm(join(this.#latest, WHOLE), { force: true });
    await rename(this.#latest, listing);
    if ((await sealOf(this.#folder)) !== generation) await seal(this.#folder, generation, signal);
  }

  /** Turns the complete capture into a generation. A rename needs neither time nor room. */
  async keep(generation: string): Promise<void> {
    const folder = generationFolder(this.place, generation);
    await makeFolder(this.place, folder);
    await replaceFile(snapshotNote(this.place, generation), "");
    await rename(this.#copy, dataIn(folder));
    for (const each of [folder, dirname(folder), this.place.store]) await syncFolder(each);
    await unseal(this.place, this.#folder);
  }

  bytes(signal: AbortSignal): Promise<number> {
    return treeBytes(this.#copy, signal);
  }

  tidy(): Promise<void> {
    return removeTree(this.#scratch);
  }

  /** Returns the file with the entries whose copies may differ. */
  async #changes(signal: AbortSignal): Promise<string> {
    if (this.#copied === null || !(await isReliable(this.place, this.#copied)))
      return join(this.#latest, "all");
    const changes = join(this.#scratch, "changes");
    await writeChanges(this.#copied, this.#latest, changes, signal);
    return changes;
  }

  /** Patches the changed files. Returns the flags that limit rsync, or null if it has no work. */
  async #patch(
    changes: string,
    mayBlock: boolean,
    signal: AbortSignal,
  ): Promise<readonly string[] | null> {
    await patchFiles(await this.#trees(mayBlock), changes, signal);
    const [older, file] = [this.#copied, join(this.#scratch, "visits")];
    if (older === null || changes === join(this.#latest, "all")) return [];
    if ((await statOrNull(join(older, WHOLE))) === null) return [];
    if ((await statOrNull(this.#copy))?.isDirectory() !== true) return [];
    const visits = await writeVisits(this.place, [older, this.#latest], changes, file);
    if (visits === 0) return null;
    return visits === null ? [] : ["--from0", `--files-from=${file}`, "--ignore-missing-args"];
  }

  /** See `textOrNull`. */
  get #mayBlock(): boolean {
    return this.place.part.mirrorSet === undefined;
  }

  #fingerprint(untilMs?: number): string | null {
    return this.#mayBlock ? fingerprintOf(this.place.live, untilMs) : null;
  }

  async #trees(mayBlock = this.#mayBlock): Promise<Trees> {
    return { live: this.place.live, copy: dataIn(await realpath(this.#folder)), mayBlock };
  }

  /** Runs a program that takes the live data and its copy. Returns the exit code. */
  async #run(
    words: Command,
    signal: AbortSignal,
    goodExits: readonly number[] = [0],
  ): Promise<unknown> {
    const source = rsyncSource(this.place.live, await requireSource(this.place));
    const command = await confined(this.place, [...words, source, this.#copy]);
    return (await outcomeOf(command, signal, goodExits)).end;
  }
}

async function pruneListings(folder: string): Promise<void> {
  const paths = (await readdir(folder)).map((name) => join(folder, name));
  const aged = await Promise.all(
    paths.map(async (path) => ({
      path,
      atMs: (await statOrNull(join(path, "all")))?.mtimeMs ?? 0,
    })),
  );
  for (const { path } of aged.toSorted((a, b) => b.atMs - a.atMs).slice(KEPT_LISTINGS - 1))
    await removeTree(path);
}
