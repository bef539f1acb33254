import { z } from "zod";
import type { DataOf } from "../../state/schemas/data-of.ts";
import { MAX_REPLICAS } from "../../state/schemas/services/service.ts";
import { shape, time } from "../common.ts";
import { NAME_SCHEMA, nodeParams, READ_QUERY } from "../input.ts";
import { listOf, one, read, write } from "../route.ts";

export const MIRROR_STATES = ["current", "catching-up", "none", "unmounted"] as const;

const mirrorSchema = z.object({
  state: z
    .enum(MIRROR_STATES)
    .describe("Only `current` means two disks. `unmounted`: no node serves the data now"),
  nodeName: z.string().nullable().describe("The node of the mirror, if there is one"),
  percent: z.number().nullable().describe("How far it has caught up, if that is known"),
  message: z.string().describe("The state in words, with what it waits for"),
});
export interface MirrorView extends DataOf<typeof mirrorSchema> {}

/** Where the data of one slot is. */
export const volumeSchema = shape("Volume", {
  name: z.string().describe("<job>_<volume>, or <job>:<path> for a path of the machine"),
  slot: z.number().describe("The number of the replica to which the data belongs"),
  job: z.string(),
  node: z.string().describe("The id of the node that has the data"),
  nodeName: z.string(),
  nodeStatus: z
    .enum(["ready", "down", "leaving", "removed"])
    .describe("removed: the node is no longer a member"),
  isMissing: z.boolean().describe("The node's engine no longer has the volume"),
  mirrorSet: z.string().optional().describe("The mirror set that has the data, if it is mirrored"),
  mirror: mirrorSchema.exactOptional().describe("Set if the data is in a mirror set"),
  isUsed: z.boolean().describe("A task has started with the data"),
  tasks: z.array(z.string()).describe("The tasks that use the data and have not ended"),
  createdAt: time,
});
export interface VolumeView extends DataOf<typeof volumeSchema> {}

const engineVolumeSchema = z.object({
  name: z.string(),
  node: z.string(),
  nodeName: z.string(),
  job: z.string().nullable().describe("The job that has created it, which may have been removed"),
  usedBy: z.array(z.string()).describe("The jobs that mount it, also if they are stopped"),
  isExternal: z.boolean().describe("Whether one of these jobs declares it as external"),
  isAnonymous: z.boolean(),
  device: z.string().nullable().describe("The folder or share that the volume only mounts"),
});
export interface EngineVolumeView extends DataOf<typeof engineVolumeSchema> {}

export const volumeSurveySchema = shape("VolumeSurvey", {
  volumes: z.array(engineVolumeSchema),
  silent: z.array(z.string()).describe("The names of the nodes whose engines did not answer"),
});
export interface VolumeSurveyView extends DataOf<typeof volumeSurveySchema> {}

const folderUseSchema = z.object({
  isInHome: z.boolean().describe("orch has made it for its job, and so may delete it"),
  usedBy: z.array(z.string()).describe("If so, the jobs that mount it or a part of it"),
  nested: z.array(z.string()).describe("If so, the other data that is inside it or around it"),
});
export interface FolderUse extends DataOf<typeof folderUseSchema> {}

export const outlookSchema = shape("ForgetOutlook", {
  foundOn: z.array(z.string()).describe("The nodes whose volume of this name attracts the service"),
  staysOn: z.array(z.string()).describe("The nodes on which the service would get old data again"),
  copiesOn: z.array(z.string()).describe("The nodes that keep a copy of the forgotten data"),
  folder: folderUseSchema.exactOptional().describe("Only for a path"),
});
export interface ForgetOutlook extends DataOf<typeof outlookSchema> {}

export const volumeParams = z.strictObject({
  name: z.string().min(1).max(5_000).describe("The volume's name, as in the list"),
});

export const VOLUME_ROUTES = {
  listVolumes: read({
    path: "/v1/volumes",
    summary: "Shows which node has the data of which replica",
    answer: listOf(volumeSchema),
  }),
  getVolume: read({
    path: "/v1/volumes/{name}",
    summary: "Shows which node has the data of each replica of one volume",
    params: volumeParams,
    answer: listOf(volumeSchema),
  }),
  planForget: read({
    path: "/v1/volumes/{name}/forget",
    summary: "Says with which data the service would start if the volume were forgotten",
    params: volumeParams,
    query: READ_QUERY.extend({
      slot: z
        .string()
        .regex(/^[1-9]\d{0,8}$/, "expected the number of a replica")
        .transform(Number)
        .optional(),
    }),
    answer: one(outlookSchema),
    faults: ["no-manager"],
  }),
  forgetVolume: write({
    method: "POST",
    path: "/v1/volumes/{name}/forget",
    summary: "Forgets where data is, so that its service can start elsewhere without it",
    params: volumeParams,
    body: z
      .strictObject({
        slot: z.int().min(1).nullish().describe("Forget only this replica's data"),
        use: NAME_SCHEMA.optional().describe("The node whose volume of this name takes its place"),
        ignoreFound: z
          .boolean()
          .optional()
          .describe("Use no volume of this name that other nodes have"),
      })
      .nullish(),
    faults: ["not-found", "conflict"],
  }),
  surveyVolumes: read({
    path: "/v1/engine-volumes",
    summary: "Asks all nodes which volumes their engines have, and says whose they are",
    answer: one(volumeSurveySchema),
    faults: ["no-manager"],
  }),
  removeVolume: write({
    method: "DELETE",
    path: "/v1/nodes/{id}/volumes/{name}",
    summary: "Deletes a volume with its data, if a job has created it and no job mounts it",
    params: nodeParams.extend(volumeParams.shape),
    faults: ["not-found", "conflict", "unreachable"],
  }),
  adoptVolume: write({
    method: "POST",
    path: "/v1/nodes/{id}/volumes",
    summary: "Records that the node has the data of one replica, which then runs only there",
    params: nodeParams,
    body: z.strictObject({
      volume: z.string().min(1).max(5_000).describe("The engine's name, or <job>:<path>"),
      slot: z.int().min(1).max(MAX_REPLICAS),
      job: NAME_SCHEMA,
    }),
    faults: ["not-found", "conflict"],
  }),
};
