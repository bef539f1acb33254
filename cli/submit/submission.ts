import { basename, dirname, join, resolve } from "node:path";
import type { JobSubmission } from "../../contract/jobs/submission.ts";
import { buffer as readAll } from "node:stream/consumers";
import type { Build } from "../../compose/build/build.ts";
import { documentData, type DocumentData } from "../../compose/document/data.ts";
import { withEnvFiles } from "../../compose/document/dotenv.ts";
import { readEnvText, readText } from "../../compose/document/files.ts";
import { MAX_FILE_BYTES } from "../../compose/document/limits.ts";
import { loadProject, type MainFile, type Project } from "../../compose/document/load.ts";
import { withInactive } from "../../compose/document/profiles.ts";
import {
  invalidFault,
  ProblemList,
  type Problem,
  type Reading,
} from "../../compose/document/problem.ts";
import { textAt, type Tree, valueAt } from "../../compose/document/tree.ts";
import { withTravellingFiles } from "../../compose/document/travelling-files.ts";
import { valueOf, type Variables } from "../../compose/document/variables.ts";
import { OrchError } from "../../lib/errors.ts";
import { decodeText } from "../../lib/typed-text.ts";
import { bootId } from "../../runtime/local/boot-id.ts";
import type { PlanView } from "../../contract/jobs/history.ts";
import type { JobPutView } from "../../contract/jobs/jobs.ts";
import type { Origin } from "../../state/jobs/job.ts";
import { jobNameFrom } from "../../state/names.ts";
import { type ImageFlags, prepareImages } from "../build/prepare.ts";
import type { Client } from "../client/client.ts";
import { ownSender } from "../client/stamp.ts";
import { commitOf } from "../git.ts";
import { usageError } from "../errors.ts";
import { prepareFolders } from "../folders/prepare.ts";
import { findComposeFiles, MACHINE_FILES, nameOf } from "./compose-files.ts";
import { fileOrigin } from "./origin.ts";
import { lookAtPath } from "../folders/travelling-paths.ts";
import { note } from "../output/output.ts";
import { proxyWarnings } from "./proxy-warning.ts";
import { warningLines } from "./warning-lines.ts";
import { requireName } from "../target.ts";
import type { InputOf } from "../../contract/calls.ts";

/** A job with everything that the node needs to parse it. */
export interface ComposeSubmission {
  /** The document made from the Compose files, or the text of a self-contained file. */
  readonly content: { readonly document: DocumentData } | { readonly compose: string };
  /** The document before its small read-only paths became configs. */
  readonly mounted?: Tree;
  /** Whether edits replace the files that a task has changed too. */
  readonly overwrite?: boolean;
  /** The name of the file, for messages. */
  readonly file: string;
  /** The name that the user gave to the job. It replaces the name in the file. */
  readonly name: string | null;
  /**
   * The default name of the job, made from its folder or image. Empty if no name can be made; the
   * node then refuses a file that does not name the job.
   */
  readonly defaultName: string;
  /** The name that results from `name`, the Compose files and `defaultName`. */
  readonly jobName?: string;
  /** Where the job comes from. A default name only updates a job from the same place. */
  readonly origin: Origin | null;
  /** What looked wrong in the files. */
  readonly warnings: readonly Problem[];
  /** The image that each service names. */
  readonly images: ReadonlyMap<string, string>;
  readonly builds: readonly Build[];
  /** The services to deploy. Without it, the whole job is deployed. */
  readonly only?: readonly string[];
  /** What to do about the same project under Docker Compose. */
  readonly compose?: Pick<JobSubmission, "takeOver" | "ignoreCompose">;
  readonly skipSnapshot?: true;
  /** The flags that have chosen the job. See `flagsSchema`. */
  readonly flags?: readonly string[];
}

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
}

/** A job that was read from its Compose files but is not submitted yet. */
export interface ReadJob extends Omit<ComposeSubmission, "content" | "images"> {
  readonly document: Tree;
  readonly inactive: Project["inactive"];
}

/** Like `readJob`, but returns the job in the form that is sent to a node. */
export async function readSubmission(choice: ComposeChoice): Promise<ComposeSubmission> {
  const { document, inactive, ...job } = await readJob(choice);
  const jobName = job.name ?? jobNameFrom(textAt(document, "name") || job.defaultName);
  return {
    ...job,
    jobName,
    images: imagesOf(document),
    ...(job.mounted && { mounted: withInactive(job.mounted, inactive) }),
    content: { document: documentData(withInactive(document, inactive)) },
  };
}

function servicesOf(document: Tree): readonly (readonly [string, Tree])[] {
  const services = valueAt(document, "services");
  return services?.kind === "map"
    ? [...services.entries].map(([name, { value }]) => [name, value])
    : [];
}

function imagesOf(document: Tree): ReadonlyMap<string, string> {
  return new Map(
    servicesOf(document).flatMap(([name, value]) => {
      const image = textAt(value, "image");
      return image === null ? [] : [[name, image] as const];
    }),
  );
}

/**
 * Reads the Compose files of a job. Without --name, the variable COMPOSE_PROJECT_NAME names the
 * job, as in Docker Compose. Throws OrchError `usage` if a file that the user named cannot be read,
 * and `invalid` if there is a problem in the files.
 */
export async function readJob(choice: ComposeChoice): Promise<ReadJob> {
  const job = await withBuilds(await readComposeFiles(choice));
  return { ...job, mounted: job.document, document: withTravellingFiles(job.document, lookAtPath) };
}

type ReadProject = Omit<ReadJob, "builds"> & Project;

/** Loads the reader of builds only for a file that has one, because it is slow to load. */
async function withBuilds({ secrets, variables, ...job }: ReadProject): Promise<ReadJob> {
  const { document, name, defaultName, file } = job;
  if (servicesOf(document).every(([, service]) => valueAt(service, "build") === null))
    return { ...job, builds: [] };
  const { takeBuilds } = await import("../../compose/build/read.ts");
  const reading = { problems: new ProblemList(), warnings: new ProblemList() };
  const jobName = name ?? jobNameFrom(textAt(document, "name") || defaultName);
  const taken = takeBuilds({ ...job, secrets, variables }, jobName, reading);
  if (reading.problems.size > 0) throw new OrchError(invalidFault(file, reading.problems.list()));
  return { ...job, ...taken, warnings: [...job.warnings, ...reading.warnings.list()] };
}

/** Like `readJob`, but builds and the mounts of small files stay as Docker Compose has them. */
export async function readComposeFiles(choice: ComposeChoice): Promise<ReadProject> {
  const reading = { problems: new ProblemList(), warnings: new ProblemList() };
  const paths = chosenFiles(choice);
  const [first = "-"] = paths;
  const origin = fileOrigin(first);
  const folder = origin === null ? process.cwd() : dirname(resolve(first));
  const environment = userVariables(choice.envFiles, folder, reading);
  const name = choice.name ?? projectName(environment);
  const variables = {
    ...environment,
    ...(name === null ? {} : { COMPOSE_PROJECT_NAME: name }),
    ...(choice.profiles.length === 0 ? {} : { COMPOSE_PROFILES: choice.profiles.join(",") }),
  };
  const main: MainFile[] = [];
  for (const path of paths) main.push(await readMain(path));
  const defaultName = origin === null ? "" : jobNameFrom(basename(folder));
  const file = main[0]?.name ?? "stdin";
  const source = { main, folder, defaultName, files: MACHINE_FILES, variables };
  const project = loadProject(source, reading);
  if (project === null || reading.problems.size > 0)
    throw new OrchError(invalidFault(file, reading.problems.list()));
  return {
    ...project,
    file,
    name,
    defaultName,
    origin,
    warnings: reading.warnings.list(),
  };
}

/** Returns the paths of the files that the user named, or otherwise of the default files. */
function chosenFiles(choice: ComposeChoice): readonly string[] {
  if (choice.files.length > 0) return choice.files;
  // COMPOSE_FILE can be set in the .env file of this folder. The file's other variables do not
  // matter here.
  const reading = { problems: new ProblemList(), warnings: new ProblemList() };
  const variables = userVariables(choice.envFiles, process.cwd(), reading);
  const problems = reading.problems.list().filter(({ path }) => path === "COMPOSE_FILE");
  if (problems.length > 0 && process.env["COMPOSE_FILE"] === undefined)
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
function userVariables(envFiles: readonly string[], folder: string, reading: Reading): Variables {
  const paths =
    envFiles.length > 0 ? envFiles.map((file) => resolve(file)) : [join(folder, ".env")];
  const texts = paths.flatMap((path) => {
    const read = readEnvText(MACHINE_FILES, path);
    if (read.kind === "text") return [{ name: nameOf(path), text: read.text }];
    // Like Docker Compose, ignore a folder with this name.
    const isFile = read.kind !== "missing" && MACHINE_FILES.read(path, 0).kind === "file";
    if (envFiles.length === 0 && !isFile) return [];
    throw usageError(capitalized(read.message), read.hint);
  });
  return withEnvFiles(texts, ownVariables(), reading);
}

function ownVariables(): Variables {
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

async function readMain(file: string): Promise<MainFile> {
  if (file === "-")
    return { name: "stdin", path: null, text: decodeText(await readAll(process.stdin)) };
  const path = resolve(file);
  const read = readText(MACHINE_FILES, path, MAX_FILE_BYTES);
  if (read.kind === "text") return { name: nameOf(path), path, text: read.text };
  const hint = "Name a Compose file. To run an image without a file, use `orch run --image IMAGE`.";
  throw usageError(capitalized(read.message), read.hint || hint);
}

function capitalized(sentence: string): string {
  return sentence.slice(0, 1).toUpperCase() + sentence.slice(1);
}

/**
 * Builds and sends the images of a job, submits it, and prints the warnings about its files to
 * stderr.
 */
export async function submit(
  client: Client,
  given: ComposeSubmission,
  quiet: boolean,
  flags: ImageFlags = {},
): Promise<JobPutView> {
  // The user may go on working while the images are built.
  const commit = given.origin?.kind === "file" ? commitOf(dirname(given.origin.path)) : null;
  const stamp = { ...(commit && { commit }), sender: ownSender(), flags: given.flags };
  const { submission, tell } = await prepareFolders(client, given, { quiet, sends: true });
  const request = requestOf(submission);
  const images = await prepareImages(
    client,
    { ...submission, request },
    { ...flags, quiet, sends: true },
  );
  const input = { ...request, body: { ...request.body, ...images } };
  const answer = await client.write("PUT /v1/jobs/{name}", input, { stamp });
  await tell();
  return withWarnings(submission, quiet, answer);
}

/** Like `submit`, but only asks what would happen. It builds the images, and sends none. */
export async function submitPlan(
  client: Client,
  given: ComposeSubmission,
  quiet: boolean,
  flags: ImageFlags,
  values?: true,
): Promise<PlanView> {
  const { submission, tell } = await prepareFolders(client, given, { quiet, sends: false });
  const request = requestOf(submission);
  const images = await prepareImages(
    client,
    { ...submission, request },
    { ...flags, quiet, sends: false },
  );
  const input = { ...request, body: { ...request.body, ...images } };
  const answer = await client.ask("/v1/jobs/{name}/plan", { ...input, values });
  await tell();
  return withWarnings(submission, quiet, answer);
}

/** The name of a job in the API, and the body that describes it. */
export function requestOf(submission: ComposeSubmission): InputOf<"PUT /v1/jobs/{name}"> {
  const { name, content, file, defaultName, origin, only, compose, skipSnapshot, overwrite } =
    submission;
  const body = { ...content, file, defaultName, origin, bootId: bootId(), only, ...compose };
  return { name: name ?? "-", body: { ...body, skipSnapshot, overwrite } };
}

function withWarnings<Answer extends Pick<JobPutView, "warnings">>(
  { warnings: own, content, file }: ComposeSubmission,
  quiet: boolean,
  answer: Answer,
): Answer {
  const warnings = [...own, ...answer.warnings];
  warnings.push(...proxyWarnings(JSON.stringify(content), process.env));
  if (!quiet) for (const line of warningLines(warnings, file)) note(line);
  return answer;
}
