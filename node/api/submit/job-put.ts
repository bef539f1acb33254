import { problemAt, type ProblemView } from "../../../contract/common.ts";
import type { JobSubmission } from "../../../contract/submission.ts";
import { bootId } from "../../../runtime/local/boot-id.ts";
import { chosenServices } from "../../../state/apply/only.ts";
import { hasRelativePaths } from "../../../state/apply/relative-paths.ts";
import type { CommandOf } from "../../../state/command.ts";
import { type NodeId, nodeId } from "../../../state/ids.ts";
import { configKey } from "../../../state/services/config.ts";
import type { JobContent, JobSpec } from "../../../state/spec.ts";
import type { Backend } from "../backend.ts";
import type { Resolution } from "../../features/images/resolver.ts";
import type { Call, Cluster } from "../call.ts";
import { withChosenImages } from "./chosen-images.ts";
import { requireTravel } from "./image-advice.ts";
import { checkNetworking } from "./network-checks.ts";
import { onlyOf } from "./only.ts";
import { searchPaths } from "./path-search.ts";
import { proxyWarnings } from "./proxy-warnings.ts";
import { seedWarnings } from "./seed-warnings.ts";
import { submissionOf } from "./submission.ts";

/** Turns a submission into its command. Changes nothing, so a plan can use the same command. */
export async function prepareJobPut(
  { cluster, params, body, ifVersion }: Call<{ readonly name: string }, unknown, JobSubmission>,
  backend: Backend,
): Promise<{ readonly command: CommandOf<"job-put">; readonly warnings: readonly ProblemView[] }> {
  const name = params.name === "-" ? null : params.name;
  const { warnings, contents: plain, ...read } = submissionOf(name, body, backend.featureLevel);
  const chosen = body.images ?? [];
  if (chosen.length > 0) requireTravel(backend.featureLevel);
  const { spec, pinned, unresolved } = withChosenImages(read.spec, chosen);
  const only = onlyOf(spec, body);
  const job = { ...read, spec, ...(only && { only }) };
  const networking = await checkNetworking(chosenServices(spec, only), cluster);
  const proxies = await proxyWarnings(job.spec, cluster);
  const contents = await sealContents(cluster, job.spec.name, plain);
  const resolution = await cluster.registries.resolve(
    chosenServices(unresolved, only),
    cluster.left(),
  );
  const images = [...pinned, ...resolution.images];
  const brought = {
    ...(contents.length > 0 && { contents }),
    ...(images.length > 0 && { images }),
  };
  const from = submitterOf(job.spec, body, backend);
  const command = { kind: "job-put", ...job, ...brought, ...from, ifVersion } as const;
  const search = await searchPaths(command, cluster);
  return {
    command: { ...command, ...search.found },
    warnings: [
      ...warnings,
      ...networking,
      ...proxies,
      ...search.warnings,
      ...(await seedWarnings(chosenServices(spec, only), cluster)),
      ...imageWarnings(resolution),
    ],
  };
}

/** Names this node as the submitter if the job has relative paths and they are on this machine. */
function submitterOf(
  spec: JobSpec,
  submission: JobSubmission,
  backend: Pick<Backend, "local">,
): { readonly caller?: NodeId } {
  const isHere = hasRelativePaths(spec) && submission.bootId === bootId();
  return isHere ? { caller: nodeId(backend.local().id) } : {};
}

/** Seals the secrets among the contents that come with a job. */
export async function sealContents(
  cluster: Pick<Cluster, "seal">,
  job: string,
  contents: readonly JobContent[],
): Promise<readonly JobContent[]> {
  return Promise.all(
    contents.map(async (content) => {
      if (content.kind === "config") return content;
      const bytes = Buffer.from(content.data, "base64url");
      return { ...content, data: await cluster.seal(configKey(job, content.name), bytes) };
    }),
  );
}

/** Warnings for a job's image tags that have no digest, or whose image may surprise. */
function imageWarnings({ failures, remarks = [] }: Resolution): readonly ProblemView[] {
  const unresolved = failures.map(({ service, image, reason, hint }) => ({
    service,
    message: `the digest of ${image} was not found: ${reason}`,
    hint: `${hint} The service keeps the digest that it has. Without one, its replicas may differ until you run the job again.`.trim(),
  }));
  return [...unresolved, ...remarks].map(({ service, message, hint }) =>
    problemAt(`services.${service}.image`, message, hint),
  );
}
