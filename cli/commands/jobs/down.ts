import type { EngineVolumeView } from "../../../contract/data/volumes.ts";
import { faultOf, OrchError } from "../../../lib/errors.ts";
import type { Client } from "../../client/client.ts";
import type { CommandContext } from "../../context.ts";
import { usageError } from "../../errors.ts";
import { orchWith, ownCommand } from "../../output/command-line.ts";
import { note } from "../../output/output.ts";
import { readProject, requireOwnJob } from "../../project.ts";
import { parseTarget } from "../../target.ts";
import { readData } from "../../volume-data.ts";
import { confirmsDeletion, deleteVolumes } from "../../volume-deletion.ts";
import { jobRm, removeJobs } from "./job-rm.ts";
import { confirmsStop } from "./stop.ts";

export interface DownFlags {
  readonly volumes?: boolean;
  readonly yes?: boolean;
  readonly ignoreCompose?: boolean;
}

/** `orch down [JOB] [-v]`: removes a job with its one-off commands, and with -v its volumes. */
export async function down(
  context: CommandContext,
  text: string | undefined,
  flags: DownFlags,
): Promise<void> {
  const { client } = context;
  if (text !== undefined && parseTarget(text).kind !== "job-or-task")
    throw usageError("`orch down` removes a whole job", `Use \`orch stop ${text}\`.`);
  const project = text === undefined ? await readProject(client) : null;
  const name = project?.name ?? text ?? "";
  const all = await client.get("/v1/jobs");
  const job = all.find((each) => each.name === name);
  if (project !== null && job !== undefined) requireOwnJob(project, job, name);
  if (flags.volumes === true && (job === undefined || job.isolation !== undefined)) {
    const { downClone } = await import("./job-clone.ts");
    if (await downClone(context, name, flags)) return;
  }
  // The job comes first, because its one-off commands go on if its removal is refused.
  const oneOffs = all.flatMap((each) => (each.oneOff?.job === name ? each.name : []));
  const jobs = job === undefined ? oneOffs : [name, ...oneOffs];
  const survey =
    flags.volumes === true ? await client.get("/v1/engine-volumes").catch(needsAdmin) : null;
  const external =
    project?.externalVolumes ?? (survey === null ? [] : await declaredExternal(client, name));
  const { doomed, kept } = sortVolumes(name, survey?.volumes ?? [], external);
  const silent = await nodesWithTraces(client, name, survey?.silent ?? []);
  if (jobs.length + doomed.length + silent.length === 0)
    await client.get("/v1/jobs/{name}", { name }).catch((error: unknown) => {
      // Only a name that the user has typed can be a mistake. The cluster suggests a better one.
      // A job that is hidden from the user's token may still run.
      if (project === null || "token" in faultOf(error).details) throw error;
    });
  const isSure =
    doomed.length + silent.length > 0
      ? await confirmsDeletion(context, doomed, silent, job?.name ?? null, flags)
      : job === undefined || flags.yes === true || (await confirmsStop(client, name, "Remove"));
  if (!isSure) return note("Nothing was removed.");
  const isTold = !context.json && !context.quiet;
  if (isTold && job === undefined) note(`There is no job ${name}.`);
  if (survey === null) return jobRm(context, jobs, true, flags);
  const keepsVolumes = kept.length + silent.length > 0;
  await removeJobs(context, jobs, { ignoreCompose: flags.ignoreCompose === true, keepsVolumes });
  if (isTold)
    for (const line of [...jobs.map((each) => `Job ${each} was removed.`), ...kept]) note(line);
  if (isTold) await noteFolders(client, name);
  await deleteVolumes(context, doomed, silent);
  const rest = isTold ? (await readData(client)).kept : [];
  if (rest.some((row) => row.job === name && !row.isWanted && !row.isBeingDeleted))
    note("The cluster keeps copies of other data of this job. `orch volume prune` deletes them.");
}

/** Returns those of the silent nodes that have data or tasks of the job, and names the others. */
async function nodesWithTraces(
  client: Client,
  job: string,
  silent: readonly string[],
): Promise<readonly string[]> {
  if (silent.length === 0) return [];
  const { volumes, kept } = await readData(client);
  const tasks = await client.get("/v1/tasks", { all: true });
  const traces = [...volumes, ...kept, ...tasks].filter((each) => each.job === job);
  const known = silent.filter((node) => traces.some(({ nodeName }) => nodeName === node));
  for (const node of silent.filter((each) => !known.includes(each)))
    note(`${node} does not answer, but the cluster knows no data or task of ${job} there.`);
  return known;
}

function needsAdmin(error: unknown): never {
  const refusal = faultOf(error);
  if (refusal.code !== "forbidden" || !("role" in refusal.details)) throw error;
  const message = "Deleting volumes needs an admin. Nothing was changed";
  const hint = "Without -v, a deploy token can remove its job. The volumes stay then.";
  throw new OrchError({ ...refusal, message, hint }, error);
}

/** Once a job is gone, only its file says which of the volumes that it has created are external. */
export async function declaredExternal(
  client: Pick<Client, "find">,
  job: string,
): Promise<readonly string[]> {
  const project = await readProject(client).catch(() => null);
  return project?.name === job ? project.externalVolumes : [];
}

async function noteFolders(client: Client, job: string): Promise<void> {
  const [records, data] = [await client.get("/v1/volumes"), await readData(client)];
  for (const { name, nodeName, mirrorSet } of records.filter((each) =>
    each.name.startsWith(`${job}:`),
  )) {
    const place = `${name.slice(job.length + 1)} on ${nodeName}`;
    // Once the job is gone, only a folder in its home has a short name.
    const short = data.volumes.find((each) => each.name === name)?.shortName ?? name;
    const command = orchWith(ownCommand())("volume", "rm", short);
    if (mirrorSet !== undefined && short === name) {
      note(`Kept the mirrored data of ${place}. \`orch volume forget ${name}\` gives it up.`);
      continue;
    }
    note(
      short === name
        ? `Kept ${place}, because it is a path of the machine.`
        : `Kept the folder ${place}. \`${command}\` deletes it.`,
    );
  }
}

/** Chooses the volumes that go with the job, and says why others that it uses stay. */
export function sortVolumes(
  name: string,
  volumes: readonly EngineVolumeView[],
  external: readonly string[],
): { readonly doomed: readonly EngineVolumeView[]; readonly kept: readonly string[] } {
  const whyKept = (volume: EngineVolumeView): string | null => {
    const other = volume.usedBy.find((each) => each !== name);
    if (other !== undefined) return `job ${other} uses it`;
    if (volume.isExternal || external.includes(volume.name)) return "it is external";
    return volume.job === name ? null : "this job has not created it";
  };
  const related = volumes.filter(({ job, usedBy }) => job === name || usedBy.includes(name));
  return {
    doomed: related.filter((volume) => whyKept(volume) === null),
    kept: related.flatMap((volume) => {
      const why = whyKept(volume);
      return why === null ? [] : `Kept ${volume.name} on ${volume.nodeName}, because ${why}.`;
    }),
  };
}
