import { setTimeout as delay } from "node:timers/promises";
import { z } from "zod";
import { faultOf, type OrchError } from "../../../../lib/errors.ts";
import { nodeIdSchema } from "../../../../state/schemas/ids.ts";
import { dataNames, engineKey, filledVolumeName } from "../../../../state/tasks/volume.ts";
import { fixedNameOfVolume, TEMPLATED } from "../../../../state/indexes.ts";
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
import { PASS, REMOVED } from "./writes.ts";
import { deleteThroughLog, deleteVolumes } from "../../volume-deletion.ts";
import { filtersOf } from "../select.ts";
import { byService } from "../../../../state/jobs/service-index.ts";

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
  /** The jobs of these services. */
  usedBy: z.array(z.string()),
});

const mountedBy = byService((service, name, { removing }) =>
  removing ? [] : [...dataNames({ name, services: [service] })],
);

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
      id === ""
        ? [...state.volumes.values()]
        : state.volumes.where(fixedNameOfVolume, id, TEMPLATED);
    return records.flatMap(({ name, slot, node }) => {
      const holder = state.nodes.get(node);
      if (self === undefined || holder === undefined) return [];
      if (engineKey(holder) !== engineKey(self)) return [];
      const engineName = filledVolumeName({ name, slot }, holder);
      const usedBy = state.jobs.where(mountedBy, name).map((job) => job.name);
      return { volume: name, slot, node, engineName, hasService: usedBy.length > 0, usedBy };
    });
  },
};

/** Lets the engine remove these volumes. Nothing is removed while the cluster does not answer. */
async function remove(
  call: DockerCall,
  names: readonly string[],
  goneAfter: (answer: EngineAnswer) => readonly string[],
): Promise<Reply> {
  const { id: self, name: nodeName } = call.backend.local();
  const untilMs = performance.now() + RELEASE_MS;
  for (;;) {
    const records = await call.ask(RECORDS, self);
    const meant = records.filter(({ engineName }) => names.includes(engineName));
    const uses = meant.map(({ engineName: name, usedBy }) => ({ name, nodeName, usedBy }));
    const { answer } = await deleteVolumes(call.cluster, uses, async () => {
      const ours = call.request.id !== "" ? await removeRecorded(call, meant) : null;
      if (ours !== null) return { answer: ours, gone: [] };
      const said = await call.engine();
      const gone = said === null ? [] : goneAfter(said);
      return { answer: said, gone: records.filter(({ engineName }) => gone.includes(engineName)) };
    });
    if (answer === null) return PASS;
    // Scripts remove a volume when its stack is no longer listed, but its containers stop later.
    const isEarly = answer.status === 409 && meant.some(({ hasService }) => !hasService);
    if (!isEarly || performance.now() > untilMs)
      return answer.status === 204 ? REMOVED : ok(answer.body, answer.status);
    await delay(RETRY_MS);
  }
}

/**
 * Deletes the records' volume through the log, and answers as the engine would. Returns null
 * if there is no such volume. A prune is left to the engine, which alone knows what to choose.
 */
async function removeRecorded(
  call: DockerCall,
  records: readonly z.infer<typeof recordSchema>[],
): Promise<EngineAnswer | null> {
  const name = call.request.id;
  if (records.length === 0) return null;
  if ((await call.engine(`/volumes/${encodeURIComponent(name)}`))?.status !== 200) return null;
  const filters = encodeURIComponent(JSON.stringify({ volume: [name] }));
  const listed = await call.engine(`/containers/json?all=1&filters=${filters}`);
  const users = containersSchema.safeParse(listed?.body).data?.map(({ Id }) => Id) ?? [];
  if (users.length > 0)
    return {
      status: 409,
      body: { message: `remove ${name}: volume is in use - [${users.join(", ")}]` },
    };
  try {
    for (const node of new Set(records.map((each) => each.node)))
      await deleteThroughLog(call.cluster, node, name);
  } catch (error) {
    const { code, message } = faultOf(error);
    if (code !== "engine-refused") throw error;
    return { status: 500, body: { message } };
  }
  return { status: 204, body: null };
}

/** Returns the named volumes that a prune would delete. Since API 1.42 that needs `all`. */
async function prunable(call: DockerCall): Promise<readonly string[]> {
  const filters = filtersOf(call.request);
  const hasAll = filters.get("all")?.some((value) => /^[1t]/i.test(value)) === true;
  if (call.request.minor >= 42 && !hasAll) return [];
  const unused = async (label: readonly string[] | undefined): Promise<readonly string[]> => {
    const query = encodeURIComponent(JSON.stringify({ dangling: ["true"], label }));
    const listed = listSchema.safeParse((await call.engine(`/volumes?filters=${query}`))?.body);
    return listed.data?.Volumes.map(({ Name }) => Name) ?? [];
  };
  const spared = filters.has("label!") ? await unused(filters.get("label!")) : [];
  return (await unused(filters.get("label"))).filter((name) => !spared.includes(name));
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
const containersSchema = z.array(z.object({ Id: z.string() }));
const listSchema = z.object({ Volumes: z.array(z.object({ Name: z.string() })) });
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
    run: (call) =>
      remove(call, [call.request.id], ({ status }) =>
        status === 204 || status === 404 ? [call.request.id] : [],
      ),
  },
  {
    method: "POST",
    path: "/volumes/prune",
    questions: [RECORDS],
    run: async (call) =>
      remove(
        call,
        await prunable(call),
        ({ body }) => prunedSchema.safeParse(body).data?.VolumesDeleted ?? [],
      ),
  },
];
