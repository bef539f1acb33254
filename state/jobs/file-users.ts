import { configKey } from "../services/config.ts";
import type { ConfigKind } from "../config-content.ts";
import type { Job } from "./job.ts";
import { type StoredFile, storedFiles } from "../services/stored-files.ts";
import type { ServiceSpec } from "../spec.ts";
import { isTerminal, type Task } from "../tasks/task.ts";
import { ownerOf } from "../services/owner.ts";

/* The indexes that find the users of a config or secret, or of one of its versions. */

/** The term for the users of one version, or without `version` for the users of any. */
export function fileTerm(kind: ConfigKind, key: string, version?: number): string {
  return `${kind} ${key} ${version ?? ""}`;
}

/** Returns the key that `fileTerm` has put into a term. */
export function keyOfTerm(term: string): string {
  return term.slice(term.indexOf(" ") + 1, term.lastIndexOf(" "));
}

export function fileTerms(
  job: string,
  specs: readonly ServiceSpec[],
  filesOf: (spec: ServiceSpec) => readonly StoredFile[] = storedFiles,
): readonly string[] {
  const terms: string[] = [];
  for (const spec of specs) {
    for (const file of filesOf(spec)) {
      const key = configKey(file.external ? null : ownerOf(job, spec), file.name);
      terms.push(fileTerm(file.kind, key), fileTerm(file.kind, key, file.version));
    }
  }
  return terms;
}

/** A job uses the files of its services, and those to which its rollouts can go back. */
export function filesOfJob({ name, spec, rollouts = [] }: Job): readonly string[] {
  return fileTerms(name, [...spec.services, ...rollouts.flatMap(({ from }) => from?.spec ?? [])]);
}

/** An ended task uses no files, except a lost one, which may still run. */
export function filesOfTask({ job, spec, state }: Task): readonly string[] {
  return isTerminal(state) && state !== "lost" ? [] : fileTerms(job, [spec], ({ files }) => files);
}
