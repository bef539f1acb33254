import type { KeptVariables, Source } from "../../../contract/jobs/variables.ts";
import { OrchError } from "../../../lib/errors.ts";
import type { JobContent, JobSpec } from "../../../state/spec.ts";
import { takeBuilds } from "../../../compose/build/read.ts";
import type { Files } from "../../../compose/document/files.ts";
import { loadProject } from "../../../compose/document/load.ts";
import { invalidFault, type Problem, ProblemList } from "../../../compose/document/problem.ts";
import { relativeMounts, withPlaces } from "../../../compose/document/relative-mounts.ts";
import { type DocumentOptions, parseDocument } from "../../../compose/job/parse.ts";
import { DOTENV, valuesOf, withStandIns } from "../../../compose/document/kept-variables.ts";

/** A job without its caller's machine: its files are empty, and nothing is built. */
export interface Replay {
  readonly spec: JobSpec;
  readonly contents: readonly JobContent[];
  /** All that only a checkout can deploy, as one text. */
  readonly local: string;
  readonly warnings: readonly Problem[];
}

/** Reads the stored files of a job with these variables. Throws OrchError `invalid`. */
export function replay(
  { main, folder, home, texts, variables: own }: Source,
  kept: KeptVariables,
  options: Omit<DocumentOptions, "file">,
): Replay {
  const [file, job] = [main[0]?.name ?? "", options.defaultName];
  const reading = { problems: new ProblemList(), warnings: new ProblemList() };
  const paths = new Set<string>();
  const stored: Files = {
    home,
    nameOf: (path) => path.replace(`${folder}/`, ""),
    read: (path) => {
      paths.add(path);
      const text = texts[path];
      return text === undefined ? { kind: "missing" } : { kind: "file", bytes: Buffer.from(text) };
    },
  };
  const files = withStandIns(stored, folder, kept);
  const variables = { ...own, ...valuesOf(kept, DOTENV), COMPOSE_PROJECT_NAME: job };
  const project = loadProject({ main, folder, defaultName: job, files, variables }, reading);
  const taken = project && takeBuilds(project, job, reading);
  const problems = reading.problems.list().filter(({ path }) => !CONTENT.test(path));
  if (taken === null || problems.length > 0) throw new OrchError(invalidFault(file, problems));
  const mounts = relativeMounts(taken.document);
  const unsent = new Map(mounts.flatMap((mount) => (mount.mustTravel ? [[mount, null]] : [])));
  const outcome = parseDocument(withPlaces(taken.document, unsent), { ...options, file });
  if (outcome.kind === "invalid") throw new OrchError(invalidFault(file, outcome.problems));
  const { spec, contents } = outcome;
  const local = JSON.stringify([
    taken.builds,
    mounts.map(({ path, target }) => [path, target]),
    spec.services.map((each) => [each.name, each.type, each.volumes, each.files]),
    // An imported file is no longer read.
    [...paths].filter((path) => texts[path] === undefined && !files.standIn?.(path)).toSorted(),
  ]);
  return { spec, contents, local, warnings: reading.warnings.list() };
}

const CONTENT = /^(?:configs|secrets)\..*\.file$/s;
