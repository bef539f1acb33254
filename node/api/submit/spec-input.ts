import { z } from "zod";
import { jobSpecSchema, MAX_SERVICES } from "../../../state/schemas/job.ts";
import { MAX_VOLUMES, serviceSchema } from "../../../state/schemas/service.ts";
import { volumeSchema } from "../../../state/schemas/mount.ts";

/**
 * The spec of a job as a client sends it. The first release accepted a spec without the fields
 * below, so they have defaults. The result is a whole spec.
 */

const [named, anonymous, bind, ...otherVolumes] = volumeSchema.options;
const shared = z.boolean().default(false);
const volume = z.discriminatedUnion("kind", [
  named.extend({ driver: named.shape.driver.default(null), shared }),
  anonymous,
  bind.extend({ shared }),
  ...otherVolumes,
]);

const { files, options, health, partition, dependsOn } = serviceSchema.shape;
const service = z.strictObject({
  ...serviceSchema.shape,
  volumes: z.array(volume).max(MAX_VOLUMES),
  files: files.default([]),
  options: options.default({}),
  health: health.default(null),
  partition: partition.default("at-least-one"),
  dependsOn: dependsOn.default([]),
});

export const specInputSchema: z.ZodType<z.infer<typeof jobSpecSchema>> = z
  .strictObject({ ...jobSpecSchema.shape, services: z.array(service).min(1).max(MAX_SERVICES) })
  .pipe(jobSpecSchema);
