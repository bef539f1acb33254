import { z } from "zod";
import type { DataOf } from "../state/schemas/data.ts";
import { logSchema } from "./cluster.ts";
import { count, time } from "./common.ts";

/** Everyone on the machine may read this, so it has only what is needed to join. */
export const healthSchema = z.object({
  status: z.literal("ok"),
  id: z.string(),
  cluster: z.string(),
  addresses: z.array(z.string()).describe("libp2p multiaddrs, for `orch node join`"),
});
export interface HealthView extends DataOf<typeof healthSchema> {}

/** What a node knows about itself. */
export const localSchema = z.object({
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
  stateHash: z.string(),
  ready: z.boolean(),
  version: z.string(),
});
export interface LocalView extends DataOf<typeof localSchema> {}
