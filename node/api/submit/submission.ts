import { z } from "zod";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { Origin } from "../../../state/jobs/job.ts";
import type { JobContent, JobSpec } from "../../../state/spec.ts";
import {
  parseCompose,
  parseDocument,
  type DocumentOptions,
  type ParseOutcome,
} from "../../../compose/job/parse.ts";
import { timingProblem } from "../../../compose/job/calendar.ts";
import { readDocumentData } from "../../../compose/document/data.ts";
import { invalidFault } from "../../../compose/document/problem.ts";
import type { ProblemView } from "../../../contract/common.ts";
import { originSchema } from "../../../state/schemas/job.ts";
import { specInputSchema } from "./spec-input.ts";

/** The body of PUT /v1/jobs/{name}. */
export interface JobSubmission {
  readonly compose?: string | null | undefined;
  readonly document?:
    | { readonly files: readonly string[]; readonly root?: unknown }
    | null
    | undefined;
  readonly file?: string | null | undefined;
  readonly defaultName?: string | null | undefined;
  readonly origin?: Origin | null | undefined;
  readonly bootId?: string | null | undefined;
  readonly environment?: Readonly<Record<string, string>> | null | undefined;
  readonly spec?: JobSpec | null | undefined;
}

export const submissionSchema: z.ZodType<JobSubmission> = z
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
    spec: specInputSchema
      .refine(
        ({ services }) => services.every(({ schedule }) => !schedule || !timingProblem(schedule)),
        "must have valid cron expressions and time zones",
      )
      .nullish()
      .describe("The job as data, instead of a Compose file"),
  })
  .refine(
    ({ compose, document, spec }) =>
      [compose, document, spec].filter((part) => part !== undefined && part !== null).length === 1,
    "expected either compose, document or spec",
  );

interface SubmittedJob {
  readonly spec: JobSpec;
  readonly origin: Origin | null;
  /**
   * Whether the client only guessed the name. A default name without an origin does not count as a
   * guess, because there is no origin to compare.
   */
  readonly isNameGuessed: boolean;
  /** The configs and secrets that come with the job. The contents of secrets are not sealed. */
  readonly contents: readonly JobContent[];
  /** Warnings about the file. */
  readonly warnings: readonly ProblemView[];
}

/**
 * Returns the job of a submission. If `name` (from the URL) is not null, it replaces the name in
 * the file or spec. Throws OrchError `invalid`, whose `details.problems` lists every problem of the
 * file.
 */
export function submissionOf(
  name: string | null,
  submission: JobSubmission | null,
  featureLevel?: number,
): SubmittedJob {
  const { spec, file } = submission ?? {};
  const origin = submission?.origin ?? null;
  if (spec !== undefined && spec !== null) {
    const named = { ...spec, name: name ?? spec.name };
    return { spec: named, origin, isNameGuessed: false, contents: [], warnings: [] };
  }
  const fileName = file ?? "compose.yaml";
  // The name in the URL takes precedence over the default name in the body.
  const defaultName = name ?? submission?.defaultName ?? "";
  const outcome = parsed(submission ?? {}, { file: fileName, defaultName, featureLevel });
  if (outcome.kind === "invalid") throw new OrchError(invalidFault(fileName, outcome.problems));
  return {
    spec: { ...outcome.spec, name: name ?? outcome.spec.name },
    origin,
    isNameGuessed: name === null && !outcome.hasName && origin !== null,
    contents: outcome.contents,
    warnings: outcome.warnings,
  };
}

function parsed(submission: JobSubmission, options: DocumentOptions): ParseOutcome {
  const { compose, document, environment } = submission;
  if (typeof compose === "string")
    return parseCompose(compose, { ...options, environment: environment ?? {} });
  const read = readDocumentData(document ?? { files: [] });
  if (read.kind === "document") return parseDocument(read.document, options);
  throw new OrchError(fault("invalid", `The document is not valid: ${read.message}`, ""));
}
