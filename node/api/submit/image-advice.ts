import { z } from "zod";
import type { ImageAdvice, imageQuestionSchema } from "../../../contract/jobs/image-advice.ts";
import { chosenServices } from "../../../state/apply/jobs/only.ts";
import type { DataOf } from "../../../state/schemas/data-of.ts";
import { buildRecordSchema } from "../../../state/schemas/services/image.ts";
import { isChosen } from "../../../state/services/chosen.ts";
import type { BuildRecord } from "../../../state/services/image.ts";
import type { JobSpec } from "../../../state/spec.ts";
import { withoutPolicy } from "../../features/images/advice.ts";
import type { Call, Cluster } from "../call.ts";
import { onlyOf } from "./only.ts";
import { submissionOf } from "./submission.ts";
import { TokenImages } from "./token-images.ts";
import { isolated } from "./job-put.ts";

const architecturesSchema = z.array(z.array(z.string()));
const buildsSchema = z.array(buildRecordSchema);

/** Reads the job as a submission would, so that a wrong file is refused before a long build. */
export async function adviseOnImages({
  cluster,
  params,
  body,
}: Call<{ readonly name: string }, unknown, DataOf<typeof imageQuestionSchema>>): Promise<
  readonly ImageAdvice[]
> {
  const given = submissionOf(params.name === "-" ? null : params.name, body.job).spec;
  // A token needs no grant for the ports and domains that a clone does not get.
  const spec = cluster.token === null ? given : await isolated(given, cluster);
  const only = onlyOf(spec, body.job);
  const confined = await TokenImages.admit(cluster, spec, only);
  const answer = await cluster.read({ kind: "architectures", spec });
  const architectures = architecturesSchema
    .parse(answer.body)
    .filter((_, index) => isChosen(only, spec.services[index]?.name ?? ""));
  const chosen = chosenServices(spec, only);
  const builds = await readBuilds(cluster, chosen);
  const advice = await cluster.registries.advise(
    chosen,
    { ...body, architectures },
    cluster.left(),
    confined?.mustBePublic,
  );
  return advice.map((each) => ({ ...each, presentBuild: builds.get(each.service) ?? null }));
}

async function readBuilds(
  cluster: Cluster,
  job: JobSpec,
): Promise<ReadonlyMap<string, BuildRecord>> {
  const spec = { ...job, services: job.services.map(withoutPolicy) };
  const answer = await cluster.read({ kind: "present-builds", spec });
  return new Map(buildsSchema.parse(answer.body).map((each) => [each.service, each]));
}
