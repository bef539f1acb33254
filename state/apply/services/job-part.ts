import type { Job } from "../../jobs/job.ts";
import { type JobService, servicesByName } from "../../jobs/service-index.ts";
import { mayJoinOverlay } from "../../overlay/networks.ts";
import { primariesOf } from "../../schemas/services/sidecar.ts";
import { serviceOfStep } from "../../services/pre-start.ts";
import type { JobSpec, ServiceSpec } from "../../spec.ts";
import { swarmServiceName } from "../../swarm/names.ts";
import type { Tables } from "../../tables/tables.ts";
import { predates } from "../../replay-rules.ts";
import { morePorts } from "../../overlay/membership.ts";

/*
 * A command for one service applies the rules for a whole job to a part of it: the service, and
 * those with which it could collide. So its cost does not grow with the job.
 */

/** The term of a service whose change may change others, or the reverse. */
const LINKED = "linked";

/** Two services can collide only if they have a term in common. */
function collisionTerms({ job, spec }: JobService): readonly string[] {
  const { name, dependsOn, options, ports, overlay, routes } = spec;
  const hosts = [...ports.map(({ host }) => host), ...(overlay?.ports ?? [])];
  hosts.push(...morePorts(spec).map(({ host }) => host));
  const isLinked =
    dependsOn.length > 0 || primariesOf(options).length > 0 || serviceOfStep(name) !== name;
  return [
    `name ${name.toLowerCase()}`,
    `full name ${swarmServiceName(job, spec).toLowerCase()}`,
    ...hosts.flatMap((host) => (host === null ? [] : `port ${host}`)),
    ...(routes === undefined ? [] : ["routes"]),
    ...(isLinked ? [LINKED] : []),
  ];
}

/**
 * Returns the job with only those services and rollouts that matter if `service` is added, replaced
 * or removed. Returns the job itself if all may matter, and below feature level 3.
 */
export function partOf({ cluster }: Tables, job: Job, service: ServiceSpec): Job {
  if (predates(cluster.featureLevel, "job-parts")) return job;
  const rows = servicesByName(job.spec);
  const before = rows.get(service.name);
  const terms = [{ job: job.name, spec: service }, ...(before ? [before] : [])].flatMap(
    collisionTerms,
  );
  // This one says whether the job is in the overlay.
  const first = job.spec.services.find(mayJoinOverlay);
  if (first === undefined || terms.includes(LINKED) || rows.hasAny(collisionTerms, LINKED))
    return job;
  const near = rows.where(collisionTerms, `name ${first.name.toLowerCase()}`, ...terms);
  const services = near.map(({ spec }) => spec);
  const rollouts = job.rollouts?.filter((each) => each.service === service.name);
  return { ...job, spec: { name: job.name, services }, ...(rollouts && { rollouts }) };
}

/** Returns the whole spec after `part` has become `next` by a change of the service `name`. */
export function wholeSpec(job: Job, part: Job, next: JobSpec, name: string): JobSpec {
  if (part === job) return next;
  const { services } = job.spec;
  const before = servicesByName(job.spec).get(name)?.spec;
  const own = next.services.filter((each) => each.name === name);
  const at = before === undefined ? services.length : services.indexOf(before);
  return { name: job.name, services: services.toSpliced(at, 1, ...own) };
}

/** Returns the rollouts of the whole job after the one of the service `name` has changed. */
export function wholeRollouts(job: Job, part: Job, next: Job, name: string): Pick<Job, "rollouts"> {
  if (part === job || next.rollouts === undefined) return {};
  const { rollouts = [] } = job;
  const at = rollouts.findIndex(({ service }) => service === name);
  return { rollouts: rollouts.toSpliced(at < 0 ? rollouts.length : at, 1, ...next.rollouts) };
}
