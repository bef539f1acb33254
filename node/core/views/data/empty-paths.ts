import type { DataWarning } from "../../../../contract/jobs/jobs.ts";
import { someInWords } from "../../../../lib/words.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { isCopyable } from "../../../../state/data/protection.ts";
import { nameOfVolume } from "../../../../state/indexes.ts";
import { foundPathsOf } from "../../../../state/jobs/host-paths.ts";
import type { Job } from "../../../../state/jobs/job.ts";
import { hasSameTasks } from "../../../../state/services/service-change.ts";
import type { ServiceSpec, VolumeSpec } from "../../../../state/spec.ts";
import type { Task } from "../../../../state/tasks/task.ts";
import {
  anonymousTargets,
  dataHome,
  type DataMount,
  dataMounts,
  holdsVolume,
  plainTarget,
} from "../../../../state/tasks/volume.ts";
import { placeOf, shortNameFor } from "./names.ts";

/* Finds the paths in containers that a job's newest version parts from their data. */

interface Update {
  readonly state: ClusterState;
  readonly job: Job;
  readonly old: ServiceSpec;
  readonly service: ServiceSpec;
  /** When the version was made. Infinity in a plan. */
  readonly atMs: number;
  /** The service's tasks that have told of their anonymous volumes. */
  readonly tasks: readonly Task[];
}

/** The data that was at a path before the update. */
interface Parted {
  readonly target: string;
  readonly what: string;
  readonly nodes: readonly string[];
  /** Completes "To keep it,". */
  readonly remedy: string;
}

/** `job` is the state's own, or a planned one. */
export function emptyPathWarnings(state: ClusterState, job: Job): readonly DataWarning[] {
  const versions = state.versionsOf(job.name);
  const before = versions.findLast(({ version }) => version < job.version)?.services ?? [];
  const earlier = new Map(before.map((each) => [each.name, each]));
  const atMs = versions.find(({ version }) => version === job.version)?.createdAtMs ?? Infinity;
  return job.spec.services.flatMap((service) => {
    const old = earlier.get(service.name);
    if (old === undefined || service.replicas === 0 || hasSameTasks(old, service)) return [];
    const slots = state.slotsOfJob(job.name).get(service.name)?.values() ?? [];
    const tasks = [...slots].flat().filter(({ anonymous }) => anonymous !== undefined);
    const update = { state, job, old, service, atMs, tasks };
    return [...partedMounts(update), ...partedAnonymous(update)].flatMap(
      (each) => warningOf(update, each) ?? [],
    );
  });
}

function* partedMounts({ state, job, old, service, atMs }: Update): Iterable<Parted> {
  for (const mount of old.volumes) {
    const [data, target] = [dataOf(job, old, mount), plainTarget(mount.target)];
    if (data === undefined || data.readOnly) continue;
    const now = service.volumes.filter((each) => dataOf(job, service, each)?.name === data.name);
    if (now.some((each) => plainTarget(each.target) === target)) continue;
    // A folder often leaves the file with good reason, as when its code goes into the image.
    const isDropped = data.isPath && now.length === 0;
    // This is the last step of the advice below.
    const isCarriedOver = now.some((each) => mountAt(old, plainTarget(each.target)) !== undefined);
    if ((isDropped || isCarriedOver) && mountAt(service, target) === undefined) continue;
    const records = state.volumes
      .where(nameOfVolume, data.name)
      .filter(({ isUsed, createdAtMs }) => isUsed && createdAtMs <= atMs);
    const source = mount.kind === "bind" ? (mount.relative ?? mount.source) : data.name;
    const moved = now[0] === undefined ? "" : ` (now mounted at ${now[0].target})`;
    const next = mountAt(service, target);
    const isRenamed = mount.kind === "named" && next?.kind === "named" && now.length === 0;
    yield {
      target,
      what: `${data.isPath ? "" : "the volume "}${shortNameFor(state, data.name)}${moved}`,
      nodes: records.map(({ node, nodeName }) => placeOf(state, node, nodeName).nodeName),
      remedy: isRenamed
        ? `give the volume ${next.name} \`name: ${source}\``
        : `mount ${mount.kind === "named" ? mount.name : source} at ${target} again`,
    };
  }
}

function* partedAnonymous({ state, job, old, service, tasks }: Update): Iterable<Parted> {
  const before = tasks.filter(({ spec }) => hasSameTasks(spec, old));
  const known = tasks.findLast(({ spec }) => hasSameTasks(spec, service))?.anonymous;
  const declared = anonymousTargets(service.volumes);
  for (const target of new Set(before.flatMap(({ anonymous = [] }) => anonymous))) {
    // Until a new task has run, the image may declare the volume that the file no longer has.
    const isMoved =
      mountAt(old, target) !== undefined && declared.some((each) => !mountAt(old, each));
    const isGone = known === undefined ? isMoved : !known.includes(target);
    const next = mountAt(service, target);
    if (next === undefined ? !isGone : next.kind === "anonymous") continue;
    const last = new Map(before.map((task) => [task.slot, task]));
    yield {
      target,
      what: `the anonymous volume of ${job.name}.${service.name}`,
      nodes: [...last.values()].flatMap(({ node }) => (node ? placeOf(state, node).nodeName : [])),
      remedy: `write the mount as \`${target}\`, without a source`,
    };
  }
}

function warningOf(update: Update, { target, what, nodes, remedy }: Parted): DataWarning | null {
  const { job, service } = update;
  const next = mountAt(service, target);
  if (nodes.length === 0 || hasData(update, target, next)) return null;
  const isUnseen = next?.kind === "bind" && !next.source.startsWith(dataHome(job.name));
  const carry =
    next?.kind === "named" || next?.kind === "bind"
      ? " To carry it over, first mount the new one at another path, and copy the files while nothing writes to them."
      : "";
  return {
    code: "starts-empty",
    service: service.name,
    message: `${target} of ${service.name} starts empty${isUnseen ? `, unless ${next.relative ?? next.source} has files` : ""}. Its data stays on ${someInWords([...new Set(nodes)].toSorted())}, in ${what}`,
    hint: `To keep it, ${remedy}, and run the job again.${carry}`,
  };
}

/** Whether the path gets data that was there before the update, or of which orch knows nothing. */
function hasData(
  { state, job, old, service, atMs, tasks }: Update,
  target: string,
  mount: VolumeSpec | undefined,
): boolean {
  if (mount === undefined || mount.kind === "anonymous") {
    // A service that returns to an anonymous volume finds it again.
    const had = tasks.filter(
      (task) => task.version < job.version && task.anonymous?.includes(target),
    );
    return had.length > 0 && !had.some(({ spec }) => hasSameTasks(spec, old));
  }
  if (mount.kind === "tmpfs") return false;
  const data = dataOf(job, service, mount);
  if (data === undefined || data.isExternal || !isCopyable(mount)) return true;
  const records = state.volumes.where(nameOfVolume, data.name);
  if (records.some((each) => each.cause === "found" || (each.isUsed && each.createdAtMs < atMs)))
    return true;
  if (data.isPath)
    return foundPathsOf(job, [{ ...service, volumes: [mount] }])[0]?.kind === "content";
  return records.length === 0 && state.nodes.values().some((node) => holdsVolume(node, data.name));
}

function dataOf(job: Job, service: ServiceSpec, mount: VolumeSpec): DataMount | undefined {
  return dataMounts(job.name, { ...service, volumes: [mount] })[0];
}

function mountAt({ volumes }: ServiceSpec, target: string): VolumeSpec | undefined {
  return volumes.find((each) => plainTarget(each.target) === target);
}
