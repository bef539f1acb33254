import { z } from "zod";
import { volumeRecordSchema } from "../../../state/schemas/volume.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { type NodeId, nodeId } from "../../../state/ids.ts";
import { openBackup } from "../../../runtime/local/sealing.ts";
import type { Cluster, Route } from "../call.ts";
import { json, NO_BODY, route } from "../call.ts";
import { QUERY } from "../../../contract/input.ts";
import { EMPTY_BODY, forwarded, NAME_SCHEMA, NO_PARAMS, WRITE_QUERY, writeRoute } from "./plain.ts";
import { clusterSchema } from "../../../contract/cluster.ts";
import { nodeSchema } from "../../../contract/nodes.ts";
import { originSchema, restoredVersionSchema } from "../../../state/schemas/job.ts";
import { configLabelsSchema } from "../../../state/schemas/cluster.ts";
import { newNetworkSchema } from "../../../state/schemas/network.ts";
import { contentSchema } from "../../../state/schemas/command.ts";
import { configNameSchema, nameSchema } from "../../../state/schemas/service.ts";
import { configKey } from "../../../state/services/config.ts";
import type { JobContent } from "../../../state/spec.ts";
import { backupKeySchema, sealContents } from "../submit/sealed.ts";
import { specInputSchema } from "../submit/spec-input.ts";
import { backupStream } from "./streams.ts";

/**
 * Routes for operators: transfer leadership, end a mass-failure hold, back up and restore, and
 * remove nodes.
 */

export const nodeParams = z.strictObject({ id: NAME_SCHEMA.describe("The node's id or name") });

const fromSchema = z.object({ from: z.string() });

/**
 * Returns the id of the node that a client names by id or name. Returns an unknown name unchanged:
 * if the client repeats a request, the first attempt may already have removed the node.
 */
export async function idOf(cluster: Cluster, idOrName: string): Promise<NodeId> {
  try {
    const { body } = await cluster.read({ kind: "node", node: idOrName });
    return nodeId(nodeSchema.parse(body).id);
  } catch (error) {
    if (error instanceof OrchError && error.fault.code === "not-found") return nodeId(idOrName);
    throw error;
  }
}

/**
 * The API waits for the first line of a backup this much longer than the backend does. So the
 * backend times out first, and its error says more precisely why there is no backup.
 */
const BEGIN_GRACE_MS = 1_000;

const clusterRoutes: readonly Route[] = [
  route({
    id: "transferManager",
    method: "POST",
    path: "/v1/cluster/transfer",
    summary: "Makes another voter the manager, and answers when it has taken over",
    params: NO_PARAMS,
    query: WRITE_QUERY,
    headers: ["orch-timeout"],
    body: z
      .strictObject({
        node: NAME_SCHEMA.nullish().describe("Id or name (default: the most up-to-date voter)"),
      })
      .nullish(),
    answer: { kind: "one", shape: "Transfer" },
    faults: ["not-found", "conflict", "no-manager"],
    run: async ({ cluster, body }) => {
      const node = body?.node ?? null;
      const { from } = fromSchema.parse((await cluster.transfer(node)).body);
      // The cluster answers this read only when it has a manager, so an answer means that the
      // transfer is over.
      const done = await cluster.read({ kind: "cluster" });
      const manager = clusterSchema.parse(done.body).manager ?? from;
      const changed = manager !== from;
      if (!changed && (node === null || (await idOf(cluster, node)) !== from)) {
        const message = "No other voter took over: the same node is the manager again";
        const hint = "Check with `orch node ls` which voters are ready, and name one of them.";
        throw new OrchError(fault("conflict", message, hint, { manager }));
      }
      return json({ from, manager, changed }, done.headers);
    },
  }),
  route({
    id: "finalizeUpgrade",
    method: "POST",
    path: "/v1/cluster/finalize",
    summary: "Raises the feature level after an upgrade. Older versions cannot run afterwards",
    params: NO_PARAMS,
    query: WRITE_QUERY,
    headers: ["orch-timeout"],
    body: EMPTY_BODY,
    answer: { kind: "one", shape: "Write" },
    faults: ["too-old", "no-manager"],
    run: async ({ cluster }) => forwarded(await cluster.finalize()),
  }),
  writeRoute({
    id: "releaseHold",
    method: "POST",
    path: "/v1/cluster/release",
    summary: "Ends a mass-failure hold, so that the waiting tasks are replaced now",
    params: NO_PARAMS,
    query: WRITE_QUERY,
    body: EMPTY_BODY,
    faults: ["conflict"],
    command: () => ({ kind: "hold-release" }),
  }),
  route({
    id: "backupCluster",
    method: "POST",
    path: "/v1/cluster/backup",
    summary: "Returns all current jobs, configs and tasks, one JSON object per line",
    params: NO_PARAMS,
    query: WRITE_QUERY,
    headers: ["orch-timeout"],
    body: z
      .strictObject({
        secrets: z
          .strictObject({
            key: backupKeySchema.describe("A key that the client makes from a passphrase"),
            salt: z.string().min(1).max(100).describe("Stored in the first line of the backup"),
          })
          .nullish()
          .describe("With this, the backup also has the secrets, sealed with this key"),
      })
      .nullish(),
    answer: { kind: "lines", shape: "BackupLine" },
    faults: ["no-manager", "unreachable", "overloaded", "key-missing"],
    run: ({ cluster, body }, { backend }) => {
      const waitMs = cluster.left();
      const secrets = body?.secrets ?? null;
      const lines = (signal: AbortSignal): AsyncIterable<string> =>
        backend.backup(secrets, waitMs, signal);
      return backupStream(lines, waitMs + BEGIN_GRACE_MS);
    },
  }),
];

const restoreRoutes: readonly Route[] = [
  writeRoute({
    id: "restoreJob",
    method: "POST",
    path: "/v1/jobs/{name}/restore",
    summary: "Creates a job from a backup, unless there is a job of this name",
    params: z.strictObject({ name: nameSchema }),
    query: WRITE_QUERY,
    body: z.strictObject({
      spec: specInputSchema,
      stopped: z.array(NAME_SCHEMA).describe("The services that stay stopped"),
      version: restoredVersionSchema,
      origin: originSchema.nullish().describe("Where the job came from"),
      volumes: z.array(volumeRecordSchema).optional().describe("Where the job's data was"),
      contents: z
        .array(contentSchema)
        .nullish()
        .describe("The configs and secrets that came with the job, as they are in the backup"),
      key: backupKeySchema.nullish().describe("The key that opens the secrets in contents"),
    }),
    faults: ["conflict", "too-large", "not-found", "key-missing", "unreachable"],
    command: async ({ cluster, params, body }) => {
      const { origin = null, contents, key, ...job } = body;
      if (job.spec.name === params.name) {
        const runs = (service: string): boolean => !job.stopped.includes(service);
        await cluster.inspector.requireFreePorts(job.spec, runs, cluster.left());
        const plain = (contents ?? []).map((content) =>
          content.kind === "config" ? content : opened(params.name, content, key ?? null),
        );
        const sealed = await sealContents(cluster, params.name, plain);
        return { kind: "job-restore", ...job, origin, contents: [...sealed] };
      }
      const message = `The job in the body is "${body.spec.name}", but the path names "${params.name}"`;
      throw new OrchError(fault("invalid", message, "Use the job's own name in the path."));
    },
  }),
  writeRoute({
    id: "restoreConfig",
    method: "POST",
    path: "/v1/configs/{name}/restore",
    summary: "Creates a config from a backup, unless there is a config of this name",
    params: z.strictObject({ name: configNameSchema }),
    query: WRITE_QUERY,
    body: z.strictObject({
      data: z.string().describe("The content in base64url without padding"),
      labels: configLabelsSchema.exactOptional(),
      version: restoredVersionSchema,
    }),
    faults: ["conflict", "too-large"],
    command: ({ params, body }) => ({ kind: "config-restore", name: params.name, ...body }),
  }),
  writeRoute({
    id: "restoreNetwork",
    method: "POST",
    path: "/v1/networks/{name}/restore",
    summary: "Creates a network from a backup, unless there is a network of this name",
    params: newNetworkSchema.pick({ name: true }),
    query: WRITE_QUERY,
    body: newNetworkSchema.omit({ name: true }),
    faults: ["conflict", "too-large"],
    command: ({ params, body }) => ({ kind: "network-create", network: { ...params, ...body } }),
  }),
];

function opened(job: string, content: JobContent, key: string | null): JobContent {
  const name = configKey(job, content.name);
  if (key === null) {
    const message = `Secret "${name}" cannot be restored without the passphrase of the backup`;
    throw new OrchError(fault("invalid", message, "Send the key that was made from it."));
  }
  const bytes = openBackup(key, name, content.data);
  return { ...content, data: Buffer.from(bytes).toString("base64url") };
}

const memberRoutes: readonly Route[] = [
  writeRoute({
    id: "putJoinToken",
    method: "PUT",
    path: "/v1/nodes/token",
    summary: "Replaces the join token; the old token stops working",
    params: NO_PARAMS,
    query: WRITE_QUERY,
    body: z.strictObject({
      secret: z
        .string()
        .regex(/^[\w-]{43}$/, "expected 32 bytes in base64url without padding")
        .describe("The secret part of the new token: 32 random bytes in base64url"),
    }),
    faults: ["conflict"],
    command: ({ body }) => ({ kind: "join-secret-put", joinSecret: body.secret }),
  }),
  writeRoute({
    id: "leaveCluster",
    method: "POST",
    path: "/v1/nodes/{id}/leave",
    summary: "Moves a node's tasks and its vote to other nodes, then removes the node",
    params: nodeParams,
    query: WRITE_QUERY,
    body: EMPTY_BODY,
    faults: ["not-found", "conflict"],
    command: async ({ cluster, params }) => ({
      kind: "node-leave",
      node: await idOf(cluster, params.id),
      force: false,
    }),
  }),
  writeRoute({
    id: "removeNode",
    method: "DELETE",
    path: "/v1/nodes/{id}",
    summary: "Removes a node that is gone for good; with force, also a node that is up",
    params: nodeParams,
    query: z.strictObject({ ...WRITE_QUERY.shape, force: QUERY.force }),
    body: NO_BODY,
    faults: ["not-found", "conflict"],
    command: async ({ cluster, params, query }) => ({
      kind: "node-remove",
      node: await idOf(cluster, params.id),
      force: query.force ?? false,
    }),
  }),
];

export const OPERATION_ROUTES: readonly Route[] = [
  ...clusterRoutes,
  ...restoreRoutes,
  ...memberRoutes,
];
