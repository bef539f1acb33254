import type { JobSpec, ServiceSpec, VolumeSpec } from "../spec.ts";
import { dataMounts } from "../tasks/volume.ts";
import { isReplicaSet } from "./disruption.ts";
import { isGlobal } from "../services/slots.ts";
import { nameOfVolume } from "../indexes.ts";
import { hasSwarmMeaning, type Job } from "../jobs/job.ts";
import { serviceNamed } from "../jobs/service-index.ts";
import { connected } from "./groups.ts";
import type { DataState } from "./records.ts";

/* Says whether the replicas of a service use the same data. */

/** Whether all replicas run on one node, because they have some data in common. */
export function isTogether(service: ServiceSpec): boolean {
  return dataMounts("", service).some(({ isCommon }) => isCommon);
}

/** Whether even the replicas on one node have different volumes. */
export function hasNamePerSlot(mount: VolumeSpec): boolean {
  return (
    mount.kind === "anonymous" ||
    (mount.kind === "named" && /\{\{ *\.Task\./.test(mount.engineName ?? ""))
  );
}

/**
 * Lets the replicas of each service share the data that they write, as under Compose, unless the
 * file shows that each needs its own. Data that is on several nodes already stays so, because
 * sharing would hide some of it. See decision 0143.
 */
export function withImpliedSharing(
  state: DataState,
  job: Pick<Job, "origin">,
  spec: JobSpec,
): JobSpec {
  if (state.featureLevel < 5 || hasSwarmMeaning(job)) return spec;
  const old = state.jobs.get(spec.name)?.spec;
  const hasShared = ({ name }: ServiceSpec): boolean =>
    old !== undefined && serviceNamed(old, name)?.volumes.some(isImplied) === true;
  const sharing = new Set(
    openGroups(spec)
      .filter((group) => group.some(hasShared) || !isSplit(state, spec.name, group))
      .flat(),
  );
  const services = spec.services.map((service) => {
    if (!sharing.has(service) && !service.volumes.some(isImplied)) return service;
    const volumes = service.volumes.map((mount): VolumeSpec => {
      if (!("shared" in mount) || !isOpen(service, mount)) return mount;
      const { replicas: _implied, ...bare } = mount;
      return sharing.has(service) ? { ...bare, replicas: "implied" } : bare;
    });
    return { ...service, volumes };
  });
  return services.every((each, i) => each === spec.services[i]) ? spec : { ...spec, services };
}

/**
 * Returns the services with several replicas whose file does not say whether they share their data.
 * Those that have such data in common form a group, because they must agree.
 */
export function openGroups({ name: job, services }: JobSpec): readonly (readonly ServiceSpec[])[] {
  const scaled = services.filter((each) => each.replicas > 1 && !isGlobal(each));
  const written = new Set(
    scaled.flatMap((each) => dataMounts(job, each)).flatMap((it) => (it.readOnly ? [] : it.name)),
  );
  const keysOf = (service: ServiceSpec): readonly string[] =>
    dataMounts(job, service).flatMap(({ name }) => (written.has(name) ? name : []));
  return connected(new Map(scaled.map((each) => [each, keysOf(each)])))
    .filter((group) => !group.some(needsOwnData))
    .map((group) => group.filter((each) => each.volumes.some((mount) => isOpen(each, mount))));
}

/** Whether the replicas of these services have some data on several nodes. */
export function isSplit(state: DataState, job: string, services: readonly ServiceSpec[]): boolean {
  return services
    .flatMap((service) => dataMounts(job, service))
    .some(({ name }) => {
      const records = state.volumes.where(nameOfVolume, name);
      const first = records.find(({ slot }) => slot === 1);
      return records.some(({ node }) => node !== first?.node);
    });
}

/** A fixed port of `mode: host` allows only one replica on each node. */
function needsOwnData(service: ServiceSpec): boolean {
  const { maxPerNode, ports, volumes } = service;
  return (
    isReplicaSet(service) ||
    maxPerNode === 1 ||
    ports.some(({ mode, host }) => mode === "host" && host !== null) ||
    volumes.some((each) => "replicas" in each && each.replicas === "own" && !hasNamePerSlot(each))
  );
}

function isImplied(mount: VolumeSpec): boolean {
  return "replicas" in mount && mount.replicas === "implied";
}

/** Whether the mount writes data of one node, and the file does not say which replicas use it. */
function isOpen(service: ServiceSpec, mount: VolumeSpec): boolean {
  if (isImplied(mount)) return true;
  if (!("shared" in mount) || mount.readOnly || mount.replicas !== undefined) return false;
  const [data] = dataMounts("", { ...service, volumes: [mount] });
  return data !== undefined && !data.isRelative && !data.name.includes("{{");
}

/** Whether the replicas may keep each other's data up to date, so that none may go back alone. */
export function isReplicated(service: ServiceSpec): boolean {
  if (isReplicaSet(service)) return true;
  const hasOwnData = service.volumes.some(
    (mount) => "shared" in mount && !mount.shared && !mount.readOnly,
  );
  return hasOwnData && (service.replicas > 1 || isGlobal(service)) && !isTogether(service);
}
