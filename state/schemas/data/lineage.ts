import { z } from "zod";
import { countSchema, nodeIdSchema } from "../ids.ts";

/** Where a capture comes from. Its copies, backups and snapshots keep this. */
export const provenanceSchema = z.object({
  /** The mark of the capture from which it descends. Null if it is the first of its branch. */
  parentMs: countSchema.nullable(),
  writer: nodeIdSchema,
  /** The version of the volume's job. Null if the job was removed. */
  version: countSchema.nullable(),
  /** Whether its services were known to work with this data. */
  hasWorked: z.boolean(),
});
