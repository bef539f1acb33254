import { jobNameFrom } from "../../state/names.ts";
import { type ContentSources, withContents } from "./contents.ts";
import { withOuterValues, withSettingsFrom } from "./environment.ts";
import type { Files } from "./files.ts";
import { interpolate } from "./interpolate.ts";
import { MAX_EXPANDED_CHARACTERS } from "./limits.ts";
import { settled } from "./merge.ts";
import { PartReader, type Scope } from "./parts.ts";
import { ProblemList, type Reading } from "./problem.ts";
import { leftOut, withProfiles } from "./profiles.ts";
import { expandedSize, textAt, type Tree, valueAt, withEntries } from "./tree.ts";
import { valueOf, type Variables } from "./variables.ts";
import { parseTrees } from "./yaml-tree.ts";
import { type Base, withBuildContexts } from "./paths.ts";
import { withSeccomp } from "./seccomp.ts";
import { checkWindowsPaths } from "./windows-paths.ts";

/** A Compose file that the user named. */
export interface MainFile {
  /** The name for messages. */
  readonly name: string;
  /** The absolute path; null for stdin or a file from the API. */
  readonly path: string | null;
  readonly text: string;
}

export interface LoadOptions {
  /** At least one file. Later files change earlier ones. */
  readonly main: readonly MainFile[];
  /** The folder that relative paths start from; null if the file came without one. */
  readonly folder: string | null;
  /** The name of the job, if neither a variable nor a file has one. */
  readonly defaultName: string;
  readonly files: Files;
  /** The user's variables, together with those of the file `.env`. */
  readonly variables: Variables;
}

/**
 * Reads Compose files into one document, as Docker Compose reads them. Returns null if a file
 * cannot be parsed. Even if it returns a document, there can be problems in `reading`.
 *
 * Nothing in the document needs files or variables any more:
 * - There is no `include`, `extends`, `profiles`, `env_file`, `label_file` or inactive service.
 * - `security_opt` has each seccomp profile itself instead of its path.
 * - `environment` is a map of texts. An empty value means that the variable is to be absent.
 * - Configs and secrets have `content` or `content_base64` instead of `file` and `environment`.
 * - Paths are absolute. Those that were relative say so in `ScalarTree.relative`.
 */
export function loadDocument(options: LoadOptions, reading: Reading): Tree | null {
  return loadProject(options, reading)?.document ?? null;
}

/** A document, and what only its builds need. */
export interface Project {
  readonly document: Tree;
  /** The section `secrets` as the files have it. The document lacks those that only builds use. */
  readonly secrets: Tree | null;
  readonly variables: Variables;
  /** The services whose profiles are not active. */
  readonly inactive: readonly string[];
}

/** Like `loadDocument`, for the machine that builds the images. */
export function loadProject(options: LoadOptions, reading: Reading): Project | null {
  const { main, folder, files } = options;
  const parsed = main.flatMap((file) => {
    const trees = parseTrees(file.text, file.name, reading);
    return trees === null ? [] : [{ ...file, trees }];
  });
  if (parsed.length < main.length) return null;
  const variables = withProjectName(
    options,
    parsed.flatMap(({ trees }) => trees),
  );
  const parts = new PartReader(files, reading);
  const base = folder === null ? null : { folder, home: files.home };
  const merged = parts.merge(
    parsed.map(({ name, path, trees }) => {
      const scope: Scope = { base, variables, including: path === null ? [] : [path] };
      return parts.part(trees, name, scope);
    }),
  );
  if (reading.problems.isTooLarge) return null;
  const active = (valueOf(variables, "COMPOSE_PROFILES") ?? "").split(",");
  const whole = withBuildContexts(settled(merged, reading), base);
  const chosen = withProfiles(whole, active, reading);
  const inactive = leftOut(whole, chosen);
  const sources = { variables, files, reading };
  checkWindowsPaths(chosen, sources);
  const document = withoutNotes(finished(chosen, base, sources));
  if (expandedSize(document) <= MAX_EXPANDED_CHARACTERS)
    return { document, secrets: valueAt(chosen, "secrets"), variables, inactive };
  const message = `the merged files have more than ${String(MAX_EXPANDED_CHARACTERS)} characters`;
  reading.problems.addTooLarge(document.at, message);
  return null;
}

const MAX_NAME_CHARACTERS = 1000;

/** The name of the job that these files describe, even if they lack variables. May be empty. */
export function projectNameOf(
  main: readonly MainFile[],
  variables: Variables,
  defaultName: string,
): string {
  const reading = { problems: new ProblemList(), warnings: new ProblemList() };
  const named = valueOf(variables, "COMPOSE_PROJECT_NAME") ? [] : main;
  const trees = named.flatMap(({ text, name }) => parseTrees(text, name, reading) ?? []);
  return valueOf(withProjectName({ variables, defaultName }, trees), "COMPOSE_PROJECT_NAME") ?? "";
}

/** Files can use the name of their job as `COMPOSE_PROJECT_NAME`. */
function withProjectName(
  options: Pick<LoadOptions, "variables" | "defaultName">,
  trees: readonly Tree[],
): Variables {
  const { variables, defaultName } = options;
  const known = valueOf(variables, "COMPOSE_PROJECT_NAME") ?? "";
  if (known !== "") return variables;
  const written = trees.map((tree) => textAt(tree, "name")).findLast((name) => name !== null);
  const result = interpolate(written ?? "", variables, MAX_NAME_CHARACTERS);
  const name = jobNameFrom(result.kind === "done" ? result.text : "");
  return { ...variables, COMPOSE_PROJECT_NAME: name === "" ? jobNameFrom(defaultName) : name };
}

/** Inlines the files and variables that the document refers to. */
function finished(root: Tree, base: Base | null, sources: ContentSources): Tree {
  const finish = (name: string, service: Tree): Tree => {
    const path = `services.${name}`;
    const withVariables = withSettingsFrom("env_file", service, path, sources);
    const withLabels = withSettingsFrom("label_file", withVariables, path, sources);
    return base === null ? withLabels : withSeccomp(withLabels, path, base, sources);
  };
  const services = withEntries(
    withOuterValues(root, sources.variables, sources.reading),
    (section, value) => (section === "services" ? withEntries(value, finish) : value),
  );
  return withContents(services, sources);
}

/** Removes the top-level keys that serve only as notes for people or as targets of aliases. */
function withoutNotes(root: Tree): Tree {
  return withEntries(root, (key, value) =>
    key === "version" || (key.startsWith("x-") && key !== "x-orch") ? null : value,
  );
}
