import { textAt, type Tree, valueAt } from "../compose/document/tree.ts";
import type { JobView } from "../contract/jobs/jobs.ts";
import { fault, OrchError } from "../lib/errors.ts";
import type { Origin } from "../state/jobs/job.ts";
import { jobNameFrom } from "../state/names.ts";
import { usageError } from "./errors.ts";
import { readComposeFiles } from "./submit/project-files.ts";
import type { Client } from "./client/client.ts";
import { keptBy } from "./submit/kept-variables.ts";

/** The job that `orch run` would submit from the current folder. */
export interface Project {
  readonly name: string;
  /** The file, if the name was only guessed from its folder. Otherwise null. */
  readonly guessedFrom: Extract<Origin, { kind: "file" }> | null;
  /** The engine's names of the volumes that the file declares as external. */
  readonly externalVolumes: readonly string[];
}

/** Throws OrchError `usage` if there is no Compose file, and `invalid` if it has a problem. */
export async function readProject(
  client: Pick<Client, "find">,
  envFiles: readonly string[] = [],
): Promise<Project> {
  const choice = { files: [], name: null, profiles: [], envFiles };
  const { name, document, defaultName, origin } = await readComposeFiles(choice)
    // The files may need a variable that only the cluster has.
    .catch((error: unknown) =>
      readComposeFiles({ ...choice, kept: keptBy(client) }).catch(() => Promise.reject(error)),
    )
    .catch((error: unknown) => {
      if (!(error instanceof OrchError) || error.fault.code !== "usage") throw error;
      const hint = "Name the job, or run this in its folder. `orch job ls` lists the jobs.";
      throw usageError(error.fault.message, hint);
    });
  const chosen = name ?? (jobNameFrom(textAt(document, "name") ?? "") || null);
  return {
    name: chosen ?? defaultName,
    guessedFrom: chosen === null && origin?.kind === "file" ? origin : null,
    externalVolumes: externalVolumes(document),
  };
}

function externalVolumes(document: Tree): readonly string[] {
  const volumes = valueAt(document, "volumes");
  return [...(volumes?.kind === "map" ? volumes.entries : [])].flatMap(([key, { value }]) => {
    const external = valueAt(value, "external");
    if (external === null || (external.kind === "scalar" && `${external.value}` === "false"))
      return [];
    return textAt(value, "name") ?? textAt(external, "name") ?? key;
  });
}

/**
 * Throws OrchError `conflict` if the job only has the name of this folder, but came from another
 * file. `orch run` would not change it either. `target` is what the user can type instead.
 */
export function requireOwnJob(
  { guessedFrom }: Project,
  { name, origin }: Pick<JobView, "name" | "origin">,
  target: string,
): void {
  if (guessedFrom === null) return;
  const file = origin?.kind === "file" ? origin : null;
  if (file?.machine === guessedFrom.machine && file.path === guessedFrom.path) return;
  const place = file === null ? "" : `, but from ${file.path} on ${file.host}`;
  const message = `Job "${name}" did not come from this folder${place}`;
  const hint = `The name was only guessed, so nothing was done. If you mean this job, name it: ${target}.`;
  throw new OrchError(fault("conflict", message, hint, { job: name, origin }));
}
