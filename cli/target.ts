import type { JobView } from "../contract/jobs/jobs.ts";
import { CONFIG_NAME, CONFIG_NAME_RULE, isServiceName, NAME, NAME_RULE } from "../state/names.ts";
import { fault, OrchError } from "../lib/errors.ts";
import type { Client } from "./client/client.ts";
import { usageError } from "./errors.ts";

/** What a user can name in `orch stop` and `orch logs`. */
export type Target =
  /** The name of a job or the id of a task. Only the cluster knows which of the two it is. */
  | { readonly kind: "job-or-task"; readonly name: string }
  | { readonly kind: "service"; readonly job: string; readonly service: string }
  /** `slot` is the full name, `<job>.<service>.<n>`. */
  | {
      readonly kind: "slot";
      readonly job: string;
      readonly service: string;
      readonly slot: string;
    };

const JOB_OR_TASK = /^[A-Za-z0-9][A-Za-z0-9_-]*$/;
const SLOT = /^(.*)\.\d+$/;

/**
 * Parses `JOB`, `JOB.SERVICE`, `JOB.SERVICE.N` or a task id. Throws OrchError `usage` for any other
 * text. What looks like a slot may also be a service, such as `shop.python3.12`: see `findTarget`.
 */
export function parseTarget(text: string): Target {
  const dot = text.indexOf(".");
  const job = dot === -1 ? text : text.slice(0, dot);
  const rest = dot === -1 ? null : text.slice(dot + 1);
  const ofSlot = rest === null ? undefined : SLOT.exec(rest)?.[1];
  const service = ofSlot ?? rest;
  if (!JOB_OR_TASK.test(job) || (service !== null && !isServiceName(service))) {
    throw usageError(
      `"${text}" is not the name of a job, service, slot or task`,
      "Examples: `hello` is a job, `hello.web` a service, `hello.web.1` a slot. `orch ps` lists task ids.",
    );
  }
  if (service === null) return { kind: "job-or-task", name: job };
  return ofSlot === undefined
    ? { kind: "service", job, service }
    : { kind: "slot", job, service, slot: text };
}

/** Like `parseTarget`, but a name means a service if there is one, and no such slot has a task. */
export async function findTarget(client: Pick<Client, "find">, text: string): Promise<Target> {
  const target = parseTarget(text);
  if (target.kind !== "slot" || (await client.find("/v1/tasks/{id}", { id: text })) !== null)
    return target;
  return preferService(client, text);
}

/** Like `parseTarget`, for commands that take no slot: a name means a service if there is one. */
export async function preferService(client: Pick<Client, "find">, text: string): Promise<Target> {
  const target = parseTarget(text);
  if (target.kind !== "slot") return target;
  const { job } = target;
  const service = text.slice(job.length + 1);
  const view = await client.find("/v1/jobs/{name}", { name: job });
  return view?.services.some(({ name }) => name === service) === true
    ? { kind: "service", job, service }
    : target;
}

/**
 * The query that selects the tasks of `JOB` or `JOB.SERVICE`; empty for null. Throws OrchError
 * `usage` for a slot. `command` is the command that the user runs.
 */
export async function targetQuery(
  client: Pick<Client, "find">,
  text: string | null,
  command: "ps" | "stats",
): Promise<{ readonly job?: string; readonly service?: string }> {
  if (text === null) return {};
  const target = await preferService(client, text);
  if (target.kind === "slot") {
    throw usageError(
      `"${text}" is a slot, but \`orch ${command}\` lists the tasks of a job or service`,
      `Use \`orch ${command} ${target.job}.${target.service}\`.`,
    );
  }
  if (target.kind === "service") return { job: target.job, service: target.service };
  return { job: target.name };
}

/** Whether a name looks like a task id, such as `k3f-1`. A job can have such a name too. */
export function looksLikeTaskId(name: string): boolean {
  return /^[0-9a-z]+-\d+$/.test(name);
}

/**
 * Throws OrchError `usage` if a new job, config or secret cannot have this name. `variable` is the
 * environment variable with the name, or null if the user typed it.
 */
export function requireName(
  kind: "job" | "config" | "secret",
  name: string,
  variable: string | null = null,
): void {
  const [pattern, rule] = kind === "job" ? [NAME, NAME_RULE] : [CONFIG_NAME, CONFIG_NAME_RULE];
  if (pattern.test(name)) return;
  const where = variable === null ? "" : ` in ${variable}`;
  throw usageError(`Invalid ${kind} name "${name}"${where}`, `A ${kind}'s name ${rule}.`);
}

/** Throws OrchError `not-found` if the job has no such service. */
export function requireService({ name: job, services }: JobView, service: string): void {
  if (services.some(({ name }) => name === service)) return;
  const names = services.map(({ name }) => `${job}.${name}`).join(", ");
  const message = `Job ${job} has no service ${service}`;
  throw new OrchError(fault("not-found", message, `Its services are ${names}.`));
}

/** Finds the service that `JOB.SERVICE` names, or the only service of `JOB`. */
export async function oneService(
  client: Pick<Client, "find" | "get">,
  text: string,
): Promise<{ readonly job: string; readonly service: string }> {
  const target = await preferService(client, text);
  if (target.kind === "service") return target;
  if (target.kind === "job-or-task")
    return { job: target.name, service: await onlyService(client, target.name) };
  const hint = `Name its service: ${target.job}.${target.service}.`;
  throw usageError(`"${text}" is a slot, and not a service`, hint);
}

/** Returns the name of a job's only service. Throws OrchError `usage` if it has several. */
export async function onlyService(client: Pick<Client, "get">, job: string): Promise<string> {
  const { services } = await client.get("/v1/jobs/{name}", { name: job });
  const [only, other] = services;
  if (only !== undefined && other === undefined) return only.name;
  const names = services.map(({ name }) => `${job}.${name}`).join(", ");
  throw usageError(`Job ${job} has ${services.length} services`, `Name one of them: ${names}.`);
}
