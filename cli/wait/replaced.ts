import { rolledBackSince } from "../../conditions/jobs.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import type { ServiceDiffView } from "../../contract/jobs/history.ts";
import type { JobView } from "../../contract/jobs/jobs.ts";
import type { Client } from "../client/client.ts";

/**
 * Throws OrchError `conflict` if the present version of the job has replaced something that
 * `version` changed. Versions that cannot be compared any more pass.
 */
export async function requireNotReplaced(
  client: Pick<Client, "get">,
  job: JobView,
  version: number,
): Promise<void> {
  // An automatic rollback has its own error.
  if (rolledBackSince(job, version).length > 0) return;
  const { name, version: present } = job;
  const diff = async (to: number, from?: number): Promise<readonly ServiceDiffView[]> =>
    (await client.get("/v1/jobs/{name}/diff", { name, from, to }).catch(() => null))?.services ??
    [];
  const [own, later] = await Promise.all([diff(version), diff(present, version)]);
  if (!own.some((mine) => later.some((theirs) => replaces(theirs, mine)))) return;
  throw new OrchError(
    fault(
      "conflict",
      `Job ${name} was changed meanwhile: version ${version} was replaced by version ${present}`,
      `\`orch job diff ${name} ${version} ${present}\` shows the difference.`,
      { job: name, version, replacedBy: present },
    ),
  );
}

function replaces(later: ServiceDiffView, own: ServiceDiffView): boolean {
  if (later.service !== own.service) return false;
  if (later.change !== "changed") return true;
  // A second restart does the work of the first, and a new service stays when it is scaled.
  const harmless = ["forced updates", ...(own.change === "added" ? ["deploy.replicas"] : [])];
  return own.keys.some(
    ({ key }) => !harmless.includes(key) && later.keys.some((each) => each.key === key),
  );
}
