import { type Fault, fault } from "../../lib/errors.ts";
import { type Config, configKey } from "../services/config.ts";
import { checkConfig, type ConfigKind } from "../config-content.ts";
import type { JobContent, JobSpec, ServiceFile, ServiceSpec } from "../spec.ts";
import type { Tables } from "../tables/tables.ts";

/*
 * A service names the exact version of each config and secret that its tasks have. The state keeps
 * these versions as long as a job, its history or a task names them.
 */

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

/** A user may have removed an external config or secret that only the history used. */
export function removedFile(
  tables: Tables,
  job: string,
  services: JobSpec["services"],
): ServiceFile | undefined {
  return services
    .flatMap(({ files }) => files)
    .find((file) => {
      const config = tables.configsOf(file.kind).rows.get(keyOfFile(job, file));
      return config === undefined || dataOf(config, file.version) === null;
    });
}
