import { type Fault, fault } from "../../../lib/errors.ts";
import type { JobSpec } from "../../spec.ts";
import type { Job, Origin } from "../../jobs/job.ts";
import { plain } from "../../../lib/plain.ts";
import { GIT_MACHINE } from "../../git/repository.ts";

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
  const hint = `The name was only guessed, so nothing was changed. To update this job, add \`--name ${name}\`. To run another job beside it, add \`--name\` with a new name; that one starts without the data.`;
  return fault("conflict", message, hint, { job: name, origin });
}

function placeOf(origin: Origin | null): string {
  if (origin === null) return "the API";
  if (origin.kind === "docker-api") return "the Docker API";
  if (origin.kind === "image") return "an image and not from a file";
  if (origin.machine === GIT_MACHINE) return "its git repository";
  return `${plain(origin.path)} on ${plain(origin.host)}`;
}
