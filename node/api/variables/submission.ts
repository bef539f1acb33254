import { problemAt, type ProblemView } from "../../../contract/common.ts";
import type { JobSubmission } from "../../../contract/jobs/submission.ts";
import { messageOf, OrchError } from "../../../lib/errors.ts";
import { variablesChanged } from "../../../state/jobs/variables.ts";
import type { Backend } from "../backend.ts";
import type { Call } from "../call.ts";
import { JobSecrets } from "./job-secrets.ts";

interface Checked {
  readonly terms: { readonly ifVariables?: number };
  /** Stores the submission's files. Call it once the job is submitted. */
  readonly keepSource: () => Promise<readonly ProblemView[]>;
}

/**
 * Refuses a submission whose variables have changed while it was built, because it would take that
 * change back.
 */
export async function checkVariables(
  job: string,
  { cluster, body }: Call<unknown, unknown, JobSubmission>,
  backend: Backend,
): Promise<Checked> {
  if (!body.variables) return { terms: {}, keepSource: async () => [] };
  const { tag, source } = body.variables;
  const secrets = await JobSecrets.read(job, cluster, backend);
  if (tag !== secrets.tag) throw new OrchError(variablesChanged(job));
  const isOfToken = cluster.token?.role === "deploy";
  const keepSource: Checked["keepSource"] = async () => {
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
  return { terms: { ifVariables: secrets.sealed("env")?.version ?? 0 }, keepSource };
}
