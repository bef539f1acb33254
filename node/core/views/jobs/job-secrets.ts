import type { SealedView, SealedViews } from "../../../../contract/jobs/job-secrets.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { JOB_SECRETS, jobSecretName } from "../../../../state/names.ts";

export function jobSecrets(state: ClusterState, job: string): SealedViews {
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
