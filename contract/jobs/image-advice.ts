import { z } from "zod";
import type { DataOf } from "../../state/schemas/data-of.ts";
import {
  buildRecordSchema,
  imagePinSchema,
  imageSchema,
  localImageSchema,
} from "../../state/schemas/services/image.ts";
import { MAX_SERVICES } from "../../state/schemas/jobs/job.ts";
import { shape } from "../common.ts";
import { submissionSchema } from "./submission.ts";

/* Before a client submits a job, it asks which images it should build or send. */

const offerSchema = z.strictObject({
  service: z.string().max(255),
  image: imageSchema,
  build: z
    .enum(["always", "if-missing", "skipped"])
    .nullable()
    .describe("When the client builds it; skipped: not this time, and no registry has it"),
  local: localImageSchema
    .extend({ platform: z.string().max(255) })
    .nullable()
    .describe("The image that has this name in the client's engine"),
});
export interface ImageOffer extends DataOf<typeof offerSchema> {}

export const imageQuestionSchema = z.strictObject({
  job: submissionSchema,
  offers: z.array(offerSchema).max(MAX_SERVICES),
  pull: z.boolean().describe("Whether to ask the registries for the newest image of every tag"),
});

export const imageAdviceSchema = shape("ImageAdvice", {
  service: z.string(),
  image: z.string(),
  action: z
    .enum(["build", "send", "pin", "leave"])
    .describe("pin: submit the job with `pin`; leave: the node finds the image itself"),
  offer: z.string().nullable().describe("The service whose offer has the image"),
  pin: imagePinSchema.nullable(),
  platform: z.string().nullable().describe("The platform that the service asks for"),
  architectures: z.array(z.string()).describe("Those of the nodes that may run the service"),
  remark: z.string().describe("What the user should know about this choice"),
  presentBuild: buildRecordSchema
    .nullable()
    .describe("The build that the service has now, if it is known"),
});
export interface ImageAdvice extends DataOf<typeof imageAdviceSchema> {}
/** What a node advises before it has read the job's present builds. */
export type RegistryAdvice = Omit<ImageAdvice, "presentBuild">;
