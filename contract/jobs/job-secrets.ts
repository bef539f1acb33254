import { z } from "zod";
import { configLabelsSchema } from "../../state/schemas/cluster.ts";
import type { DataOf } from "../../state/schemas/data-of.ts";

/* What the manager tells a node of the secrets that orch keeps for a job. No client gets it. */

const sealedSchema = z.object({
  name: z.string(),
  version: z.int(),
  data: z.string(),
  labels: configLabelsSchema.optional(),
});
export interface SealedView extends DataOf<typeof sealedSchema> {}

export const sealedViewsSchema = z.object({
  own: z.array(sealedSchema),
  /** For a preview: the variables of all previews of its repository. */
  inherited: sealedSchema.optional(),
});
export interface SealedViews extends DataOf<typeof sealedViewsSchema> {}
