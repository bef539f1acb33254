import type { JobSubmission } from "../../../contract/jobs/submission.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { isPublished, type ResolvedImage } from "../../../state/services/image.ts";
import type { JobSpec } from "../../../state/spec.ts";
import { withoutPolicy } from "../../features/images/advice.ts";

interface Chosen {
  readonly spec: JobSpec;
  readonly pinned: readonly ResolvedImage[];
  /** The job with only those services whose tags the node must resolve. */
  readonly unresolved: JobSpec;
}

/**
 * Gives services the images that the client has chosen. No tag decides here, so two people who
 * submit at the same time each get their own build. Throws OrchError `invalid`.
 */
export function withChosenImages(
  job: JobSpec,
  images: NonNullable<JobSubmission["images"]>,
): Chosen {
  const chosen = new Map(images.map((each) => [each.service, each]));
  for (const name of chosen.keys())
    if (!job.services.some((service) => service.name === name && service.image !== null)) {
      const message = `The job has no service "${name}" with an image`;
      throw new OrchError(fault("invalid", message, "Remove it from `images`."));
    }
  const services = job.services.map((service) => {
    const { pin, architectures } = chosen.get(service.name) ?? {};
    if (pin === undefined || isPublished(pin)) return service;
    return { ...withoutPolicy(service), ...(architectures && { architectures }) };
  });
  return {
    spec: { ...job, services },
    pinned: [...chosen.values()].map(({ service, pin, inputs }) => ({
      service,
      source: "engine",
      // In this form, it also replaces the image of a service with data.
      pin: isPublished(pin) ? { digest: pin.digest, id: null } : pin,
      ...(inputs && { inputs }),
    })),
    unresolved: { ...job, services: services.filter(({ name }) => !chosen.has(name)) },
  };
}
