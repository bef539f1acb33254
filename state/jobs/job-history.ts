import { type StoredFile, storedFiles } from "../configs/stored-files.ts";
import { sum } from "../../lib/collections.ts";
import { type Fault, fault } from "../../lib/errors.ts";
import { configKey } from "../configs/config.ts";
import { hasSameTasks } from "../services/service-change.ts";
import { same } from "../equal.ts";
import { fileTerms } from "./file-users.ts";
import type { IndexOf, Rows, TermChange } from "../collections/indexed-map.ts";
import { type Job, serviceVersion } from "./job.ts";
import { openCanary } from "./rollout.ts";
import type { DataOf } from "../schemas/data-of.ts";
import { historyRowSchema, type versionRowSchema } from "../schemas/jobs/job-history.ts";
import type { commitSchema, stampSchema } from "../schemas/jobs/stamp.ts";
import { accept } from "../collections/snapshot-error.ts";
import type { ServiceSpec } from "../spec.ts";
import type { Table, TableDescriptor } from "../collections/table.ts";
import { listChange } from "../../lib/list-change.ts";
import { predates } from "../replay-rules.ts";

/** How many versions a job keeps, with its present one. */
export const MAX_VERSIONS = 50;
/** So many of the newest versions stay, even if they are only scalings or restarts. */
export const RECENT_VERSIONS = 25;
/** The limit for the earlier versions of all jobs, because every snapshot contains them. */
export const MAX_HISTORY_BYTES: number = 32 * 1024 * 1024;

export interface JobVersion extends Omit<DataOf<typeof versionRowSchema>, "services"> {
  readonly services: readonly ServiceSpec[];
}

export type Commit = DataOf<typeof commitSchema>;
export type Stamp = NonNullable<DataOf<typeof stampSchema>>;

export type Deployment = NonNullable<DataOf<typeof historyRowSchema>["deployment"]>;

interface Row {
  readonly job: string;
  readonly versions: readonly JobVersion[];
  readonly deployment?: Deployment | undefined;
}

export const HISTORIES: TableDescriptor<string, Row> = {
  name: "histories",
  keyOf: ({ job }) => job,
  format: {
    write: (row, numbers) => ({
      ...row,
      versions: row.versions.map((each) => ({
        ...each,
        services: each.services.map((service) => numbers.of(service)),
      })),
    }),
    read: (value, shared) => {
      accept(historyRowSchema, value);
      const versions = value.versions.map((each) => ({
        ...each,
        services: each.services.map((number) => shared.service(number)),
      }));
      return { ...value, job: shared.text(value.job), versions };
    },
  },
  // The services were hashed with their job.
  hashedText: ({ job, versions, deployment }) =>
    `${job} ${versions.map(hashedVersion).join()}${JSON.stringify(deployment) ?? ""}`,
};

function hashedVersion({
  version,
  hasFailed,
  ownBytes,
  stamp,
  undone,
  isMixed,
  by,
  lostSnapshot,
}: JobVersion): string {
  const extras = [stamp, undone, isMixed, by, lostSnapshot?.id].map((each) =>
    each ? JSON.stringify(each) : "",
  );
  return `${version} ${hasFailed} ${ownBytes}${extras.join("")}`;
}

/** Counts the services of the newest version, and those that each other one has given up. */
export const filesOfHistory: IndexOf<Row> = Object.assign(
  ({ job, versions }: Row) => fileTerms(job, [...newest(versions), ...givenUp(versions)]),
  {
    change: (old: Row, { job, versions }: Row): TermChange => {
      const { gone, come } = listChange(newest(old.versions), newest(versions));
      const [before, after] = [givenUp(old.versions), givenUp(versions)];
      return [fileTerms(job, [...before, ...gone]), fileTerms(job, [...after, ...come])];
    },
  },
);

function newest(versions: readonly JobVersion[]): readonly ServiceSpec[] {
  return versions.at(-1)?.services ?? [];
}

/** For each list of services, those with files that the list of the next version lacks. */
const GIVEN_UP = new WeakMap<object, { next: object; services: readonly ServiceSpec[] }>();

function givenUp(versions: readonly JobVersion[]): readonly ServiceSpec[] {
  return versions.flatMap(({ services }, at) => {
    const next = versions[at + 1]?.services;
    if (next === undefined) return [];
    let known = GIVEN_UP.get(services);
    if (known?.next !== next) {
      const { gone, come } = listChange(services, next);
      const stays = new Set(come);
      const lost = gone.filter((each) => !stays.has(each) && storedFiles(each).length > 0);
      GIVEN_UP.set(services, (known = { next, services: lost }));
    }
    return known.services;
  });
}

/** For the services of a job's newest version, the job's own list with equal services. */
const ORIGINALS = new WeakMap<readonly ServiceSpec[], readonly ServiceSpec[]>();

/** Versions share their unchanged services, so that these take memory only once. */
function sharing(
  last: readonly ServiceSpec[],
  own: readonly ServiceSpec[],
): readonly ServiceSpec[] {
  const { start, gone, come } = listChange(ORIGINALS.get(last) ?? last, own);
  const before = new Map(last.slice(start, start + gone.length).map((each) => [each.name, each]));
  const shared = come.map((service) => {
    const old = before.get(service.name);
    return old !== undefined && same(old, service) ? old : service;
  });
  const services = last.toSpliced(start, gone.length, ...shared);
  ORIGINALS.delete(last);
  ORIGINALS.set(services, own);
  return services;
}

/** Returns the size of a version of the config or secret with this key. */
type SizeOf = (key: string, file: StoredFile) => number;

/** The versions of all jobs, within MAX_VERSIONS and MAX_HISTORY_BYTES. */
export class JobHistory {
  readonly #table: Table<string, Row>;
  readonly #sizeOf: SizeOf;
  readonly #cluster: { readonly featureLevel: number };
  /** The sum of all `ownBytes`. Null if it is not computed yet. */
  #bytes: number | null = null;

  constructor(
    table: Table<string, Row>,
    cluster: { readonly featureLevel: number },
    sizeOf: SizeOf,
  ) {
    this.#cluster = cluster;
    this.#table = table;
    this.#sizeOf = sizeOf;
  }

  /** The versions of a job, the oldest first. The last one is the present version. */
  of(job: string): readonly JobVersion[] {
    return this.#table.rows.get(job)?.versions ?? [];
  }

  /** A service as it was in a version. Null if the history does not have it. */
  serviceAt(
    job: string,
    service: string,
    version: number | undefined,
  ): { readonly version: number; readonly spec: ServiceSpec } | null {
    const found = this.of(job).find((each) => each.version === version);
    const spec = found?.services.find(({ name }) => name === service);
    return found && spec ? { version: found.version, spec } : null;
  }

  get rows(): Rows<string, Row> {
    return this.#table.rows;
  }

  /** The stamp for a new version that has the code of version `from`, and its own sender. */
  stampFrom(job: string, from: number, { sender }: Stamp = {}): Stamp | undefined {
    const versions = this.of(job);
    const earlier = versions.find(({ version }) => version === from)?.stamp;
    const { commit, release, variables = 0 } = earlier ?? {};
    const stamp = {
      ...(commit && { commit }),
      ...(sender !== undefined && { sender }),
      ...(release && { release }),
      ...(versions.at(-1)?.stamp?.variables !== undefined && { variables }),
    };
    return Object.keys(stamp).length === 0 ? undefined : stamp;
  }

  /** Saves a copy of the tables the work of adding up all sizes. */
  copySizeFrom(other: JobHistory): void {
    this.#bytes = other.#total();
  }

  /** Adds the job's version if it is new. Returns the services of the versions that made room. */
  record(job: Job, cause: string, stamp?: Stamp, by?: string): readonly ServiceSpec[] {
    const { name, version, updatedAtMs: createdAtMs } = job;
    const known = this.of(name);
    const last = known.at(-1);
    if (last?.version === version) return [];
    const services = sharing(newest(known), job.spec.services);
    const earlier = known.map((each) =>
      each === last ? { ...each, ownBytes: this.#ownBytes(name, each, services) } : each,
    );
    const next = { version, services, cause, hasFailed: false, ownBytes: 0, createdAtMs };
    const origin = { ...(stamp && { stamp }), ...(by !== undefined && { by }) };
    this.#put(name, [...earlier, { ...next, ...origin, ...marksOf(job, known) }]);
    let dropped = known.length < MAX_VERSIONS ? [] : this.#makeRoom(name);
    // The largest history gives way, so that one job cannot push out the versions of the others.
    while (this.#total() > MAX_HISTORY_BYTES) {
      const largest = [...this.#table.rows.values()].reduce((a, b) =>
        bytesOf(b.versions) > bytesOf(a.versions) ? b : a,
      );
      dropped = dropped.concat(this.#dropOldest(largest.job));
    }
    return dropped;
  }

  putDeployment(job: string, deployment: Deployment): void {
    this.#store({ job, versions: this.of(job), deployment });
  }

  /** Changes the services of all versions for a new feature level. Their files must stay. */
  migrate(job: string, change: (services: Services) => Services): void {
    let last: Services = [];
    const versions = this.of(job).map((each) => {
      last = sharing(last, change(each.services));
      return { ...each, services: last };
    });
    if (versions.length > 0) this.#put(job, versions);
  }

  /** Records whether the versions from `first` to `last` have failed. */
  mark(job: string, first: number, last: number, hasFailed: boolean): void {
    const changes = (each: JobVersion): boolean =>
      each.hasFailed !== hasFailed && each.version >= first && each.version <= last;
    if (!this.of(job).some(changes)) return;
    this.#put(
      job,
      this.of(job).map((each) => (changes(each) ? { ...each, hasFailed } : each)),
    );
  }

  /** Records why a version has lost its snapshot, for the rollback that will miss it. */
  noteLostSnapshot(
    job: string,
    version: number,
    lostSnapshot: { id: number; cause: string },
  ): void {
    const at = this.of(job).findIndex((each) => each.version === version);
    const own = this.of(job)[at];
    if (own !== undefined) this.#put(job, this.of(job).with(at, { ...own, lostSnapshot }));
  }

  /** Removes all versions of a job, and returns their services. */
  remove(job: string): readonly ServiceSpec[] {
    const versions = this.of(job);
    this.#bytes = this.#total() - bytesOf(versions);
    this.#table.remove(job);
    return versions.flatMap(({ services }) => services);
  }

  #ownBytes(job: string, { services }: JobVersion, next: readonly ServiceSpec[]): number {
    const { gone, come } = listChange(services, next);
    const shared = new Set(come);
    let counted: Set<string> | undefined;
    let bytes = 0;
    for (const service of gone.filter((each) => !shared.has(each))) {
      bytes += JSON.stringify(service).length;
      for (const file of storedFiles(service)) {
        counted ??= new Set(next.flatMap(storedFiles).map(idOf));
        if (counted.has(idOf(file))) continue;
        counted.add(idOf(file));
        bytes += this.#sizeOf(configKey(file.external ? null : job, file.name), file);
      }
    }
    return bytes;
  }

  /**
   * Drops the oldest scaling or restart, so that many of them do not push out the releases. The
   * first and last version of a release stay, because rollouts and snapshots refer to them.
   */
  #makeRoom(job: string): readonly ServiceSpec[] {
    if (this.#cluster.featureLevel < 5) return this.#dropOldest(job);
    const versions = this.of(job);
    for (const [at, dropped] of versions.slice(0, -RECENT_VERSIONS).entries()) {
      const [before, after] = [versions[at - 1], versions[at + 1]];
      if (!before || !after || !isScalingOf(before, dropped) || !isScalingOf(dropped, after))
        continue;
      const own = before.services.filter((each, i) => !same(each, after.services[i]));
      const ownBytes = sum(own.map((each) => JSON.stringify(each).length));
      this.#put(job, versions.toSpliced(at - 1, 2, { ...before, ownBytes }));
      return dropped.services;
    }
    return this.#dropOldest(job);
  }

  #dropOldest(job: string): readonly ServiceSpec[] {
    const [oldest, ...others] = this.of(job);
    this.#put(job, others);
    return oldest?.services ?? [];
  }

  #put(job: string, versions: readonly JobVersion[]): void {
    this.#bytes = this.#total() - bytesOf(this.of(job)) + bytesOf(versions);
    this.#store({ ...this.#table.rows.get(job), job, versions });
  }

  /** From feature level 3 on, the hash gets only the versions that have changed, and the count. */
  #store(row: Row): void {
    if (predates(this.#cluster.featureLevel, "partial-hashes")) return this.#table.put(row);
    const { come } = listChange(this.of(row.job), row.versions);
    this.#table.put(
      row,
      `${HISTORIES.hashedText({ ...row, versions: come })} ${row.versions.length}`,
    );
  }

  #total(): number {
    this.#bytes ??= bytesOf([...this.#table.rows.values()].flatMap(({ versions }) => versions));
    return this.#bytes;
  }
}

/**
 * By the services of a version: how they compared with those before. Every write to a full history
 * asks again, and a job may have a thousand services.
 */
const COMPARED: WeakMap<Services, { readonly old: Services; readonly isScaling: boolean }> =
  new WeakMap();
type Services = JobVersion["services"];

/** Whether the versions differ in nothing but their replicas. */
function isScalingOf({ services: old }: JobVersion, { services }: JobVersion): boolean {
  const known = COMPARED.get(services);
  if (known?.old === old) return known.isScaling;
  const isScaling =
    old.length === services.length &&
    services.every(
      (each, i) => each === old[i] || same(each, { ...old[i], replicas: each.replicas }),
    );
  COMPARED.set(services, { old, isScaling });
  return isScaling;
}

function idOf({ kind, external, name, version }: StoredFile): string {
  return `${kind} ${external} ${name} ${version}`;
}

function bytesOf(versions: readonly JobVersion[]): number {
  return sum(versions.map(({ ownBytes }) => ownBytes));
}

/** What an automatic rollback means for the job's new version. A scaled mixture stays one. */
function marksOf(
  { undone, version, spec }: Job,
  known: readonly JobVersion[],
): Pick<JobVersion, "undone" | "isMixed"> {
  if (undone === undefined) return {};
  const isAlike = ({ services }: JobVersion): boolean =>
    services.length === spec.services.length && differing(spec.services, services).length === 0;
  const last = known.at(-1);
  if (undone.version !== version) return last?.isMixed && isAlike(last) ? { isMixed: true } : {};
  const isMixed = !known.some((each) => isGood(each) && isAlike(each));
  return {
    undone: { failed: undone.failed, services: undone.services },
    ...(isMixed && { isMixed }),
  };
}

/** The names of the services that `others` lacks, or has with other tasks. */
export function differing(
  services: readonly ServiceSpec[],
  others: readonly ServiceSpec[],
): string[] {
  const byName = new Map(others.map((each) => [each.name, each]));
  return services.flatMap((service) => {
    const other = byName.get(service.name);
    return other !== undefined && hasSameTasks(service, other) ? [] : service.name;
  });
}

/** Whether somebody has submitted the version, and it has not failed. */
function isGood({ hasFailed, undone, isMixed }: JobVersion): boolean {
  return !hasFailed && undone === undefined && isMixed === undefined;
}

/**
 * The newest good version that differs from the present one. After an automatic rollback it need
 * not differ, because the user wants to be rid of the failed release, and not of the one before.
 * It is older than each canary of `job` that waits.
 */
export function rollbackTarget(all: readonly JobVersion[], job?: Job): JobVersion | undefined {
  const present = all.at(-1);
  const untried = (job?.rollouts ?? []).flatMap((each) =>
    job && openCanary(each) ? serviceVersion(job, each.service) : [],
  );
  const versions = all.filter(({ version }) => version < Math.min(...untried));
  if (present?.undone !== undefined) return versions.findLast(isGood);
  return versions.findLast((each) => isGood(each) && !same(each.services, present?.services));
}

/** Sums up the automatic rollbacks that have made the present version. Null if a user made it. */
export function automaticRollback(versions: readonly JobVersion[]): {
  /** The submitted version that has failed. */
  readonly failed: number;
  /** The last submitted version that has not failed. */
  readonly to: number | null;
  readonly wentBack: string[];
  /** The other services that are not as in `to`. */
  readonly staysNew: string[];
} | null {
  const first = versions.findLastIndex(({ undone }) => undone === undefined) + 1;
  const rollbacks = versions.slice(first).flatMap(({ undone }) => undone ?? []);
  if (rollbacks.length === 0) return null;
  const failed = Math.max(...rollbacks.map((each) => each.failed));
  const target = rollbackTarget(versions);
  const before = target ?? versions.findLast(({ version }) => version < failed);
  const services = versions.at(-1)?.services ?? [];
  const back = new Set(rollbacks.flatMap((each) => each.services));
  return {
    failed,
    to: target?.version ?? null,
    wentBack: services.map(({ name }) => name).filter((name) => back.has(name)),
    staysNew: differing(services, before?.services ?? []).filter((name) => !back.has(name)),
  };
}

/** Returns the version with this number, or a fault that says which versions there are. */
export function findVersion(
  job: string,
  versions: readonly JobVersion[],
  version: number,
): JobVersion | Fault {
  const found = versions.find((each) => each.version === version);
  if (found !== undefined) return found;
  const [first = 0, last = 0] = [versions[0]?.version, versions.at(-1)?.version];
  const which = last - first < versions.length ? "the" : "some of the";
  const hint = `The cluster has ${which} versions ${first} to ${last}. \`orch job history ${job}\` lists them.`;
  return fault("not-found", `Job "${job}" has no version ${version}`, hint, { job, version });
}
