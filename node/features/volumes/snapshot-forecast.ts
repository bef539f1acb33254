import { dirname } from "node:path";
import { z } from "zod";
import { faultSchema } from "../../../contract/common.ts";
import type { PlanView } from "../../../contract/jobs/history.ts";
import { sum } from "../../../lib/collections.ts";
import { faultOf } from "../../../lib/errors.ts";
import type { DataHost } from "../../../runtime/data/work.ts";
import type { Part } from "../../../state/data/records.ts";
import { partSchema } from "../../../state/schemas/data/order.ts";
import type { Peers } from "../../network/peers/peers.ts";

const ASK_MS = 3_000;

/** `spareBytes`: the room that older captures and snapshots would give up for the new one. */
const needSchema = z.object({ parts: z.array(partSchema).readonly(), spareBytes: z.number() });

export const SNAPSHOT_ROOM = {
  schema: needSchema.extend({ kind: z.literal("snapshot-room") }),
  answer: z.object({ failure: faultSchema.nullable(), isMeasured: z.boolean() }),
} as const;

const planSchema = z.object({
  snapshot: z
    .object({
      volumes: z.array(z.string()),
      omitted: z.array(z.string()),
      isRequired: z.boolean(),
      /** Whether its file requires it, so that no node is excused. */
      isDemanded: z.boolean().default(true),
      nodes: z.array(needSchema.extend({ id: z.string(), name: z.string() })),
    })
    .optional(),
});

/** Takes the answer to the query `job-plan`, and asks the owners whether its snapshot would fit. */
export type ForecastSnapshot = (plan: unknown) => Promise<Pick<PlanView, "snapshot">>;

type ById = Record<string, number>;
type SizesOf = (parts: readonly Part[]) => Promise<readonly [bytes: ById, inodes: ById]>;

export function snapshotForecast(peers: Peers, host: DataHost, sizesOf: SizesOf): ForecastSnapshot {
  const ask = peers.question(SNAPSHOT_ROOM, (need) =>
    requireFit(host, need, sizesOf).then(
      (isMeasured) => ({ failure: null, isMeasured }),
      (error: unknown) => ({ failure: faultOf(error), isMeasured: true }),
    ),
  );
  return async (plan) => {
    const { snapshot } = planSchema.parse(plan);
    if (snapshot === undefined) return {};
    const { nodes, isDemanded, ...rest } = snapshot;
    const questions = nodes.map(async ({ id, name, ...need }) => {
      const answers = await ask.all([{ id, name }], { kind: "snapshot-room", ...need }, ASK_MS);
      const { failure, isMeasured } = answers.get(id) ?? { failure: null, isMeasured: false };
      const named = failure && { ...failure, message: `On ${name}: ${failure.message}` };
      return { failure: named, isMeasured };
    });
    const all = await Promise.all(questions);
    const failure = all.find((each) => each.failure)?.failure ?? null;
    const isRequired = rest.isRequired && (isDemanded || failure?.code !== "invalid");
    const measured = { isMeasured: all.every((each) => each.isMeasured) };
    return { snapshot: { ...rest, isRequired, failure, ...measured } };
  };
}

/** Throws as the capture would. Returns false if a part could not be measured in time. */
async function requireFit(
  host: DataHost,
  { parts, spareBytes }: z.infer<typeof needSchema>,
  sizesOf: SizesOf,
): Promise<boolean> {
  const { requireReplaceable } = await import("../../../runtime/data/checks.ts");
  const { placesOf } = await import("../../../runtime/data/places.ts");
  const { hasReflinks } = await import("../../../runtime/data/reflinks.ts");
  const { requireRoom } = await import("../../../runtime/data/room.ts");
  const [places, [sizes, counts]] = await Promise.all([placesOf(host, parts), sizesOf(parts)]);
  for (const place of places) await requireReplaceable(host, place);
  for (const onDisk of Map.groupBy(places, ({ store }) => dirname(store)).values()) {
    const [first] = onDisk;
    const isFree = first === undefined || (await hasReflinks(first).catch(() => false));
    const total = (byId: ById): number => sum(onDisk.map(({ part }) => byId[part.id] ?? 0));
    const bytes = isFree ? 0 : total(sizes);
    // What gives way is known only by its bytes, so it counts for the same share of the inodes.
    const inodes = Math.ceil(total(counts) * (1 - spareBytes / Math.max(1, bytes)));
    if (first !== undefined && bytes >= spareBytes)
      await requireRoom(first, { bytes: bytes - spareBytes, inodes }, true);
  }
  return parts.every(({ id }) => id in sizes && id in counts);
}
