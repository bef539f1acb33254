import { z } from "zod";
import { readDocumentData } from "../../../compose/document/data.ts";
import { type DatabaseFile, invalidFault } from "../../../compose/document/problem.ts";
import { timingProblem } from "../../../compose/job/calendar.ts";
import {
  type DocumentOptions,
  parseCompose,
  parseDocument,
  type ParseOutcome,
} from "../../../compose/job/parse.ts";
import type { ProblemView } from "../../../contract/common.ts";
import { inputFault } from "../../../contract/input.ts";
import type { JobSubmission } from "../../../contract/jobs/submission.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { Origin } from "../../../state/jobs/job.ts";
import type { JobContent, JobSpec } from "../../../state/spec.ts";

/** The contract cannot check schedules, because that needs a calendar. */
const timingSchema = z.object({
  spec: z
    .custom<JobSpec>()
    .refine(
      ({ services }) => services.every(({ schedule }) => !schedule || !timingProblem(schedule)),
      "must have valid cron expressions and time zones",
    ),
});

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
  /** The services whose profiles are not active. Absent if there are none. */
  readonly inactive?: readonly string[];
  readonly databaseFiles?: readonly DatabaseFile[];
}

/**
 * Returns the job of a submission. If `name` (from the URL) is not null, it replaces the name in
 * the file or spec. Throws OrchError `invalid`, whose `details.problems` lists every problem of the
 * file.
 */
export function submissionOf(
  name: string | null,
  submission: JobSubmission | null,
  facts: Pick<DocumentOptions, "hasWorkers" | "featureLevel"> = {},
): SubmittedJob {
  const { spec, file } = submission ?? {};
  const origin = submission?.origin ?? null;
  if (spec !== undefined && spec !== null) {
    const { error } = timingSchema.safeParse({ spec });
    if (error !== undefined) throw new OrchError(inputFault("body", error));
    const named = { ...spec, name: name ?? spec.name };
    return { spec: named, origin, isNameGuessed: false, contents: [], warnings: [] };
  }
  const fileName = file ?? "compose.yaml";
  // The name in the URL takes precedence over the default name in the body.
  const defaultName = name ?? submission?.defaultName ?? "";
  const outcome = parsed(submission ?? {}, { file: fileName, defaultName, ...facts });
  if (outcome.kind === "invalid") throw new OrchError(invalidFault(fileName, outcome.problems));
  return {
    spec: { ...outcome.spec, name: name ?? outcome.spec.name },
    origin,
    isNameGuessed: name === null && !outcome.hasName && origin !== null,
    contents: outcome.contents,
    warnings: outcome.warnings,
    ...(outcome.inactive && { inactive: outcome.inactive }),
    ...(outcome.databaseFiles && { databaseFiles: outcome.databaseFiles }),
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
