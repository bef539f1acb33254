import { type Fault, fault } from "../../lib/errors.ts";
import { isTooLarge } from "../schemas/service.ts";
import type { JobSpec } from "../spec.ts";

/** A restore sends a whole job in one log entry, which has at most 4 MiB. */
const MAX_GROWN_JOB_MIB = 3;

/**
 * Refuses a service that is too large with what the state has added, such as its digest. No node
 * could read a snapshot that contains it.
 */
export function checkServiceSizes({ name: job, services }: JobSpec): Fault | null {
  const service = services.find(isTooLarge)?.name;
  if (service === undefined) return null;
  const message = `Service "${service}" of job "${job}" would be larger than 32 KiB`;
  return fault("invalid", message, "Put large values into a config or a volume.", { job, service });
}

/** Refuses to let a job grow, service by service, until its backup cannot be restored. */
export function checkGrowth(old: JobSpec | undefined, spec: JobSpec): Fault | null {
  const bytes = bytesOf(spec);
  if (bytes <= MAX_GROWN_JOB_MIB << 20 || bytes <= bytesOf(old ?? spec)) return null;
  const message = `Job "${spec.name}" would be larger than ${MAX_GROWN_JOB_MIB} MiB`;
  return fault("too-large", message, "Split it into several stacks.", { job: spec.name });
}

function bytesOf(spec: JobSpec): number {
  return new TextEncoder().encode(JSON.stringify(spec)).length;
}
