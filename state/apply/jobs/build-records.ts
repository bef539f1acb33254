import type { CommandOf } from "../../command.ts";
import { same } from "../../equal.ts";
import type { Job } from "../../jobs/job.ts";
import type { Outcome } from "../../outcome.ts";
import type { BuildRecord } from "../../services/image.ts";
import type { JobSpec } from "../../spec.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { presentPin } from "./images.ts";

/* A job remembers what its images were built from. See decision 0101. */

/** The older records serve after a rollback. */
const RECORDS_PER_SERVICE = 4;

/**
 * Calls `put`, and stores the inputs of the command's images in the job. The records are no part of
 * the spec, so they never replace a task.
 */
export function withBuildRecords(
  tables: Tables,
  { spec: { name }, images = [] }: CommandOf<"job-put">,
  change: Change,
  put: () => Outcome,
): Outcome {
  const old = tables.jobs.rows.get(name)?.builds ?? [];
  const outcome = put();
  const job = tables.jobs.rows.get(name);
  if (outcome.kind === "refused" || job === undefined) return outcome;
  const added = images.flatMap(({ service, pin: { content: key }, inputs }) =>
    key === undefined || inputs === undefined ? [] : { service, key, inputs },
  );
  const byService = Map.groupBy([...old, ...added], ({ service }) => service);
  const builds = job.spec.services.flatMap((service) =>
    (byService.get(service.name) ?? [])
      .filter(({ key }, at, all) => all.findLastIndex((each) => each.key === key) === at)
      .slice(-RECORDS_PER_SERVICE),
  );
  if (!same(job.builds ?? [], builds))
    tables.putJob({ ...job, builds, modifiedIndex: change.index }, change, null, null);
  return outcome;
}

/** The records of the images that the services of `spec` have in the job now. */
export function presentBuilds(job: Job | undefined, spec: JobSpec): readonly BuildRecord[] {
  const keys = new Map(spec.services.map((each) => [each.name, presentPin(job, each)?.content]));
  return job?.builds?.filter(({ service, key }) => keys.get(service) === key) ?? [];
}
