import { type Fault, fault } from "../../lib/errors.ts";
import type { Job } from "../jobs/job.ts";
import type { JobSpec } from "../spec.ts";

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
