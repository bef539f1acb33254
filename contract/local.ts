import { z } from "zod";
import type { DataOf } from "../state/schemas/data-of.ts";
import { logSchema } from "./cluster.ts";
import { count, shape, time } from "./common.ts";
import { one, route } from "./route.ts";

/** Everyone on the machine may read this, so it has only what is needed to join. */
export const healthSchema = shape("Health", {
  status: z.literal("ok"),
  id: z.string(),
  cluster: z.string(),
  addresses: z.array(z.string()).describe("libp2p multiaddrs, for `orch node join`"),
});
export interface HealthView extends DataOf<typeof healthSchema> {}

/** What a node knows about itself. */
export const localSchema = shape("Local", {
  date: time.describe("The cluster's date, which may differ from that of this node's machine"),
  id: z.string(),
  name: z.string(),
  clusterId: z.string(),
  addresses: z
    .array(z.string())
    .describe("The libp2p multiaddrs on which the node listens, without the peer id"),
  raftId: count,
  role: z.enum(["leader", "follower", "candidate", "pre-candidate", "learner", "none"]),
  term: count,
  vote: count,
  commitIndex: count,
  appliedIndex: count,
  lastIndex: count,
  leader: count,
  manager: z.string().nullable(),
  managerAgeMs: count
    .nullable()
    .describe("Time since this node heard from a manager; null if this process never did"),
  voters: z.array(count),
  learners: z.array(count),
  log: logSchema,
  containers: count.describe(
    "How many containers run on this node, including those that it has yet to remove",
  ),
  stateHash: z.string(),
  ready: z.boolean(),
  version: z.string(),
});
export interface LocalView extends DataOf<typeof localSchema> {}

const machineSchema = shape("Machine", {
  bootId: z.string().describe("Equal for all programs of one running machine"),
  featureLevel: count,
});

/** The routes that describe the answering node. */
export const LOCAL_ROUTES = {
  getHealth: route({
    path: "/healthz",
    summary: "Shows that the process is up and which node it is; needs no token",
    open: true,
    answer: one(healthSchema),
  }),
  getReadiness: route({
    path: "/readyz",
    summary: "Answers 200 once the node has applied all committed entries, and 503 before",
    answer: one(localSchema),
  }),
  getMachine: route({
    path: "/v1/machine",
    summary: "Lets a client find out whether it runs on this node's machine",
    answer: one(machineSchema),
  }),
  getRaft: route({
    path: "/debug/raft",
    summary: "Returns this node's Raft state: term, role, indexes, configuration, state hash",
    answer: one(localSchema),
  }),
  getMetrics: route({
    path: "/metrics",
    summary: "Returns the metrics of this node for Prometheus",
    answer: { kind: "text" },
  }),
  getOpenapi: route({
    path: "/v1/openapi.json",
    summary: "Returns this document",
    answer: { kind: "document" },
  }),
};
