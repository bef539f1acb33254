import { z } from "zod";
import { faultSchema } from "../state/schemas/fault.ts";
import type { DataOf } from "../state/schemas/data-of.ts";
import { commitSchema, releaseSchema } from "../state/schemas/jobs/stamp.ts";
import { named } from "./common.ts";
import { read } from "./route.ts";

/* A node runs the command line for a build or a commit. See decision 0153. */

const text = z.string();
const texts = z.record(text, text);

/** A `Build` of compose/build/, whose paths begin at the folder that the archive creates. */
const buildSchema = z.strictObject({
  service: text,
  image: text,
  isNamed: z.boolean(),
  platform: text.nullable(),
  mayPull: z.boolean(),
  context: text,
  inline: text.nullable(),
  platforms: z.array(text),
  tags: z.array(text),
  pull: z.boolean(),
  bases: texts,
  flags: z.array(text),
  environment: texts,
  missingSecret: text.nullable(),
  buildxKeys: z.array(text),
});

export const buildOrderSchema = z.strictObject({
  builds: z.array(buildSchema),
  /** The platforms for which each service is built. */
  wanted: z.record(text, z.array(text.nullable())),
  pull: z.boolean(),
  /** False for a plan. */
  sends: z.boolean(),
});
export interface BuildOrder extends DataOf<typeof buildOrderSchema> {}

/** The node sends the images with the caller's own token, if that has one. */
export const buildRequestSchema = named(
  "Build",
  buildOrderSchema.extend({ token: text.nullable() }),
);

/** What the runner's process reads from its descriptor 4. */
export interface RunnerSettings {
  /** The job may read no file outside this folder. */
  readonly root: string;
  /** Those of the token. Null for an admin. */
  readonly grants: readonly string[] | null;
  /** The words that limit a build, for each of Docker's builders. */
  readonly limits: Readonly<Record<"buildx" | "classic", readonly string[]>>;
  readonly work:
    | ({ readonly kind: "build" } & BuildOrder)
    | ({ readonly kind: "deploy"; readonly facts: CommitFacts } & Deployed);
}

export const deployedSchema = z.object({
  job: text,
  branch: text,
  commit: commitSchema.shape.hash,
  files: z.array(text),
  domain: text.nullable(),
});
interface Deployed extends DataOf<typeof deployedSchema> {}

const factsSchema = z.object({ subject: releaseSchema.shape.subject, author: text }).partial();
export interface CommitFacts extends DataOf<typeof factsSchema> {}

/** A line of a runner's stdout. */
export const runnerResultSchema = factsSchema.extend({ fault: faultSchema.optional() });

export const RUNNER_ROUTES = {
  buildOnNode: read({
    path: "/v1/nodes/{node}/build",
    summary: "Builds images from an archive of their contexts; the form of its messages can change",
    params: z.strictObject({ node: text.min(1).max(255) }),
    answer: { kind: "channel", schema: buildRequestSchema },
  }),
};
