import { hash } from "node:crypto";
import { fault, faultOf, OrchError } from "../../lib/errors.ts";
import type { ConfigView } from "../../contract/configs.ts";
import { withoutCanaries } from "../../state/jobs/rollout.ts";
import type { JobView } from "../../contract/jobs/jobs.ts";
import { withoutOverlay } from "../../state/apply/overlay/job-overlay.ts";
import { presentData } from "../../state/apply/configs/pins.ts";
import { same } from "../../state/equal.ts";
import type { Stamp } from "../../state/jobs/job-history.ts";
import { INGRESS_FAILOVER, isIngressName, isReceiverName } from "../../state/names.ts";
import type { Config } from "../../state/configs/config.ts";
import type { JobContent, JobSpec } from "../../state/spec.ts";
import { allDataNames, type VolumeRecord } from "../../state/tasks/volume.ts";
import type { Backup } from "./file.ts";
import type { Client } from "../client/client.ts";
import { note, print, printJson } from "../output/output.ts";
import type { InputOf } from "../../contract/calls.ts";
import { isDenied, isRestorable, isVerification, namesOfJob } from "../../state/data/clones.ts";
import { restoredIsolation, trialConfig } from "./trial.ts";
import type { ClusterState } from "../../state/cluster.ts";

/* Restores the jobs, networks, configs and secrets of a backup. */

interface Item {
  readonly kind: "config" | "secret" | "network" | "job";
  readonly name: string;
  /** The version that the item has in the backup. */
  readonly version: number;
  readonly input: InputOf<`POST /v1/${Item["kind"]}s/{name}/restore`>;
  /** The commit and the sender of a job's version. */
  readonly stamp?: Stamp;
  /** Whether it is a job that was not stopped in the backup. */
  readonly runs: boolean;
  /** Whether it is a job that the cluster has, but has stopped. */
  readonly isPresent?: boolean;
}

export interface Outcome {
  readonly kind: Item["kind"];
  readonly name: string;
  readonly outcome: "restored" | "would restore" | "skipped" | "failed";
  readonly version: number;
  /** Why the item was skipped or failed; empty otherwise. */
  readonly reason: string;
}

export interface Source {
  readonly backup: Backup;
  /** It opens the secrets. Null: no secret is restored. */
  readonly key: string | null;
  readonly records: readonly VolumeRecord[];
  /** Whether the restore is a trial, which must leave the real world alone. */
  readonly isTrial?: boolean | undefined;
}

/** Restores what the cluster lacks. It goes on after an item has failed: see `requireRestored`. */
export async function restoreItems(
  client: Client,
  source: Source,
  isDry: boolean,
): Promise<readonly Outcome[]> {
  const [{ backup }, outcomes]: [Source, Outcome[]] = [source, []];
  for (const item of await missingOf(client, itemsOf(source), outcomes))
    outcomes.push(
      await (isDry ? would(client, item, backup) : restore(client, item, backup.sha256)),
    );
  for (const { name, version } of backup.state.jobs.values())
    if (isDenied(backup.state, name, "backups") && !isVerification(backup.state, name)) {
      const reason = "it is a clone whose backups are off";
      outcomes.push({ kind: "job", name, outcome: "skipped", version, reason });
    }
  // A rehearsal must not take the visitors away from the cluster that still serves them.
  const { version } = backup.state.configs.get(INGRESS_FAILOVER) ?? {};
  if (version !== undefined) {
    const reason = "to lead visitors here, run `orch ingress enable` with --address or --hook";
    outcomes.push({ kind: "config", name: INGRESS_FAILOVER, outcome: "skipped", version, reason });
  }
  return outcomes;
}

/** Call this last, because the line in the list is easily missed. */
export function warnOfAddress(outcomes: readonly Outcome[]): void {
  const reason = outcomes.find(({ name }) => name === INGRESS_FAILOVER)?.reason;
  if (reason) note(`Warning: the floating address or hook was not restored; ${reason}.`);
}

export function requireRestored(outcomes: readonly Outcome[]): void {
  const tried = outcomes.filter(({ outcome }) => outcome !== "skipped");
  const failed = tried.filter(({ outcome }) => outcome === "failed");
  if (failed.length === 0) return;
  throw new OrchError(
    fault(
      "conflict",
      `${failed.length} of ${tried.length} jobs, configs and secrets could not be restored`,
      "Correct the problems in the list above, then run the command again. It skips what it has already restored.",
      { failed },
    ),
  );
}

/** Whether a config or secret does not belong to a job. */
function isShared({ job, isRemoved }: Pick<Config, "job" | "isRemoved">): boolean {
  return job === null && isRemoved !== true;
}

function versions(all: readonly ConfigView[]): ReadonlyMap<string, number> {
  return new Map(all.filter(isShared).map(({ name, version }) => [name, version]));
}

function itemsOf({ backup: { state }, key, records, isTrial }: Source): Item[] {
  const configs = [...state.configs.values()]
    .filter(isShared)
    .map(({ name, version, data, labels }): Item => ({
      kind: "config",
      name,
      version,
      input: { name, body: { data: isTrial ? trialConfig(name, data) : data, version, labels } },
      runs: false,
    }));
  const secrets = [...state.secrets.values()].filter(
    ({ name }) => key !== null && !(isTrial && (isReceiverName(name) || name.startsWith("git:"))),
  );
  const sharedSecrets = secrets.filter(isShared).map(({ name, version, data, labels }): Item => ({
    kind: "secret",
    name,
    version,
    input: { name, body: { data, version, key, labels } },
    runs: false,
  }));
  const networks = [...state.networks.values()].map(
    ({ name, createdIndex, isInternal, isAttachable, driverOptions, labels }): Item => ({
      kind: "network",
      name,
      version: createdIndex,
      input: { name, body: { isInternal, isAttachable, driverOptions, labels } },
      runs: false,
    }),
  );
  const contentsOf = (job: JobSpec): readonly JobContent[] => [
    ...[...state.configs.values()].flatMap(contentIn(job, "config")),
    ...secrets.flatMap(contentIn(job, "secret")),
  ];
  const kept = [...state.jobs.values()].filter((job) => isRestorable(state, job));
  const jobs = kept.map(withoutCanaries).map(({ name, version, spec, stopped, origin }): Item => ({
    kind: "job",
    name,
    version,
    input: {
      name,
      body: {
        spec,
        stopped,
        version,
        origin,
        contents: contentsOf(spec),
        key,
        ...dataOf(records, spec),
        ...restoredIsolation(state, name, isTrial),
        confinement: state.jobs.get(name)?.confinement,
        otherName: otherNameOf(state, name),
      },
    },
    stamp: state.versionsOf(name).at(-1)?.stamp ?? {},
    runs: stopped.length < spec.services.length,
  }));
  // Jobs use the others. The settings of the ingress come last, because the manager would make new
  // keys and order certificates as soon as it has them.
  const settings = configs.filter(({ name }) => isIngressName(name) && name !== INGRESS_FAILOVER);
  const others = configs.filter(({ name }) => !isIngressName(name));
  return [...others, ...sharedSecrets, ...networks, ...jobs, ...settings];
}

/** All jobs of a chain of renames name the same one, so they stay connected if others are gone. */
function otherNameOf(state: ClusterState, job: string): string | undefined {
  const names = state.featureLevel < 5 ? [] : [...namesOfJob(state, job)];
  return names.toSorted().find((name) => name !== job);
}

/** Returns the job's volume records, so that its services do not start without their data. */
function dataOf(
  records: readonly VolumeRecord[],
  spec: JobSpec,
): { volumes?: readonly VolumeRecord[] } {
  const names = allDataNames(spec);
  const volumes = records.filter(({ name }) => names.has(name));
  return volumes.length === 0 ? {} : { volumes };
}

/** Returns a function that selects the configs or secrets that came with the job. */
function contentIn(
  job: JobSpec,
  kind: JobContent["kind"],
): (config: Config) => readonly JobContent[] {
  return (config) => {
    const data = presentData(job, kind, config);
    return data === null ? [] : [{ kind, name: config.name, data }];
  };
}

/**
 * Returns the items that the cluster does not have, and the jobs that were stopped in the cluster
 * but not in the backup. Adds the other items to `outcomes` as skipped.
 */
async function missingOf(
  client: Client,
  items: readonly Item[],
  outcomes: Outcome[],
): Promise<Item[]> {
  const [jobs, configs, secrets, networks] = await Promise.all([
    client.get("/v1/jobs"),
    client.get("/v1/configs"),
    client.get("/v1/secrets"),
    items.some(({ kind }) => kind === "network") ? client.get("/v1/networks") : [],
  ]);
  const there = {
    job: new Map(jobs.map((job) => [job.name, job.version])),
    config: versions(configs),
    secret: versions(secrets),
    network: new Map(networks.map(({ name }) => [name, null])),
  };
  const stopped = new Set(jobs.filter(isStopped).map(({ name }) => name));
  return items.flatMap((item) => {
    const { kind, name, version, runs } = item;
    const now = there[kind].get(name);
    if (now === undefined) return item;
    if (runs && stopped.has(name)) return { ...item, isPresent: true };
    const reason = `the cluster already has it${now === null ? "" : `, at version ${now}`}`;
    outcomes.push({ kind, name, outcome: "skipped", version, reason });
    return [];
  });
}

function isStopped({ status }: JobView): boolean {
  return status === "stopped";
}

async function would(client: Client, item: Item, { state }: Backup): Promise<Outcome> {
  const { kind, name, version, isPresent } = item;
  const saved = state.jobs.get(name)?.spec;
  if (isPresent === true && saved !== undefined) {
    const { spec } = await client.get("/v1/jobs/{name}/spec", { name });
    const reason = "it is stopped, and differs from the one in the backup";
    if (!same(comparable(spec), comparable(saved)))
      return { kind, name, outcome: "failed", version, reason };
  }
  return { kind, name, outcome: "would restore", version, reason: "" };
}

/** Leaves out what each cluster numbers by itself: addresses, and the versions of files. */
function comparable(spec: JobSpec): unknown {
  const services = withoutOverlay(spec).services.map(({ files, ...rest }) => [
    rest,
    files.map(({ version: _version, ...file }) => file),
  ]);
  return { ...spec, services };
}

/**
 * Restores an item. The idempotency key is made from the item and its backup, so a repetition
 * changes nothing.
 */
async function restore(client: Client, item: Item, sha256: string): Promise<Outcome> {
  const { kind, name, version, input, runs, stamp = {} } = item;
  const route = `POST /v1/${kind}s/{name}/restore` as const;
  // A key has at most 128 characters, and long names may differ only at their ends.
  const short = name.length > 80 ? hash("sha256", name) : name;
  const key = `restore-${sha256.slice(0, 32)}-${kind}-${short}`;
  try {
    let written = await client
      .write(route, input, { key, stamp })
      // The refusal may be cached from an attempt before the user fixed the problem. So retry with
      // a new key.
      .catch((error: unknown) => {
        if (isLasting(error)) throw error;
        return client.write(route, input, { stamp });
      });
    // If the item was restored from this backup before, and then removed or stopped, the write
    // above changed nothing and only returned the old answer. A write with a new key restores it
    // again.
    const now = await client.find(`/v1/${kind}s/{name}`, { name });
    if (now === null || (runs && "status" in now && isStopped(now))) {
      written = await client.write(route, input, { stamp });
    }
    return { kind, name, outcome: "restored", version: written.version ?? version, reason: "" };
  } catch (error) {
    // The next items would fail for the same reason.
    if (isLasting(error)) throw error;
    const { code, message, hint } = faultOf(error);
    const reason = code === "not-found" ? `${message}. ${hint}` : message;
    return { kind, name, outcome: "failed", version, reason };
  }
}

/** Whether the cluster cannot answer now, so that every other write would fail too. */
function isLasting(error: unknown): boolean {
  return ["unreachable", "no-manager", "unknown"].includes(faultOf(error).code);
}

export function reportItems(outcomes: readonly Outcome[], json: boolean, quiet: boolean): void {
  if (json) return printJson(outcomes);
  for (const { kind, name, outcome, version, reason } of outcomes) {
    if (quiet) {
      if (outcome === "restored" || outcome === "would restore") print(name);
    } else {
      print(`${outcome} ${kind} ${name}, version ${version}${reason === "" ? "" : `: ${reason}`}`);
    }
  }
  if (outcomes.length === 0 && !quiet) note("The backup has no jobs and no configs.");
}
