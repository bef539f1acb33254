import { basename, dirname, join, resolve } from "node:path";
import { buffer as readAll } from "node:stream/consumers";
import { withEnvFiles } from "../../compose/document/dotenv.ts";
import { type Files, readEnvText, readText } from "../../compose/document/files.ts";
import { MAX_FILE_BYTES } from "../../compose/document/limits.ts";
import {
  loadProject,
  type MainFile,
  type Project,
  projectNameOf,
} from "../../compose/document/load.ts";
import {
  invalidFault,
  type Problem,
  ProblemList,
  type Reading,
} from "../../compose/document/problem.ts";
import { valueOf, type Variables } from "../../compose/document/variables.ts";
import { DOTENV, valuesOf, withStandIns } from "../../compose/document/kept-variables.ts";
import type { JobSubmission } from "../../contract/jobs/submission.ts";
import { OrchError } from "../../lib/errors.ts";
import { decodeText } from "../../lib/typed-text.ts";
import { listInWords } from "../../lib/words.ts";
import type { Origin } from "../../state/jobs/job.ts";
import { jobNameFrom, NAME } from "../../state/names.ts";
import { usageError } from "../errors.ts";
import { requireName } from "../target.ts";
import { findComposeFiles, MACHINE_FILES } from "./compose-files.ts";
import {
  countedOf,
  type KeptLookup,
  type OwnVariables,
  Recording,
  type VariableOrigin,
} from "./kept-variables.ts";
import { fileOrigin } from "./origin.ts";

/* Finds and reads the Compose files of a job, with their variables. */

/** Which Compose files to read, and how. */
export interface ComposeChoice {
  /** The files; `-` is stdin. If there is none, they are found as Docker Compose finds them. */
  readonly files: readonly string[];
  /** The value of --name. */
  readonly name: string | null;
  /** The profiles to activate. If there is none, COMPOSE_PROFILES names them. */
  readonly profiles: readonly string[];
  /** Replace the file `.env`. */
  readonly envFiles: readonly string[];
  readonly kept?: KeptLookup;
  /** Whether the caller's variables win over those of `kept`. */
  readonly prefersLocal?: boolean | undefined;
  /** On a node, these take the place of the machine's files and of this process's variables. */
  readonly checkout?: {
    readonly files: Files;
    readonly isInside: (path: string) => boolean;
    readonly variables: Variables;
  };
}

/** The fields are as in `ComposeSubmission`. */
export interface ReadProject extends Pick<Project, "document" | "inactive"> {
  readonly project: Project;
  readonly file: string;
  readonly name: string | null;
  readonly defaultName: string;
  readonly origin: Origin | null;
  readonly warnings: readonly Problem[];
  readonly variables?: NonNullable<JobSubmission["variables"]> & {
    readonly origins: readonly VariableOrigin[];
  };
}

const NONE_KEPT = { variables: [], imported: [], tag: "" } as const;

/** Like `readJob`, but builds and the mounts of small files stay as Docker Compose has them. */
export async function readComposeFiles(choice: ComposeChoice): Promise<ReadProject> {
  const reading = { problems: new ProblemList(), warnings: new ProblemList() };
  const paths = chosenFiles(choice);
  const [first = "-"] = paths;
  const origin = fileOrigin(first);
  const folder = origin === null ? process.cwd() : dirname(resolve(first));
  const own = userVariables(choice, folder, reading);
  const name = choice.name ?? projectName(own.all);
  const chosen = {
    ...(name === null ? {} : { COMPOSE_PROJECT_NAME: name }),
    ...(choice.profiles.length === 0 ? {} : { COMPOSE_PROFILES: choice.profiles.join(",") }),
  };
  const main: MainFile[] = [];
  for (const path of paths) main.push(await readMain(path, filesOf(choice)));
  const defaultName = origin === null ? "" : jobNameFrom(basename(folder));
  const file = main[0]?.name ?? "stdin";
  const job = choice.kept ? projectNameOf(main, { ...own.all, ...chosen }, defaultName) : "";
  const found = NAME.test(job) ? await choice.kept?.(job) : null;
  const [kept, prefersLocal] = [found ?? NONE_KEPT, choice.prefersLocal === true];
  // A variable of the cluster must not turn the job into another one.
  const counted = {
    ...countedOf(own, kept, prefersLocal),
    ...chosen,
    ...(found && { COMPOSE_PROJECT_NAME: job }),
  };
  const recording = new Recording(main, withStandIns(filesOf(choice), folder, kept, prefersLocal));
  const variables = { ...valuesOf(kept, DOTENV), ...counted };
  const project = loadProject(
    { main, folder, defaultName, files: recording.files, variables },
    reading,
  );
  if (project === null || reading.problems.size > 0)
    throw new OrchError(invalidFault(file, reading.problems.list()));
  const { document, inactive } = project;
  const read = {
    project,
    document,
    inactive,
    file,
    name,
    defaultName,
    origin,
    warnings: reading.warnings.list(),
  };
  if (!found) return read;
  const { COMPOSE_PROJECT_NAME: _name, ...given } = counted;
  const origins = recording.origins(own, given, kept);
  return {
    ...read,
    variables: { tag: kept.tag, source: recording.source(folder, given), origins },
  };
}

/** Returns the paths of the files that the user named, or otherwise of the default files. */
function chosenFiles(choice: ComposeChoice): readonly string[] {
  if (choice.files.length > 0) return choice.files;
  // COMPOSE_FILE can be set in the .env file of this folder. The file's other variables do not
  // matter here.
  const reading = { problems: new ProblemList(), warnings: new ProblemList() };
  const variables = userVariables(choice, process.cwd(), reading).all;
  const problems = reading.problems.list().filter(({ path }) => path === "COMPOSE_FILE");
  if (problems.length > 0 && shellOf(choice)["COMPOSE_FILE"] === undefined)
    throw new OrchError(invalidFault(".env", problems));
  const named = valueOf(variables, "COMPOSE_FILE") ?? "";
  if (named !== "") return named.split(valueOf(variables, "COMPOSE_PATH_SEPARATOR") || ":");
  const found = findComposeFiles(process.cwd());
  if (found.length > 0) return found;
  const hint = "Name one: `orch run FILE`. To run an image without a file, use `--image IMAGE`.";
  throw usageError("There is no compose.yaml in this folder or in one above it", hint);
}

/**
 * The variables of this process and of the env files or `.env`. The process's variables take
 * precedence.
 */
function userVariables(choice: ComposeChoice, folder: string, reading: Reading): OwnVariables {
  const [{ envFiles }, files, ofShell] = [choice, filesOf(choice), shellOf(choice)];
  const paths =
    envFiles.length > 0 ? envFiles.map((file) => resolve(file)) : [join(folder, ".env")];
  const texts = paths.flatMap((path) => {
    const read = readEnvText(files, path);
    if (read.kind === "text") return [{ name: files.nameOf(path), text: read.text }];
    // Like Docker Compose, ignore a folder with this name.
    const isFile = read.kind !== "missing" && files.read(path, 0).kind === "file";
    if (envFiles.length === 0 && !isFile) return [];
    throw usageError(capitalized(read.message), read.hint);
  });
  const fileNames = envFiles.length > 0 ? listInWords(envFiles) : DOTENV;
  return { all: withEnvFiles(texts, ofShell, reading), ofShell, fileNames };
}

function filesOf({ checkout }: ComposeChoice): Files {
  return checkout?.files ?? MACHINE_FILES;
}

function shellOf({ checkout }: ComposeChoice): Variables {
  if (checkout !== undefined) return checkout.variables;
  const set = Object.entries(process.env).filter(
    (entry): entry is [string, string] => entry[1] !== undefined,
  );
  return Object.fromEntries(set);
}

function projectName(variables: Variables): string | null {
  const name = valueOf(variables, "COMPOSE_PROJECT_NAME") ?? "";
  if (name === "") return null;
  requireName("job", name, "COMPOSE_PROJECT_NAME");
  return name;
}

async function readMain(file: string, files: Files): Promise<MainFile> {
  if (file === "-")
    return { name: "stdin", path: null, text: decodeText(await readAll(process.stdin)) };
  const path = resolve(file);
  const read = readText(files, path, MAX_FILE_BYTES);
  if (read.kind === "text") return { name: files.nameOf(path), path, text: read.text };
  const hint = "Name a Compose file. To run an image without a file, use `orch run --image IMAGE`.";
  throw usageError(capitalized(read.message), read.hint || hint);
}

function capitalized(sentence: string): string {
  return sentence.slice(0, 1).toUpperCase() + sentence.slice(1);
}
