import type { JobSnapshotView, SnapshotRestoreView } from "../../../contract/data/snapshots.ts";
import { present } from "../../../lib/assert.ts";
import { partialFault, pathLines, spanInWords, volumesInWords } from "../../../lib/data-words.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { listInWords } from "../../../lib/words.ts";
import { confirms, requireTerminal } from "../../confirm.ts";
import type { CommandContext } from "../../context.ts";
import { formatAge } from "../../duration.ts";
import { usageError } from "../../errors.ts";
import { requireRoutes } from "../../ingress/job-routes.ts";
import { note, print, printJson, printTable } from "../../output/output.ts";
import { bytes } from "../../output/stats-table.ts";
import { snapshotState } from "../../volume-data.ts";
import { waitForJob } from "../../wait/job.ts";
import { followOperations, GOES_ON, readOperations, requireDone } from "../../wait/operations.ts";
import { waitForServices } from "../../wait/services-back.ts";
import { tell, tellPlaces } from "./operations.ts";

/** The default timeout, as for `orch run`. */
const WAIT_MS = 300_000;

export interface RestoreFlags {
  readonly volume?: readonly string[];
  readonly partial?: boolean;
  readonly yes?: boolean;
  readonly wait: boolean;
}

/** `orch snapshot create JOB` */
export async function snapshotCreate(context: CommandContext, name: string): Promise<void> {
  const { client, json, quiet } = context;
  const { version } = await client.write("POST /v1/jobs/{name}/snapshots", { name });
  const id = present(version, "a snapshot has an id");
  requireDone(await followOperations(context, id));
  const snapshot = (await client.get("/v1/jobs/{name}/snapshots", { name })).find(
    (each) => each.id === id,
  );
  if (snapshot === undefined)
    throw new OrchError(noSnapshot(name, `Snapshot ${id} was deleted at once`));
  if (json) printJson(snapshot);
  else if (quiet) print(String(id));
  else await describeNew(context, snapshot);
  if (!snapshot.lacking?.length) return;
  const message = `Snapshot ${id} is partial, because it lacks ${listInWords(snapshot.lacking)}`;
  const hint =
    "`orch status` names a path that needs your choice. If the data of replicas or of a mount point needs no snapshot, give it `x-orch: {snapshot: false}`.";
  throw new OrchError(fault("conflict", message, hint, { job: name, snapshot: id }));
}

async function describeNew({ client }: CommandContext, snapshot: JobSnapshotView): Promise<void> {
  const { id, job: name } = snapshot;
  note(
    `Snapshot ${id} has ${volumesInWords(snapshot.volumes)} (${bytes(snapshot.bytes)}) of version ${snapshot.version}.`,
  );
  const { staying } = await client
    .get("/v1/jobs/{name}/restore-plan", { name, snapshot: id })
    .catch(() => ({ staying: [] }));
  const lacking = staying.filter(({ jobs }) => jobs.length === 0);
  if (lacking.length > 0) note(`It leaves out ${volumesInWords(lacking)}.`);
  note("It is on the same disks as the data, so it is no backup.");
}

/** `orch snapshot ls JOB` */
export async function snapshotLs(
  { client, json, quiet }: CommandContext,
  name: string,
): Promise<void> {
  const all = await client.get("/v1/jobs/{name}/snapshots", { name });
  if (json) return printJson(all);
  if (quiet) {
    for (const { id } of all) print(String(id));
    return;
  }
  printTable(
    ["ID", "AGE", "VERSION", "KIND", "STATE", "SIZE", "NODES", "VOLUMES"],
    all.map((each) => [
      String(each.id),
      formatAge(client.dateMs - Date.parse(each.at)),
      String(each.version),
      each.isAutomatic ? "automatic" : "manual",
      snapshotState(each),
      bytes(each.bytes),
      [...new Set(each.volumes.map(({ nodeName }) => nodeName))].join(","),
      each.volumes.map(({ shortName }) => shortName).join(","),
    ]),
  );
}

/** `orch snapshot rm JOB ID…`. Deletes nothing if one of the ids is wrong. */
export async function snapshotRm(
  context: CommandContext,
  name: string,
  words: readonly string[],
): Promise<void> {
  const { client, json, quiet } = context;
  const ids = [...new Set(words.map((word) => parseId(name, word)))];
  const all = await client.get("/v1/jobs/{name}/snapshots", { name });
  const unknown = ids.find((id) => !all.some((each) => each.id === id));
  if (unknown !== undefined)
    throw new OrchError(noSnapshot(name, `Job "${name}" has no snapshot ${unknown}`));
  for (const id of ids) {
    await client.remove("/v1/jobs/{name}/snapshots/{id}", { name, id });
    if (quiet && !json) print(String(id));
    tell(context, `Snapshot ${id} is being deleted.`);
  }
  if (json) printJson(all.filter(({ id }) => ids.includes(id)));
}

/** `orch snapshot restore JOB [ID]` */
export async function snapshotRestore(
  context: CommandContext,
  name: string,
  word: string | undefined,
  flags: RestoreFlags,
): Promise<void> {
  const snapshot =
    word === undefined
      ? (await context.client.get("/v1/jobs/{name}/snapshots", { name }))[0]?.id
      : parseId(name, word);
  if (snapshot === undefined)
    throw new OrchError(noSnapshot(name, `Job "${name}" has no snapshot`));
  await restoreJob(context, name, { snapshot }, flags);
}

/** Returns a job to a snapshot. It uses the one that it has described, or none. */
export async function restoreJob(
  context: CommandContext,
  name: string,
  choice: { readonly snapshot?: number; readonly to?: number },
  flags: RestoreFlags,
): Promise<void> {
  const { client, json, quiet, timeoutMs } = context;
  const shared = flags.volume?.join("\n");
  const plan = await client.get("/v1/jobs/{name}/restore-plan", { name, ...choice, shared });
  const [asks, { lacking = [] }] = [flags.yes !== true, plan];
  if (lacking.length > 0 && !flags.partial) {
    for (const line of planWarnings(plan)) note(`Warning: ${line}`);
    throw new OrchError(partialFault(plan.snapshot.id, lacking));
  }
  if (asks && json) requireTerminal({ plan });
  if (asks || !(json || quiet)) for (const line of planLines(plan, client.dateMs)) note(line);
  for (const line of planWarnings(plan)) note(`Warning: ${line}`);
  if (asks) requireTerminal();
  if (asks && !(await confirms("Restore?"))) return note("Nothing was changed.");
  const body = {
    shared: flags.volume === undefined ? [] : plan.volumes.map((each) => each.name),
    ...(lacking.length > 0 && { partial: true }),
  };
  const input = { name, id: plan.snapshot.id, body };
  const route = "POST /v1/jobs/{name}/snapshots/{id}/restore";
  const written = await client.write(route, input, { ifVersion: plan.fromVersion });
  const index = present(written.version, "a restore is an operation");
  if (!flags.wait)
    return json ? printJson(await readOperations(context, [index])) : tell(context, GOES_ON);
  const operations = await followOperations(context, index);
  requireDone(operations);
  const undoing = await tellPlaces(context, operations);
  const left = await client.get("/v1/jobs/{name}/snapshots", { name });
  if (!left.some(({ id, isComplete }) => id === plan.snapshot.id && isComplete))
    note(
      `Warning: snapshot ${plan.snapshot.id} is used up, and cannot be restored again. To undo this restore, first make room for a copy of the data.`,
    );
  if (plan.changed.length > 0 || plan.laterVersion !== plan.fromVersion)
    tell(
      context,
      `To get the later version again: orch rollback ${name} --to ${plan.laterVersion}`,
    );
  for (const line of undoing) tell(context, line);
  const except = lacking.length > 0 ? `, except for ${listInWords(lacking)}` : "";
  let job = await client.get("/v1/jobs/{name}", { name });
  if (job.status !== "stopped") {
    const [progress, isPatient] = [!json && !quiet, timeoutMs === null];
    const terms = { version: job.version, changed: true, isPatient, progress, signal: null };
    ({ job } = await waitForJob(client, { name, ...terms, timeoutMs: timeoutMs ?? WAIT_MS }));
    await waitForServices(context, operations);
  }
  if (json) printJson(job);
  else if (quiet) print(name);
  else
    note(`Job ${name} is ${job.status}, with the data of snapshot ${plan.snapshot.id}${except}.`);
  if (job.status !== "stopped" && job.deployment?.failure) await requireRoutes(context, job);
}

function* planLines(plan: SnapshotRestoreView, dateMs: number): Iterable<string> {
  const { snapshot, toVersion, changed, volumes, services } = plan;
  const [time, age] = [
    snapshot.at.slice(0, 19).replace("T", " "),
    dateMs - Date.parse(snapshot.at),
  ];
  yield `This returns ${volumesInWords(volumes)} to snapshot ${snapshot.id}.`;
  yield* pathLines(volumes);
  if (changed.length > 0)
    yield `The job returns to version ${toVersion}, which changes ${listInWords(changed)}.`;
  else if (toVersion !== null)
    yield `The job's services are already those of its version ${toVersion}.`;
  for (const each of plan.moving)
    yield `${volumesInWords([each])} and its services move to ${each.nodeName}, which has the snapshot.`;
  yield `All writes after ${time} UTC are lost: those of the last ${spanInWords(age)}.`;
  if (services.length > 0) yield `${listInWords(services)} will stop meanwhile.`;
  yield "The present data is set aside, and not deleted. The snapshot stays if its disk has room for a copy.";
}

/** A script gets these too, because the restore may do less than it expects. */
function* planWarnings(plan: SnapshotRestoreView): Iterable<string> {
  const { snapshot, toVersion, staying } = plan;
  if (toVersion === null)
    yield `the history no longer has its version ${snapshot.version}, so the job keeps its present one.`;
  if (plan.releases > 1)
    yield `the snapshot is older than the last ${plan.releases} releases, so the writes between them are lost too.`;
  if (plan.changesProtection)
    yield "that version has other keys for copies and backups, and they return too.";
  if (!snapshot.hasWorked) yield "the services were not known to work at that time.";
  for (const each of staying)
    yield each.jobs.length === 0
      ? `the snapshot has nothing of ${volumesInWords([each])}, which stays as it is.`
      : `${each.shortName} stays as it is, because ${listInWords(each.jobs)} uses it too. \`--volume ${each.shortName}\` returns it.`;
}

export function parseId(job: string, word: string): number {
  if (/^\d{1,15}$/.test(word)) return Number(word);
  throw usageError(
    `"${word}" is not the id of a snapshot`,
    `\`orch snapshot ls ${job}\` lists them.`,
  );
}

function noSnapshot(job: string, message: string): ReturnType<typeof fault> {
  return fault("not-found", message, `\`orch snapshot ls ${job}\` lists its snapshots.`, { job });
}
