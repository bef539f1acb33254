import { z } from "zod";
import type { ClusterState } from "../../../../state/cluster.ts";
import { JOB_SECRETS, jobSecretName } from "../../../../state/names.ts";
import { configLabelsSchema } from "../../../../state/schemas/cluster.ts";
import type { DataOf } from "../../../../state/schemas/data-of.ts";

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

export function jobSecrets(state: ClusterState, job: string): DataOf<typeof sealedViewsSchema> {
  const sealed = (name: string): readonly SealedView[] => {
    const secret = state.secrets.get(name);
    return secret
      ? [{ name, version: secret.version, data: secret.data, labels: secret.labels }]
      : [];
  };
  const of = state.branches.get(job)?.of ?? job;
  const [inherited] = of === job ? [] : sealed(jobSecretName("preview-env", of));
  return { own: JOB_SECRETS.flatMap((kind) => sealed(jobSecretName(kind, job))), inherited };
}
