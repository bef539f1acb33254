import { z } from "zod";
import { type DatabaseFile, invalidFault } from "../../../compose/document/problem.ts";
import { faultOf, OrchError } from "../../../lib/errors.ts";
import { serviceSchema } from "../../../state/schemas/services/service.ts";
import { checkEdits } from "./edit-checks.ts";
import type { JobSubmission } from "../../../contract/jobs/submission.ts";
import { searchCompose } from "./compose-search.ts";
import { bootId } from "../../../runtime/local/boot-id.ts";
import { chosenServices } from "../../../state/apply/jobs/only.ts";
import { hasRelativePaths } from "../../../state/apply/jobs/relative-paths.ts";
import { type NodeId, nodeId } from "../../../state/ids.ts";
import { configKey } from "../../../state/configs/config.ts";
import type { JobContent, JobSpec, ServiceSpec } from "../../../state/spec.ts";
import type { Backend } from "../backend.ts";
import type { Call, Cluster } from "../call.ts";
import { withChosenImages } from "./chosen-images.ts";
import { allBut, onlyOf } from "./only.ts";
import { outageWarnings } from "./outage-warnings.ts";
import { submissionOf } from "./submission.ts";
import { TokenImages } from "./token-images.ts";
import { admitJob, type Admitted } from "./admission.ts";
import { separated } from "../../../state/clones/separation.ts";
import { isolationSchema } from "../../../state/schemas/data/clone.ts";
import { withWorkerDefault } from "../../../state/services/workers.ts";
import { addressWarnings } from "./address-warnings.ts";
import { machineTies } from "../../../state/data/ties.ts";

/** Turns a submission into its command. Changes no job, so a plan can use the same command. */
export async function prepareJobPut(
  { cluster, params, body, ifVersion }: Call<{ readonly name: string }, unknown, JobSubmission>,
  backend: Backend,
  use: "plan" | "run",
): Promise<Admitted> {
  const name = params.name === "-" ? null : params.name;
  const facts = { hasWorkers: backend.hasWorkers?.(), featureLevel: backend.featureLevel };
  const {
    warnings,
    contents: plain,
    inactive,
    databaseFiles = [],
    ...given
  } = submissionOf(name, body, facts);
  const hasDefaults = backend.featureLevel >= 5 && !body.spec;
  const meant = hasDefaults ? withWorkerDefault(given.spec) : given.spec;
  const read = { ...given, spec: await isolated(meant, cluster) };
  const present = await presentServices(read.spec, cluster);
  refuseDatabaseFiles(databaseFiles, present, body);
  const chosen = body.images ?? [];
  const only = onlyOf(read.spec, body) ?? (await allBut(inactive, read.spec, cluster));
  const confined = await TokenImages.admit(cluster, read.spec, only);
  const choices = confined?.confine(read.spec, chosen) ?? chosen;
  const { spec, pinned, unresolved } = withChosenImages(read.spec, choices);
  const contents = await sealContents(cluster, spec.name, plain);
  const brought = {
    ...(only && { only }),
    ...(body.skipSnapshot && ({ skipsSnapshot: true } as const)),
    ...(contents.length > 0 && { contents }),
    ...(pinned.length > 0 && { images: pinned }),
  };
  const from = submitterOf(spec, body, backend);
  const put = { kind: "job-put", ...read, spec, ...brought, ...from, ifVersion } as const;
  const compose = await searchCompose(put, body, cluster, { ...facts, contents: plain });
  const tagged = unresolved.services.filter((each) => !compose.pinned.includes(each.name));
  const open = chosenServices({ ...unresolved, services: tagged }, only);
  const admitted = await admitJob({ ...put, ...compose.found }, cluster, {
    composePorts: compose.ports,
    resolveImages: () =>
      confined?.resolve(open) ?? cluster.registries.resolve(open, cluster.left()),
  });
  const range = backend.overlayRange?.() ?? null;
  const addresses = range === null ? [] : addressWarnings(spec, plain, range);
  const outages = await outageWarnings(admitted.command, cluster);
  const edits =
    backend.featureLevel >= 5 && !body.takeOver
      ? await checkEdits(
          admitted.command,
          present,
          { use, overwrites: body.overwrite === true },
          cluster,
        )
      : { command: admitted.command, warnings: [] };
  return {
    command: edits.command,
    warnings: [
      ...warnings,
      ...compose.warnings,
      ...admitted.warnings,
      ...addresses,
      ...outages,
      ...edits.warnings,
    ],
  };
}

const presentSchema = z.object({ spec: z.object({ services: z.array(serviceSchema) }) });

/** The services that the job has. None for a submission without paths, which does not need them. */
async function presentServices(spec: JobSpec, cluster: Cluster): Promise<readonly ServiceSpec[]> {
  if (!spec.services.some(({ volumes }) => volumes.some(({ kind }) => kind === "bind"))) return [];
  try {
    const { body } = await cluster.read({ kind: "job-spec", job: spec.name });
    return presentSchema.parse(body).spec.services;
  } catch (error) {
    if (faultOf(error).code === "not-found") return [];
    throw error;
  }
}

/** A job that has such a mount already only gets the warning, so that it can still be updated. */
function refuseDatabaseFiles(
  files: readonly DatabaseFile[],
  present: readonly ServiceSpec[],
  { file }: JobSubmission,
): void {
  const known = present.flatMap(({ volumes }) =>
    volumes.flatMap((v) => (v.kind === "bind" ? v.target : [])),
  );
  const problems = files.flatMap(({ target, problem }) => (known.includes(target) ? [] : problem));
  if (problems.length > 0) throw new OrchError(invalidFault(file ?? "compose.yaml", problems));
}

/** The state separates a clone too, but the checks before that must not see its ports. */
export async function isolated(spec: JobSpec, cluster: Cluster): Promise<JobSpec> {
  const { body } = await cluster.read({ kind: "clone-terms", job: spec.name });
  const terms = isolationSchema.nullable().parse(body);
  return terms === null ? spec : separated(spec, { name: spec.name, ...terms });
}

/** Names this node as the submitter if the job comes from this machine, and needs things of it. */
function submitterOf(
  spec: JobSpec,
  submission: JobSubmission,
  backend: Pick<Backend, "local">,
): { readonly caller?: NodeId } {
  const hasTies = spec.services.some((each) => machineTies({ origin: null }, each).length > 0);
  const isHere = (hasRelativePaths(spec) || hasTies) && submission.bootId === bootId();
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
