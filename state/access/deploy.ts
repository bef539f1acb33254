import { type Fault, fault } from "../../lib/errors.ts";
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
import { type Lack, lackFault, linkHint } from "./refusal.ts";
import { serviceNeeds } from "./services.ts";
import { snapshotsOf } from "../job-snapshots/snapshots.ts";
import { rightFault, SITE_GRANT, siteFault, SNAPSHOTS_GRANT, VARIABLES_GRANT } from "./grants.ts";
import { datasetOf } from "../data/dataset.ts";
import { jobOfVolume } from "../indexes.ts";
import { byService, type JobIndex } from "../jobs/service-index.ts";
import { volumeKey, type VolumeRecord } from "../tasks/volume.ts";
import { homePaths, nestedPaths } from "../jobs/home.ts";
import { hasSwarmMeaning } from "../jobs/job.ts";
import { predates } from "../replay-rules.ts";
import { readJobSecretName } from "../names.ts";

/* What a token with the role `deploy` may do. See decision 0121. */

type Deployer = Pick<Token, "name" | "role" | "jobs" | "grants">;
export type Submission = Pick<CommandOf<"job-put">, "spec" | "only" | "compose"> &
  Partial<Pick<CommandOf<"job-put">, "origin">>;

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
  "clone-create": (state, token, { plan, spec }) =>
    refuseClone(state, token, { job: plan.of, name: plan.name, version: plan.version }) ??
    refuseSubmission(state, token, { spec }),
  "clone-allow": (state, token, { job }) =>
    refuseChange(state, token, job) ?? siteFault(token, "change what a clone may do"),
  "clone-remove": (state, token, { job }) =>
    refuseChange(state, token, job) ?? siteFault(token, "delete a clone with its data"),
  "clone-fail": DENIED,
  "clone-step": DENIED,
  "data-request": refuseCopy,
  "job-backup": refuseBackup,
  "data-accept": DENIED,
  "task-enter": (state, token, { task }) => refuseEntering(state, token, state.tasks.get(task)),
  "git-deploy": (state, token, { job }) => refuseChange(state, token, job),
  "git-listing": DENIED,
  "git-begin": DENIED,
  "git-end": DENIED,
  "receiver-images": DENIED,
  "job-restore": DENIED,
  "service-put": DENIED,
  "service-rollback": DENIED,
  "service-remove": DENIED,
  "volume-adopt": DENIED,
  "volume-forget": DENIED,
  "volume-gone": DENIED,
  "data-cancel": DENIED,
  "data-prune": DENIED,
  "files-aside": DENIED,
  "backup-target-put": DENIED,
  "backup-target-remove": DENIED,
  "backup-round": DENIED,
  "backup-accept": DENIED,
  "receiver-mute": DENIED,
  "receiver-delivery": DENIED,
  "receiver-told": DENIED,
  "token-create": DENIED,
  "token-revoke": DENIED,
  // Each token may end its own logins, whatever its role is.
  "token-logout": DENIED,
  "config-put": DENIED,
  "config-remove": DENIED,
  "config-restore": DENIED,
  "secret-put": refuseSecret,
  "secret-remove": refuseSecret,
  "secret-restore": DENIED,
  "config-labels": DENIED,
  "network-create": DENIED,
  "network-remove": DENIED,
  "ports-filter": DENIED,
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
  "node-degradation": DENIED,
  "degraded-policy": DENIED,
  "reboot-step": DENIED,
  "deployment-end": DENIED,
  "start-empty": DENIED,
  "data-step": DENIED,
  "mirror-step": DENIED,
  "take-over-step": DENIED,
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

export function refuseCommand<Kind extends keyof Commands>(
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
  { spec: { name: job, services }, only, compose, origin = null }: Submission,
): Fault | null {
  const foreign = refuseForeign(state, token, { job });
  if (foreign !== null) return foreign;
  if (compose?.isTakeOver === true) return roleFault(token, "take a Compose project over");
  // The ports of such a job pass all firewalls.
  if (hasSwarmMeaning({ origin })) return roleFault(token, "submit a job as the Docker API");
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
  return refuseChange(state, token, task.job, {
    entered: [task.spec],
    hasEnded: isTerminal(task.state),
  });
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
  const hint = `An admin can make a token that may, by adding \`--allow ${SITE_GRANT}\` or only \`--allow ${SNAPSHOTS_GRANT}\` to \`orch token create\`.`;
  const lack = { ...roleFault(token, "restore or delete snapshots"), hint };
  const isGranted = [SITE_GRANT, SNAPSHOTS_GRANT].some((grant) => token.grants.includes(grant));
  return refuseForeign(state, token, { job }) ?? (isGranted ? null : lack);
}

function refuseCopy(
  state: AccessState,
  token: Deployer,
  { request }: CommandOf<"data-request">,
): Fault | null {
  if (request.kind !== "copy" || predates(state.featureLevel, "copies-by-token"))
    return roleFault(token, "make this change");
  const record = state.volumes.get(volumeKey(request.volume, request.slot));
  if (record !== undefined && coversJob(token, record.job, state.jobs))
    return refuseSaving(state, token, [record]);
  // A foreign volume and a missing one get the same answer.
  const { volume } = request;
  return fault("not-found", `The token's jobs have no volume "${volume}"`, "", { volume });
}

function refuseBackup(
  state: AccessState,
  token: Deployer,
  { job }: CommandOf<"job-backup">,
): Fault | null {
  return (
    refuseForeign(state, token, { job }) ??
    refuseSaving(state, token, state.volumes.where(jobOfVolume, job))
  );
}

/** A copy or backup pauses all users of a dataset. */
function refuseSaving(
  state: AccessState,
  token: Deployer,
  records: readonly VolumeRecord[],
): Fault | null {
  const isOwn = (record: VolumeRecord): boolean => {
    const { records: all, services } = datasetOf(state, record);
    const jobs = [...all.map(({ job }) => job), ...services.map(({ job }) => job.name)];
    return jobs.every((job) => coversJob(token, job, state.jobs));
  };
  return records.every(isOwn)
    ? siteFault(token, "copy or back up data")
    : roleFault(token, "copy or back up data that is not only its own");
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

/** The token reads all data of the original through the clone. */
export function refuseClone(
  state: AccessState,
  token: Deployer,
  {
    job,
    name,
    version,
  }: { readonly job: string; readonly name: string; readonly version?: number },
): Fault | null {
  const entered = state.versionsOf(job).find((each) => each.version === version)?.services ?? [];
  return (
    refuseChange(state, token, job, { entered }) ??
    refuseForeign(state, token, { job: name }) ??
    siteFault(token, "clone or rename a job")
  );
}

/** An admin's `orch run` fills its file with the variables too, so a change needs a grant. */
function refuseSecret(
  state: AccessState,
  token: Deployer,
  { name }: { readonly name: string },
): Fault | null {
  const { kind, job } = readJobSecretName(name) ?? {};
  if (job === undefined || kind === "git") return roleFault(token, "make this change");
  return (
    refuseChange(state, token, job) ??
    (kind === "source" ? null : rightFault(token, VARIABLES_GRANT, "change a job's variables"))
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
  /** Whether the task of `entered` has ended. */
  readonly hasEnded?: boolean;
}

/**
 * The services of a job share networks, volumes and namespaces. So a token that puts its own code
 * into one of them needs the powers of all, also of those that are about to be replaced.
 */
export function refuseChange(
  state: AccessState,
  token: Deployer,
  job: string,
  { asked = [], beside = [], entered = [], hasEnded = false }: Wish = {},
): Fault | null {
  const foreign = refuseForeign(state, token, { job });
  if (foreign !== null) return foreign;
  const owner = ownerOf(job, state.jobs.get(job)?.spec.services[0] ?? {});
  const present = new Set([job, owner].flatMap((name) => presentServices(state, name, asked)));
  for (const service of entered) present.add(service);
  const nested = nestedPaths(owner, [...asked, ...beside, ...present, ...oneOffs(state, owner)]);
  // Since a task has ended, another one may have left a link, which `orch cp` would follow.
  const unchecked = hasEnded ? entered.flatMap((service) => homePaths(owner, service)) : [];
  const neighbours = new Neighbours(state, token, owner, [...nested.keys(), ...unchecked]);
  const lacksOf = (service: ServiceSpec, isPresent: boolean): readonly Lack[] =>
    serviceNeeds(withoutPrimaries(state, service), neighbours)
      .filter(({ isPower }) => isPower || asked.includes(service))
      .filter(({ isMetBy }) => !isMetBy(token.grants))
      .map(({ key, grant }) => ({ service: service.name, key, grant, isPresent }));
  const lacks = [
    ...[...asked, ...beside].flatMap((service) => lacksOf(service, false)),
    ...[...present].flatMap((service) => lacksOf(service, true)),
  ];
  const refusal = lackFault(token.name, owner, lacks);
  const hint = token.grants.includes(SITE_GRANT) ? linkHint(lacks, nested, unchecked) : null;
  return refusal && hint !== null ? { ...refusal, hint } : refusal;
}

const ownerOfOneOff: JobIndex = byService(({ oneOff }) => (oneOff ? [oneOff.job] : []));

/** The one-off commands of a job that have not ended. Each has the mounts of its own time. */
function oneOffs(state: AccessState, owner: string): readonly ServiceSpec[] {
  return state.jobs.where(ownerOfOneOff, owner).flatMap(({ name, spec }) => {
    const tasks = state.tasksOfJob(name);
    return tasks.length > 0 && tasks.every((task) => isTerminal(task.state)) ? [] : spec.services;
  });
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
