import type { ServiceSpec } from "../spec.ts";

/**
 * Returns the job whose data, configs, secrets and names a service of `job` uses. That is `job`
 * itself, unless the service is a one-off command. See decision 0084.
 */
export function ownerOf(job: string, { oneOff }: Pick<ServiceSpec, "oneOff">): string {
  return oneOff?.job ?? job;
}
