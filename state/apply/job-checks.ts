import { type Fault, fault } from "../../lib/errors.ts";
import { oncePer } from "../../lib/once-per.ts";
import { isTooLarge, MAX_SERVICE_CHARACTERS } from "../schemas/service.ts";
import type { JobSpec, ServiceSpec } from "../spec.ts";
import type { Job, Origin } from "../jobs/job.ts";
import { plain } from "../../lib/plain.ts";

/** A restore sends a whole job in one log entry, which has at most 4 MiB. */
const MAX_GROWN_JOB_MIB = 3;

/**
 * Refuses a service that is too large with what the state has added, such as its digest. No node
 * could read a snapshot that contains it.
 */
export function checkServiceSizes({ name: job, services }: JobSpec): Fault | null {
  const service = services.find(
    (each) => bytesOfService(each) > MAX_SERVICE_CHARACTERS && isTooLarge(each),
  )?.name;
  if (service === undefined) return null;
  const message = `Service "${service}" of job "${job}" would be larger than 32 KiB`;
  return fault("invalid", message, "Put large values into a config or a volume.", { job, service });
}

/**
 * Refuses to let a job grow, service by service, until its backup cannot be restored. `old` and
 * `spec` are a part of `whole` before and after the change.
 */
export function checkGrowth(whole: JobSpec, old: JobSpec, spec: JobSpec): Fault | null {
  const growth = bytesOf(spec) - bytesOf(old);
  if (growth <= 0 || bytesOf(whole) + growth <= MAX_GROWN_JOB_MIB << 20) return null;
  const message = `Job "${spec.name}" would be larger than ${MAX_GROWN_JOB_MIB} MiB`;
  return fault("too-large", message, "Split it into several stacks.", { job: spec.name });
}

/** The length of the spec as JSON. */
function bytesOf(spec: JobSpec): number {
  const commas = Math.max(0, spec.services.length - 1);
  const frame = jsonBytes({ ...spec, services: [] }) + commas;
  return spec.services.reduce((sum, service) => sum + bytesOfService(service), frame);
}

/** The versions of a job share their unchanged services. */
const bytesOfService = oncePer<ServiceSpec, number>(jsonBytes);

function jsonBytes(value: object): number {
  return new TextEncoder().encode(JSON.stringify(value)).length;
}

/**
 * Refuses to make a running replicated service global, or the reverse, as Docker Swarm does. No
 * rollout can do that safely, because the slots of the two modes mean different things.
 */
export function checkModes(old: Job | undefined, { name: job, services }: JobSpec): Fault | null {
  const before = new Map(old?.spec.services.map(({ name, type }) => [name, type]));
  for (const { name, type } of services) {
    const types = [before.get(name), type];
    const changes = types.includes("service") && types.includes("system");
    if (!changes || old?.stopped.includes(name) === true) continue;
    const message = `Service "${name}" cannot change between the modes replicated and global while it runs`;
    const hint = `Run \`orch stop ${job}.${name}\` first.`;
    return fault("conflict", message, hint, { job, service: name });
  }
  return null;
}

/**
 * Returns a fault if a submission with a guessed name may not update this job. The update is
 * allowed if both came from the same file. Images have no such location, so a job from an image may
 * only replace a stopped job that also came from an image.
 */
export function checkGuessedName(job: Job, origin: Origin | null): Fault | null {
  const { name } = job;
  if (origin?.kind === "image" && job.origin?.kind === "image") {
    if (job.stopped.length === job.spec.services.length) return null;
    return refusal(job, `There is already a job "${name}", and it was not stopped`);
  }
  if (origin?.kind !== "file" || job.origin?.kind !== "file") {
    return refusal(job, `There is already a job "${name}", which came from ${placeOf(job.origin)}`);
  }
  const { machine, host, path } = job.origin;
  if (machine === origin.machine && path === origin.path) return null;
  const looksSame = host === origin.host && path === origin.path;
  const place = looksSame
    ? `a file with the same path, but from another user or another machine called ${plain(host)}`
    : placeOf(job.origin);
  return refusal(job, `There is already a job "${name}", which came from ${place}`);
}

function refusal({ name, origin }: Job, message: string): Fault {
  const hint = `The name was only guessed, so nothing was changed. To update this job, add \`--name ${name}\`. To run another job beside it, add \`--name\` with a new name.`;
  return fault("conflict", message, hint, { job: name, origin });
}

function placeOf(origin: Origin | null): string {
  if (origin === null) return "the API";
  if (origin.kind === "image") return "an image and not from a file";
  return `${plain(origin.path)} on ${plain(origin.host)}`;
}
