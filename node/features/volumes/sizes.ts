import { z } from "zod";
import { volumeDataSchema, type VolumeDataView } from "../../../contract/data/volume-data.ts";
import { within } from "../../../io/waits.ts";
import { sum } from "../../../lib/collections.ts";
import type { DataHost } from "../../../runtime/data/work.ts";
import { keyOf, type Part } from "../../../state/data/records.ts";
import { partSchema } from "../../../state/schemas/data/order.ts";
import type { Peers } from "../../network/peers/peers.ts";
import { type ForecastSnapshot, snapshotForecast } from "./snapshot-forecast.ts";

/** A node answers with what it knows by then, and goes on measuring for the next question. */
const ANSWER_MS = 700;
const ASK_MS = 1_500;
const MEASURE_MS = 120_000;
/** A size counts as current for a hundred times as long as it took to measure. */
const CURRENT = { leastMs: 10_000, factor: 100 } as const;
const MAX_KNOWN = 10_000;

/** The answer has the bytes of the parts that the node could measure, by their ids. */
export const VOLUME_SIZES = {
  schema: z.object({ kind: z.literal("volume-sizes"), parts: z.array(partSchema).readonly() }),
  answer: z.record(z.string(), z.int().min(0)),
} as const;

const answerSchema = volumeDataSchema.extend({
  unmeasured: z.record(z.string(), z.array(partSchema)),
});

/** Completes the answer to the query `volume-data` with the sizes that the owners tell in time. */
export type WithSizes = (answer: unknown) => Promise<VolumeDataView>;

export function volumeSizes(
  peers: Peers,
  host: DataHost,
): { readonly withSizes: WithSizes; readonly forecastSnapshot: ForecastSnapshot } {
  const cache = new SizeCache((part) => measure(host, part, "treeBytes"));
  const inodes = new SizeCache((part) => measure(host, part, "treeInodes"));
  const forecastSnapshot = snapshotForecast(peers, host, (parts) =>
    Promise.all([cache.sizesOf(parts), inodes.sizesOf(parts)]),
  );
  return { withSizes: sizesOfOwners(peers, cache), forecastSnapshot };
}

function sizesOfOwners(peers: Peers, cache: SizeCache): WithSizes {
  const ask = peers.question(VOLUME_SIZES, ({ parts }) => cache.sizesOf(parts));
  return async (answer) => {
    const { volumes, kept, unmeasured } = answerSchema.parse(answer);
    const asked = volumes.filter((each) => unmeasured[keyOf(each)]?.length);
    const questions = [...Map.groupBy(asked, ({ node }) => node)].map(async ([id, own]) => {
      const parts = own.flatMap((each) => unmeasured[keyOf(each)] ?? []);
      const sizes = (
        await ask.all(
          [{ id, name: own[0]?.nodeName ?? id }],
          { kind: "volume-sizes", parts },
          ASK_MS,
        )
      ).get(id);
      for (const volume of own) {
        const found = unmeasured[keyOf(volume)]?.map((part) => sizes?.[part.id]);
        if (found?.every((each) => each !== undefined)) volume.bytes = sum(found);
      }
    });
    await Promise.all(questions);
    return { volumes, kept };
  };
}

async function measure(
  host: DataHost,
  part: Part,
  how: "treeBytes" | "treeInodes",
): Promise<number | null> {
  const { placeOf } = await import("../../../runtime/data/places.ts");
  const tools = await import("../../../runtime/data/tools.ts");
  const { live } = await placeOf(host, part);
  return (await tools.statOrNull(live)) && tools[how](live, AbortSignal.timeout(MEASURE_MS));
}

/** Measures one part at a time, so that many questions put no more load on the disk than one. */
export class SizeCache {
  readonly #measure: (part: Part) => Promise<number | null>;
  readonly #known: Map<string, { bytes: number | null; untilMs: number }> = new Map();
  #queue: Promise<unknown> = Promise.resolve();

  constructor(measurePart: (part: Part) => Promise<number | null>) {
    this.#measure = measurePart;
  }

  async sizesOf(parts: readonly Part[]): Promise<Record<string, number>> {
    for (const part of parts) this.#refresh(part);
    await within(this.#queue, ANSWER_MS);
    return Object.fromEntries(
      parts.flatMap(({ id }) => {
        const bytes = this.#known.get(id)?.bytes ?? null;
        return bytes === null ? [] : [[id, bytes]];
      }),
    );
  }

  #refresh(part: Part): void {
    const entry = this.#known.get(part.id) ?? { bytes: null, untilMs: 0 };
    if (performance.now() < entry.untilMs) return;
    if (this.#known.size >= MAX_KNOWN) this.#known.clear();
    this.#known.set(part.id, entry);
    entry.untilMs = Infinity;
    const run = async (): Promise<void> => {
      const beganMs = performance.now();
      entry.bytes = await within(this.#measure(part), MEASURE_MS).catch(() => null);
      const nowMs = performance.now();
      entry.untilMs = nowMs + Math.max(CURRENT.leastMs, CURRENT.factor * (nowMs - beganMs));
    };
    this.#queue = this.#queue.then(run);
  }
}
