import { z } from "zod";
import type { DataOf } from "../state/schemas/data.ts";
import { time } from "./common.ts";

/** Where the data of one slot is. */
export const volumeSchema = z.object({
  name: z.string().describe("<job>_<volume>, or <job>:<path> for a path of the machine"),
  slot: z.number().describe("The number of the replica to which the data belongs"),
  job: z.string(),
  node: z.string().describe("The id of the node that has the data"),
  nodeName: z.string(),
  nodeStatus: z
    .enum(["ready", "down", "leaving", "removed"])
    .describe("removed: the node is no longer a member"),
  isMissing: z
    .boolean()
    .optional()
    .describe("The node's engine no longer has the volume; absent in release 0.1.0"),
  tasks: z.array(z.string()).describe("The tasks that use the data and have not ended"),
  createdAt: time,
});
export interface VolumeView extends DataOf<typeof volumeSchema> {}
