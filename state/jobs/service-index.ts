import { listChange } from "../../lib/list-change.ts";
import { IndexedMap, type IndexOf, type Rows } from "../collections/indexed-map.ts";
import { same } from "../equal.ts";
import type { JobSpec, ServiceSpec } from "../spec.ts";

/*
 * Docker's tools change a job one service at a time. These indexes follow such a change without a
 * look at the other services, of which there may be a thousand. See decision 0056.
 */

/** What the terms of a service may depend on, besides the service. */
interface Owner {
  readonly spec: JobSpec;
  readonly stopped?: readonly string[];
  readonly removing?: boolean;
}

export type JobIndex = IndexOf<Owner>;

/** Returns an index that finds a job by the terms of its services. */
export function byService(
  termsOf: (service: ServiceSpec, job: string, owner: Omit<Owner, "spec">) => readonly string[],
): JobIndex {
  const terms = (job: Owner, services = job.spec.services): readonly string[] =>
    services.flatMap((service) => termsOf(service, job.spec.name, job));
  const change: JobIndex["change"] = (old, job) => {
    if (old.removing !== job.removing || !same(old.stopped, job.stopped))
      return [terms(old), terms(job)];
    const { gone, come } = listChange(old.spec.services, job.spec.services);
    return [terms(old, gone), terms(job, come)];
  };
  return Object.assign((job: Owner) => terms(job), { change });
}

export interface JobService {
  readonly job: string;
  readonly spec: ServiceSpec;
}

const FEW_SERVICES = 16;
const SERVICES = new WeakMap<JobSpec, IndexedMap<string, JobService>>();

/** The services of a job by their names, in the job's order. Valid until the job changes. */
export function servicesByName(job: JobSpec): Rows<string, JobService> {
  let rows = SERVICES.get(job);
  if (rows === undefined) {
    SERVICES.set(job, (rows = new IndexedMap()));
    for (const spec of job.services) rows.set(spec.name, { job: job.name, spec });
  }
  return rows;
}

/** Finds a service of a job. It builds no index for a small job, of which there may be many. */
export function serviceNamed(job: JobSpec, name: string): ServiceSpec | undefined {
  if (job.services.length > FEW_SERVICES) return servicesByName(job).get(name)?.spec;
  return job.services.find((each) => each.name === name);
}

/** Passes the rows of `servicesByName` on to a job's next spec, if one service differs at most. */
export function passServicesOn(old: JobSpec, next: JobSpec): void {
  const rows = SERVICES.get(old);
  if (rows === undefined) return;
  SERVICES.delete(old);
  const { start, gone, come } = listChange(old.services, next.services);
  if (gone.length > 1 || come.length > 1) return;
  const [[before], [spec]] = [gone, come];
  // A map adds only at its end.
  if (spec !== undefined && spec.name !== before?.name && start < old.services.length) return;
  if (spec !== undefined) rows.set(spec.name, { job: next.name, spec });
  else if (before !== undefined) rows.delete(before.name);
  SERVICES.set(next, rows);
}
