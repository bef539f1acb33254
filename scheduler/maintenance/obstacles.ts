import type { ClusterState } from "../../state/cluster.ts";
import { pathMounts } from "../../state/jobs/host-paths.ts";
import type { Job } from "../../state/jobs/job.ts";
import { PRIMARY_SLOT, primariesOf } from "../../state/schemas/services/sidecar.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isTerminal, type Task } from "../../state/tasks/task.ts";
import { anonymousName, pathName } from "../../state/tasks/volume.ts";
import { NO_FAILED_NODES } from "../failed-nodes.ts";
import { NodeChoice } from "../placement/choice.ts";
import { DataPlaces } from "../placement/data-places.ts";
import { isEligible, type NoNodeFits } from "../placement/filter.ts";
import type { NodePool } from "../placement/node-pool.ts";
import { overlapsOf } from "../placement/path-groups.ts";
import { PathHomes } from "../placement/path-homes.ts";
import { type TieKind, tiesOf } from "../../state/data/ties.ts";

/** What binds a task to its node, whatever room the other nodes have. */
type Bond =
  | { readonly code: "data"; readonly volume: string }
  | { readonly code: "tie"; readonly ties: readonly TieKind[] }
  /** The task shares a network with `ipam`, or a sidecar, with other services on its node. */
  | { readonly code: "group" }
  | { readonly code: "primary"; readonly service: string };

/** The nodes that have room lack these paths, or the services that use them too. */
interface Files {
  readonly code: "files";
  readonly paths: readonly string[];
}

export type Obstacle = Bond | Files | NoNodeFits;

/** Finds out why tasks cannot move to another node. It reserves nothing. */
export class Obstacles {
  readonly #state: ClusterState;
  readonly #pool: () => NodePool;
  readonly #data: DataPlaces;
  readonly #homes: PathHomes;
  readonly #choices = new Map<ServiceSpec, NodeChoice>();

  constructor(state: ClusterState, pool: () => NodePool) {
    this.#state = state;
    this.#pool = pool;
    this.#data = new DataPlaces(state);
    this.#homes = new PathHomes(state, this.#data);
  }

  /** Returns why the task cannot move now, or null if it can. */
  of(job: Job, task: Task): Obstacle | null {
    if (replacementOf(this.#state, task) !== undefined) return null;
    const bond = this.bondOf(job, task);
    if (bond !== null) return bond;
    const [service] = primariesOf(task.spec.options);
    if (service === undefined) return this.#lackOfRoom(task) ?? this.#lackOfFiles(job, task);
    const primary = this.#state.tasksOfSlot(job.name, service, PRIMARY_SLOT).at(-1);
    if (primary?.node !== task.node || primary.desired === "stopped") return null;
    const stays =
      isTerminal(primary.state) ||
      (this.#lackOfRoom(primary) ?? this.#lackOfFiles(job, primary)) !== null;
    return stays ? { code: "primary", service } : null;
  }

  bondOf(job: Job, task: Task): Bond | null {
    const data = this.#data.of(job, task.spec);
    const volume = data?.placesOf(task.slot)[0]?.volume ?? this.#writtenBeside(job, task);
    // No key frees a task from a named volume or a path.
    const isAnonymous = volume === anonymousName(job.name, task.service);
    const ties = isAnonymous ? tiesOf(this.#state, job, task.spec) : data?.tieOf(task.slot)?.ties;
    if (ties?.[0] !== undefined) return { code: "tie", ties };
    if (volume !== undefined) return { code: "data", volume };
    if (data === null) return null;
    const primaries = new Set(data.group.services.flatMap(({ options }) => primariesOf(options)));
    return data.group.isOnOneNode || primaries.size > 1 ? { code: "group" } : null;
  }

  /** Returns the data that the task reads on its node, and that another service writes. */
  #writtenBeside(job: Job, { spec, node }: Task): string | undefined {
    if (node === null) return undefined;
    return overlapsOf(job, spec)
      .map(({ written }) => pathName(job.name, written))
      .find((name) => this.#data.hasData(node, name));
  }

  /** Call this after `#lackOfRoom`. The placer keeps such a task on its node too. */
  #lackOfFiles(job: Job, { spec, slot, node }: Task): Files | null {
    const [home, choice] = [this.#homes.of(job, spec), this.#choices.get(spec)];
    if (home === null || choice === undefined) return null;
    const possible = this.#pool().drafts.filter((draft) =>
      draft.record.id === node
        ? isEligible(draft.record, spec)
        : choice.exclusionOf(draft) === null,
    );
    const best = home.best(slot, possible, NO_FAILED_NODES);
    const stays = best?.every(({ record }) => record.id === node) === true;
    return stays ? { code: "files", paths: pathMounts(spec).map(({ path }) => path) } : null;
  }

  #lackOfRoom({ job, service, spec, node }: Task): NoNodeFits | null {
    const slots = this.#state.slotsOfJob(job).get(service)?.values() ?? [];
    const choice = this.#choices.get(spec) ?? new NodeChoice(this.#pool(), spec, slots);
    this.#choices.set(spec, choice);
    const { drafts } = this.#pool();
    const hasRoom = drafts.some((draft) => draft.record.id !== node && choice.fits(draft));
    return hasRoom ? null : choice.explainNoFit();
  }
}

/** Returns the task that starts on another node to take this task's place, if there is one. */
export function replacementOf(state: ClusterState, task: Task): Task | undefined {
  return state
    .tasksOfSlot(task.job, task.service, task.slot)
    .find((other) => isPlaced(other) && other.node !== task.node);
}

/** Whether the task is on a node and should run there. */
export function isPlaced({ node, desired, state }: Task): boolean {
  return node !== null && desired === "running" && !isTerminal(state);
}
