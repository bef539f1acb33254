import { z } from "zod";
import type { OrchError } from "../../../../lib/errors.ts";
import { engineKey } from "../../../../state/volume.ts";
import {
  type DockerCall,
  type Endpoint,
  type EngineAnswer,
  ok,
  type Question,
  type Reply,
} from "../endpoint.ts";
import { unsupported } from "../errors.ts";
import { PASS, REMOVED, struct, tryRemoval } from "./writes.ts";

/* As in Swarm, volumes belong to the engine of one node. */

const recordSchema = z.object({ volume: z.string(), slot: z.int() });

/** The data that the cluster expects on the engine of the node in the input. */
const RECORDS: Question<z.infer<typeof recordSchema>> = {
  name: "volume-records",
  schema: recordSchema,
  answer: ({ state }, _request, input) => {
    const self = state.findNode(z.string().parse(input));
    return [...state.volumes.values()].flatMap(({ name, slot, node }) => {
      const holder = state.nodes.get(node);
      if (self === undefined || holder === undefined) return [];
      return engineKey(holder) === engineKey(self) ? { volume: name, slot } : [];
    });
  },
};

/**
 * Lets the engine remove volumes, and forgets that they were on this node. Otherwise their next
 * tasks would wait for the data. Nothing is removed while the cluster does not answer.
 */
async function remove(
  call: DockerCall,
  removedBy: (answer: EngineAnswer) => readonly string[],
): Promise<Reply> {
  const records = await call.ask(RECORDS, call.backend.local().id);
  const answer = await call.engine();
  if (answer === null) return PASS;
  const names = new Set(removedBy(answer));
  for (const record of records)
    if (names.has(record.volume)) await tryRemoval(call, { kind: "volume-forget", ...record });
  return answer.status === 204 ? REMOVED : ok(answer.body, answer.status);
}

async function list(call: DockerCall): Promise<Reply> {
  const answer = await call.engine();
  if (answer !== null) return ok(answer.body, answer.status);
  return ok({ Volumes: [], Warnings: ["This node has no Docker engine that answers"] });
}

function noClusterVolumes(): OrchError {
  return unsupported(
    "cluster volumes (ClusterVolumeSpec)",
    "it has no CSI plugins",
    "Use a volume of the engine, such as one with NFS options.",
  );
}

const clusterVolumeSchema = struct({ ClusterVolumeSpec: z.object({}) });
const prunedSchema = z.object({ VolumesDeleted: z.array(z.string()) });

export const VOLUME_ENDPOINTS: readonly Endpoint[] = [
  { method: "GET", path: "/volumes", questions: [], run: list },
  {
    method: "POST",
    path: "/volumes/create",
    questions: [],
    run: ({ body }) =>
      clusterVolumeSchema.safeParse(body).success
        ? Promise.reject(noClusterVolumes())
        : Promise.resolve(PASS),
  },
  {
    method: "PUT",
    path: "/volumes/{id}",
    questions: [],
    run: () => Promise.reject(noClusterVolumes()),
  },
  {
    method: "DELETE",
    path: "/volumes/{id}",
    questions: [RECORDS],
    run: (call) => remove(call, ({ status }) => (status === 204 ? [call.request.id] : [])),
  },
  {
    method: "POST",
    path: "/volumes/prune",
    questions: [RECORDS],
    run: (call) =>
      remove(call, ({ body }) => prunedSchema.safeParse(body).data?.VolumesDeleted ?? []),
  },
];
