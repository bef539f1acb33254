import type { Fault } from "../../lib/errors.ts";
import type { Command, CommandOf } from "../command.ts";
import { rollbackTarget } from "../jobs/job-history.ts";
import { referencesOf, withReferences } from "../schemas/services/sidecar.ts";
import { isChosen } from "../services/chosen.ts";
import { ownerOf } from "../services/owner.ts";
import type { ServiceSpec } from "../spec.ts";
import type { Tables } from "../tables/tables.ts";
import { isTerminal, type Task } from "../tasks/task.ts";
import { coversJob, foreignJobFault, roleFault, type Token } from "../tokens.ts";
import { type AccessState, Neighbours } from "./neighbours.ts";
import { type Lack, lackFault } from "./refusal.ts";
import { serviceNeeds } from "./services.ts";
import { snapshotsOf } from "../job-snapshots/snapshots.ts";
import { SNAPSHOTS_GRANT } from "./grants.ts";

/* What a token with the role `deploy` may do. See decision 0121. */

type Deployer = Pick<Token, "name" | "role" | "jobs" | "grants">;
export type Submission = Pick<CommandOf<"job-put">, "spec" | "only">;

type Rule<C> = (state: AccessState, token: Deployer, command: C) => Fault | null;
type Commands = { readonly [Kind in Command["kind"]]: CommandOf<Kind> };

const DENIED = null;

const COMMAND_RULES: { readonly [Kind in keyof Commands]: Rule<Commands[Kind]> | typeof DENIED } = {
  "job-put": refuseSubmission,
  "job-rollback": refuseRollback,
  "job-scale": (state, token, { job }) => refuseChange(state, token, job),
  // Otherwise the token could make the job anew, with the volumes that its engines have kept.
  "job-remove": (state, token, { job }) => refuseChange(state, token, job),
  "one-off-create": (state, token, { job }) => refuseChange(state, token, job),
  "one-off-start": (state, token, { task }) => refuseEntering(state, token, state.tasks.get(task)),
  // These run only what the job has already.
  "job-stop": refuseForeign,
  "job-start": refuseForeign,
  "job-restart": refuseForeign,
  "job-promote": refuseForeign,
  "job-trigger": refuseForeign,
  "task-restart": refuseForeignTask,
  "task-stop": refuseForeignTask,
  "snapshot-create": (state, token, { job }) => refuseChange(state, token, job),
  "snapshot-remove": refuseSnapshots,
  "snapshot-restore": refuseRestore,
  "data-accept": DENIED,
  "job-restore": DENIED,
  "service-put": DENIED,
  "service-rollback": DENIED,
  "service-remove": DENIED,
  "volume-adopt": DENIED,
  "volume-forget": DENIED,
  "volume-gone": DENIED,
  "data-request": DENIED,
  "data-cancel": DENIED,
  "data-prune": DENIED,
  "backup-target-put": DENIED,
  "backup-target-remove": DENIED,
  "backup-round": DENIED,
  "backup-accept": DENIED,
  "receiver-mute": DENIED,
  "receiver-delivery": DENIED,
  "receiver-told": DENIED,
  "token-create": DENIED,
  "token-revoke": DENIED,
  "config-put": DENIED,
  "config-remove": DENIED,
  "config-restore": DENIED,
  "secret-put": DENIED,
  "secret-remove": DENIED,
  "secret-restore": DENIED,
  "config-labels": DENIED,
  "network-create": DENIED,
  "network-remove": DENIED,
  "key-rotate": DENIED,
  "member-secret-renew": DENIED,
  "sealing-step": DENIED,
  "join-secret-put": DENIED,
  "node-admit": DENIED,
  "node-role": DENIED,
  "node-rename": DENIED,
  "node-availability": DENIED,
  "node-labels": DENIED,
  "node-update": DENIED,
  "nodes-reboot": DENIED,
  "reboot-cancel": DENIED,
  rebalance: DENIED,
  "node-leave": DENIED,
  "node-remove": DENIED,
  "hold-release": DENIED,
  "cluster-init": DENIED,
  "cluster-recover": DENIED,
  "feature-level": DENIED,
  "node-facts": DENIED,
  "node-liveness": DENIED,
  "node-demoted": DENIED,
  "restart-lease": DENIED,
  "restart-lease-end": DENIED,
  "node-handed-over": DENIED,
  "reboot-step": DENIED,
  "deployment-end": DENIED,
  "start-empty": DENIED,
  "data-step": DENIED,
  "data-result": DENIED,
  notify: DENIED,
  plan: DENIED,
  "task-reports": DENIED,
};

/** Returns why a valid token with the role `deploy` may not send this command, or null. */
export function refuseDeploy(tables: Tables, token: Deployer, command: Command): Fault | null {
  return refuseCommand(accessStateOf(tables), token, command.kind, command);
}

export function accessStateOf(tables: Tables): AccessState {
  return {
    ...tables.data,
    networks: tables.networks.rows,
    versionsOf: (job) => tables.history.of(job),
  };
}

function refuseCommand<Kind extends keyof Commands>(
  state: AccessState,
  token: Deployer,
  kind: Kind,
  command: Commands[Kind],
): Fault | null {
  const rule = COMMAND_RULES[kind];
  return rule ? rule(state, token, command) : roleFault(token, "make this change");
}

/** Returns why the token may not submit or plan this job, or null. */
export function refuseSubmission(
  state: AccessState,
  token: Deployer,
  { spec: { name: job, services }, only }: Submission,
): Fault | null {
  const foreign = refuseForeign(state, token, { job });
  if (foreign !== null) return foreign;
  const present = state.jobs.get(job)?.spec.services ?? [];
  if (present[0]?.oneOff !== undefined) return roleFault(token, "replace a one-off command");
  // The first names another job's secrets. An admin's Docker client would submit the second.
  const known = new Set(present.map(({ spelling }) => spelling));
  if (services.some(({ oneOff, spelling }) => oneOff ?? (spelling && !known.has(spelling))))
    return roleFault(token, "set the fields oneOff and spelling");
  const asked = services.filter(({ name }) => isChosen(only, name));
  // The nodes are asked about the paths of all services in the file.
  const beside = services.filter(({ name }) => !isChosen(only, name));
  return refuseChange(state, token, job, { asked, beside });
}

/** Returns why the token may not run commands in a task, or copy its files. Null if it may. */
export function refuseEntering(
  state: AccessState,
  token: Deployer,
  task: Task | undefined,
): Fault | null {
  if (task === undefined || !coversJob(token, task.job, state.jobs)) return foreignTaskFault(token);
  return refuseChange(state, token, task.job, { entered: [task.spec] });
}

function refuseRollback(
  state: AccessState,
  token: Deployer,
  { job, to }: CommandOf<"job-rollback">,
): Fault | null {
  const versions = state.versionsOf(job);
  const target =
    to === null
      ? rollbackTarget(versions, state.jobs.get(job))
      : versions.find(({ version }) => version === to);
  return refuseChange(state, token, job, { asked: target?.services ?? [] });
}

function refuseSnapshots(
  state: AccessState,
  token: Deployer,
  { job }: { readonly job: string },
): Fault | null {
  const hint = `It needs the grant \`${SNAPSHOTS_GRANT}\`, which an admin gives with \`orch token create --allow ${SNAPSHOTS_GRANT}\`.`;
  const lack = { ...roleFault(token, "restore or delete snapshots"), hint };
  return (
    refuseForeign(state, token, { job }) ?? (token.grants.includes(SNAPSHOTS_GRANT) ? null : lack)
  );
}

function refuseRestore(
  state: AccessState,
  token: Deployer,
  { job, id, shared }: CommandOf<"snapshot-restore">,
): Fault | null {
  const version = snapshotsOf(state, job).find((each) => each.id === id)?.version;
  const asked = state.versionsOf(job).find((each) => each.version === version)?.services ?? [];
  return (
    refuseSnapshots(state, token, { job }) ??
    (shared.length > 0 ? roleFault(token, "restore data that other jobs use") : null) ??
    refuseChange(state, token, job, { asked })
  );
}

function refuseForeign(
  state: AccessState,
  token: Deployer,
  { job }: { readonly job: string },
): Fault | null {
  return coversJob(token, job, state.jobs) ? null : foreignJobFault(token, job);
}

function refuseForeignTask(
  state: AccessState,
  token: Deployer,
  { task }: { readonly task: Task["id"] },
): Fault | null {
  const job = state.tasks.get(task)?.job;
  return job !== undefined && coversJob(token, job, state.jobs) ? null : foreignTaskFault(token);
}

/** It does not say whether the task exists. */
function foreignTaskFault(token: Deployer): Fault {
  return roleFault(token, "touch a task outside its jobs");
}

interface Wish {
  /** The services that the token wants to run. */
  readonly asked?: readonly ServiceSpec[];
  /** The other services of its file. Only their powers count. */
  readonly beside?: readonly ServiceSpec[];
  readonly entered?: readonly ServiceSpec[];
}

/**
 * The services of a job share networks, volumes and namespaces. So a token that puts its own code
 * into one of them needs the powers of all, also of those that are about to be replaced.
 */
function refuseChange(
  state: AccessState,
  token: Deployer,
  job: string,
  { asked = [], beside = [], entered = [] }: Wish = {},
): Fault | null {
  const foreign = refuseForeign(state, token, { job });
  if (foreign !== null) return foreign;
  const owner = ownerOf(job, state.jobs.get(job)?.spec.services[0] ?? {});
  const neighbours = new Neighbours(state, token, owner);
  const lacksOf = (service: ServiceSpec, isPresent: boolean): readonly Lack[] =>
    serviceNeeds(withoutPrimaries(state, service), neighbours)
      .filter(({ isPower }) => isPower || asked.includes(service))
      .filter(({ isMetBy }) => !isMetBy(token.grants))
      .map(({ key, grant }) => ({ service: service.name, key, grant, isPresent }));
  const present = new Set([job, owner].flatMap((name) => presentServices(state, name, asked)));
  return lackFault(token.name, owner, [
    ...[...asked, ...beside].flatMap((service) => lacksOf(service, false)),
    ...[...present, ...entered].flatMap((service) => lacksOf(service, true)),
  ]);
}

/** The services that run in a job, or may run again without a user's command. */
export function presentServices(
  state: AccessState,
  name: string,
  asked: readonly ServiceSpec[],
): readonly ServiceSpec[] {
  const job = state.jobs.get(name);
  if (job === undefined) return [];
  // `volumes_from` also takes the mounts of a container that has ended.
  const lenders = [...asked, ...job.spec.services]
    .flatMap(({ options }) => referencesOf(options))
    .flatMap((each) => (each.option === "volumesFrom" ? each.name : []));
  const tasks = state
    .tasksOfJob(name)
    .filter((task) => !isTerminal(task.state) || lenders.includes(task.service));
  return [
    ...job.spec.services,
    ...(job.rollouts ?? []).flatMap((each) =>
      each.state === "done" ? [] : (each.from?.spec ?? []),
    ),
    ...tasks.map(({ spec }) => spec),
  ];
}

/** A one-off command of a sidecar names its primary by the id of the container. */
function withoutPrimaries(state: AccessState, service: ServiceSpec): ServiceSpec {
  if (service.oneOff === undefined) return service;
  const tasks = state.tasksOfJob(service.oneOff.job);
  const references = referencesOf(service.options).map((each) =>
    tasks.some(({ containerId }) => containerId === each.name)
      ? { ...each, kind: "service" as const }
      : each,
  );
  return { ...service, options: withReferences(service.options, references) };
}
