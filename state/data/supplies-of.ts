import type { ServiceSpec } from "../spec.ts";
import type { OrderOf } from "./records.ts";

/** Returns what a node must fetch so that it can start the service at once. */
export function suppliesOf(
  job: string,
  service: ServiceSpec,
): OrderOf<"fetch">["services"][number] {
  const { name, image, imagePin, pull, options, volumes, folders } = service;
  return {
    slot: `${job}.${name}`,
    image,
    options,
    volumes,
    ...(imagePin && { imagePin }),
    ...(pull && { pull }),
    ...(folders && { folders }),
  };
}
