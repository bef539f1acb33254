import type { Job } from "../../jobs/job.ts";
import type { Tables } from "../../tables/tables.ts";

/** Marks the jobs that exist when the cluster rises to feature level 5. It makes no new version. */
export function markEarlierJobs(tables: Tables): void {
  for (const job of tables.jobs.rows.values()) {
    const mark: Partial<Job> = cameFromDockerApi(job)
      ? { origin: { kind: "docker-api" } }
      : { hasEarlierDefaults: true };
    tables.jobs.put({ ...job, ...mark });
  }
}

/**
 * Earlier levels store no origin for the Docker API, so only its fields can show it. A job that has
 * none of them gets Compose's meaning, which is the one that loses no data.
 */
function cameFromDockerApi({ origin, spec }: Pick<Job, "origin" | "spec">): boolean {
  return origin === null && spec.services.some(({ spelling }) => spelling !== undefined);
}

/** Returns the origin of a job from a backup, which an earlier release may have written. */
export function restoredOrigin(tables: Tables, job: Pick<Job, "origin" | "spec">): Job["origin"] {
  const isOfSwarm = tables.cluster.featureLevel >= 5 && cameFromDockerApi(job);
  return isOfSwarm ? { kind: "docker-api" } : job.origin;
}

/** Returns the job without its mark, for a submission at the newest level. */
export function withNewestDefaults({ hasEarlierDefaults: _mark, ...job }: Job): Job {
  return job;
}
