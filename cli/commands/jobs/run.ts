import { isProblem } from "../../../conditions/condition.ts";
import type { DataWarning, JobPutView, JobView } from "../../../contract/jobs/jobs.ts";
import { showConditions } from "../../output/conditions.ts";
import type { OrchError } from "../../../lib/errors.ts";
import type { ImageFlags } from "../../build/prepare.ts";
import type { Client } from "../../client/client.ts";
import type { CommandContext } from "../../context.ts";
import { requireRoutes, showRoutes } from "../../ingress/job-routes.ts";
import { noteEnded } from "../../output/ended.ts";
import { imageSubmission } from "../../submit/image-job.ts";
import { note, paint, print, printJson } from "../../output/output.ts";
import { noteIdle } from "../../output/batch.ts";
import { reachableUrls, versionNotes } from "../../submit/run-notes.ts";
import { type ComposeSubmission, readSubmission, submit } from "../../submit/submission.ts";
import { requireName } from "../../target.ts";
import { bySlot } from "../../output/views.ts";
import { type JobSnapshot, readJob, waitForJob } from "../../wait/job.ts";
import { PortWatch } from "../../wait/port-watch.ts";
import { usageError } from "../../errors.ts";
import { withFlags } from "../../submit/choice.ts";
import { noteDataWarnings } from "../../output/data-warnings.ts";
import { noteIsolation } from "../../output/isolation.ts";
import { keptBy } from "../../submit/kept-variables.ts";

export interface RunFlags {
  readonly name?: string;
  readonly wait: boolean;
  readonly detach?: boolean;
  /** True for --build, false for --no-build. */
  readonly build?: boolean;
  readonly buildOn?: string;
  readonly localEnv?: boolean;
  readonly pull?: boolean | string;
  /** False for --no-snapshot. */
  readonly snapshot?: boolean;
  readonly file?: readonly string[];
  readonly only?: readonly string[];
  readonly profile?: readonly string[];
  readonly envFile?: readonly string[];
  readonly takeOver?: boolean;
  readonly from?: string;
  readonly ignoreCompose?: boolean;
  readonly overwrite?: boolean;
  readonly image?: string;
  readonly type?: string;
  readonly replicas?: string;
  readonly publish?: readonly string[];
  readonly domain?: readonly string[];
  readonly domainPort?: string;
  readonly env?: readonly string[];
  readonly cpus?: string;
  readonly memory?: string;
  readonly constraint?: readonly string[];
}

const MIRROR_CODES: ReadonlySet<string> = new Set(["one-disk", "no-failover", "mirror-full"]);
/** The default timeout. A node may need minutes to pull a large image. */
const DEFAULT_WAIT_MS = 300_000;

/** `orch run [FILE|-]` and `orch run --image IMAGE -- command` */
export async function run(
  context: CommandContext,
  words: readonly string[],
  flags: RunFlags,
): Promise<void> {
  const { client, json, quiet } = context;
  const silent = json || quiet;
  const startedMs = performance.now();
  if (flags.name !== undefined) requireName("job", flags.name);
  const written = await submit(
    client,
    await chosenSubmission(client, words, flags),
    silent,
    imageFlags(flags),
  );
  const { name } = written;
  if (!silent && !written.changed && !flags.takeOver)
    note(`Job ${name} has not changed, and stays at version ${written.version}.`);
  const sinceMs = client.dateMs;
  const [lines, first] = silent
    ? [[], null]
    : await Promise.all([versionNotes(client, written), changedJob(client, written)]);
  const emptied = first?.dataWarnings?.filter(({ code }) => code === "starts-empty") ?? [];
  const ofMirror = first?.mirroring?.notes ?? [];
  for (const line of [...lines, ...ofMirror]) note(line);
  noteDataWarnings(emptied);
  if (!flags.wait || flags.detach === true) {
    // The job was submitted, so a failure of this read must not fail the command.
    const early = silent ? null : await client.get("/v1/jobs/{name}", { name }).catch(() => null);
    noteDataWarnings(early?.dataWarnings?.filter(({ code }) => code !== "starts-empty"));
    if (json) printJson(await client.get("/v1/jobs/{name}", { name }));
    else if (quiet) print(name);
    else if (written.changed) note(`Job ${name} was submitted as version ${written.version}.`);
    if (written.hasRoutes && !silent) await showRoutes(context, name);
    return;
  }
  if (flags.takeOver) {
    const { followTakeOver } = await import("../../wait/take-over.ts");
    await followTakeOver(client, name, { quiet: silent, limitMs: context.timeoutMs ?? Infinity });
  }
  const { job, tasks } = await waitForRun(context, written, sinceMs, silent || ofMirror.length > 0);
  // The volumes that an image declares are known only now.
  const isNews = ({ code, message }: DataWarning): boolean =>
    code !== "starts-empty" ||
    (written.changed && !emptied.some((told) => told.message === message));
  if (!silent) noteDataWarnings(job.dataWarnings?.filter(isNews));
  if (json) printJson(job);
  else if (quiet) print(name);
  else await report(context.client, written.changed, { job, tasks }, startedMs);
  if (written.hasRoutes || job.deployment?.failure) await requireRoutes(context, job);
}

/** Waits for a version that the cluster has submitted, and reports it as `orch run` does. */
export async function awaitVersion(
  context: CommandContext,
  name: string,
  version: number,
): Promise<void> {
  const [{ client, quiet }, startedMs] = [context, performance.now()];
  const { spec } = await client.get("/v1/jobs/{name}/spec", { name });
  const hasRoutes = spec.services.some(({ routes }) => routes !== undefined);
  const written = { name, version, changed: true, hasRoutes };
  const deployed = await waitForRun(context, written, client.dateMs, quiet);
  if (!quiet) await report(client, true, deployed, startedMs);
  if (hasRoutes || deployed.job.deployment?.failure) await requireRoutes(context, deployed.job);
}

/** Waits for the deployment, and then for the mirror. `isTold`: its notes need no printing. */
async function waitForRun(
  context: CommandContext,
  {
    name,
    version,
    changed,
    hasRoutes,
  }: Pick<JobPutView, "name" | "version" | "changed"> & {
    readonly hasRoutes?: boolean | undefined;
  },
  sinceMs: number,
  isTold: boolean,
): Promise<JobSnapshot> {
  const { client, json, quiet, timeoutMs } = context;
  const deployed = await waitForJob(client, {
    name,
    timeoutMs: timeoutMs ?? DEFAULT_WAIT_MS,
    version,
    changed,
    isPatient: timeoutMs === null,
    ports: new PortWatch({ notesRoutes: !hasRoutes }),
    progress: !json && !quiet,
    signal: null,
  });
  if (deployed.job.mirroring === undefined || deployed.job.deployment?.failure) return deployed;
  if (!isTold) for (const line of deployed.job.mirroring.notes) note(line);
  const { waitForMirror } = await import("../../wait/mirror.ts");
  await waitForMirror(context, deployed.job, sinceMs);
  // A move has replaced the tasks.
  const [job, tasks] = await readJob(client, name);
  return { job, tasks: tasks.filter(({ state }) => state === "running") };
}

/** The user must hear what happens to the data before the wait, which may fail for that reason. */
async function changedJob(
  client: Client,
  { name, version, changed }: JobPutView,
): Promise<JobView | null> {
  if (!changed || version === 1) return null;
  return client.get("/v1/jobs/{name}", { name }).catch(() => null);
}

async function report(
  client: Client,
  hasChanged: boolean,
  { job, tasks }: JobSnapshot,
  startedMs: number,
): Promise<void> {
  const seconds = ((performance.now() - startedMs) / 1_000).toFixed(1);
  const count = `${tasks.length} ${tasks.length === 1 ? "task" : "tasks"}`;
  const outcome =
    job.status === "complete"
      ? `is complete (version ${job.version}`
      : `runs${job.status === "degraded" ? " only in part" : ""} (version ${job.version}, ${count}`;
  note("Job ", paint("green", job.name), ` ${outcome}, ${seconds} s).`);
  noteIdle(job);
  noteIsolation(job, note);
  // A new job that is over as a whole was a one-off command.
  if (!hasChanged || job.status !== "complete") noteEnded(job);
  const others = job.conditions?.filter(({ subject, code }) =>
    subject.kind === "service" ? code !== "service-ended" : MIRROR_CODES.has(code),
  );
  const shown = others?.filter((each) => isProblem(each) || each.code === "start-repeated");
  showConditions(shown ?? [], client.dateMs, note);
  for (const line of await reachableUrls(client, tasks.toSorted(bySlot))) print(line);
}

/** The values that Docker Compose takes for --pull. */
const PULL_POLICIES: ReadonlySet<unknown> = new Set(["always", "missing", "never"]);

/** Reads --build, --no-build and --pull. */
export function imageFlags({ build, buildOn, pull }: RunFlags): ImageFlags {
  if (pull === "never")
    throw usageError(
      "--pull never is not supported, because nodes also pull images after this command has ended",
      "Write `pull_policy: never` in the Compose file.",
    );
  return { build, buildOn, pull: pull !== undefined && pull !== "missing" };
}

/** Reads the job that the command line describes, with the services that --only chooses. */
export async function chosenSubmission(
  client: Client,
  words: readonly string[],
  flags: RunFlags,
): Promise<ComposeSubmission> {
  const compose = composeWish(flags);
  const skip = flags.snapshot === false && ({ skipSnapshot: true } as const);
  const overwrite = flags.overwrite && { overwrite: true };
  const submission = {
    ...(await submissionOf(client, words, flags)),
    compose,
    ...skip,
    ...overwrite,
  };
  return flags.only === undefined ? submission : { ...submission, only: flags.only };
}

function composeWish(flags: RunFlags): NonNullable<ComposeSubmission["compose"]> {
  const { takeOver, from: node, ignoreCompose, build, pull } = flags;
  if (!takeOver && node !== undefined) throw usage("--from works only with --take-over");
  if (takeOver && (build === true || pull !== undefined))
    throw usageError(
      "A take-over keeps the images of Compose",
      "Use --build or --pull afterwards.",
    );
  return { ...(takeOver && { takeOver: { node } }), ...(ignoreCompose && { ignoreCompose }) };
}

async function submissionOf(
  client: Client,
  operands: readonly string[],
  flags: RunFlags,
): Promise<ComposeSubmission> {
  // In `orch run --pull compose.yaml`, the word after the flag is not its value.
  const { pull } = flags;
  const words =
    typeof pull === "string" && !PULL_POLICIES.has(pull) ? [pull, ...operands] : operands;
  if (flags.domainPort !== undefined && flags.domain === undefined)
    throw usage("--domain-port works only with --domain");
  const alone = fileOnlyFlag(flags);
  if (flags.image !== undefined) {
    if (alone !== null) throw usage(`${alone} does not work with --image`);
    return imageSubmission({
      image: flags.image,
      name: flags.name ?? null,
      type: flags.type,
      replicas: flags.replicas ?? null,
      publish: flags.publish ?? [],
      domains: flags.domain,
      domainPort: flags.domainPort,
      env: flags.env ?? [],
      cpus: flags.cpus ?? null,
      memory: flags.memory ?? null,
      constraints: flags.constraint ?? [],
      command: words,
    });
  }
  const imageOnly = imageOnlyFlag(flags);
  if (imageOnly !== null)
    throw usage(`${imageOnly} works only with --image, because a Compose file has its own setting`);
  const [, extra] = words;
  const named = flags.file ?? [];
  if (extra !== undefined || (words.length > 0 && named.length > 0))
    throw usage("To merge several files, put -f before each of them");
  const files = [...words, ...named];
  const submission = await readSubmission({
    files,
    name: flags.name ?? null,
    profiles: flags.profile ?? [],
    envFiles: flags.envFile ?? [],
    kept: keptBy(client),
    prefersLocal: flags.localEnv,
  });
  return withFlags(client, submission, { ...flags, file: files });
}

function fileOnlyFlag(flags: RunFlags): string | null {
  if (flags.file !== undefined) return "--file";
  if (flags.profile !== undefined) return "--profile";
  if (flags.only !== undefined) return "--only";
  if (flags.build === true) return "--build";
  if (flags.buildOn !== undefined) return "--build-on";
  return flags.envFile === undefined ? null : "--env-file";
}

function imageOnlyFlag(flags: RunFlags): string | null {
  if (flags.type !== undefined) return "--type";
  if (flags.replicas !== undefined) return "--replicas";
  if (flags.publish !== undefined) return "--publish";
  if (flags.domain !== undefined) return "--domain";
  if (flags.env !== undefined) return "--env";
  if (flags.cpus !== undefined) return "--cpus";
  if (flags.memory !== undefined) return "--memory";
  return flags.constraint !== undefined ? "--constraint" : null;
}

function usage(message: string): OrchError {
  return usageError(
    message,
    "Examples: `orch run compose.yaml`, `orch run -f compose.yaml -f more.yaml`, `orch run --image nginx -p 8080:80`.",
  );
}
