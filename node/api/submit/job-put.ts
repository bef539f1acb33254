import { z } from "zod";
import type { CommandOf } from "../../../state/command.ts";
import { nameSchema } from "../../../state/schemas/service.ts";
import type { ProblemView } from "../../../contract/common.ts";
import type { Backend } from "../backend.ts";
import type { Call } from "../call.ts";
import { checkNetworking } from "../routes/overlay.ts";
import { searchPaths } from "./path-search.ts";
import { proxyWarnings } from "./proxy-warnings.ts";
import { imageWarnings } from "../routes/registries.ts";
import { callerOf } from "./relative-paths.ts";
import { sealContents } from "./sealed.ts";
import { type JobSubmission, submissionOf } from "./submission.ts";

export const submissionParams = z.strictObject({
  name: z
    .union([z.literal("-"), nameSchema])
    .describe("The job's name; - uses the name in the file, or the body's defaultName"),
});

/** Turns a submission into its command. Changes nothing, so a plan can use the same command. */
export async function prepareJobPut(
  { cluster, params, body, ifVersion }: Call<{ readonly name: string }, unknown, JobSubmission>,
  backend: Backend,
): Promise<{ readonly command: CommandOf<"job-put">; readonly warnings: readonly ProblemView[] }> {
  const name = params.name === "-" ? null : params.name;
  const { warnings, contents: plain, ...job } = submissionOf(name, body, backend.featureLevel);
  const networking = await checkNetworking(job.spec, cluster);
  const proxies = await proxyWarnings(job.spec, cluster);
  const contents = await sealContents(cluster, job.spec.name, plain);
  const resolution = await cluster.registries.resolve(job.spec, cluster.left());
  const { images } = resolution;
  const brought = {
    ...(contents.length > 0 && { contents }),
    ...(images.length > 0 && { images }),
  };
  const from = callerOf(job.spec, body, backend);
  const command = { kind: "job-put", ...job, ...brought, ...from, ifVersion } as const;
  const search = await searchPaths(command, cluster);
  return {
    command: { ...command, ...search.found },
    warnings: [
      ...warnings,
      ...networking,
      ...proxies,
      ...search.warnings,
      ...imageWarnings(resolution),
    ],
  };
}
