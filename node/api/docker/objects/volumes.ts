import { setTimeout as delay } from "node:timers/promises";
import { z } from "zod";
import type { OrchError } from "../../../../lib/errors.ts";
import type { Job } from "../../../../state/jobs/job.ts";
import { nodeIdSchema } from "../../../../state/schemas/ids.ts";
import {
  dataNames,
  engineKey,
  filledVolumeName,
  type VolumeRecord,
} from "../../../../state/tasks/volume.ts";
import {
  type DockerCall,
  type Endpoint,
  type EngineAnswer,
  ok,
  type Question,
  type Reply,
} from "../endpoint.ts";
import { unsupported } from "../../../../compose/swarm/errors.ts";
import { struct } from "../../../../compose/swarm/shape.ts";
import { PASS, REMOVED, write } from "./writes.ts";

/* As in Swarm, volumes belong to the engine of one node. */

/** How long a removal waits for the containers of removed services, which get 10 s to stop. */
const RELEASE_MS = 15_000;
const RETRY_MS = 200;

const recordSchema = z.object({
  volume: z.string(),
  slot: z.int(),
  node: nodeIdSchema,
  /** The name with its templates filled in. */
  engineName: z.string(),
  /** Whether a service that was not removed mounts the volume. */
  hasService: z.boolean(),
});

/** Stands for all names that are known only when their templates are filled in. */
const TEMPLATE = "{{";

function engineNameOf({ name }: VolumeRecord): readonly string[] {
  return [name.includes(TEMPLATE) ? TEMPLATE : name];
}

function mountedBy({ removing, spec }: Job): readonly string[] {
  return removing ? [] : [...dataNames(spec)];
}

/**
 * The data that the cluster expects on the engine of the node in the input. If the path names a
 * volume, others may be left out.
 */
const RECORDS: Question<z.infer<typeof recordSchema>> = {
  name: "volume-records",
  schema: recordSchema,
  answer: ({ state }, { id }, input) => {
    const self = state.findNode(z.string().parse(input));
    const records =
      id === "" ? [...state.volumes.values()] : state.volumes.where(engineNameOf, id, TEMPLATE);
    return records.flatMap(({ name, slot, node }) => {
      const holder = state.nodes.get(node);
      if (self === undefined || holder === undefined) return [];
      if (engineKey(holder) !== engineKey(self)) return [];
      const engineName = filledVolumeName({ name, slot }, holder);
      const hasService = state.jobs.hasAny(mountedBy, name);
      return { volume: name, slot, node, engineName, hasService };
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
  const self = call.backend.local().id;
  const untilMs = performance.now() + RELEASE_MS;
  let records = await call.ask(RECORDS, self);
  let answer = await call.engine();
  // Scripts remove a volume when its stack is no longer listed, but its containers stop later.
  while (answer?.status === 409 && performance.now() < untilMs) {
    await delay(RETRY_MS);
    records = await call.ask(RECORDS, self);
    if (!records.some((each) => each.engineName === call.request.id && !each.hasService)) break;
    answer = await call.engine();
  }
  if (answer === null) return PASS;
  const names = new Set(removedBy(answer));
  for (const { volume, slot, node, engineName } of records)
    if (names.has(engineName)) await write(call, { kind: "volume-gone", volume, slot, node });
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
