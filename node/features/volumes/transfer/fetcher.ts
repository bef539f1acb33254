import { requireClearWay } from "../../../../runtime/data/install.ts";
import { type Place, placesOf } from "../../../../runtime/data/places.ts";
import { keepingReserve } from "../../../../runtime/data/room.ts";
import { incomingFolder, sealIncoming, unfinishedFolder } from "../../../../runtime/data/store.ts";
import { eachPart, removeTree } from "../../../../runtime/data/tools.ts";
import type { DataHost, Work } from "../../../../runtime/data/work.ts";
import type { DataResult, OrderOf } from "../../../../state/data/records.ts";
import { receive } from "./arrival.ts";
import { planGeneration } from "./generation.ts";
import { planFinal, planPrecopy, type Precopy } from "./incoming.ts";
import { Meter } from "./meter.ts";
import { Reader, type ReaderParts } from "./reader.ts";
import { ownAbilities } from "./rsync-process.ts";

export const STALL_MS = 60_000;
const IMAGES_MS = 30 * 60_000;
/** Live data is read again until a round is this short, or hardly shorter than the one before. */
const ROUNDS = { shortMs: 1_000, share: 0.75, most: 6 } as const;

export interface FetcherParts extends Pick<ReaderParts, "open" | "stallMs"> {
  readonly host: DataHost;
  /** Gets the images and folders of services onto this node. */
  readonly provide: (services: OrderOf<"fetch">["services"], signal: AbortSignal) => Promise<void>;
}

type Sizes = Record<string, number>;

/** Carries out `fetch` orders. See docs/internals/data-transfer.md. */
export class Fetcher {
  readonly #parts: FetcherParts;
  /** By the id of the part. They are not stored, because a crash may damage the incoming data. */
  readonly #precopies = new Map<string, Precopy & { readonly operation: string }>();
  /** The services whose images are on their way for a recovery. */
  readonly #preparing = new Set<string>();

  constructor(parts: FetcherParts) {
    this.#parts = parts;
  }

  async fetch(order: OrderOf<"fetch">, work: Work): Promise<DataResult> {
    const { from, generation } = order;
    const places = await placesOf(this.#parts.host, order.parts);
    if (from === "capture") this.#prepareRecovery(order.services);
    else await requireClearWay(this.#parts.host, places, order);
    const abilities = await ownAbilities(work.signal);
    const meter = new Meter(work.progress);
    const read = (limit: AbortSignal): Promise<Sizes> => {
      const stop = new AbortController();
      const signal = AbortSignal.any([limit, stop.signal]);
      const parts = { ...this.#parts, order, meter, abilities, signal, stop };
      const readers = places.map((place) => new Reader(parts, place));
      if (from === "live") return this.#precopy(parts, readers);
      if (from === "stopped") return this.#final(parts, readers);
      return receive(readers, parts, (reader) => planGeneration(reader, generation));
    };
    const free = async (): Promise<void> => {
      for (const place of places)
        await removeTree(
          from === "capture" ? unfinishedFolder(place, generation) : incomingFolder(place),
        );
    };
    try {
      return { bytes: await keepingReserve(places, work.signal, read, free) };
    } catch (error) {
      // Incoming data goes with a later order, so that a stopped service does not wait for that.
      if (from === "capture") await free();
      throw error;
    }
  }

  /** Gets the images now, so that a recovery need not. The copy must not depend on that. */
  #prepareRecovery(services: OrderOf<"fetch">["services"]): void {
    const key = services.map(({ slot }) => slot).join();
    if (key === "" || this.#preparing.has(key)) return;
    this.#preparing.add(key);
    // A node deletes an unused folder within a minute.
    const images = services.map(({ folders: _folders, ...service }) => service);
    void this.#parts
      .provide(images, AbortSignal.timeout(IMAGES_MS))
      .catch(() => undefined)
      .finally(() => this.#preparing.delete(key));
  }

  async #precopy(parts: ReaderParts, readers: readonly Reader[]): Promise<Sizes> {
    const { operation, services } = parts.order;
    for (let round = 1, lastMs = Infinity; ; round++) {
      // The node may have deleted an unused folder or image during a long first round.
      if (round <= 2) await this.#parts.provide(services, parts.signal);
      let isCalm = true;
      const begunMs = performance.now();
      const sizes = await receive(readers, parts, (reader) =>
        planPrecopy(reader, this.#takePrecopy(reader.place, operation), (precopy, hasRead) => {
          this.#precopies.set(reader.place.part.id, { ...precopy, operation });
          isCalm &&= !hasRead;
        }),
      );
      if (isCalm) return sizes;
      const tookMs = performance.now() - begunMs;
      if (tookMs < ROUNDS.shortMs || tookMs > ROUNDS.share * lastMs || round === ROUNDS.most)
        return sizes;
      lastMs = tookMs;
    }
  }

  async #final(parts: ReaderParts, readers: readonly Reader[]): Promise<Sizes> {
    const { order, signal } = parts;
    const sizes = await receive(readers, parts, (reader) =>
      planFinal(reader, this.#takePrecopy(reader.place, order.operation)),
    );
    await eachPart(readers, (reader) => reader.confirm());
    await eachPart(readers, ({ place }) => sealIncoming(place, order.operation, signal));
    return sizes;
  }

  /** It is forgotten, because it no longer holds if the next round breaks off. */
  #takePrecopy({ part }: Place, operation: string): Precopy | undefined {
    const precopy = this.#precopies.get(part.id);
    this.#precopies.delete(part.id);
    return precopy?.operation === operation ? precopy : undefined;
  }
}
