import { requireRoutes } from "../../ingress/job-routes.ts";
import { isOver } from "../../boundary.ts";
import type { Client } from "../../client/client.ts";
import type { CommandContext } from "../../context.ts";
import { noteEnded } from "../../output/ended.ts";
import { note, paint, print, printJson } from "../../output/output.ts";
import { PortWatch } from "../../wait/port-watch.ts";
import { findTarget, onlyService, parseTarget, preferService } from "../../target.ts";
import { readJob, waitForJob } from "../../wait/job.ts";
import { usageError } from "../../errors.ts";
import { parseVersion } from "./job-history.ts";
import { taskVerb } from "./task.ts";
import { fullName } from "../../full-name.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { InputOf } from "../../../contract/calls.ts";
import { type RestoreFlags, restoreJob } from "../volumes/snapshots.ts";
import { tell } from "../volumes/operations.ts";

/** The default timeout, as for `orch run`. */
const WAIT_MS = 300_000;

/** `orch scale JOB.SERVICE=N…` */
export async function scale(
  context: CommandContext,
  words: readonly string[],
  wait: boolean,
): Promise<void> {
  const wishes = await Promise.all(words.map((word) => parseScale(context.client, word)));
  const [job = "", other] = new Set(wishes.map((wish) => wish.job));
  if (other !== undefined)
    throw usageError(
      "One command can scale the services of only one job",
      `Scale ${job} first, and then ${other}.`,
    );
  const replicas = new Map<string, number>();
  for (const { service, count } of wishes)
    replicas.set(service ?? (await onlyService(context.client, job)), count);
  const body = { replicas: Object.fromEntries(replicas) };
  await change(context, "scale", { name: job, body }, wait);
}

async function parseScale(
  client: Client,
  word: string,
): Promise<{ job: string; service: string | null; count: number }> {
  const [, name, digits] = /^(.+)=(\d{1,15})$/.exec(word) ?? [];
  const target =
    name === undefined
      ? null
      : await preferService(client, await fullName(client, name, "changes"));
  if (target === null || target.kind === "slot")
    throw usageError(
      `"${word}" does not have the form JOB.SERVICE=N`,
      "Example: `orch scale shop.web=3`.",
    );
  const count = Number(digits);
  return target.kind === "service"
    ? { ...target, count }
    : { job: target.name, service: null, count };
}

export interface RestartFlags {
  readonly wait: boolean;
  readonly recreate?: boolean;
}

/** `orch restart JOB|JOB.SERVICE|SLOT` */
export async function restart(
  context: CommandContext,
  text: string,
  flags: RestartFlags,
): Promise<void> {
  const { wait, recreate } = flags;
  const target = await findTarget(context.client, text);
  if (target.kind === "slot") return restartSlot(context, target.job, text, flags);
  const [job, service] =
    target.kind === "service" ? [target.job, target.service] : [target.name, null];
  const { services } = await context.client.get("/v1/jobs/{name}", { name: job });
  const named = services.filter(({ name }) => service === null || name === service);
  const [first] = named;
  if (first !== undefined && named.every(({ schedule }) => schedule !== undefined)) {
    const message = `Nothing was restarted, because ${text} runs only on its schedule`;
    const hint = `To run it now, use \`orch job trigger ${job}.${first.name}\`.`;
    throw new OrchError(fault("conflict", message, hint, { job, service }));
  }
  return change(
    context,
    "restart",
    { name: job, body: { ...(service !== null && { service }), ...(recreate && { recreate }) } },
    wait,
  );
}

async function restartSlot(
  context: CommandContext,
  name: string,
  slot: string,
  { wait, recreate }: RestartFlags,
): Promise<void> {
  const { client, json, quiet, timeoutMs } = context;
  const [, all] = await readJob(client, name);
  const { id } = await client.get("/v1/tasks/{id}", { id: slot });
  // A task on trial beside the restarted one may become its replacement.
  const earlier = all.filter((task) => task.slot === slot && (task.id === id || isOver(task)));
  const ports = new PortWatch();
  if (wait) await ports.look(client, earlier);
  await taskVerb(context, "restart", slot, recreate);
  const options = { timeoutMs: timeoutMs ?? WAIT_MS, progress: !json && !quiet, signal: null };
  if (wait) await waitForJob(client, { name, earlier, ports, ...options });
}

export interface RollbackFlags extends RestoreFlags {
  readonly to?: string;
  readonly withData?: boolean;
}

/** `orch rollback JOB [--to VERSION] [--with-data]` */
export async function rollback(
  context: CommandContext,
  job: string,
  flags: RollbackFlags,
): Promise<void> {
  const { to, wait, withData } = flags;
  if ((flags.volume ?? flags.partial) !== undefined && !withData)
    throw usageError(
      `${flags.volume ? "--volume" : "--partial"} needs --with-data`,
      "A rollback without it returns no data.",
    );
  const target = parseTarget(job);
  if (target.kind !== "job-or-task") {
    const hint = `Use \`orch rollback ${target.job}\`. It restarts only the services that differ.`;
    throw usageError("Only a whole job has versions", hint);
  }
  const body = to === undefined ? {} : { to: parseVersion(job, to) };
  if (withData) return restoreJob(context, job, body, flags);
  // The rollback may take a snapshot itself, so this asks first.
  const plan = await context.client
    .get("/v1/jobs/{name}/restore-plan", { name: job, ...body })
    .catch(() => null);
  await change(context, "rollback", { name: job, body }, wait);
  // An older snapshot belongs to another release, and would undo the writes of those in between.
  if (plan !== null && plan.releases <= 1)
    tell(
      context,
      `The data stays as it is. If the later version has damaged it: \`orch snapshot restore ${job} ${plan.snapshot.id}\`.`,
    );
}

/** `orch job promote JOB|JOB.SERVICE` */
export async function promote(context: CommandContext, text: string, wait: boolean): Promise<void> {
  const target = await findTarget(context.client, text);
  if (target.kind === "slot")
    throw usageError("A canary belongs to a service", `Use \`orch job promote ${target.job}\`.`);
  if (target.kind !== "service") return change(context, "promote", { name: target.name }, wait);
  return change(context, "promote", { name: target.job, body: { service: target.service } }, wait);
}

/** Asks for a new version of a job, and follows it as `orch run` does. */
async function change<Verb extends "scale" | "restart" | "rollback" | "promote">(
  { client, json, quiet, timeoutMs }: CommandContext,
  verb: Verb,
  input: InputOf<`POST /v1/jobs/{name}/${Verb}`>,
  wait: boolean,
): Promise<void> {
  const { name } = input;
  const { changed, version } = await client.write(`POST /v1/jobs/{name}/${verb}`, input);
  const progress = !json && !quiet;
  if (progress && verb === "promote")
    note(`Job ${name} gets version ${version} without a verdict on its canary.`);
  else if (progress && changed) {
    const versions = await client.get("/v1/jobs/{name}/history", { name });
    const cause = versions.find((each) => each.version === version)?.cause ?? "is new";
    note(`Job ${name}: version ${version} ${cause}.`);
  } else if (progress) note(`Job ${name} has not changed, and stays at version ${version}.`);
  const now = await client.get("/v1/jobs/{name}", { name });
  const isStopped = now.status === "stopped";
  const options = {
    name,
    version,
    changed,
    isPatient: timeoutMs === null,
    timeoutMs: timeoutMs ?? WAIT_MS,
    progress,
    signal: null,
  };
  const job = wait && !isStopped ? (await waitForJob(client, options)).job : now;
  if (json) printJson(job);
  else if (quiet) print(name);
  else if (isStopped) note(`The job stays stopped until you run \`orch start ${name}\`.`);
  else if (wait) {
    const counts = job.services.map(
      ({ name: service, healthy, complete, ended = 0, desired }) =>
        `${service} ${healthy + complete - ended}/${desired}`,
    );
    note("Job ", paint("green", name), ` is ${job.status} (${counts.join(", ")}).`);
    noteEnded(job);
  }
  if (wait && !isStopped && job.deployment?.failure)
    await requireRoutes({ client, json, quiet, timeoutMs }, job);
}
