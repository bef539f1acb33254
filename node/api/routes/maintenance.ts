import { z } from "zod";
import { MAX_REPLICAS } from "../../../state/schemas/service.ts";
import { taskId } from "../../../state/ids.ts";
import { MAX_REBALANCE_MOVES } from "../../../state/tasks/maintenance.ts";
import { NODE_NAME, NODE_NAME_RULE } from "../../../state/names.ts";
import { labelChangeSchema } from "../../../state/schemas/node.ts";
import { NO_BODY, type Route, route } from "../call.ts";
import { idOf, nodeParams } from "./operations.ts";
import {
  EMPTY_BODY,
  forwarded,
  NAME_SCHEMA,
  NO_PARAMS,
  READ_QUERY,
  readRoute,
  WRITE_QUERY,
  writeRoute,
} from "./plain.ts";

const NODE_WRITE = { method: "POST", params: nodeParams, query: WRITE_QUERY } as const;

const SWITCHES = [
  ["cordon", "cordoned", "Keeps new tasks away from a node; its tasks stay"],
  ["uncordon", "active", "Ends a cordon or a drain, so that the node takes new tasks again"],
] as const;

export const MAINTENANCE_ROUTES: readonly Route[] = [
  writeRoute({
    ...NODE_WRITE,
    id: "drainNode",
    path: "/v1/nodes/{id}/drain",
    summary: "Begins to move the tasks of a node to other nodes, and keeps new tasks away",
    body: z
      .strictObject({ force: z.boolean().optional().describe("Stop the tasks that cannot move") })
      .nullish(),
    faults: ["not-found", "conflict"],
    command: async ({ cluster, params, body }) => ({
      kind: "node-availability",
      node: await idOf(cluster, params.id),
      availability: body?.force === true ? "forced" : "draining",
    }),
  }),
  readRoute({
    id: "getDrain",
    path: "/v1/nodes/{id}/drain",
    summary: "Lists the tasks that are still on a node, and what a drain does with each",
    params: nodeParams,
    answer: { kind: "one", shape: "Drain" },
    query: ({ id }) => ({ kind: "drain", node: id }),
  }),
  ...SWITCHES.map(([verb, availability, summary]) =>
    writeRoute({
      ...NODE_WRITE,
      id: `${verb}Node`,
      path: `/v1/nodes/{id}/${verb}`,
      summary,
      body: EMPTY_BODY,
      faults: ["not-found", "conflict"],
      command: async ({ cluster, params }) => ({
        kind: "node-availability",
        node: await idOf(cluster, params.id),
        availability,
      }),
    }),
  ),
  writeRoute({
    ...NODE_WRITE,
    id: "labelNode",
    path: "/v1/nodes/{id}/labels",
    summary: "Changes the labels or the datacenter of a node; the value null removes a label",
    body: z.strictObject(labelChangeSchema.shape).partial(),
    faults: ["not-found", "too-large"],
    command: async ({ cluster, params, body: { labels = {}, datacenter = null } }) => ({
      kind: "node-labels",
      node: await idOf(cluster, params.id),
      labels,
      datacenter,
    }),
  }),
  writeRoute({
    ...NODE_WRITE,
    id: "renameNode",
    path: "/v1/nodes/{id}/rename",
    summary: "Gives a node another name, which outlasts its restarts",
    body: z.strictObject({ name: z.string().regex(NODE_NAME, NODE_NAME_RULE) }),
    faults: ["not-found", "conflict", "too-old"],
    command: async ({ cluster, params, body: { name } }) => ({
      kind: "node-rename",
      node: await idOf(cluster, params.id),
      name,
    }),
  }),
  writeRoute({
    ...NODE_WRITE,
    id: "adoptVolume",
    path: "/v1/nodes/{id}/volumes",
    summary: "Records that the node has the data of one replica, which then runs only there",
    body: z.strictObject({
      volume: z.string().min(1).max(5_000).describe("The engine's name, or <job>:<path>"),
      slot: z.int().min(1).max(MAX_REPLICAS),
      job: NAME_SCHEMA,
    }),
    faults: ["not-found", "conflict"],
    command: async ({ cluster, params, body }) => ({
      kind: "volume-adopt",
      node: await idOf(cluster, params.id),
      ...body,
    }),
  }),
  route({
    id: "planRebalance",
    method: "GET",
    path: "/v1/rebalance",
    summary: "Lists the moves that would spread the tasks more evenly; changes nothing",
    params: NO_PARAMS,
    query: z.strictObject({ ...READ_QUERY.shape, job: NAME_SCHEMA.optional() }),
    headers: ["orch-timeout"],
    body: NO_BODY,
    answer: { kind: "one", shape: "Rebalance" },
    faults: ["not-found", "no-manager"],
    run: async ({ cluster, query: { job = null } }) =>
      forwarded(await cluster.read({ kind: "rebalance", job })),
  }),
  writeRoute({
    id: "rebalance",
    method: "POST",
    path: "/v1/rebalance",
    summary: "Begins to move the tasks of a rebalance plan",
    params: NO_PARAMS,
    query: WRITE_QUERY,
    body: z.strictObject({ tasks: z.array(NAME_SCHEMA).max(MAX_REBALANCE_MOVES) }),
    faults: [],
    command: ({ body }) => ({ kind: "rebalance", tasks: body.tasks.map(taskId) }),
  }),
];
