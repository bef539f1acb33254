import { z } from "zod";
import type { DataOf } from "../../state/schemas/data-of.ts";
import { buildInputsSchema, imagePinSchema } from "../../state/schemas/services/image.ts";
import { jobSpecSchema, MAX_SERVICES, originSchema } from "../../state/schemas/jobs/job.ts";
import { volumeSchema } from "../../state/schemas/services/mount.ts";
import { MAX_VOLUMES, nameSchema, serviceSchema } from "../../state/schemas/services/service.ts";
import { sourceSchema } from "./variables.ts";

/**
 * The spec of a job as a client sends it. The fields below may be left out.
 * The result is a whole spec.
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

export const specInputSchema = z
  .strictObject({ ...jobSpecSchema.shape, services: z.array(service).min(1).max(MAX_SERVICES) })
  .pipe(jobSpecSchema);

export const submissionParams = z.strictObject({
  name: z
    .union([z.literal("-"), nameSchema])
    .describe("The job's name; - uses the name in the file, or the body's defaultName"),
});

/** The body that submits or plans a job. */
export const submissionSchema = z
  .strictObject({
    compose: z
      .string()
      .nullish()
      .describe("The text of a Compose file, which must not need other files"),
    document: z
      .strictObject({
        files: z.array(z.string().min(1).max(4_096)).max(10_000),
        root: z.unknown(),
      })
      .nullish()
      .describe("What `orch run` made of the Compose files; its form can change"),
    file: z.string().min(1).max(4_096).nullish().describe("The name of the file, used in messages"),
    defaultName: z
      .string()
      .max(256)
      .nullish()
      .describe("The job's name if neither the URL nor the file has one"),
    origin: originSchema
      .nullish()
      .describe(
        "Where the job comes from; defaultName then only updates a job from the same place",
      ),
    bootId: z
      .string()
      .max(255)
      .nullish()
      .describe("The boot id of the client's machine; new relative paths need that of the node"),
    environment: z
      .record(z.string(), z.string())
      .nullish()
      .describe("Values for the variables in the file; COMPOSE_PROFILES chooses the profiles"),
    images: z
      .array(
        z.strictObject({
          service: z.string().max(255),
          pin: imagePinSchema,
          architectures: serviceSchema.shape.architectures,
          inputs: buildInputsSchema.optional().describe("What the image was built from"),
        }),
      )
      .max(MAX_SERVICES)
      .nullish()
      .describe("The images that the client has chosen or sent; their tags are not resolved"),
    only: z
      .array(z.string().max(255))
      .min(1)
      .max(MAX_SERVICES)
      .nullish()
      .describe("Deploys only these services, and leaves the job's others as they are"),
    takeOver: z
      .strictObject({ node: z.string().max(255).nullish().describe("The node with the project") })
      .nullish()
      .describe("Replaces the Compose project of this name by the new job"),
    ignoreCompose: z
      .boolean()
      .nullish()
      .describe("Lets a new job start without the data of a Compose project of its name"),
    skipSnapshot: z
      .boolean()
      .nullish()
      .describe("Lets this release go on without a snapshot of the job's data"),
    overwrite: z
      .boolean()
      .nullish()
      .describe("Lets edited files replace those that were changed on their node too"),
    variables: z
      .strictObject({
        tag: z.string().max(100).describe("That of the cluster's variables which the job uses"),
        source: sourceSchema.nullable().describe("For a later change of them; its form can change"),
      })
      .nullish(),
    spec: specInputSchema.nullish().describe("The job as data, instead of a Compose file"),
  })
  .refine(
    ({ compose, document, spec }) =>
      [compose, document, spec].filter((part) => part !== undefined && part !== null).length === 1,
    "expected either compose, document or spec",
  );
export interface JobSubmission extends DataOf<typeof submissionSchema> {}
