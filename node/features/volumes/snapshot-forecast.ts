import { dirname } from "node:path";
import { z } from "zod";
import { faultSchema } from "../../../contract/common.ts";
import type { PlanView } from "../../../contract/history.ts";
import { sum } from "../../../lib/collections.ts";
import { type Fault, faultOf } from "../../../lib/errors.ts";
import type { DataHost } from "../../../runtime/data/work.ts";
import type { Part } from "../../../state/data/records.ts";
import { partSchema } from "../../../state/schemas/data/order.ts";
import { since } from "../../../state/schemas/levels.ts";
import type { Peers } from "../../network/peers/peers.ts";

const ASK_MS = 3_000;

/** `spareBytes`: the room that older captures and snapshots would give up for the new one. */
const needSchema = z.object({ parts: z.array(partSchema).readonly(), spareBytes: z.number() });

export const SNAPSHOT_ROOM = {
  schema: since(4, needSchema.extend({ kind: z.literal("snapshot-room") })),
  answer: z.object({ failure: faultSchema.nullable() }),
} as const;

const planSchema = z.object({
  snapshot: z
    .object({
      volumes: z.array(z.string()),
      isRequired: z.boolean(),
      nodes: z.array(needSchema.extend({ id: z.string(), name: z.string() })),
    })
    .optional(),
});

/** Takes the answer to the query `job-plan`, and asks the owners whether its snapshot would fit. */
export type ForecastSnapshot = (plan: unknown) => Promise<Pick<PlanView, "snapshot">>;

type SizesOf = (parts: readonly Part[]) => Promise<Record<string, number>>;

export function snapshotForecast(peers: Peers, host: DataHost, sizesOf: SizesOf): ForecastSnapshot {
  const ask = peers.question(SNAPSHOT_ROOM, (need) =>
    requireFit(host, need, sizesOf).then(
      () => ({ failure: null }),
      (error: unknown) => ({ failure: faultOf(error) }),
    ),
  );
  return async (plan) => {
    const { snapshot } = planSchema.parse(plan);
    if (snapshot === undefined) return {};
    const { nodes, ...rest } = snapshot;
    const failures = nodes.map(async ({ id, name, ...need }): Promise<Fault | null> => {
      const answers = await ask.all([{ id, name }], { kind: "snapshot-room", ...need }, ASK_MS);
      const failure = answers.get(id)?.failure;
      return failure ? { ...failure, message: `On ${name}: ${failure.message}` } : null;
    });
    return { snapshot: { ...rest, failure: (await Promise.all(failures)).find(Boolean) ?? null } };
  };
}

/** Throws as the capture would. A part that cannot be measured in time counts as empty. */
async function requireFit(
  host: DataHost,
  { parts, spareBytes }: z.infer<typeof needSchema>,
  sizesOf: SizesOf,
): Promise<void> {
  const { placesOf } = await import("../../../runtime/data/places.ts");
  const { hasReflinks } = await import("../../../runtime/data/reflinks.ts");
  const { requireRoom } = await import("../../../runtime/data/room.ts");
  const [places, sizes] = await Promise.all([placesOf(host, parts), sizesOf(parts)]);
  for (const onDisk of Map.groupBy(places, ({ store }) => dirname(store)).values()) {
    const [first] = onDisk;
    const isFree = first === undefined || (await hasReflinks(first).catch(() => false));
    const bytes = isFree ? 0 : sum(onDisk.map(({ part }) => sizes[part.id] ?? 0));
    if (first !== undefined && bytes >= spareBytes)
      await requireRoom(first, bytes - spareBytes, true);
  }
}
