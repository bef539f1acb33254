import { dirname, relative } from "node:path";
import type { ClusterView } from "../../contract/cluster.ts";
import type { JobView } from "../../contract/jobs.ts";
import { listInWords } from "../../lib/words.ts";
import { type Client, pathOf } from "../client/client.ts";
import { note } from "../output/output.ts";
import type { ComposeSubmission } from "./submission.ts";

/**
 * Records the files of --env-file in the job's origin. Warns if they are new to an existing job
 * that the user has not named, because the user probably means a second job.
 */
export async function recordEnvFiles(
  client: Client,
  submission: ComposeSubmission,
  flags: { readonly envFile?: readonly string[]; readonly name?: string },
): Promise<ComposeSubmission> {
  const { origin, jobName } = submission;
  if (flags.envFile === undefined || origin?.kind !== "file" || !jobName) return submission;
  const envFiles = flags.envFile.map((file) => relative(dirname(origin.path), file));
  const job = flags.name === undefined ? await client.find<JobView>(pathOf("jobs", jobName)) : null;
  const before = (job?.origin?.kind === "file" && job.origin.envFiles) || [".env"];
  if (job !== null && before.join() !== envFiles.join())
    note(
      `Warning: The variables of ${listInWords(flags.envFile)} replace those of the existing job ${jobName}. For a second job, add --name, or set COMPOSE_PROJECT_NAME in that file.`,
    );
  const { featureLevel } = (await client.get<ClusterView>("/v1/cluster")).log;
  return featureLevel < 3 ? submission : { ...submission, origin: { ...origin, envFiles } };
}
