import { z } from "zod";
import { REGISTRY_HOST } from "../../names.ts";
import { countSchema } from "../ids.ts";

/** Matches the name of an image, such as `host:5000/team/app:1.2@sha256:…`. */
const IMAGE =
  /^(?:[A-Za-z0-9.-]+(?::\d{1,5})?\/|\[[0-9a-fA-F:]+\](?::\d{1,5})?\/)?[a-z0-9]+(?:[._-]+[a-z0-9]+)*(?:\/[a-z0-9]+(?:[._-]+[a-z0-9]+)*)*(?::\w[\w.-]{0,127})?(?:@[A-Za-z][A-Za-z0-9+._-]*:[0-9a-fA-F]{32,})?$/;

export const imageSchema = z.string().max(512).regex(IMAGE, "must be an image, such as nginx:1.27");

export const imageDigestSchema = z.string().regex(/^sha(?:256|384|512):[0-9a-f]{64,128}$/);

/** When to contact the registry. Without a policy, it is contacted only if the image is missing. */
export const pullPolicySchema = z.discriminatedUnion("kind", [
  z.strictObject({ kind: z.literal("always") }),
  z.strictObject({ kind: z.literal("never") }),
  z.strictObject({ kind: z.literal("refresh"), afterMs: countSchema }),
]);

/** The image that a tag stood for when its job was submitted. See decision 0043. */
export const imagePinSchema = z.strictObject({
  /** The digest by which a registry would know the image. See `isPublished`. */
  digest: imageDigestSchema.nullable(),
  /** The id on an engine. Null if only the registry was asked. */
  id: imageDigestSchema.nullable(),
  /** A hash of its layers and settings. Unlike the id, it is the same in every image store. */
  content: imageDigestSchema.optional(),
});

/** An image that an engine has. `createdMs` is the date of its build. */
export const localImageSchema = imagePinSchema.extend({ createdMs: z.number().optional() });

export const MAX_BASE_IMAGES = 32;

/** What a client has built an image from. Only clients compute these hashes. See decision 0101. */
export const buildInputsSchema = z.strictObject({
  /** Covers the Dockerfile, the files that it reads, and the settings of the build. */
  hash: imageDigestSchema,
  /** One hash for each base image that the client's engine had. */
  baseImages: z.array(imageDigestSchema).max(MAX_BASE_IMAGES),
});

/** `key` is the image that these inputs have made. */
export const buildRecordSchema = z.object({
  service: z.string(),
  key: imageDigestSchema,
  inputs: buildInputsSchema,
});

/**
 * The image that a tag currently resolves to, and the source of this answer. The source `job` means
 * the current version of the job.
 */
export const resolvedImageSchema = z.object({
  service: z.string(),
  source: z.enum(["engine", "registry", "job"]),
  pin: imagePinSchema,
  inputs: buildInputsSchema.optional(),
});

export const registryHostSchema = z
  .string()
  .regex(REGISTRY_HOST, "must be the host of a registry, such as ghcr.io or registry:5000");

/** The name must not contain a slash, so that it cannot point to another program on the node. */
export const helperNameSchema = z
  .string()
  .regex(/^[A-Za-z0-9][\w.-]{0,62}$/, "must be the name of a credential helper, such as ecr-login");

/** The content of a login before it is sealed. */
export const loginSchema = z.discriminatedUnion("kind", [
  z.strictObject({
    kind: z.literal("password"),
    username: z.string().min(1).max(256),
    password: z.string().min(1).max(16_384),
  }),
  z.strictObject({ kind: z.literal("helper"), helper: helperNameSchema }),
]);
