import { Readable } from "node:stream";
import type { RestorationInput, RestorationView } from "../../contract/data/backups.ts";
import { pathLines, volumesInWords } from "../../lib/data-words.ts";
import { type Fault, fault, faultOf, OrchError } from "../../lib/errors.ts";
import { someInWords } from "../../lib/words.ts";
import { confirms, requireTerminal } from "../confirm.ts";
import type { CommandContext } from "../context.ts";
import { requireRoutes } from "../ingress/job-routes.ts";
import { provideProgram } from "../install/programs.ts";
import { note, print } from "../output/output.ts";
import { waitForJob } from "../wait/job.ts";
import { followOperations, requireDone } from "../wait/operations.ts";
import { type CredentialFlags, readCredentials } from "./credentials.ts";
import { readBackup } from "./file.ts";
import { reportItems, requireRestored, restoreItems, warnOfAddress } from "./items.ts";
import { type ChoiceFlags, choiceOf, opensRepository, resultOf, timeAndAge } from "./repository.ts";
import { noteTrial, requireOneKind } from "./trial.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { isHostFolder } from "../../state/data/protection.ts";
import { keyOf } from "../../state/data/records.ts";
import { isDenied } from "../../state/data/clones.ts";

export interface RepositoryFlags extends CredentialFlags, ChoiceFlags {
  readonly dryRun?: boolean;
  readonly install?: boolean;
  readonly isolated?: boolean;
  readonly yes?: boolean;
}

/** New machines must load all images, and a database may have a log to replay. */
const START_MS = 600_000;

/** `orch cluster restore --from REPOSITORY` */
export async function restoreFromRepository(
  context: CommandContext,
  repository: string,
  flags: RepositoryFlags,
): Promise<void> {
  const [{ client, json, quiet }, isDry] = [context, flags.dryRun === true];
  const [tell, list] = json || quiet ? [] : [note, print];
  await requireOneKind(client, flags.isolated === true);
  let choice = choiceOf(flags, client.dateMs);
  const credentials = await readCredentials(repository, flags, false, (earlier) =>
    opensRepository(context, repository, earlier),
  );
  const lines: string[] = [];
  const take = (step: RestorationInput["step"]): Promise<RestorationView> =>
    resultOf(
      context,
      client.askLines("/v1/cluster/restore", {
        body: { repository, credentials, ...choice, step },
      }),
      lines,
    );
  const plan = await take("plan");
  choice = { ...choice, cluster: plan.snapshot.cluster, atMs: plan.atMs };
  const backup = await readBackup(Readable.from(lines), repository, () => Promise.resolve());
  tell?.(
    `The backup of cluster ${choice.cluster} is from ${timeAndAge(plan.snapshot, client.dateMs)}.`,
  );
  if (!json)
    for (const { name, reason } of plan.uncovered)
      note(`Warning: ${name} is not in the backup, because ${reason}.`);
  const paths = unnamedPaths(backup.state, plan);
  const asks = paths.length > 0 && !isDry && flags.yes !== true;
  for (const line of pathLines(paths)) (asks ? note : tell)?.(line);
  if (asks) requireTerminal({ paths });
  if (asks && !(await confirms("Restore?"))) return note("Nothing was changed.");
  if (!isDry) {
    await requireProxies(context, plan, flags.install === true);
    tell?.("Restoring images and folders. If this command is interrupted, run it again.");
    await take("prepare");
  }
  const outcomes = await restoreItems(client, { ...plan, backup, isTrial: flags.isolated }, isDry);
  reportItems(outcomes, json, quiet);
  const { data, operations } = isDry ? plan : await take("data");
  for (const { snapshot, volumes, lacking } of data)
    if (snapshot !== null && lacking.length === 0)
      list?.(
        `${isDry ? "would restore" : "restoring"} ${volumesInWords(volumes)} as of ${timeAndAge(snapshot, client.dateMs)}`,
      );
  requireDone(await followOperations(context, ...operations));
  requireRestored(outcomes);
  requireAllData(data, isDry);
  if (isDry) return;
  if (flags.isolated === true) await endTrial(context);
  else {
    await take("finish");
    tell?.("The cluster has its jobs and their data again, and its backups go on as before.");
  }
  await requireRunning(
    context,
    outcomes.flatMap(({ kind, name }) =>
      kind === "job" && !isDenied(backup.state, name, "backups") ? name : [],
    ),
  ).finally(() => {
    for (const { name, reason } of json ? [] : plan.uncovered)
      note(`Warning: the data of ${name} was not restored, because ${reason}.`);
    if (!json) warnOfAddress(outcomes);
  });
}

/** Returns the absolute paths without a setting that the restore would replace. */
function unnamedPaths(
  saved: ClusterState,
  { data }: RestorationView,
): readonly { readonly shortName: string }[] {
  return data
    .flatMap(({ volumes }) => volumes)
    .flatMap(({ volume: name, slot }) => {
      const record = saved.volumes.get(keyOf({ name, slot }));
      return record && isHostFolder(saved, record) ? { shortName: name } : [];
    });
}

/** The repository belongs to the real cluster, so the trial forgets it. */
async function endTrial({ client, json, quiet }: CommandContext): Promise<void> {
  for (const { name, isRestoring } of await client.get("/v1/backup-targets"))
    if (isRestoring) await client.remove("/v1/backup-targets/{name}", { name });
  if (!json && !quiet) await noteTrial(client);
}

async function requireProxies(
  context: CommandContext,
  { proxies }: RestorationView,
  mayInstall: boolean,
): Promise<void> {
  const lacking = await provideProgram(context, "haproxy", proxies, mayInstall);
  if (lacking.length === 0) return;
  const message = `The ingress of the backup needs HAProxy, which is missing on ${someInWords(lacking)}`;
  throw new OrchError(fault("conflict", message, "Run the command again with --install."));
}

function requireAllData(data: RestorationView["data"], isDry: boolean): void {
  const lacking = data.flatMap((each) => each.lacking);
  if (lacking.length === 0) return;
  const message = `The backup has no data of ${volumesInWords(lacking)}, so the services that need it ${isDry ? "would wait" : "wait"}`;
  const hint = `${isDry ? "After the restore, copy" : "Copy"} such data to each node that may run them, or do without it. In both cases, run \`orch volume forget NAME --slot N\`, and then the restore again. Until then a new cluster makes no backups.`;
  throw new OrchError(fault("conflict", message, hint, { lacking }));
}

async function requireRunning(context: CommandContext, names: readonly string[]): Promise<void> {
  const { client, json, quiet, timeoutMs } = context;
  const failures: Fault[] = [];
  for (const name of names) {
    const { services } = await client.get("/v1/jobs/{name}", { name });
    const service = services.find(({ desired }) => desired > 0)?.name;
    if (service === undefined) continue;
    // This changes nothing, but has the job judged again, now that it has its data.
    await client.write("POST /v1/jobs/{name}/start", { name, body: { service } });
    try {
      const progress = !json && !quiet;
      const { job } = await waitForJob(client, {
        name,
        timeoutMs: timeoutMs ?? START_MS,
        progress,
        signal: null,
      });
      await requireRoutes(context, job);
      if (progress) note(`Job ${name} is ${job.status}.`);
    } catch (error) {
      failures.push(faultOf(error));
    }
  }
  const [first] = failures;
  if (first !== undefined)
    throw new OrchError({ ...first, message: failures.map(({ message }) => message).join("\n") });
}
