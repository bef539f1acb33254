import { problemAt, type ProblemView } from "../../../contract/common.ts";
import type { JobSubmission } from "../../../contract/jobs/submission.ts";
import { fault, messageOf, OrchError } from "../../../lib/errors.ts";
import type { Backend } from "../backend.ts";
import type { Call } from "../call.ts";
import { JobSecrets } from "./job-secrets.ts";

/**
 * Refuses a submission whose variables have changed while it was built, because it would take that
 * change back. Returns a function that stores its files once the job is submitted.
 */
export async function checkVariables(
  job: string,
  { cluster, body }: Call<unknown, unknown, JobSubmission>,
  backend: Backend,
): Promise<() => Promise<readonly ProblemView[]>> {
  if (!body.variables) return async () => [];
  const { tag, source } = body.variables;
  const secrets = await JobSecrets.read(job, cluster, backend);
  if (tag !== secrets.tag) {
    const message = `The variables of job "${job}" have changed meanwhile, so nothing was deployed`;
    throw new OrchError(fault("version-mismatch", message, "Run the command again.", { job }));
  }
  const isOfToken = cluster.token?.role === "deploy";
  return async () => {
    try {
      const { variables, imported } = await secrets.variables();
      const stored = source && { source, kept: { variables, imported }, isOfToken };
      await secrets.put("source", stored, null);
      return [];
    } catch (error) {
      const message = `the cluster has not stored the Compose files: ${messageOf(error)}`;
      return [problemAt("", message, "`orch env set` needs them to deploy a change.")];
    }
  };
}
