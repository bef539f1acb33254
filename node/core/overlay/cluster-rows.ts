import type { ClusterState } from "../../../state/cluster.ts";
import { same } from "../../../state/equal.ts";
import type { NodeId, TaskId } from "../../../state/ids.ts";
import type { StateEvent } from "../../../state/outcome.ts";
import { type Changed, Directory } from "../../../state/overlay/directory.ts";
import { internalKeys } from "../../../state/overlay/networks.ts";
import type { EndpointRow, PeerRow, ServiceRow } from "../../../state/overlay/rows.ts";
import { endpointRow, peerRow, serviceRows } from "./state-rows.ts";
import { type ChangedRow, EVERYWHERE, jobTopic, networkTopic, TopicIndex } from "./topics.ts";

/** The rows that have changed. */
export interface News {
  readonly peers: readonly ChangedRow<NodeId>[];
  readonly services: readonly ChangedRow<string>[];
  readonly endpoints: readonly ChangedRow<TaskId>[];
  readonly replaced: Changed;
}

function topicsOf(row: ServiceRow | EndpointRow): readonly string[] {
  const { job, ports, networks } = row;
  if (ports.length > 0 || "takenPorts" in row) return [EVERYWHERE];
  const keys = networks.map((network) => (typeof network === "string" ? network : network.key));
  return [jobTopic(job), ...keys.map(networkTopic)];
}

/** The overlay's rows for the whole cluster. It looks only at what the events name. */
export class ClusterRows {
  readonly directory: Directory = new Directory();
  readonly peers: TopicIndex<NodeId, PeerRow> = new TopicIndex(
    this.directory.peers,
    ({ node }) => node,
    () => [EVERYWHERE],
  );
  readonly services: TopicIndex<string, ServiceRow> = new TopicIndex(
    this.directory.services,
    ({ key }) => key,
    topicsOf,
  );
  readonly endpoints: TopicIndex<TaskId, EndpointRow> = new TopicIndex(
    this.directory.endpoints,
    ({ task }) => task,
    topicsOf,
  );
  readonly #nodes: Set<NodeId> = new Set();
  readonly #jobs: Set<string> = new Set();
  readonly #tasks: Set<TaskId> = new Set();
  /** The keys of each job's service rows. */
  readonly #keys: Map<string, readonly string[]> = new Map();
  /** The keys of the internal networks, by the job that declares them, and all together. */
  readonly #declared: Map<string, readonly string[]> = new Map();
  #internal: ReadonlySet<string> = new Set();

  /** Call this after each entry. */
  note(events: readonly StateEvent[]): void {
    for (const { type, node, job, task } of events) {
      if (type === "task" && task !== null) this.#tasks.add(task);
      if (type === "job" && job !== null) this.#jobs.add(job);
      if (type === "node" && node !== null) this.#nodes.add(node);
    }
  }

  /** Notes the tasks of all jobs in the networks whose `internal` these jobs have changed. */
  #followInternal(state: ClusterState, jobs: readonly string[]): void {
    const changed = new Set<string>();
    for (const job of jobs) {
      const spec = state.jobs.get(job)?.spec;
      const before = this.#declared.get(job) ?? [];
      const after = spec === undefined ? [] : internalKeys(spec);
      if (same(before, after)) continue;
      for (const key of [...before, ...after]) changed.add(key);
      if (after.length === 0) this.#declared.delete(job);
      else this.#declared.set(job, after);
    }
    if (changed.size === 0) return;
    this.#internal = new Set([...this.#declared.values()].flat());
    for (const { task, networks } of this.directory.endpoints.values())
      if (networks.some((key) => changed.has(key))) this.#tasks.add(task);
  }

  /** Brings the directory up to date. Returns null if nothing has happened. */
  refresh(state: ClusterState): News | null {
    const { directory } = this;
    if (directory.range === null) {
      for (const node of state.nodes.keys()) this.#nodes.add(node);
      for (const job of state.jobs.keys()) this.#jobs.add(job);
    }
    if (this.#nodes.size + this.#jobs.size + this.#tasks.size === 0) return null;
    const [nodes, jobs] = [[...this.#nodes], [...this.#jobs]];
    this.#followInternal(state, jobs);
    const oldKeys = jobs.flatMap((job) => this.#keys.get(job) ?? []);
    const services = jobs.flatMap((job) => {
      const rows = serviceRows(state.jobs.get(job));
      if (rows.length === 0) this.#keys.delete(job);
      else
        this.#keys.set(
          job,
          rows.map(({ key }) => key),
        );
      return rows;
    });
    // The row of a lost task also depends on its node and its job.
    const related = [
      ...nodes.flatMap((node) => state.tasksOfNode(node)),
      ...jobs.flatMap((job) => (this.#keys.has(job) ? state.tasksOfJob(job) : [])),
    ];
    const known = [
      ...nodes.flatMap((node) => directory.endpointsOn(node)),
      ...oldKeys.flatMap((key) => directory.endpointsOf(key)),
    ];
    for (const { id, address } of related) if (address !== null) this.#tasks.add(id);
    for (const { task } of known) this.#tasks.add(task);
    const tasks = [...this.#tasks];
    for (const noted of [this.#nodes, this.#jobs, this.#tasks]) noted.clear();
    const endpoints = tasks.flatMap(
      (task) => endpointRow(state.tasks.get(task), state, this.#internal) ?? [],
    );
    const change = {
      range: state.overlayRange,
      peers: { upsert: nodes.flatMap((id) => peerRow(state.nodes.get(id)) ?? []), remove: nodes },
      services: { upsert: services, remove: oldKeys },
      endpoints: { upsert: endpoints, remove: tasks },
    };
    const replaced = directory.apply(change, false);
    return {
      peers: this.peers.update(replaced.peers),
      services: this.services.update(replaced.services),
      endpoints: this.endpoints.update(replaced.endpoints),
      replaced,
    };
  }
}
