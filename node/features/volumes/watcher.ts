import { dirname } from "node:path";
import { z } from "zod";
import { readJsonFile, replaceFile } from "../../../io/files.ts";
import { pause, within } from "../../../io/waits.ts";
import { messageOf, OrchError } from "../../../lib/errors.ts";
import { type Place, possiblePlaces } from "../../../runtime/data/places.ts";
import { bytesUntilCramped, shortageBytesOf } from "../../../runtime/data/room.ts";
import { sightsOf, writeMark } from "../../../runtime/data/sights.ts";
import type { DataHost } from "../../../runtime/data/work.ts";
import type { ContainerSpec } from "../../../runtime/engine.ts";
import {
  breakFault,
  breakOf,
  isNews,
  ON_NETWORK,
  type Sights,
} from "../../../state/data/lineage.ts";
import type { DataReport, OrderOf } from "../../../state/data/records.ts";
import { mountsPart } from "../../../state/data/watches.ts";
import { same } from "../../../state/equal.ts";
import { dataOrderSchema } from "../../../state/schemas/data/order.ts";
import { PathSurveys } from "./path-surveys.ts";

type Watch = OrderOf<"watch">;
type Lane = "local" | "other";

/** How often a disk with captures is measured, and data that is not the known one is looked at. */
const LOOK_MS = 1_000;
/** A look that hangs, as on a dead network file system, holds up a start only this long. */
const PATIENCE_MS = 5_000;
/** The time for a report to the manager, its order, and the deletion of a capture. */
const LEAD_MS = 5_000;

export interface WatcherParts {
  readonly host: DataHost;
  /** It keeps the watches, because tasks start after a reboot before a manager answers. */
  readonly file: string;
  readonly report: (report: DataReport) => void;
  readonly log: (line: string) => void;
}

interface Entry {
  readonly watch: Watch;
  /** As of the last look. Asking the engine for them takes longer than the look itself. */
  places?: readonly Place[];
  /** Set until a look has succeeded, and when there is reason for another one. */
  isDue: boolean;
}

/** A measurement of a disk, and how fast it has filled since the one before. */
interface Trend {
  readonly atMs: number;
  readonly roomBytes: number;
  readonly bytesPerMs: number;
}

/** Carries out the `watch` orders. See decision 0131. */
export class Watcher {
  readonly #parts: WatcherParts;
  #entries: ReadonlyMap<string, Entry>;
  /** One look at a time in each, so that a file system that hangs blocks only one thread. */
  readonly #queues: Map<Lane, Promise<unknown>> = new Map();
  /** By the id of the part, because a watch gets another id with each change. */
  readonly #trends = new Map<string, Trend>();
  readonly #surveys: PathSurveys;
  #saving: Promise<unknown> = Promise.resolve();
  #rounds: AbortController | undefined;

  constructor(parts: WatcherParts) {
    this.#parts = parts;
    this.#surveys = new PathSurveys(parts.host, () => this.lookAgain());
    const saved = readJsonFile(parts.file, z.array(dataOrderSchema)) ?? [];
    const watches = saved.filter((order) => order.kind === "watch");
    this.#entries = new Map(watches.map((watch) => [watch.id, { watch, isDue: true }]));
  }

  /** Null ends the looks, and keeps the watches for the next process. */
  update(watches: readonly Watch[] | null): void {
    this.#rounds?.abort();
    this.#surveys.update(watches?.flatMap((it) => (it.survey === undefined ? [] : it.parts)) ?? []);
    if (watches === null) return;
    const before = this.#entries;
    this.#entries = new Map(
      watches.map((watch) => [watch.id, before.get(watch.id) ?? { watch, isDue: true }]),
    );
    if (before.size !== watches.length || watches.some(({ id }) => !before.has(id)))
      this.#saving = this.#saving
        .then(() => replaceFile(this.#parts.file, JSON.stringify(watches)))
        .catch((error: unknown) => this.#parts.log(`Cannot save the watches: ${messageOf(error)}`));
    const parts = new Set(watches.flatMap((watch) => watch.parts.map(({ id }) => id)));
    for (const id of this.#trends.keys()) if (!parts.has(id)) this.#trends.delete(id);
    // A look before the first orders had nobody to tell.
    if (this.#rounds === undefined) for (const entry of this.#entries.values()) entry.isDue = true;
    this.#rounds = new AbortController();
    for (const entries of Map.groupBy(this.#entries.values(), laneOf).values())
      void this.#follow(entries, this.#rounds.signal);
  }

  /** Resolves when the last watches are in their file, so that its folder may go. */
  async saved(): Promise<void> {
    await this.#saving;
  }

  lookAgain(): void {
    for (const entry of this.#entries.values()) entry.isDue = true;
    if (this.#rounds?.signal.aborted === false)
      this.update(Array.from(this.#entries.values(), ({ watch }) => watch));
  }

  /** Rejects with OrchError `conflict` if the data must not be used. Null if there is none. */
  check(container: ContainerSpec): Promise<void> | null {
    const own = (): readonly Entry[] =>
      [...this.#entries.values()].filter(({ watch }) =>
        watch.parts.some((part) => mountsPart(container, part)),
      );
    if (container.isCheck || own().length === 0) return null;
    // The orders that came with the task are taken first.
    return Promise.resolve().then(async () => {
      for (const entry of own()) {
        const sights = await within(this.#look(entry), PATIENCE_MS);
        const found = sights && breakOf(entry.watch.expected, sights);
        if (found) throw new OrchError(breakFault(entry.places?.[0]?.name ?? "The data", found));
      }
      return undefined;
    });
  }

  async #follow(entries: readonly Entry[], signal: AbortSignal): Promise<void> {
    while (!signal.aborted && entries.some((entry) => entry.isDue || isFollowed(entry.watch))) {
      const disks = new Map<string, Promise<number>>();
      for (const entry of entries) {
        const { watch, places = [] } = entry;
        if (signal.aborted) return;
        const roomOf = async (place: Place): Promise<readonly [Place, number]> => {
          const key = `${dirname(place.store)} ${watch.isCramped}`;
          const answer = disks.get(key) ?? bytesUntilCramped(place, watch.isCramped);
          disks.set(key, answer);
          return [place, await answer];
        };
        const isMeasured = watch.wasCaptured && laneOf(entry) === "local";
        const rooms = isMeasured ? await Promise.all(places.map(roomOf)) : [];
        const isChanged = isMeasured && rooms.some(([, bytes]) => bytes < 0) !== watch.isCramped;
        const isFilling =
          !watch.isCramped && rooms.map((room) => this.#isFilling(...room)).includes(true);
        const hasEased = isMeasured && watch.isCramped && isEased(watch, await shortageOf(entry));
        if (entry.isDue || isChanged || hasEased || isFilling || watch.expected.break !== undefined)
          await this.#look(entry, isFilling);
      }
      await pause(LOOK_MS, signal, { ref: false });
    }
  }

  /** Notes the room. True if the disk has filled twice in a row so fast that it is cramped soon. */
  #isFilling({ part }: Place, roomBytes: number): boolean {
    const [last, atMs] = [this.#trends.get(part.id), performance.now()];
    // New orders begin a round at once.
    if (last !== undefined && atMs - last.atMs < LOOK_MS / 2) return false;
    const bytesPerMs = last ? (last.roomBytes - roomBytes) / (atMs - last.atMs) : 0;
    this.#trends.set(part.id, { atMs, roomBytes, bytesPerMs });
    return Math.min(bytesPerMs, last?.bytesPerMs ?? 0) * LEAD_MS > Math.max(0, roomBytes);
  }

  /** Tells the manager any news. Null if the node cannot look now. */
  #look(entry: Entry, isFilling = false): Promise<Sights | null> {
    const earlier = this.#queues.get(laneOf(entry)) ?? Promise.resolve();
    const look = earlier.then(() => this.#lookNow(entry, isFilling)).catch(() => null);
    this.#queues.set(laneOf(entry), look);
    return look;
  }

  async #lookNow(entry: Entry, isFilling: boolean): Promise<Sights> {
    const { id, parts, expected, mayMark } = entry.watch;
    let sights = await sightsOf(entry.places ?? []);
    if (Object.keys(sights).length < parts.length || expected.break || isNews(expected, sights)) {
      entry.places = await possiblePlaces(this.#parts.host, parts);
      sights = await sightsOf(entry.places);
    }
    entry.isDue = false;
    let isFull = false;
    for (const place of entry.places ?? []) {
      const sight = sights[place.part.id];
      if (sight === undefined || sight.folder === ON_NETWORK) continue;
      // A disk that goes back to before the first capture then has a smaller mark.
      const isFirst = sight.mark === undefined && !expected.parts[place.part.id]?.mark;
      if (mayMark && isFirst && breakOf(expected, sights) === null)
        await writeMark(place, 0).catch(() => undefined);
      isFull ||=
        entry.watch.wasCaptured && (await bytesUntilCramped(place, entry.watch.isCramped)) < 0;
    }
    const latest = this.#surveys.latest(parts[0]);
    const survey = latest && !same(latest, entry.watch.survey) && { survey: latest };
    const shortageBytes = isFull ? await shortageOf(entry) : 0;
    const room = { isCramped: isFull, ...(shortageBytes > 0 && { shortageBytes }) };
    const result = { sights, ...room, ...(isFilling && { isFilling }), ...survey };
    const isOtherRoom = isFull !== entry.watch.isCramped || isEased(entry.watch, shortageBytes);
    if (isNews(expected, sights) || isFilling || survey || isOtherRoom)
      this.#parts.report({ order: id, result });
    return sights;
  }
}

/** Zero unless the watch asks for it. */
async function shortageOf({ watch, places = [] }: Entry): Promise<number> {
  if (watch.shortageBytes === undefined) return 0;
  return Math.max(0, ...(await Promise.all(places.map(shortageBytesOf))));
}

/** Only a clear fall is news, so that a busy disk does not fill the log. */
function isEased({ shortageBytes: known = 0 }: Watch, shortageBytes: number): boolean {
  return shortageBytes < known * 0.95;
}

function isFollowed(watch: Watch): boolean {
  return watch.wasCaptured || watch.expected.break !== undefined;
}

/** A dead network share must not hold up the checks of data that is known to be on local disks. */
function laneOf({ watch }: Entry): Lane {
  const known = Object.values(watch.expected.parts);
  return known.length > 0 && known.every(({ folder }) => folder !== ON_NETWORK) ? "local" : "other";
}
