import { z } from "zod";
import { outlookSchema, VOLUME_ROUTES, volumeSchema } from "../../../../contract/data/volumes.ts";
import { fault, OrchError } from "../../../../lib/errors.ts";
import { nodeId } from "../../../../state/ids.ts";
import { type NamedNode, namedNodesSchema } from "../../../network/peers/request.ts";
import { type Findings, surveyOf } from "../../../features/volumes/survey.ts";
import { type Cluster, handlersOf, json, reads, writes } from "../../call.ts";
import { idOf } from "../nodes.ts";
import { obstacleOf } from "../../../../contract/data/volume-obstacle.ts";
import { awaitDeletion, deleteThroughLog } from "../../volume-deletion.ts";
import { userCommandSchema } from "../../../../state/schemas/command.ts";
import { operationSchema } from "../../../../contract/data/volume-data.ts";

const forgetPlanSchema = z.object({ command: userCommandSchema, outlook: outlookSchema });

export const VOLUME_HANDLERS = handlersOf(VOLUME_ROUTES, {
  listVolumes: reads(() => ({ kind: "volumes", volume: null })),
  getVolume: reads(({ params: { name } }) => ({ kind: "volumes", volume: name })),
  forgetVolume: async ({ cluster, params: { name: volume }, body, key }) => {
    const { slot = null, use = null, ignoreFound = false } = body ?? {};
    const query = { kind: "volume-forget-plan", volume, slot, use, ignoreFound } as const;
    const { command } = forgetPlanSchema.parse((await cluster.read(query)).body);
    const done = await cluster.write(command, key);
    return json(done.body, { ...done.headers, "idempotency-key": key });
  },
  planForget: async ({ cluster, params: { name: volume }, query: { slot = null } }) => {
    const { body, headers } = await cluster.read({
      kind: "volume-forget-plan",
      volume,
      slot,
      use: null,
      ignoreFound: true,
    });
    return json(forgetPlanSchema.parse(body).outlook, headers);
  },
  surveyVolumes: async ({ cluster }) => {
    const { body, headers } = await cluster.read({ kind: "nodes" });
    return json(surveyOf(await findingsOn(cluster, namedNodesSchema.parse(body))), headers);
  },
  removeVolume: async ({ cluster, params: { id, name }, key }) => {
    const { body, headers } = await cluster.read({ kind: "node", node: id });
    const node = namedNodesSchema.element.parse(body);
    const all = await cluster.read({ kind: "data-operations", index: null });
    const open = operationSchema
      .array()
      .parse(all.body)
      .filter(({ kind, finishedAt }) => kind === "delete" && finishedAt === null)
      .find(({ subject, source }) => subject === name && source?.node === node.id);
    // A long deletion outlasts a request, and an engine that deletes a volume may list none.
    if (open !== undefined) {
      await awaitDeletion(cluster, name, open.index);
      return json({ version: null, changed: true }, { ...headers, "idempotency-key": key });
    }
    const { volumes, silent } = surveyOf(await findingsOn(cluster, [node]));
    if (silent.length > 0) {
      const message = `The engine of node ${node.name} did not answer`;
      throw new OrchError(fault("unreachable", message, "`orch node ls` shows whether it is up."));
    }
    const volume = volumes.find((each) => each.name === name);
    if (volume === undefined) return json({ version: null, changed: false }, headers);
    const obstacle = obstacleOf(volume);
    if (obstacle !== null) throw new OrchError(obstacle);
    await deleteThroughLog(cluster, nodeId(node.id), name, key);
    return json({ version: null, changed: true }, { ...headers, "idempotency-key": key });
  },
  adoptVolume: writes(async ({ cluster, params, body }) => ({
    kind: "volume-adopt",
    node: await idOf(cluster, params.id),
    ...body,
  })),
});

const usersSchema = z.array(
  z.object({
    owner: z.string(),
    volumes: z.array(z.object({ name: z.string(), isExternal: z.boolean() })),
  }),
);

/** Reads the jobs last, so that one which is submitted meanwhile still protects its volumes. */
async function findingsOn(cluster: Cluster, nodes: readonly NamedNode[]): Promise<Findings> {
  const records = await cluster.read({ kind: "volumes", volume: null });
  const lists = await cluster.inspector.volumes.list(nodes, cluster.left());
  const users = usersSchema.parse((await cluster.read({ kind: "volume-users" })).body);
  return { nodes, lists, records: z.array(volumeSchema).parse(records.body), users };
}
