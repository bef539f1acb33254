import { dirname } from "node:path";
import { z } from "zod";
import { readJsonFile, replaceFile } from "../../../io/files.ts";
import { pause, within } from "../../../io/waits.ts";
import { messageOf, OrchError } from "../../../lib/errors.ts";
import { type Place, possiblePlaces } from "../../../runtime/data/places.ts";
import { isCramped } from "../../../runtime/data/room.ts";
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
import { dataOrderSchema } from "../../../state/schemas/data/order.ts";

type Watch = OrderOf<"watch">;
type Lane = "local" | "other";

/** How often a disk with captures is measured, and data that is not the known one is looked at. */
const LOOK_MS = 1_000;
/** A look that hangs, as on a dead network file system, holds up a start only this long. */
const PATIENCE_MS = 5_000;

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

/** Carries out the `watch` orders. See decision 0131. */
export class Watcher {
  readonly #parts: WatcherParts;
  #entries: ReadonlyMap<string, Entry>;
  /** One look at a time in each, so that a file system that hangs blocks only one thread. */
  readonly #queues: Map<Lane, Promise<unknown>> = new Map();
  #saving: Promise<unknown> = Promise.resolve();
  #rounds: AbortController | undefined;

  constructor(parts: WatcherParts) {
    this.#parts = parts;
    const saved = readJsonFile(parts.file, z.array(dataOrderSchema)) ?? [];
    const watches = saved.filter((order) => order.kind === "watch");
    this.#entries = new Map(watches.map((watch) => [watch.id, { watch, isDue: true }]));
  }

  /** Null ends the looks, and keeps the watches for the next process. */
  update(watches: readonly Watch[] | null): void {
    this.#rounds?.abort();
    if (watches === null) return;
    const before = this.#entries;
    this.#entries = new Map(
      watches.map((watch) => [watch.id, before.get(watch.id) ?? { watch, isDue: true }]),
    );
    if (before.size !== watches.length || watches.some(({ id }) => !before.has(id)))
      this.#saving = this.#saving
        .then(() => replaceFile(this.#parts.file, JSON.stringify(watches)))
        .catch((error: unknown) => this.#parts.log(`Cannot save the watches: ${messageOf(error)}`));
    // A look before the first orders had nobody to tell.
    if (this.#rounds === undefined) for (const entry of this.#entries.values()) entry.isDue = true;
    this.#rounds = new AbortController();
    for (const entries of Map.groupBy(this.#entries.values(), laneOf).values())
      void this.#follow(entries, this.#rounds.signal);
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
      const disks = new Map<string, Promise<boolean>>();
      for (const entry of entries) {
        const { watch, places = [] } = entry;
        if (signal.aborted) return;
        const isCrampedNow = (place: Place): Promise<boolean> => {
          const key = `${dirname(place.store)} ${watch.isCramped}`;
          const answer = disks.get(key) ?? isCramped(place, watch.isCramped);
          disks.set(key, answer);
          return answer;
        };
        const isChanged =
          watch.wasCaptured &&
          laneOf(entry) === "local" &&
          (await Promise.all(places.map(isCrampedNow))).includes(true) !== watch.isCramped;
        if (entry.isDue || isChanged || watch.expected.break !== undefined) await this.#look(entry);
      }
      await pause(LOOK_MS, signal, { ref: false });
    }
  }

  /** Tells the manager any news. Null if the node cannot look now. */
  #look(entry: Entry): Promise<Sights | null> {
    const earlier = this.#queues.get(laneOf(entry)) ?? Promise.resolve();
    const look = earlier.then(() => this.#lookNow(entry)).catch(() => null);
    this.#queues.set(laneOf(entry), look);
    return look;
  }

  async #lookNow(entry: Entry): Promise<Sights> {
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
      isFull ||= entry.watch.wasCaptured && (await isCramped(place, entry.watch.isCramped));
    }
    if (isNews(expected, sights) || isFull !== entry.watch.isCramped)
      this.#parts.report({ order: id, result: { sights, isCramped: isFull } });
    return sights;
  }
}

function isFollowed(watch: Watch): boolean {
  return watch.wasCaptured || watch.expected.break !== undefined;
}

/** A dead network share must not hold up the checks of data that is known to be on local disks. */
function laneOf({ watch }: Entry): Lane {
  const known = Object.values(watch.expected.parts);
  return known.length > 0 && known.every(({ folder }) => folder !== ON_NETWORK) ? "local" : "other";
}
