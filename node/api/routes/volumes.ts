import { VOLUME_ROUTES } from "../../../contract/volumes.ts";
import { handlersOf, reads, writes } from "../call.ts";
import { idOf } from "./nodes.ts";

export const VOLUME_HANDLERS = handlersOf(VOLUME_ROUTES, {
  listVolumes: reads(() => ({ kind: "volumes", volume: null })),
  getVolume: reads(({ params: { name } }) => ({ kind: "volumes", volume: name })),
  forgetVolume: writes(({ params, body }) => ({
    kind: "volume-forget",
    volume: params.name,
    slot: body?.slot ?? null,
  })),
  adoptVolume: writes(async ({ cluster, params, body }) => ({
    kind: "volume-adopt",
    node: await idOf(cluster, params.id),
    ...body,
  })),
});
