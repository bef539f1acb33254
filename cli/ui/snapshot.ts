import type { ClusterView } from "../../contract/cluster.ts";
import type { DomainView, IngressView } from "../../contract/ingress.ts";
import type { JobView } from "../../contract/jobs.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { type Fault, faultOf } from "../../lib/errors.ts";
import { type Client, MANAGER_MS } from "../client/client.ts";

/** The cluster as `orch ui` has last read it. */
export interface Snapshot {
  /** Null if the answering node knows only the nodes. There are no jobs or tasks then. */
  readonly cluster: ClusterView | null;
  readonly nodes: readonly NodeView[];
  readonly jobs: readonly JobView[];
  /** By job. */
  readonly tasks: ReadonlyMap<string, readonly TaskView[]>;
  /** The tasks at which updates have failed, by job. They have often ended, and left `tasks`. */
  readonly culprits: ReadonlyMap<string, readonly TaskView[]>;
  readonly ingress: IngressSeen;
}

/** A part is null until it has been read. */
export interface IngressSeen {
  readonly status: IngressView | null;
  readonly domains: readonly DomainView[] | null;
  /** Why the last read has failed. */
  readonly fault: Fault | null;
}

export const EMPTY: Snapshot = {
  cluster: null,
  nodes: [],
  jobs: [],
  tasks: new Map(),
  culprits: new Map(),
  ingress: { status: null, domains: null, fault: null },
};

/** One read of all tasks is quicker than more reads than this. */
const MAX_SINGLE_JOBS = 8;
/** A long list may take this long on a slow link. */
const LIST_MS = 15_000;
const STALE = "consistency=stale";

type Reader = Pick<Client, "get">;

/**
 * Reads the manager's state. The list of tasks is long, so this reads only those of the `changed`
 * jobs, and of jobs that look different from `before`. Throws OrchError.
 */
export async function readSnapshot(
  client: Reader,
  before: Snapshot,
  changed: ReadonlySet<string> | "all",
): Promise<Snapshot> {
  const cluster = await client.get<ClusterView>("/v1/cluster", MANAGER_MS);
  const [nodes, jobs] = await Promise.all([
    client.get<readonly NodeView[]>("/v1/nodes", LIST_MS),
    client.get<readonly JobView[]>("/v1/jobs", LIST_MS),
  ]);
  const earlier = new Map(before.jobs.map((job) => [job.name, JSON.stringify(job)]));
  // What the view of a task says about its node.
  const facts = new Map(before.nodes.map((node) => [node.id, node]));
  const isAll =
    changed === "all" ||
    nodes.some(({ id, name, engineLostAt }) => {
      const old = facts.get(id);
      return old !== undefined && (old.name !== name || old.engineLostAt !== engineLostAt);
    });
  const due = jobs.filter(
    (job) => isAll || changed.has(job.name) || earlier.get(job.name) !== JSON.stringify(job),
  );
  const culprits = new Map<string, readonly TaskView[]>();
  for (const job of due) culprits.set(job.name, await readCulprits(client, job));
  const merged = (fresh: Snapshot["tasks"], old: Snapshot["tasks"]): Snapshot["tasks"] =>
    new Map(jobs.map(({ name }) => [name, fresh.get(name) ?? old.get(name) ?? []]));
  const tasks = merged(
    await readTasks(
      client,
      due.map(({ name }) => name),
      "",
    ),
    before.tasks,
  );
  return { ...before, cluster, nodes, jobs, tasks, culprits: merged(culprits, before.culprits) };
}

/** Reads what a node knows without a manager. Throws OrchError if none answers. */
export async function readStale(client: Reader, holdsLog: boolean): Promise<Snapshot> {
  const nodes = await client.get<readonly NodeView[]>(`/v1/nodes?${STALE}`, MANAGER_MS);
  if (!holdsLog) return { ...EMPTY, nodes };
  const cluster = await client.get<ClusterView>(`/v1/cluster?${STALE}`, MANAGER_MS);
  const jobs = await client.get<readonly JobView[]>(`/v1/jobs?${STALE}`, LIST_MS);
  const names = jobs.map(({ name }) => name);
  return { ...EMPTY, cluster, nodes, jobs, tasks: await readTasks(client, names, STALE) };
}

async function readCulprits(
  client: Reader,
  { name: job, services }: JobView,
): Promise<readonly TaskView[]> {
  const culprits: TaskView[] = [];
  for (const { name: service, rollout } of services) {
    // The API names the version and the slot only in this sentence.
    const [, version, slot] =
      /^version (\d+) failed, because the new task of (\S+)/.exec(rollout?.failure ?? "") ?? [];
    if (slot === undefined) continue;
    const query = new URLSearchParams({ job, service, all: "true" });
    const all = await client
      .get<readonly TaskView[]>(`/v1/tasks?${query}`, LIST_MS)
      .catch(unless("not-found"));
    const task = all?.findLast(
      (each) => each.slot === `${job}.${slot}` && each.version === Number(version),
    );
    if (task !== undefined) culprits.push(task);
  }
  return culprits;
}

/** The result has an entry for each of the jobs. */
async function readTasks(
  client: Reader,
  jobs: readonly string[],
  query: string,
): Promise<Snapshot["tasks"]> {
  const list = (filter: string): Promise<readonly TaskView[]> =>
    client.get<readonly TaskView[]>(`/v1/tasks?${filter}${query}`, LIST_MS);
  const all = jobs.length > MAX_SINGLE_JOBS ? await list("").catch(unless("too-large")) : null;
  const byJob = all === null ? null : Map.groupBy(all, ({ job }) => job);
  const tasks = new Map<string, readonly TaskView[]>();
  for (const job of jobs) {
    const own = byJob ? byJob.get(job) : await list(`job=${job}&`).catch(unless("not-found"));
    tasks.set(job, own ?? []);
  }
  return tasks;
}

function unless(code: "too-large" | "not-found"): (error: unknown) => null {
  return (error) => {
    if (faultOf(error).code === code) return null;
    throw error;
  };
}
