import { type Fault, fault } from "../../lib/errors.ts";
import { someInWords } from "../../lib/words.ts";
import type { ClonePlan } from "../data/clones.ts";
import { isKept, nameOfKept } from "../data/kept.ts";
import { dataOfJob, pathOf } from "../data/protection.ts";
import type { DataState } from "../data/records.ts";
import { nameOfVolume, networksOfJob } from "../indexes.ts";
import { domainsOf } from "../ingress/routes.ts";
import type { Job } from "../jobs/job.ts";
import { byService } from "../jobs/service-index.ts";
import type { JobSpec } from "../spec.ts";
import { dataHome, dataNames, holdsVolume, hostPath } from "../tasks/volume.ts";

/* A clone is deleted with all its data, so nothing with its names may be another job's. */

const ownerOfCommand = byService(({ oneOff }) => (oneOff ? [oneOff.job] : []));

/** The one-off commands that run like a service of the job. */
export function commandsOf({ jobs }: DataState, job: string): readonly Job[] {
  return jobs.where(ownerOfCommand, job);
}

/** The jobs besides this one and its commands that mount the data. */
export function otherUsers(state: DataState, job: string, data: string): readonly Job[] {
  return state.jobs.where(dataOfJob, data).filter((each) => isOther(each, job));
}

/** The jobs besides this one and its commands that join the network. */
export function otherMembers(state: DataState, job: string, network: string): readonly Job[] {
  return state.jobs.where(networksOfJob, network).filter((each) => isOther(each, job));
}

function isOther({ name, spec }: Job, job: string): boolean {
  return name !== job && spec.services[0]?.oneOff?.job !== job;
}

/** Refuses a first or later version of a clone that would take what the cluster already has. */
export function overlapFault(state: DataState, plan: ClonePlan, spec: JobSpec): Fault | null {
  const [isRename, job] = [plan.purpose === "rename", state.jobs.get(plan.name)];
  const isFirst = state.clones.get(plan.name) !== plan;
  const data = isRename ? plan.data.map(({ name }) => name) : [...dataNames(spec)];
  const joined = job ? networksOfJob(job) : [];
  const networks = isRename ? [] : networksOfJob({ spec }).filter((key) => !joined.includes(key));
  const taken = [
    ...data.filter((name) => isTaken(state, isFirst ? null : plan.name, name)),
    ...networks.filter((key) => otherMembers(state, plan.name, key).length > 0),
    ...(isFirst ? domainsOf(state.jobs.values()).filter((each) => each === plan.domain) : []),
    ...(isFirst ? usedInHome(state, plan.name) : []),
  ];
  if (taken.length === 0) return null;
  const message = `Job "${plan.name}" would need ${someInWords([...new Set(taken)])}, which the cluster already has`;
  return fault("conflict", message, "Choose another name.", { job: plan.name });
}

/** `owner`: the job whose own data does not count. */
function isTaken(state: DataState, owner: string | null, name: string): boolean {
  const records = state.volumes.where(nameOfVolume, name);
  if (records.length > 0) return records.some(({ job }) => job !== owner);
  const kept = state.keptData.where(nameOfKept, name);
  return (
    otherUsers(state, owner ?? "", name).length > 0 ||
    kept.some((row) => row.job !== owner && isKept(state, row)) ||
    (kept.length === 0 && state.nodes.values().some((node) => holdsVolume(node, name)))
  );
}

/** The name of a path's data begins with its job, so the same folder can have another one. */
function usedInHome({ jobs, volumes }: DataState, job: string): readonly string[] {
  const mounted = [...jobs.values()]
    .flatMap(({ spec }) => spec.services.flatMap((service) => service.volumes))
    .map((mount) => mount.kind === "bind" && hostPath(mount.source));
  return [...mounted, ...volumes.values().map(pathOf)].flatMap((path) =>
    path && `${path}/`.startsWith(`${dataHome(job)}/`) ? path : [],
  );
}
