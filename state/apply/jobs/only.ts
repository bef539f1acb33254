import { type Fault, fault } from "../../../lib/errors.ts";
import type { CommandOf } from "../../command.ts";
import { type Job, retryVersion } from "../../jobs/job.ts";
import { jobProblems, MAX_SERVICES } from "../../schemas/jobs/job.ts";
import { isChosen, type Only } from "../../services/chosen.ts";
import { serviceOfStep } from "../../services/pre-start.ts";
import { storedFiles } from "../../configs/stored-files.ts";
import type { JobSpec } from "../../spec.ts";
import type { Tables } from "../../tables/tables.ts";

/* A submission with `only` deploys some services, and the others stay as the job has them. */

export function chosenServices(spec: JobSpec, only: Only): JobSpec {
  if (only === undefined) return spec;
  return { ...spec, services: spec.services.filter(({ name }) => isChosen(only, name)) };
}

/** The configs and secrets of a submission that its chosen services use. */
export function chosenContents(
  command: CommandOf<"job-put">,
): NonNullable<typeof command.contents> {
  const { spec, contents = [], only } = command;
  if (only === undefined) return contents;
  const files = chosenServices(spec, only).services.flatMap(storedFiles);
  return contents.filter(({ kind, name }) =>
    files.some((file) => !file.external && file.kind === kind && file.name === name),
  );
}

/**
 * Takes the chosen services from `spec`, and all others from the job. From feature level 5 on, a
 * chosen service that `spec` lacks is removed.
 */
export function withOthers(
  { cluster }: Tables,
  old: Job | undefined,
  spec: JobSpec,
  only: Only,
): JobSpec {
  if (only === undefined) return spec;
  const given = spec.services.map(({ name }) => name);
  const staying = (old?.spec.services ?? []).filter(
    ({ name }) => cluster.featureLevel < 5 || !isChosen(only, name) || isChosen(given, name),
  );
  // Each service has its place in the job, and its steps come before it, as in a whole deploy.
  const groups = [staying, chosenServices(spec, only).services].flatMap((services) => [
    ...Map.groupBy(services, ({ name }) => serviceOfStep(name)),
  ]);
  return { ...spec, services: [...new Map(groups).values()].flat() };
}

/** Refuses chosen services that do not fit those that stay, as when a dependency is missing. */
export function checkTogether({ name, services }: JobSpec, only: Only): Fault | null {
  if (only === undefined) return null;
  const isMiscounted = services.length === 0 || services.length > MAX_SERVICES;
  const [problem] = isMiscounted
    ? [{ path: [], message: `it must have 1 to ${MAX_SERVICES} services` }]
    : jobProblems(services);
  if (problem === undefined) return checkSharedFiles({ name, services }, only);
  const where = services[Number(problem.path[0])]?.name ?? name;
  return fault(
    "invalid",
    `Cannot deploy only ${only.join(", ")}, because job "${name}" would not be valid. ${where}: ${problem.message}`,
    "Add --only for the other service, or deploy the whole job with the profiles of all its services.",
    { job: name },
  );
}

/** Backups and exports have one content for each config and secret of a job, so a job has too. */
function checkSharedFiles({ name: job, services }: JobSpec, only: readonly string[]): Fault | null {
  const chosen = services.flatMap((each) => (isChosen(only, each.name) ? storedFiles(each) : []));
  for (const service of services) {
    for (const { kind, name, version } of storedFiles(service).filter(
      ({ external }) => !external,
    )) {
      const next = chosen.find(
        (each) => !each.external && each.kind === kind && each.name === name,
      );
      if (next === undefined || next.version === version) continue;
      const user = serviceOfStep(service.name);
      return fault(
        "invalid",
        `Cannot change the ${kind} "${name}" of job "${job}", because ${user} uses it too and is left out of this deployment`,
        `If ${user} has a profile, name that with --profile. If you use --only, add \`--only ${user}\`.`,
        { job },
      );
    }
  }
  return null;
}

/** What the job records about the services that stay. */
export function recordsOfOthers(
  old: Job | undefined,
  next: Pick<Job, "refreshed">,
  only: Only,
): Pick<Job, "refreshed" | "serviceVersions" | "stopped"> {
  const stays = (service: string): boolean => !isChosen(only, service);
  const refreshed = [
    ...(old?.refreshed ?? []).filter(({ service }) => stays(service)),
    ...(next.refreshed ?? []),
  ];
  const versions = Object.entries(old?.serviceVersions ?? {}).filter(([name]) => stays(name));
  return {
    ...(refreshed.length > 0 && { refreshed }),
    serviceVersions: Object.fromEntries(versions),
    stopped: old?.stopped.filter(stays) ?? [],
  };
}

/** Keeps the next version from giving the failed work of the other services another try. */
export function sparingOthers(
  old: Job,
  only: readonly string[],
  isUnchanged: boolean,
): Pick<Job, "removed" | "retryVersions"> {
  const others = old.spec.services.filter(({ name }) => !isChosen(only, name));
  const kept = Object.fromEntries(others.map(({ name }) => [name, retryVersion(old, name)]));
  return {
    ...(old.removed && { removed: old.removed }),
    retryVersions: { ...(isUnchanged && old.retryVersions), ...kept },
  };
}
