import { type Fault, fault } from "../../lib/errors.ts";
import { someInWords } from "../../lib/words.ts";
import { escapesOf } from "../../state/clones/escapes.ts";
import type { ClonePlan } from "../../state/data/clones.ts";
import { mainDomain, separated } from "../../state/clones/separation.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { pathOf } from "../../state/data/protection.ts";
import { keyOf } from "../../state/data/records.ts";
import { withoutPhantoms } from "../../state/data/scaled-away.ts";
import type { NodeId } from "../../state/ids.ts";
import { nameOfVolume, networksOfJob, nodeOfVolume } from "../../state/indexes.ts";
import { findSnapshot } from "../../state/job-snapshots/restore-scope.ts";
import { coveredRecords, recordsOfJob } from "../../state/job-snapshots/snapshots.ts";
import type { Job } from "../../state/jobs/job.ts";
import { withoutCanaries } from "../../state/jobs/rollout.ts";
import { isWorker } from "../../state/nodes/role.ts";
import { primariesOf } from "../../state/schemas/services/sidecar.ts";
import { isGlobal } from "../../state/services/slots.ts";
import type { JobSpec, ServiceSpec, VolumeSpec } from "../../state/spec.ts";
import {
  anonymousName,
  dataMounts,
  dataNames,
  engineVolumeName,
  isInHome,
  pathName,
} from "../../state/tasks/volume.ts";
import { isEligible } from "../placement/filter.ts";
import { otherMembers, otherUsers } from "../../state/clones/overlaps.ts";

/* Decides what a clone consists of, and which node gets its data. */

/** The data of one record, as a snapshot or a backup has it. */
export interface Saved {
  readonly name: string;
  readonly slot: number;
  /** Null if it can be restored on any node. */
  readonly node: NodeId | null;
  /** The targets of anonymous volumes. */
  readonly targets: readonly string[];
  readonly backup?: string;
}

export interface Source extends Pick<ClonePlan, "source" | "version" | "dataAtMs"> {
  readonly saved: readonly Saved[];
}

export type Wish = Pick<
  ClonePlan,
  "name" | "of" | "purpose" | "key" | "domain" | "allowed" | "without"
>;

/** One mount of the original, and what has become of it. */
interface Pair {
  readonly name: string;
  readonly origin: string;
  readonly service: ServiceSpec;
  readonly isAnonymous: boolean;
  /** Whether the cluster has no record of the data, as for shared storage. */
  readonly isUnrecorded: boolean;
}

/** A job that gets a new name is stopped, so all its data can be captured. */
export function presentSource(state: ClusterState, job: Job, isRename: boolean): Source {
  const records = isRename
    ? withoutPhantoms(state, recordsOfJob(state, job))
    : coveredRecords(state, job);
  const saved = records.flatMap(({ name, slot, node, anonymous, isUsed }) =>
    isUsed ? { name, slot, node, targets: anonymous?.targets ?? [] } : [],
  );
  return { source: { kind: "now" }, version: job.version, dataAtMs: null, saved };
}

export function snapshotSource(state: ClusterState, job: string, id: number): Source | Fault {
  const snapshot = findSnapshot(state, job, id);
  if ("code" in snapshot) return snapshot;
  if (!snapshot.isComplete)
    return fault("conflict", `Some data of snapshot ${id} is gone`, "Choose another one.");
  const saved = snapshot.rows.map(({ name, slot, node, parts }) => {
    return {
      name,
      slot,
      node,
      targets: parts.flatMap((part) => ("target" in part ? part.target : [])),
    };
  });
  const { version, atMs: dataAtMs } = snapshot;
  return { source: { kind: "snapshot", id }, version, dataAtMs, saved };
}

/** Returns the version that fits the data, or else the present one. */
export function versionFor(
  state: ClusterState,
  job: Job,
  version: number,
): { readonly version: number; readonly spec: JobSpec } {
  const old = state.versionsOf(job.name).find((each) => each.version === version);
  return old === undefined || version === job.version
    ? { version: job.version, spec: withoutCanaries(job).spec }
    : { version, spec: { name: job.name, services: old.services } };
}

export function planClone(
  state: ClusterState,
  job: Job,
  wish: Wish,
  { saved, ...source }: Source,
): { readonly plan: ClonePlan; readonly spec: JobSpec } | Fault {
  const { version, spec: original } = versionFor(state, job, source.version);
  const without = wish.purpose === "verify" ? escaping(original, wish) : wish.without;
  const spec = separated(original, { ...wish, without });
  const refusal = wishFault(original, spec, wish) ?? renameFault(state, original, wish);
  if (refusal !== null) return refusal;
  const pairs = pairsOf(original, spec);
  const data = placed(state, pairs, saved, wish);
  if ("code" in data) return data;
  const users = pairs.flatMap(({ name, service }) =>
    service.replicas > 0 && data.some((each) => each.name === name) ? service.name : [],
  );
  if (wish.purpose === "verify" && users.length === 0) {
    const message = "The services with data in the backup have no replicas, or cannot be isolated";
    return fault("invalid", message, "`orch job clone` says why.", { job: wish.of });
  }
  const lacking = pairs.filter(({ origin, isUnrecorded }) => {
    const records = state.volumes.where(nameOfVolume, origin).filter(({ isUsed }) => isUsed);
    return (isUnrecorded || records.length > 0) && !saved.some(({ name }) => name === origin);
  });
  const isRename = wish.purpose === "rename";
  const plan = {
    ...wish,
    ...source,
    version,
    without,
    data,
    empty: isRename ? [] : [...new Set(lacking.map(({ origin }) => origin))],
    stopped: stoppedIn(spec, job, wish, users),
  };
  return { plan, spec };
}

/** A clone of a stopped job runs. So do the `users` of a backup, or it would prove nothing. */
function stoppedIn(
  { services }: JobSpec,
  { stopped }: Job,
  { purpose }: Wish,
  users: readonly string[],
): readonly string[] {
  const own = services.filter(({ name }) => stopped.includes(name));
  const resting = purpose === "rename" || own.length < services.length ? own : [];
  return services
    .filter((each) => resting.includes(each) || (purpose === "verify" && each.replicas === 0))
    .map(({ name }) => name)
    .filter((name) => purpose !== "verify" || !users.includes(name));
}

/** Nobody is there to ask, so a verification leaves out what it cannot isolate, and says so. */
function escaping(original: JobSpec, wish: Wish): readonly string[] {
  const { services } = separated(original, wish);
  const names = new Set(services.flatMap((each) => (escapesOf(each)[0] ? each.name : [])));
  for (const name of names)
    for (const each of services) if (primariesOf(each.options).includes(name)) names.add(each.name);
  return [...names];
}

function wishFault(original: JobSpec, spec: JobSpec, { of, without, domain }: Wish): Fault | null {
  const unknown = without.find((name) => !original.services.some((each) => each.name === name));
  if (unknown !== undefined)
    return fault("not-found", `Job "${of}" has no service "${unknown}"`, "", { job: of });
  if (spec.services.length === 0 || spec.services[0]?.oneOff !== undefined)
    return fault("invalid", `Job "${of}" has no service that could run in isolation`, "");
  if (domain === null || mainDomain(spec.services, domain) !== undefined) return null;
  const hint = "Give a service `x-orch.domain`, or reach the clone with `orch port-forward`.";
  return fault("invalid", `Job "${of}" has no route that could get the domain ${domain}`, hint);
}

/** Whatever has the job's name in its own must go along, or its user would find it empty. */
function renameFault(state: ClusterState, original: JobSpec, { of, purpose }: Wish): Fault | null {
  if (purpose !== "rename") return null;
  const fixed = original.services.flatMap((service) =>
    service.volumes.flatMap((each) => {
      if (each.kind === "bind")
        return each.shared && isInHome(of, pathName(of, each.source)) ? each.source : [];
      if (each.kind !== "named") return [];
      const { engineName, driver, shared } = each;
      // Shared storage is not copied, so only a device leads a volume with another name to it.
      if (shared && driver?.options["device"] !== undefined) return [];
      const isStuck = engineName
        ? engineName.includes("{{")
        : shared || isGlobal(service) || driver !== null;
      return isStuck ? engineVolumeName(of, each) : [];
    }),
  );
  const usedByOthers = [
    ...[...dataNames(original)].filter((name) => otherUsers(state, of, name).length > 0),
    ...networksOfJob({ spec: original }).filter((key) => otherMembers(state, of, key).length > 0),
  ];
  const pinned = original.services.flatMap(({ volumes, networks = [] }) =>
    [...volumes, ...networks].flatMap((each) => ("engineName" in each && each.engineName) || []),
  );
  const names = [...new Set([...fixed, ...usedByOthers.filter((it) => !pinned.includes(it))])];
  if (names.length === 0) return null;
  const message = `${someInWords(names)} cannot follow ${of}: other jobs use it, or orch cannot copy it`;
  const hint =
    "In the file, keep a present name with `name:`, or give a shared folder a path outside the job's own. Run the job, and try again.";
  return fault("conflict", message, hint, { job: of });
}

function nameOf(job: string, service: ServiceSpec, mount?: VolumeSpec): string | undefined {
  return dataMounts(job, { ...service, volumes: mount ? [mount] : [] })[0]?.name;
}

function pairsOf(original: JobSpec, spec: JobSpec): readonly Pair[] {
  return spec.services.flatMap((service) => {
    const old = original.services.find(({ name }) => name === service.name) ?? service;
    const mounted = old.volumes.flatMap((mount, at) => {
      const [name, origin] = [
        nameOf(spec.name, service, service.volumes[at]),
        nameOf(original.name, old, mount),
      ];
      if (name === undefined || name === origin) return [];
      if (mount.kind !== "bind" && mount.kind !== "named") return [];
      const place =
        mount.kind === "bind"
          ? pathName(original.name, mount.source)
          : engineVolumeName(original.name, mount);
      const isUnrecorded = origin === undefined && (mount.kind === "named" || !mount.readOnly);
      return { name, origin: origin ?? place, service, isAnonymous: false, isUnrecorded };
    });
    const [name, origin] = [spec, original].map((job) => anonymousName(job.name, service.name));
    const anonymous = { service, isAnonymous: true, isUnrecorded: false };
    return [...mounted, { name: name ?? "", origin: origin ?? "", ...anonymous }];
  });
}

/** Data that is on one node in the original is on one node in the clone. */
function placed(
  state: ClusterState,
  pairs: readonly Pair[],
  saved: readonly Saved[],
  wish: Wish,
): ClonePlan["data"] | Fault {
  // The old job of a rename is deleted later, so scaled-away replicas must keep their data too.
  const isWanted = (slot: number, { replicas }: ServiceSpec): boolean =>
    wish.purpose === "rename" || slot <= Math.max(1, replicas);
  const used = saved.filter(({ name, slot }) =>
    pairs.some(({ origin, service }) => origin === name && isWanted(slot, service)),
  );
  const homeOf = (each: Saved): NodeId | undefined =>
    each.node ?? state.volumes.get(keyOf(each))?.node;
  const usual = used.map(homeOf).find((node) => node !== undefined);
  const data = new Map<string, ClonePlan["data"][number]>();
  for (const [home, group] of Map.groupBy(used, (each) => homeOf(each) ?? usual)) {
    const own = pairs.filter(({ origin }) => group.some(({ name }) => name === origin));
    const taken = [...data.values()].flatMap((each) =>
      own.some(({ name }) => name === each.name) ? each.node : [],
    );
    const node = group[0]?.node ?? chooseNode(state, own, home, taken);
    if (node === undefined) {
      const message = `No full member can restore ${group[0]?.name} and run its services`;
      return fault("cannot-place", message, "`orch node ls` shows which nodes are ready.");
    }
    for (const { name, origin, service, isAnonymous } of own)
      for (const { slot, targets, backup } of group.filter((each) => each.name === origin)) {
        const isInPlace = pathOf({ name }) !== null && !isInHome(wish.name, name);
        data.set(keyOf({ name, slot }), {
          name,
          slot,
          origin,
          node,
          ...(isAnonymous && { anonymous: { service: service.name, targets } }),
          ...(backup !== undefined && { backup }),
          ...(isInPlace && { isInPlace }),
        });
      }
  }
  return [...data.values()];
}

/** Another node spares the original, but only the original's may have its images and paths. */
function chooseNode(
  state: ClusterState,
  pairs: readonly Pair[],
  home: NodeId | undefined,
  taken: readonly NodeId[],
): NodeId | undefined {
  const isPortable = pairs.every(
    ({ service }) =>
      service.imagePin !== undefined &&
      service.volumes.every((each) => each.kind !== "bind" || !each.readOnly || each.relative),
  );
  const load = (id: NodeId): number => state.volumes.where(nodeOfVolume, id).length;
  const rank = (id: NodeId): number => Number((id === home) === isPortable);
  return [...state.nodes.values()]
    .filter((node) => node.liveness === "ready" && node.mayWork && !isWorker(node) && !node.leaving)
    .filter((node) => node.availability === undefined && node.diskPressure === null)
    .filter((node) => pairs.every(({ service }) => isEligible(node, service)))
    .map(({ id }) => id)
    .filter((id) => !taken.includes(id))
    .toSorted((a, b) => rank(a) - rank(b) || load(a) - load(b))[0];
}
