import { writeSchema } from "../../../../contract/common.ts";
import { nodeSchema } from "../../../../contract/nodes.ts";
import { VOLUME_DATA_ROUTES, volumeDataSchema } from "../../../../contract/data/volume-data.ts";
import type { DataRequest } from "../../../../state/data/records.ts";
import { type NodeId, nodeId } from "../../../../state/ids.ts";
import { hostPath } from "../../../../state/tasks/volume.ts";
import { type Call, handlersOf, type HttpResult, json, reads, writes } from "../../call.ts";

export const VOLUME_DATA_HANDLERS = handlersOf(VOLUME_DATA_ROUTES, {
  getVolumeData: async ({ cluster, query: { volume = null, measure } }) => {
    const { body, headers } = await cluster.read({ kind: "volume-data", volume });
    return json(
      measure ? await cluster.inspector.withSizes(body) : volumeDataSchema.parse(body),
      headers,
    );
  },
  pruneVolumeData: writes(({ body: { kept } }) => ({ kind: "data-prune", kept })),
  listVolumeOperations: reads(({ query: { index = null } }) => ({
    kind: "data-operations",
    index,
  })),
  cancelVolumeOperation: writes(({ params }) => ({ kind: "data-cancel", operation: params.id })),
  moveVolume: async (call) => {
    const { params, body } = call;
    const paths = body.paths.flatMap((path) => hostPath(path) ?? []);
    const node = await memberId(call, body.node);
    return start(call, { kind: "move", volume: params.name, slot: body.slot, node, paths });
  },
  copyVolume: (call) =>
    start(call, { kind: "copy", volume: call.params.name, slot: call.body?.slot ?? 1 }),
  acceptVolume: writes(({ params, body }) => ({
    kind: "data-accept",
    volume: params.name,
    slot: body?.slot ?? 1,
  })),
  planRecovery: reads(({ params, query: { slot = 1, from = null, generation = null } }) => ({
    kind: "recovery-plan",
    volume: params.name,
    slot,
    from,
    generation,
  })),
  recoverVolume: async (call) => {
    const node = await memberId(call, call.body.node);
    return start(call, { ...call.body, kind: "recover", volume: call.params.name, node });
  },
});

async function memberId({ cluster }: Call, node: string): Promise<NodeId> {
  return nodeId(nodeSchema.parse((await cluster.read({ kind: "node", node })).body).id);
}

async function start({ cluster, key }: Call, request: DataRequest): Promise<HttpResult> {
  const command = { kind: "data-request", request, isScheduled: false } as const;
  const { body, headers } = await cluster.write(command, key);
  return json({ index: writeSchema.parse(body).version }, { ...headers, "idempotency-key": key });
}
