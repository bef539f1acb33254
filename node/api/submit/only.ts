import { z } from "zod";
import type { JobSubmission } from "../../../contract/jobs/submission.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { listInWords } from "../../../lib/words.ts";
import { isChosen } from "../../../state/services/chosen.ts";
import type { JobSpec } from "../../../state/spec.ts";
import type { Cluster } from "../call.ts";

const presentSchema = z.object({
  spec: z.object({ services: z.array(z.object({ name: z.string() })) }).nullish(),
});

/** Returns the services that a submission chooses, if any. Throws OrchError `invalid`. */
export function onlyOf(spec: JobSpec, { only }: JobSubmission): readonly string[] | undefined {
  const names = spec.services.map(({ name }) => name);
  const unknown = only?.find((name) => !names.includes(name));
  if (unknown === undefined) return only ?? undefined;
  const hint = `You can deploy ${listInWords(names)}. A service with a profile also needs --profile.`;
  throw new OrchError(fault("invalid", `There is no service "${unknown}" to deploy`, hint));
}

/**
 * Chooses all services but those of inactive profiles, which stay as they are. That includes the
 * services that the file has dropped, so that they are removed. Undefined if none has to stay.
 */
export async function allBut(
  inactive: readonly string[] | undefined,
  spec: JobSpec,
  cluster: Pick<Cluster, "read">,
): Promise<readonly string[] | undefined> {
  if (inactive === undefined) return undefined;
  const { body } = await cluster.read({ kind: "present-spec", job: spec.name });
  const present = presentSchema.parse(body).spec?.services ?? [];
  const others = present.filter(({ name }) => !isChosen(inactive, name));
  if (others.length === present.length) return undefined;
  return [...new Set([...spec.services, ...others].map(({ name }) => name))];
}
