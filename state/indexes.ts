import { portKey } from "./jobs/allocation.ts";
import { byService, type JobIndex } from "./jobs/service-index.ts";
import { ingressHost, morePorts } from "./overlay/membership.ts";
import { networkKeys } from "./overlay/networks.ts";
import type { ServiceSpec } from "./spec.ts";
import { isTerminal, type Task } from "./tasks/task.ts";
import { anonymousName, dataMounts, type VolumeRecord } from "./tasks/volume.ts";

/* The indexes that several parts of orch share. See `IndexOf`. */

/** The host ports that have a number in the job, by `portKey`. Stopped services count too. */
export const portsOfJob: JobIndex = byService(portsOfService);

export function portsOfService(service: ServiceSpec): readonly string[] {
  const own = service.ports.flatMap(({ host: asked, protocol }, i) => {
    const host = ingressHost(service, i) ?? asked;
    return host === null ? [] : portKey({ host, protocol });
  });
  return [...own, ...morePorts(service).map(portKey)];
}

/** The networks that the job's services join, by `networkKey`. */
export const networksOfJob: JobIndex = byService((service, job) => networkKeys(job, service));

/** The names of the data that a task uses now. */
export function dataOfTask({
  job,
  spec,
  state,
  anonymous,
  volumesSinceMs,
}: Task): readonly string[] {
  if (isTerminal(state)) return [];
  const names = dataMounts(job, spec).map(({ name }) => name);
  return (anonymous?.[0] ?? volumesSinceMs) === undefined
    ? names
    : [...names, anonymousName(job, spec.name)];
}

export function nameOfVolume({ name }: VolumeRecord): readonly string[] {
  return [name];
}

export function nodeOfVolume({ node }: VolumeRecord): readonly string[] {
  return [node];
}

export function jobOfVolume({ job }: VolumeRecord): readonly string[] {
  return [job];
}

/** Stands for all names of volumes that are known only when their templates are filled in. */
export const TEMPLATED = "{{";

export function fixedNameOfVolume({ name }: VolumeRecord): readonly string[] {
  return [name.includes(TEMPLATED) ? TEMPLATED : name];
}
