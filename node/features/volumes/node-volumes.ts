import { z } from "zod";
import type { EngineVolume } from "../../../runtime/engine.ts";
import type { Engines } from "../../../runtime/engines.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { NamedNode } from "../../network/peers/request.ts";

/** How long a list waits for all nodes together. */
const SURVEY_MS = 8_000;

/** The answer is null if the node has no Docker engine. */
export const VOLUME_LIST = {
  schema: z.object({ kind: z.literal("volume-list") }),
  answer: z
    .array(
      z.object({ name: z.string(), stack: z.string().nullable(), device: z.string().nullable() }),
    )
    .readonly()
    .nullable(),
} as const;

/** The volumes in the engines of all nodes. */
export interface NodeVolumes {
  /** Returns the lists that arrive in time, by the id of the node. Never throws. */
  list(
    nodes: readonly NamedNode[],
    leftMs: number,
  ): Promise<ReadonlyMap<string, readonly EngineVolume[] | null>>;
}

export function nodeVolumes(peers: Peers, engines: Partial<Pick<Engines, "volumes">>): NodeVolumes {
  const lists = peers.question(VOLUME_LIST, async () => (await engines.volumes?.list()) ?? null);
  return {
    list: (nodes, leftMs) =>
      lists.all(nodes, { kind: "volume-list" }, Math.min(SURVEY_MS, Math.ceil(leftMs / 2))),
  };
}
