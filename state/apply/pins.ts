import { type Fault, fault } from "../../lib/errors.ts";
import { checkConfig, type Config, configBytes, configKey, type ConfigKind } from "../config.ts";
import type { JobContent, JobSpec, ServiceFile, ServiceSpec } from "../spec.ts";
import type { Change, Tables } from "../tables.ts";
import { isTerminal } from "../task.ts";

/*
 * A service names the exact version of each config and secret that its tasks have. The state keeps
 * these versions as long as a job, its history or a task names them.
 */

const KINDS: readonly ConfigKind[] = ["config", "secret"];

/** A new version of a config or secret that comes with a job. */
export interface NewVersion extends JobContent {
  readonly version: number;
}

export interface PinnedJob {
  /** The spec with the number of a version for each file. */
  readonly spec: JobSpec;
  /** The new versions to store before the job. Unchanged contents are left out. */
  readonly added: readonly NewVersion[];
}

/** The key under which a file of this job finds its config or secret. */
export function keyOfFile(job: string, { external, name }: ServiceFile): string {
  return configKey(external ? null : job, name);
}

/**
 * Chooses the version of each file of a job. Content that came with the job gets a new version only
 * if it has changed. Any other file gets the version that it names, by default the newest,
 * or the present one if the content belongs to the job.
 * `restored`: the job comes from a backup, so a missing version falls back to the newest. Changes
 * nothing. Returns a fault if a config or secret does not exist.
 */
export function pinFiles(
  tables: Tables,
  spec: JobSpec,
  contents: readonly JobContent[],
  restored: boolean,
): PinnedJob | Fault {
  const added: NewVersion[] = [];
  const versions = new Map<string, number>();
  for (const { kind, name, data } of contents) {
    const problem = checkConfig(kind, name, data);
    if (problem !== null) return problem;
    const old = tables.configsOf(kind).rows.get(configKey(spec.name, name));
    // After a rollback, the job's content is not the newest version.
    const kept = old?.data === data ? old : old?.older.find((each) => each.data === data);
    const version = kept?.version ?? (old?.version ?? tables.cluster.configFloor) + 1;
    if (kept === undefined) added.push({ kind, name, data, version });
    versions.set(`${kind} ${name}`, version);
  }
  const services: ServiceSpec[] = [];
  for (const service of spec.services) {
    const files: ServiceFile[] = [];
    for (const file of service.files) {
      const own = file.external ? undefined : versions.get(`${file.kind} ${file.name}`);
      const version = own ?? existing(tables, spec.name, file, restored);
      if (version === null) return missing(spec.name, service.name, file);
      files.push({ ...file, version });
    }
    services.push(files.length === 0 ? service : { ...service, files });
  }
  return { spec: { ...spec, services }, added };
}

function existing(
  tables: Tables,
  job: string,
  file: ServiceFile,
  restored: boolean,
): number | null {
  const config = tables.configsOf(file.kind).rows.get(keyOfFile(job, file));
  if (config === undefined) return null;
  if (file.version === 0 && config.isRemoved === true) return null;
  if (file.version < (config.firstVersion ?? 1))
    return presentVersion(tables.jobs.rows.get(job)?.spec, file.kind, config) ?? config.version;
  if (dataOf(config, file.version) !== null) return file.version;
  return restored ? config.version : null;
}

/** The version of a job's own config or secret that the job uses. Undefined if it uses none. */
function presentVersion(
  spec: JobSpec | undefined,
  kind: ConfigKind,
  config: Config,
): number | undefined {
  if (spec?.name !== config.job) return undefined;
  return spec.services
    .flatMap(({ files }) => files)
    .find((file) => !file.external && file.kind === kind && file.name === config.name)?.version;
}

/** The content that a job has now in one of its own configs or secrets, otherwise null. */
export function presentData(spec: JobSpec, kind: ConfigKind, config: Config): string | null {
  const version = presentVersion(spec, kind, config);
  return version === undefined ? null : dataOf(config, version);
}

/** Returns the content of one version, or null if the state no longer has it. */
export function dataOf(config: Config, version: number): string | null {
  if (config.version === version) return config.data;
  return config.older.find((each) => each.version === version)?.data ?? null;
}

function missing(
  job: string,
  service: string,
  { kind, external, name, version }: ServiceFile,
): Fault {
  const which = version === 0 ? "" : `version ${version} of `;
  const message = `Service "${service}" of job "${job}" uses ${which}${kind} "${name}", which does not exist`;
  const hint = external
    ? `Create it with \`orch ${kind} set ${name} FILE\`, then repeat this.`
    : "Run the job again with its Compose file, which has the content.";
  return fault("not-found", message, hint, { job, service, [kind]: name });
}

/**
 * Removes the versions that no job and no task uses any longer. The newest version stays, unless it
 * came with a job.
 */
export function dropUnused(tables: Tables, change: Change): void {
  for (const kind of KINDS) settleRemoved(tables, kind, change);
  const candidates = KINDS.flatMap((kind) =>
    [...tables.configsOf(kind).rows.values()]
      .filter(({ job, older }) => job !== null || older.length > 0)
      .map((config) => ({ kind, config })),
  );
  if (candidates.length === 0) return;
  const used = usedVersions([...specsOf(tables), ...earlierSpecs(tables)]);
  for (const { kind, config } of candidates) {
    const versions = used.get(`${kind} ${configKey(config.job, config.name)}`);
    const older = config.older.filter(({ version }) => versions?.has(version) === true);
    if (config.job !== null && versions === undefined) tables.removeConfig(kind, config, change);
    else if (older.length < config.older.length)
      tables.putConfig(kind, { ...config, older }, change, null);
  }
}

/** Ends the removals that have waited for an update. A rollback brings the content back. */
function settleRemoved(tables: Tables, kind: ConfigKind, change: Change): void {
  for (const config of tables.configsOf(kind).rows.values()) {
    if (config.isRemoved !== true) continue;
    const { isRemoved: _dropped, ...back } = { ...config, modifiedIndex: change.index };
    if (servicesWith(tables, kind, config.name).length > 0)
      tables.putConfig(kind, back, change, "is back, because a rollback needs it");
    else if (!isNeededByUpdate(tables, kind, config.name))
      tables.removeConfig(kind, config, change);
  }
}

/** The size of the contents that the state keeps only for earlier versions of jobs. */
export function historyOnlyBytes(tables: Tables): number {
  const used = usedVersions(specsOf(tables));
  let bytes = 0;
  for (const kind of KINDS) {
    for (const [key, config] of tables.configsOf(kind).rows) {
      for (const { version, data } of config.job === null
        ? config.older
        : [...config.older, config])
        if (used.get(`${kind} ${key}`)?.has(version) !== true) bytes += configBytes(data);
    }
  }
  return bytes;
}

/** Whether a version in the history of any job has the config or secret with this name. */
export function isInHistory(tables: Tables, kind: ConfigKind, name: string): boolean {
  return usedVersions(earlierSpecs(tables)).has(`${kind} ${name}`);
}

/** The specs with files to which a rollback of a job or of one service can return. */
function earlierSpecs(tables: Tables): { readonly job: string; readonly spec: ServiceSpec }[] {
  return [...tables.history.withFiles(), ...tables.serviceRecords.withFiles()];
}

/** The versions that these services use, by the kind and key of the config or secret. */
function usedVersions(
  specs: Iterable<{ readonly job: string; readonly spec: ServiceSpec }>,
): ReadonlyMap<string, ReadonlySet<number>> {
  const used = new Map<string, Set<number>>();
  for (const { job, spec } of specs) {
    for (const file of spec.files) {
      const key = `${file.kind} ${keyOfFile(job, file)}`;
      const versions = used.get(key) ?? new Set();
      used.set(key, versions.add(file.version));
    }
  }
  return used;
}

function uses({ files }: ServiceSpec, kind: ConfigKind, name: string): boolean {
  return files.some((file) => file.external && file.kind === kind && file.name === name);
}

/** Returns the services whose present spec has the config or secret of this name. */
export function servicesWith(
  tables: Tables,
  kind: ConfigKind,
  name: string,
): readonly { readonly job: string; readonly spec: ServiceSpec }[] {
  return [...tables.jobs.rows.values()].flatMap(({ name: job, spec: { services }, removing }) =>
    removing
      ? []
      : services.filter((spec) => uses(spec, kind, name)).map((spec) => ({ job, spec })),
  );
}

/** Whether a rollback, or a task that was not told to stop, may need this config or secret. */
export function isNeededByUpdate(tables: Tables, kind: ConfigKind, name: string): boolean {
  return [...tables.jobs.rows.values()].some(({ name: job, rollouts = [], removing }) => {
    const tasks = tables.tasks
      .ofJob(job)
      .filter(
        ({ desired, state }) => desired === "running" && (!isTerminal(state) || state === "lost"),
      );
    const earlier = [...tasks, ...rollouts.flatMap(({ from }) => from ?? [])];
    return !removing && earlier.some(({ spec }) => uses(spec, kind, name));
  });
}

/** Returns a job that uses the config or secret with this name, or null if there is none. */
export function userOf(tables: Tables, kind: ConfigKind, name: string): string | null {
  for (const { job, spec } of specsOf(tables)) if (uses(spec, kind, name)) return job;
  return null;
}

/**
 * Yields the service specs of jobs and tasks, if they have files. Skips ended tasks, except lost
 * tasks, which may still run. Thousands of tasks share one spec.
 */
function* specsOf(tables: Tables): Generator<{ readonly job: string; readonly spec: ServiceSpec }> {
  // After a snapshot, two jobs can share a spec, although each has its own configs.
  const seen = new Map<ServiceSpec, string>();
  for (const { name, spec } of tables.jobs.rows.values()) {
    for (const service of spec.services) {
      seen.set(service, name);
      if (service.files.length > 0) yield { job: name, spec: service };
    }
  }
  for (const { name, rollouts = [] } of tables.jobs.rows.values())
    for (const { from } of rollouts) if (from !== null) yield { job: name, spec: from.spec };
  for (const { job, spec, state } of tables.tasks.all.values()) {
    if (spec.files.length === 0 || seen.get(spec) === job) continue;
    if (isTerminal(state) && state !== "lost") continue;
    seen.set(spec, job);
    yield { job, spec };
  }
}
