import type { ServiceSpec } from "../spec.ts";

/** The label by which Docker's tools find everything that belongs to a stack. */
export const STACK_LABEL = "com.docker.stack.namespace";

type Named = Pick<ServiceSpec, "name" | "swarmName">;

/** The name of a service for Docker's tools. */
export function swarmServiceName(job: string, { name, swarmName }: Named): string {
  return swarmName ?? `${job}_${name}`;
}

/** The labels that a service and its containers have because their job is a stack. */
export function stackLabels(job: string, { swarmName }: Named): Readonly<Record<string, string>> {
  return swarmName === undefined ? { [STACK_LABEL]: job } : {};
}

/** The name of a config or secret for Docker's tools. */
export function swarmConfigName({ job, name }: { job: string | null; name: string }): string {
  return job === null ? name : `${job}_${name}`;
}
