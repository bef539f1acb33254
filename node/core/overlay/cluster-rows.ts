import type { ClusterState } from "../../../state/cluster.ts";
import { same } from "../../../state/equal.ts";
import type { NodeId, TaskId } from "../../../state/ids.ts";
import { portsOfJob } from "../../../state/indexes.ts";
import type { StateEvent } from "../../../state/outcome.ts";
import { type Changed, Directory } from "../../../state/overlay/directory.ts";
import { internalKeys } from "../../../state/overlay/networks.ts";
import type { EndpointRow, PeerRow, ServiceRow } from "../../../state/overlay/rows.ts";
import { endpointRow, peerRow, publishesOutside, serviceRows } from "./state-rows.ts";
import { type ChangedRow, TopicIndex } from "./topics.ts";
import { EVERYWHERE, topicsOfRow } from "../../../state/overlay/topics.ts";
import { settingsIn } from "../../../state/ingress/proxies.ts";
import { INGRESS_SETTINGS } from "../../../state/names.ts";
import type { IngressSettings } from "../../../state/ingress/routes.ts";
import { listChange } from "../../../lib/list-change.ts";
import { type JobService, servicesByName } from "../../../state/jobs/service-index.ts";
import { type Job } from "../../../state/jobs/job.ts";

/** The rows that have changed. */
export interface News {
  readonly peers: readonly ChangedRow<NodeId>[];
  readonly services: readonly ChangedRow<string>[];
  readonly endpoints: readonly ChangedRow<TaskId>[];
  readonly replaced: Changed;
}

/** Some services of a job. The job may no longer have them. */
interface Part {
  readonly job: Job;
  readonly names: ReadonlySet<string>;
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
    topicsOfRow,
  );
  readonly endpoints: TopicIndex<TaskId, EndpointRow> = new TopicIndex(
    this.directory.endpoints,
    ({ task }) => task,
    topicsOfRow,
  );
  readonly #nodes: Set<NodeId> = new Set();
  readonly #jobs: Set<string> = new Set();
  /** The services that events have named, by job. */
  readonly #services: Map<string, Set<string>> = new Map();
  /** Each job as its rows show it. */
  readonly #shown: Map<string, Job> = new Map();
  readonly #tasks: Set<TaskId> = new Set();
  /** The nodes of the noted tasks. */
  readonly #hosts: Set<NodeId> = new Set();
  /** The keys of each job's service rows. */
  readonly #keys: Map<string, Set<string>> = new Map();
  /** The jobs whose stopped services may still answer ports, which any other job can claim. */
  readonly #stoppingWithPorts: Set<string> = new Set();
  /** The keys of the internal networks, by the job that declares them, and all together. */
  readonly #declared: Map<string, readonly string[]> = new Map();
  #internal: ReadonlySet<string> = new Set();
  /** The level for which the rows were made. A higher one may add to any of them. */
  #featureLevel = 0;
  /** The settings of the ingress, and the content from which they were read. */
  #ingress: { readonly data?: string | undefined; readonly settings: IngressSettings | null } = {
    settings: null,
  };

  /** Call this after each entry. */
  note(events: readonly StateEvent[]): void {
    for (const { type, node, job, service, task } of events) {
      if (type === "task" && task !== null) this.#tasks.add(task);
      if (type === "task" && node !== null) this.#hosts.add(node);
      if (type === "job" && job !== null && service === null) this.#jobs.add(job);
      if (type === "job" && job !== null && service !== null)
        this.#services.set(job, (this.#services.get(job) ?? new Set<string>()).add(service));
      if (type === "node" && node !== null) this.#nodes.add(node);
    }
  }

  /** Notes the tasks of all jobs in the networks whose `internal` these jobs have changed. */
  #followInternal(state: ClusterState, jobs: readonly string[]): void {
    const changed = new Set<string>();
    for (const job of jobs) {
      const spec = state.jobs.get(job)?.spec;
      const before = this.#declared.get(job) ?? [];
      const isWhole = this.#jobs.has(job);
      const keys = spec && (isWhole ? internalKeys(spec) : servicesByName(spec).terms(internalOf));
      const after = keys?.toSorted() ?? [];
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

  /** Notes the nodes whose `workerTopics` or `filteredPorts` may have changed. */
  #followHosts(state: ClusterState): void {
    const [old, data] = [this.#ingress, state.configs.get(INGRESS_SETTINGS)?.data];
    if (data !== old.data) {
      this.#ingress = { data, settings: settingsIn(data ?? "") };
      for (const { settings } of [old, this.#ingress])
        for (const id of settings?.workers ?? []) this.#nodes.add(id);
    }
    const tasks = [
      ...[...this.#tasks].flatMap((id) => state.tasks.get(id) ?? []),
      ...[...this.#jobs].flatMap((job) => state.tasksOfJob(job)),
    ];
    const publishing = new Set(tasks.filter(publishesOutside).flatMap(({ node }) => node ?? []));
    for (const id of this.#hosts.union(publishing)) {
      const known = this.directory.peers.get(id);
      if (!known || !(known.workerTopics || known.filteredPorts || publishing.has(id))) continue;
      const present = peerRow(state.nodes.get(id), state, this.#ingress.settings);
      if (!same(known, present)) this.#nodes.add(id);
    }
    this.#hosts.clear();
  }

  /** The jobs whose stopped services have rows that depend on a changed task or job. */
  *#stoppingJobs(state: ClusterState): Iterable<string> {
    if (this.#jobs.size + this.#services.size > 0) yield* this.#stoppingWithPorts;
    for (const id of this.#tasks) {
      const job = (state.tasks.get(id) ?? this.directory.endpoints.get(id))?.job;
      if (job !== undefined && state.jobs.get(job)?.stopped[0] !== undefined) yield job;
    }
  }

  #serviceRows(state: ClusterState, name: string): readonly ServiceRow[] {
    const job = state.jobs.get(name);
    const rows = serviceRows(job, state);
    const keys = rows.map(({ key }) => key);
    if (keys.length === 0) this.#keys.delete(name);
    else this.#keys.set(name, new Set(keys));
    if (job === undefined) this.#shown.delete(name);
    else this.#shown.set(name, job);
    const isStopping = rows.some((row) => job?.stopped.includes(row.name));
    if (job !== undefined && isStopping && portsOfJob(job).length > 0)
      this.#stoppingWithPorts.add(name);
    else this.#stoppingWithPorts.delete(name);
    return rows;
  }

  /** Returns the services to look at in each job that need not be looked at as a whole. */
  #parts(state: ClusterState): readonly Part[] {
    return [...this.#services].flatMap(([name, named]) => {
      const [old, job] = [this.#shown.get(name), state.jobs.get(name)];
      const names = this.#jobs.has(name) ? null : old && job && touched(old, job, named, state);
      if (job && names) return { job, names };
      this.#jobs.add(name);
      return [];
    });
  }

  /** Returns the rows of these services, and notes their tasks. */
  #partRows(state: ClusterState, { job, names }: Part): readonly ServiceRow[] {
    const services = servicesByName(job.spec).inOrder(names);
    const rows = serviceRows(
      job,
      state,
      services.map(({ spec }) => spec),
    );
    const keys = this.#keys.get(job.name) ?? new Set();
    for (const name of names) {
      keys.delete(`${job.name}.${name}`);
      for (const { task } of this.directory.endpointsOf(`${job.name}.${name}`))
        this.#tasks.add(task);
      for (const task of [...(state.slotsOfJob(job.name).get(name)?.values() ?? [])].flat())
        if (task.address !== null) this.#tasks.add(task.id);
    }
    for (const { key } of rows) keys.add(key);
    if (keys.size === 0) this.#keys.delete(job.name);
    else this.#keys.set(job.name, keys);
    this.#shown.set(job.name, job);
    return rows;
  }

  /** Brings the directory up to date. Returns null if nothing has happened. */
  refresh(state: ClusterState): News | null {
    const { directory } = this;
    if (directory.range === null || this.#featureLevel !== state.featureLevel) {
      this.#featureLevel = state.featureLevel;
      for (const node of state.nodes.keys()) this.#nodes.add(node);
      for (const job of state.jobs.keys()) this.#jobs.add(job);
    }
    this.#followHosts(state);
    const parts = this.#parts(state);
    if (this.#nodes.size + this.#jobs.size + this.#tasks.size + parts.length === 0) return null;
    const [nodes, jobs] = [[...this.#nodes], [...this.#jobs]];
    this.#followInternal(state, [...jobs, ...parts.map(({ job }) => job.name)]);
    const keysOf = (job: string): readonly string[] => [...(this.#keys.get(job) ?? [])];
    const known = [
      ...nodes.flatMap((node) => directory.endpointsOn(node)),
      ...jobs.flatMap(keysOf).flatMap((key) => directory.endpointsOf(key)),
    ];
    const renewed = [...new Set([...jobs, ...this.#stoppingJobs(state)])];
    const oldKeys = [
      ...renewed.flatMap(keysOf),
      ...parts.flatMap(({ job, names }) => Array.from(names, (name) => `${job.name}.${name}`)),
    ];
    const services = [
      ...renewed.flatMap((job) => this.#serviceRows(state, job)),
      ...parts.flatMap((part) => this.#partRows(state, part)),
    ];
    // The row of a lost task also depends on its node and its job.
    const related = [
      ...nodes.flatMap((node) => state.tasksOfNode(node)),
      ...jobs.flatMap((job) => (this.#keys.has(job) ? state.tasksOfJob(job) : [])),
    ];
    for (const { id, address } of related) if (address !== null) this.#tasks.add(id);
    for (const { task } of known) this.#tasks.add(task);
    // The role of a lost task depends on the other tasks of its service.
    const withRoles = [...this.#tasks].flatMap((id) => {
      const task = state.tasks.get(id);
      return task?.spec.active === undefined ? [] : `${task.job}.${task.service}`;
    });
    for (const key of new Set(withRoles))
      for (const row of directory.endpointsOf(key))
        if (row.state === "unknown") this.#tasks.add(row.task);
    const tasks = [...this.#tasks];
    for (const noted of [this.#nodes, this.#jobs, this.#services, this.#tasks]) noted.clear();
    const endpoints = tasks.flatMap(
      (task) => endpointRow(state.tasks.get(task), state, this.#internal) ?? [],
    );
    const { settings } = this.#ingress;
    const peers = nodes.flatMap((id) => peerRow(state.nodes.get(id), state, settings) ?? []);
    const change = {
      range: state.overlayRange,
      peers: { upsert: peers, remove: nodes },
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

/**
 * The services whose rows may differ since `old`, if events have named only single services. Null
 * stands for all.
 */
function touched(
  old: Job,
  job: Job,
  named: ReadonlySet<string>,
  state: ClusterState,
): ReadonlySet<string> | null {
  if (old.stopped.length + job.stopped.length > 0 || job.spec.services.length === 1) return null;
  const rows = servicesByName(job.spec);
  const { gone, come } = listChange(old.spec.services, job.spec.services);
  // Routes depend on the job's history, and the task of a renamed service on its heir.
  const routed = rows.where(routedOf, "routed").map(({ spec }) => spec);
  const removed = new Set(job.removed?.map(({ service }) => service));
  const renamed = [...state.slotsOfJob(job.name).keys()].filter(
    (name) => !rows.has(name) && !removed.has(name),
  );
  return new Set([...named, ...renamed, ...[...gone, ...come, ...routed].map(({ name }) => name)]);
}

function routedOf({ spec }: JobService): readonly string[] {
  return spec.routes === undefined ? [] : ["routed"];
}

function internalOf({ job, spec }: JobService): readonly string[] {
  return internalKeys({ name: job, services: [spec] });
}
