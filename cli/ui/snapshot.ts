import type { DomainView, IngressView } from "../../contract/ingress.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { type Fault, faultOf } from "../../lib/errors.ts";
import type { Client } from "../client/client.ts";
import { LIST_MS, type Overview, readOverview } from "../overview.ts";

/** The cluster as `orch ui` has last read it. */
export interface Snapshot extends Overview {
  /** By job. */
  readonly tasks: ReadonlyMap<string, readonly TaskView[]>;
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
  conditions: [],
  ingress: { status: null, domains: null, fault: null },
};

/** One read of all tasks is quicker than more reads than this. */
const MAX_SINGLE_JOBS = 8;

/**
 * Reads the manager's state. The list of tasks is long, so this reads only those of the `changed`
 * jobs, and of jobs that look different from `before`. Throws OrchError.
 */
export async function readSnapshot(
  client: Pick<Client, "get">,
  before: Snapshot,
  changed: ReadonlySet<string> | "all",
): Promise<Snapshot> {
  const overview = await readOverview(client, "manager");
  const { nodes, jobs } = overview;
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
  const fresh = await readTasks(
    client,
    due.map(({ name }) => name),
  );
  const tasks = jobs.map(
    ({ name }) => [name, fresh.get(name) ?? before.tasks.get(name) ?? []] as const,
  );
  return { ...before, ...overview, tasks: new Map(tasks) };
}

/** Reads what a node knows without a manager. Throws OrchError if none answers. */
export async function readStale(client: Pick<Client, "get">, holdsLog: boolean): Promise<Snapshot> {
  const overview = await readOverview(client, holdsLog ? "log" : "gossip");
  const names = overview.jobs.map(({ name }) => name);
  return { ...EMPTY, ...overview, tasks: await readTasks(client, names, "stale") };
}

/** The result has an entry for each of the jobs. */
async function readTasks(
  client: Pick<Client, "get">,
  jobs: readonly string[],
  consistency?: "stale",
): Promise<Snapshot["tasks"]> {
  const list = (job?: string): Promise<readonly TaskView[]> =>
    client.get("/v1/tasks", { job, consistency }, LIST_MS);
  const all = jobs.length > MAX_SINGLE_JOBS ? await list().catch(unless("too-large")) : null;
  const byJob = all === null ? null : Map.groupBy(all, ({ job }) => job);
  const tasks = new Map<string, readonly TaskView[]>();
  for (const job of jobs) {
    const own = byJob ? byJob.get(job) : await list(job).catch(unless("not-found"));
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
