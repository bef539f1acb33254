import { foundPathsOf } from "../jobs/host-paths.ts";
import type { Job } from "../jobs/job.ts";
import type { ServiceSpec, VolumeSpec } from "../spec.ts";
import {
  anonymousName,
  dataMounts,
  dataNames,
  hostPath,
  isInHome,
  plainTarget,
  type VolumeRecord,
  volumeKey,
} from "../tasks/volume.ts";
import type { DataState } from "./records.ts";
import { isDenied } from "./clones.ts";
import { backupObstacle, isOfSystem, snapshotObstacle } from "./path-survey.ts";
import { predates } from "../replay-rules.ts";
import { isReplicaSet } from "./disruption.ts";
import { isGlobal } from "../services/slots.ts";
import type { NodeId } from "../ids.ts";
import { nodeOfVolume } from "../indexes.ts";

export type Setting = NonNullable<ServiceSpec["protection"]>[number];

export const DEFAULT_EVERY_MS = 900_000;
export const DEFAULT_MAX_PAUSE_MS = 5_000;
/** Two copies at once still leave room for visitors on a gigabit link. */
export const DEFAULT_BYTES_PER_SECOND = 40 * 1024 * 1024;

export interface Protection {
  readonly copies: number;
  readonly everyMs: number;
  readonly maxPauseMs: number;
  readonly bytesPerSecond: number;
  readonly recover: Setting["recover"];
}

/** A mount of a record's data in the present version of a job. An image's volume has no `mount`. */
export interface Use {
  readonly job: Job;
  readonly service: ServiceSpec;
  readonly mount: VolumeSpec | undefined;
  readonly target: string;
}

export function dataOfJob({ spec }: Job): readonly string[] {
  return [...dataNames(spec)];
}

export function usesOf(
  state: DataState,
  { name, job: owner, anonymous }: VolumeRecord,
): readonly Use[] {
  if (anonymous !== undefined) {
    const job = state.jobs.get(owner);
    const service = job?.spec.services.find((each) => anonymousName(owner, each.name) === name);
    return job && service
      ? anonymous.targets.map((target) => ({ job, service, mount: undefined, target }))
      : [];
  }
  return state.jobs
    .where(dataOfJob, name)
    .flatMap((job) =>
      job.spec.services.flatMap((service) =>
        service.volumes
          .filter(
            (mount) => dataMounts(job.name, { ...service, volumes: [mount] })[0]?.name === name,
          )
          .map((mount) => ({ job, service, mount, target: mount.target })),
      ),
    );
}

/** Returns the path of the machine that has the record's data. Null for a volume. */
export function pathOf({ name }: Pick<VolumeRecord, "name">): string | null {
  return /^[^:]*:(\/.*)$/s.exec(name)?.[1] ?? null;
}

/** Returns the `target` of the mount's own setting. */
export function settingTarget({ kind, target }: VolumeSpec): string {
  return kind === "anonymous" ? plainTarget(target) : target;
}

/** Whether the data is in a folder of its node. Other volumes have files only while mounted. */
export function isCopyable(mount: VolumeSpec): boolean {
  if (mount.kind !== "named" || mount.driver === null) return true;
  const { device, o = "", size } = mount.driver.options;
  // Nothing can be renamed into a folder with a quota.
  if (size !== undefined) return false;
  return mount.driver.name === "local" && (device === undefined || /(?:^|,)r?bind(?:,|$)/.test(o));
}

/** A mount's own setting overrides that of its job, which gives absolute paths no copies. */
export function settingOf(
  { service, mount, target }: Omit<Use, "job">,
  featureLevel = Infinity,
): Setting | null {
  const { protection = [] } = service;
  if (mount !== undefined && !isCopyable(mount)) return null;
  const own = protection.find((each) => each.target === target);
  if (own === undefined && mount?.kind === "bind" && mount.relative === undefined) return null;
  const around =
    mount === undefined && !predates(featureLevel, "inherited-protection")
      ? settingAround(service, target)
      : {};
  return { target, ...protection.find((each) => each.target === null), ...around, ...own };
}

/**
 * An anonymous volume is protected like the mount that it lies in. It inherits no key that turns
 * protection off, because the user may not know that it exists.
 */
function settingAround({ volumes, protection = [] }: ServiceSpec, path: string): Partial<Setting> {
  const [nearest] = volumes
    .filter(({ target }) => path.startsWith(`${plainTarget(target)}/`))
    .toSorted((a, b) => b.target.length - a.target.length);
  const setting = nearest && protection.find(({ target }) => target === settingTarget(nearest));
  if (setting === undefined) return {};
  const { target: _target, copies = 0, backup, ...rest } = setting;
  return { ...rest, ...(copies > 0 && { copies }), ...(backup === true && { backup }) };
}

export function settingsOf(state: DataState, record: VolumeRecord): readonly Setting[] {
  const settings = usesOf(state, record).flatMap((use) => settingOf(use, state.featureLevel) ?? []);
  return isDenied(state, record.job, "backups") ? settings.map(onlySnapshots) : settings;
}

function onlySnapshots({ target, maxPauseMs, backup, snapshot }: Setting): Setting {
  const pause = maxPauseMs !== undefined && { maxPauseMs };
  return { target, ...pause, backup: false, snapshot: snapshot ?? backup !== false };
}

/** Whether it writes to an absolute path that has no setting, and is the job's own. */
export function isSavedByDefault(use: Use): boolean {
  const { job, service, mount } = use;
  if (mount?.kind !== "bind" || mount.readOnly || settingOf(use) !== null) return false;
  const path = hostPath(mount.source);
  if (path === null || isOfSystem(path)) return false;
  if (dataMounts(job.name, { ...service, volumes: [mount] }).length === 0) return false;
  return !foundPathsOf(job, [service]).some((each) => each.path === path && each.kind === "shared");
}

/** Returns what such a path takes from its services and jobs, unless some mount has a setting. */
export function impliedSettings(state: DataState, record: VolumeRecord): readonly Setting[] {
  if (state.featureLevel < 5 || pathOf(record) === null) return [];
  const uses = settingsOf(state, record).length > 0 ? [] : usesOf(state, record);
  const settings = uses.filter(isSavedByDefault).map(({ service, target }) => {
    const { backup, snapshot, maxPauseMs } = service.protection?.find((each) => !each.target) ?? {};
    return { target, backup, snapshot, maxPauseMs };
  });
  return isDenied(state, record.job, "backups") ? settings.map(onlySnapshots) : settings;
}

/** Returns the settings that count for backups and snapshots. */
function savingSettings(state: DataState, record: VolumeRecord): readonly Setting[] {
  const own = settingsOf(state, record);
  return own.length > 0 || record.survey?.kind === "none" ? own : impliedSettings(state, record);
}

/** Whether it is an absolute path without a setting. Such a path is neither copied nor moved. */
export function isHostFolder(state: DataState, record: VolumeRecord): boolean {
  if (pathOf(record) === null || isInHome(record.job, record.name)) return false;
  return settingsOf(state, record).length === 0;
}

/** Whether it is such a path, and no service mounts it any more. A drain does not move it. */
export function isAbandoned(state: DataState, record: VolumeRecord): boolean {
  return isHostFolder(state, record) && usesOf(state, record).length === 0;
}

/** Returns the strictest of all settings for these records, which are captured together. */
export function protectionOf(state: DataState, records: readonly VolumeRecord[]): Protection {
  return strictest(records.flatMap((record) => savingSettings(state, record)));
}

export function strictest(settings: readonly Omit<Setting, "target">[]): Protection {
  const least = (key: "everyMs" | "maxPauseMs" | "bytesPerSecond", usual: number): number => {
    const given = settings.flatMap((each) => each[key] ?? []);
    return given.length === 0 ? usual : Math.min(...given);
  };
  const recoveries = settings.flatMap(({ recover }) => recover ?? []);
  return {
    copies: Math.max(0, ...settings.map(({ copies = 0 }) => copies)),
    everyMs: least("everyMs", DEFAULT_EVERY_MS),
    maxPauseMs: least("maxPauseMs", DEFAULT_MAX_PAUSE_MS),
    bytesPerSecond: least("bytesPerSecond", DEFAULT_BYTES_PER_SECOND),
    recover: recoveries[0] && {
      afterMs: Math.max(...recoveries.map(({ afterMs }) => afterMs)),
      maxAgeMs: Math.min(...recoveries.map(({ maxAgeMs }) => maxAgeMs)),
    },
  };
}

export function wantsCopies(state: DataState, record: VolumeRecord): boolean {
  return settingsOf(state, record).some(({ copies = 0 }) => copies > 0);
}

/**
 * Whether the file asks for a mirror of this mount, or of the anonymous volumes of the image. The
 * replicas of a service that has no common data are spread, so they cannot follow one owner.
 */
export function asksForMirror(service: ServiceSpec, mount: VolumeSpec | undefined): boolean {
  if (service.protection === undefined || isGlobal(service) || isReplicaSet(service)) return false;
  const target = mount === undefined ? "" : settingTarget(mount);
  if (settingOf({ service, mount, target })?.mirror !== true) return false;
  return service.replicas <= 1 || dataMounts("", service).some(({ isCommon }) => isCommon);
}

/** The same for a job of the cluster. A clone gets a mirror together with its backups. */
export function mirrors(
  state: DataState,
  job: string,
  service: ServiceSpec,
  mount: VolumeSpec | undefined,
): boolean {
  return asksForMirror(service, mount) && !isDenied(state, job, "backups");
}

/** Returns the records of any job that have the files of this path on the node. */
export function recordsAround(
  { volumes }: DataState,
  node: NodeId,
  path: string | null,
): readonly VolumeRecord[] {
  const isAround = (record: VolumeRecord): boolean => {
    const outer = pathOf(record);
    return outer !== null && `${path}/`.startsWith(`${outer}/`);
  };
  return path === null ? [] : volumes.where(nodeOfVolume, node).filter(isAround);
}

/** Returns whether the data should move into a mirror set or out of it, or null if it stays. */
export function mirrorChange(state: DataState, record: VolumeRecord): boolean | null {
  const uses = usesOf(state, record);
  if (uses.length === 0 || !record.isUsed) return null;
  const isWanted = (each: VolumeRecord): boolean =>
    usesOf(state, each).some(({ job, service, mount }) => mirrors(state, job.name, service, mount));
  const outer = recordsAround(state, record.node, pathOf(record));
  // Anonymous volumes must follow the other data of their service, or they would hold it back.
  const beside = (record.anonymous ? uses.slice(0, 1) : []).flatMap(({ job, service }) =>
    dataMounts(job.name, service).flatMap(
      ({ name }) => state.volumes.get(volumeKey(name, 1)) ?? [],
    ),
  );
  const wanted = [record, ...outer, ...beside].some(isWanted);
  return wanted === (record.mirrorSet !== undefined) ? null : wanted;
}

/** Whether the target gets the data. */
export function wantsBackup(state: DataState, record: VolumeRecord, target: string): boolean {
  if (!asksForBackup(state, record, target)) return false;
  return impliedSettings(state, record).length === 0 || backupObstacle(record) === null;
}

/** Whether the file wants that, also if an absolute path still needs its user's choice. */
export function asksForBackup(state: DataState, record: VolumeRecord, target: string): boolean {
  const choices = savingSettings(state, record).map(({ backup }) => backup);
  if (!record.isUsed || choices.length === 0) return false;
  return (
    choices.every((each) => each === undefined) ||
    choices.some((each) => each === true || each === target)
  );
}

/** Whether a file says `snapshot: required` for one of the records. */
export function isRequiredByFile(state: DataState, records: readonly VolumeRecord[]): boolean {
  return records.some((record) => snapshotSetting(state, record) === "required");
}

/** Says whether snapshots get the data. */
export function snapshotSetting(state: DataState, record: VolumeRecord): boolean | "required" {
  const isBlocked = impliedSettings(state, record).length > 0 && snapshotObstacle(record) !== null;
  return !isBlocked && snapshotChoice(state, record);
}

/** Says what the file wants: the data that backups cover, unless its own setting differs. */
export function snapshotChoice(state: DataState, record: VolumeRecord): boolean | "required" {
  const choices = savingSettings(state, record).map(
    ({ snapshot, backup }) => snapshot ?? (backup === undefined ? undefined : backup !== false),
  );
  if (!record.isUsed || choices.length === 0) return false;
  if (choices.includes("required")) return "required";
  return choices.includes(true) || !choices.includes(false);
}
