import { type Fault, fault, faultOf, OrchError } from "../../../lib/errors.ts";
import { listInWords } from "../../../lib/words.ts";
import type { JobView } from "../../../contract/jobs/jobs.ts";
import { ChangeWatch } from "../../wait/change-watch.ts";
import type { Client } from "../../client/client.ts";
import type { CommandContext } from "../../context.ts";
import { note, print, printJson } from "../../output/output.ts";
import type { VolumeView } from "../../../contract/data/volumes.ts";

/** The default timeout. Tasks that were just stopped may need minutes to end. */
const WAIT_MS = 300_000;
/** After an event, the command waits this long before it reads the job again. */
const GATHER_MS = 50;

/**
 * `orch job rm JOB… [--force]`. Waits until the jobs are gone. If a job is refused, the others are
 * removed anyway, except for `orch down`, which passes its flags.
 */
export async function jobRm(
  context: CommandContext,
  names: readonly string[],
  force: boolean,
  down?: { readonly ignoreCompose?: boolean },
): Promise<void> {
  const { client, json, quiet } = context;
  const refusals: Fault[] = [];
  const removing: string[] = [];
  for (const name of new Set(names)) {
    const refusal = await begin(client, name, force, down?.ignoreCompose === true);
    if (down && refusal?.code === "conflict") throw new OrchError(refusal);
    if (refusal === null) removing.push(name);
    else refusals.push(refusal);
  }
  const deadlineMs = performance.now() + (context.timeoutMs ?? WAIT_MS);
  for (const name of removing) {
    await untilGone(client, name, deadlineMs);
    if (quiet) print(name);
    else if (!json) note(`Job ${name} was removed.`);
  }
  const volumes = await volumesOf(client, removing);
  const own = (job: string): string[] => namesOf(volumes.filter((each) => each.job === job));
  if (json) printJson(removing.map((name) => ({ name, volumes: own(name) })));
  else if (!quiet) noteVolumes(volumes);
  const [first] = refusals;
  if (first === undefined) return;
  const message = refusals.map((refusal) => refusal.message).join("\n");
  throw new OrchError(refusals.length === 1 ? first : { ...first, message, details: { refusals } });
}

/** Asks the cluster to remove a job. Returns the fault if the cluster refuses this job. */
async function begin(
  client: Client,
  name: string,
  force: boolean,
  ignoreCompose: boolean,
): Promise<Fault | null> {
  try {
    await client.remove("/v1/jobs/{name}", {
      name,
      force: force || undefined,
      ignoreCompose: ignoreCompose || undefined,
    });
    return null;
  } catch (error) {
    const reason = faultOf(error);
    if (reason.code === "not-found" || reason.code === "conflict") return reason;
    throw error;
  }
}

async function untilGone(client: Client, name: string, deadlineMs: number): Promise<void> {
  const find = async (): Promise<JobView | null> => {
    const job = await client.find("/v1/jobs/{name}", { name });
    // Somebody may already have submitted another job with this name.
    return job?.status === "removing" ? job : null;
  };
  let job = await find();
  if (job === null) return;
  const changes = new ChangeWatch(client, {
    concerns: (event) => event.job === name,
    gatherMs: GATHER_MS,
    signal: null,
  });
  try {
    while (job !== null) {
      const leftMs = deadlineMs - performance.now();
      if (leftMs <= 0) throw new OrchError(tooLate(job));
      await changes.next(leftMs);
      job = await find();
    }
  } finally {
    changes.stop();
  }
}

function tooLate({ name, services }: JobView): Fault {
  const waits = services.map((service) => `${service.name}: ${service.message}`).join(", ");
  const hint = `The removal goes on. \`orch ps ${name}\` shows the tasks that have not ended yet.`;
  return fault("unknown", `Job ${name} is still being removed (${waits})`, hint, { job: name });
}

/** The volumes that the removed jobs have left behind. */
async function volumesOf(client: Client, jobs: readonly string[]): Promise<readonly VolumeView[]> {
  const all = jobs.length === 0 ? [] : await client.get("/v1/volumes");
  return all.filter(({ job }) => jobs.includes(job));
}

function namesOf(volumes: readonly VolumeView[]): string[] {
  return [...new Set(volumes.map(({ name }) => name))];
}

function noteVolumes(volumes: readonly VolumeView[]): void {
  if (volumes.length === 0) return;
  note(
    `The data of ${listInWords(namesOf(volumes))} stays. \`orch volume ls\` shows where it is. A new job with the same name uses it again.`,
  );
  if (volumes.some(({ mirrorSet }) => mirrorSet !== undefined))
    note(
      "Docker Compose would not find the mirrored data. To use it there, first run the job without `mirror`.",
    );
}

/**
 * Stops and removes jobs whose volumes are deleted next, and waits until they are gone. A missing
 * job is no error. Throws OrchError `conflict` if files from before a mirror may outlast that.
 */
export async function removeJobs(
  { client, timeoutMs }: CommandContext,
  names: readonly string[],
  {
    ignoreCompose,
    keepsVolumes,
  }: { readonly ignoreCompose: boolean; readonly keepsVolumes: boolean },
): Promise<void> {
  const deadlineMs = performance.now() + (timeoutMs ?? WAIT_MS);
  for (const name of names) {
    const refusal = await begin(client, name, true, ignoreCompose);
    if (refusal === null || !("outdatedOn" in refusal.details)) continue;
    if (keepsVolumes || refusal.details["hasFolders"] === true) throw new OrchError(refusal);
    await begin(client, name, true, true);
  }
  for (const name of names) await untilGone(client, name, deadlineMs);
}
