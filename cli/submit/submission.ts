import { dirname } from "node:path";
import type { Build } from "../../compose/build/build.ts";
import { documentData, type DocumentData } from "../../compose/document/data.ts";
import type { Project } from "../../compose/document/load.ts";
import { invalidFault, type Problem, ProblemList } from "../../compose/document/problem.ts";
import { withInactive } from "../../compose/document/profiles.ts";
import { problemAtMount, relativeMounts } from "../../compose/document/relative-mounts.ts";
import { withTravellingFiles } from "../../compose/document/travelling-files.ts";
import { textAt, type Tree, valueAt } from "../../compose/document/tree.ts";
import type { InputOf } from "../../contract/calls.ts";
import type { PlanView } from "../../contract/jobs/history.ts";
import type { JobPutView } from "../../contract/jobs/jobs.ts";
import type { JobSubmission } from "../../contract/jobs/submission.ts";
import { OrchError } from "../../lib/errors.ts";
import { bootId } from "../../runtime/local/boot-id.ts";
import type { Stamp } from "../../state/jobs/job-history.ts";
import type { Origin } from "../../state/jobs/job.ts";
import { jobNameFrom } from "../../state/names.ts";
import { type ImageFlags, prepareImages } from "../build/prepare.ts";
import type { Client } from "../client/client.ts";
import { ownSender } from "../client/stamp.ts";
import { prepareFolders } from "../folders/prepare.ts";
import { lookAtPath } from "../folders/travelling-paths.ts";
import { commitOf } from "../git.ts";
import { note } from "../output/output.ts";
import { overrideNotes, withoutBuildValues } from "./kept-variables.ts";
import { type ComposeChoice, readComposeFiles, type ReadProject } from "./project-files.ts";
import { proxyWarnings } from "./proxy-warning.ts";
import { warningLines } from "./warning-lines.ts";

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
  /** Absent unless the cluster was asked for the job's variables. */
  readonly variables?: ReadProject["variables"];
  /** Set for a commit that a node deploys. Nothing of that node's machine belongs to the job. */
  readonly stamp?: Stamp;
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
  const outside = (choice.checkout ? relativeMounts(job.document, true) : [])
    .filter(({ path }) => choice.checkout?.isInside(path) === false)
    .map((mount) =>
      problemAtMount(
        mount,
        `${mount.written} is outside the repository`,
        "Use a path inside it, or a named volume.",
      ),
    );
  if (outside.length > 0) throw new OrchError(invalidFault(job.file, outside));
  return { ...job, mounted: job.document, document: withTravellingFiles(job.document, lookAtPath) };
}

/** Loads the reader of builds only for a file that has one, because it is slow to load. */
async function withBuilds({ project, ...job }: ReadProject): Promise<ReadJob> {
  const { document, name, defaultName, file } = job;
  if (servicesOf(document).every(([, service]) => valueAt(service, "build") === null))
    return { ...job, builds: [] };
  const { takeBuilds } = await import("../../compose/build/read.ts");
  const reading = { problems: new ProblemList(), warnings: new ProblemList() };
  const jobName = name ?? jobNameFrom(textAt(document, "name") || defaultName);
  const taken = takeBuilds(project, jobName, reading);
  if (reading.problems.size > 0) throw new OrchError(invalidFault(file, reading.problems.list()));
  const [builds, rest] = [
    JSON.stringify(taken.builds),
    JSON.stringify(documentData(taken.document)),
  ];
  const variables = job.variables?.source && {
    variables: { ...job.variables, source: withoutBuildValues(job.variables.source, builds, rest) },
  };
  return {
    ...job,
    ...taken,
    ...variables,
    warnings: [...job.warnings, ...reading.warnings.list()],
  };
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
  const stamp = given.stamp ?? {
    ...(given.origin?.kind === "file" && commitOf(dirname(given.origin.path))),
    sender: ownSender(),
    flags: given.flags,
  };
  noteOverrides(given, quiet);
  const { submission, tell } = await prepareFolders(client, given, { quiet, sends: true });
  const request = requestOf(submission);
  const images = await prepareImages(
    client,
    { ...submission, request },
    { ...flags, quiet, sends: true },
  );
  const variables = given.variables && { tag: given.variables.tag, source: given.variables.source };
  const input = { ...request, body: { ...request.body, ...images, variables } };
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
  noteOverrides(given, quiet);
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
  const machine = submission.stamp ? null : bootId();
  const body = { ...content, file, defaultName, origin, bootId: machine, only, ...compose };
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

function noteOverrides({ variables }: ComposeSubmission, quiet: boolean): void {
  if (!quiet) for (const line of overrideNotes(variables?.origins ?? [])) note(line);
}
