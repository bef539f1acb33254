import { z } from "zod";
import { countSchema, nodeIdSchema, taskIdSchema } from "../ids.ts";
import { serviceNameSchema } from "../services/service.ts";
import { rolloutSchema } from "./rollout.ts";

/** An automatic rollback that waits until the nodes have compared the data with its snapshot. */
export const comparisonSchema = z.object({
  /** It is void once the job has another version. */
  version: countSchema,
  untilMs: countSchema,
  /** False while the failed tasks still run. They are stopped only if they have changed nothing. */
  isFinal: z.boolean(),
  /** The tasks that must have ended before the nodes compare. */
  stopping: z.array(taskIdSchema),
  failure: rolloutSchema.shape.failure.unwrap(),
  /** The services whose updates have failed, and the versions to which they would return. */
  failed: z.array(z.object({ service: serviceNameSchema, version: countSchema })),
  /** The volumes whose nodes have yet to answer. `id` is that of the order. */
  open: z.array(
    z.object({
      id: z.string(),
      /** These four name its kept data in the snapshot. */
      name: z.string(),
      slot: countSchema,
      node: nodeIdSchema,
      generation: z.string(),
      /** Whether its writer has clients, whose uploads may have added files. */
      isServer: z.boolean(),
    }),
  ),
});
