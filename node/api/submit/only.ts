import type { JobSubmission } from "../../../contract/jobs/submission.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { listInWords } from "../../../lib/words.ts";
import type { JobSpec } from "../../../state/spec.ts";

/** Returns the services that a submission chooses, if any. Throws OrchError `invalid`. */
export function onlyOf(spec: JobSpec, { only }: JobSubmission): readonly string[] | undefined {
  const names = spec.services.map(({ name }) => name);
  const unknown = only?.find((name) => !names.includes(name));
  if (unknown === undefined) return only ?? undefined;
  const hint = `You can deploy ${listInWords(names)}. A service with a profile also needs --profile.`;
  throw new OrchError(fault("invalid", `There is no service "${unknown}" to deploy`, hint));
}
