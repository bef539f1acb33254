import type { Manifest } from "../../../contract/artifacts.ts";
import { openTakeOver } from "../../../state/data/take-overs.ts";
import { architectureOf } from "../../../lib/architecture.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { Job } from "../../../state/jobs/job.ts";
import { imageKeyOf, isPulled } from "../../../state/services/image.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import { isTerminal } from "../../../state/tasks/task.ts";
import { isWorker } from "../../../state/nodes/role.ts";
import { isScoped } from "./scopes.ts";

/* Says which artifacts the jobs name, and which of them a node can spare. */

/** An artifact is not given up for another this soon, because its job is about to be submitted. */
const FRESH_MS = 10 * 60_000;

export interface Want {
  readonly key: string;
  readonly name: string;
  /** A service that has the image. Null if the artifact is no image. */
  readonly service: ServiceSpec | null;
  readonly isPulled: boolean;
  /** Whether a job runs it, or would after a rollback. Otherwise only older versions name it. */
  isNeeded: boolean;
  readonly jobs: Set<string>;
  /** The full members on which a task has run it, by the architecture of the image. */
  readonly nodes: Map<string, Set<NodeId>>;
}

/** By the key of the artifact. */
export type Wants = ReadonlyMap<string, Want>;

export function wantsOf(state: ClusterState): Wants {
  const wants = new Map<string, Want>();
  for (const job of state.jobs.values()) {
    const sparesImages = isTakenOverInPlace(state, job.name);
    const add = (service: ServiceSpec, isNeeded: boolean): readonly Want[] =>
      namedBy(service)
        .filter((named) => !sparesImages || named.service === null)
        .map((named) => {
          const blank = {
            isNeeded,
            jobs: new Set<string>(),
            nodes: new Map<string, Set<NodeId>>(),
          };
          const want = wants.get(named.key) ?? { ...named, ...blank };
          wants.set(named.key, want);
          want.isNeeded ||= isNeeded;
          want.jobs.add(job.name);
          return want;
        });
    for (const service of neededServices(state, job)) add(service, true);
    for (const service of new Set(state.versionsOf(job.name).flatMap(({ services }) => services)))
      add(service, false);
    // The replicas of a service share their spec.
    for (const [spec, tasks] of Map.groupBy(state.tasksOfJob(job.name), (task) => task.spec)) {
      const isLive = tasks.some((task) => !isTerminal(task.state));
      const image = add(spec, isLive).find(({ service }) => service !== null);
      for (const { node: id } of tasks.filter((t) => t.state === "running" || t.startedAtMs)) {
        const node = id === null ? undefined : state.nodes.get(id);
        if (image === undefined || node === undefined || isWorker(node)) continue;
        const architecture = architectureOf(spec.options.platform, node.arch);
        image.nodes.set(architecture, (image.nodes.get(architecture) ?? new Set()).add(node.id));
      }
    }
  }
  return wants;
}

/** An export of the images would keep the disk busy, and so lengthen the downtime. */
function isTakenOverInPlace(state: ClusterState, job: string): boolean {
  const home = openTakeOver(state, job)?.node;
  return home !== undefined && state.tasksOfJob(job).every(({ node }) => (node ?? home) === home);
}

/** The artifacts that a service names. */
export function namedBy(
  service: ServiceSpec,
): readonly Omit<Want, "isNeeded" | "jobs" | "nodes">[] {
  const key = imageKeyOf(service);
  const folders = [...(service.folders ?? []), ...(service.seeds ?? [])].map(
    ({ content, source }) => ({
      key: content,
      name: source,
      service: null,
      isPulled: false,
    }),
  );
  if (key === null) return folders;
  return [{ key, name: service.image ?? "", service, isPulled: isPulled(service) }, ...folders];
}

function keysOf(service: ServiceSpec): string {
  return namedBy(service)
    .map(({ key }) => key)
    .join();
}

/** The services as they are, and as a rollback of the job or of one service would make them. */
function neededServices(state: ClusterState, job: Job): readonly ServiceSpec[] {
  const earlier = state
    .versionsOf(job.name)
    .filter(({ hasFailed, version }) => !hasFailed && version < job.version)
    .toReversed();
  const byName = Map.groupBy(
    new Set(earlier.flatMap(({ services }) => services)),
    ({ name }) => name,
  );
  return [
    ...job.spec.services,
    ...(job.rollouts ?? []).flatMap(({ from }) => from?.spec ?? []),
    ...(earlier[0]?.services ?? []),
    ...job.spec.services.flatMap(
      (now) => byName.get(now.name)?.find((old) => keysOf(old) !== keysOf(now)) ?? [],
    ),
  ];
}

/**
 * The artifacts that a node may delete to make room, the least useful first. A registry has the
 * pulled ones too, so they give way to the user's own, but not to each other.
 */
export function spareOf(
  held: readonly Manifest[],
  wants: Wants,
  keepsPulled: boolean,
  ageMsOf: (manifest: Manifest) => number,
): readonly Manifest[] {
  const oldestFirst = held.toSorted((a, b) => a.addedAtMs - b.addedAtMs);
  const isUnused = (manifest: Manifest): boolean => {
    const want = wants.get(manifest.key);
    return want === undefined ? ageMsOf(manifest) > FRESH_MS : !want.isNeeded;
  };
  // What a token has sent must not push out what an admin has.
  const unused = oldestFirst
    .filter(isUnused)
    .toSorted((a, b) => Number(isScoped(b)) - Number(isScoped(a)));
  const pulled = oldestFirst.filter((each) => !isUnused(each) && wants.get(each.key)?.isPulled);
  return keepsPulled ? unused : [...unused, ...pulled];
}
