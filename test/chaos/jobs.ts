import type { JobView } from "../../contract/jobs/jobs.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { until } from "../fixtures/node-process.ts";
import { environmentOf, runs, taskProcesses } from "../fixtures/orch-process.ts";
import type { ProcessCluster } from "../fixtures/process-cluster.ts";

/**
 * Submits jobs to the tested cluster, and checks that all their tasks run and nothing else does.
 */

const FIXED = ["shop", "mail", "maps"] as const;
const REPLICAS = 4;
const SETTLE_MS = 120_000;
/**
 * An environment variable of the tasks. Some changes of a job give it a new number, which shows
 * whether a task is out of date.
 */
const MARK = "CHAOS_CHANGE";

/** The tasks of a job that must run at the end. */
export interface WantedJob {
  readonly name: string;
  readonly version: number;
  readonly replicas: number;
  /**
   * The number that each task must have in the variable `MARK`; null for a job that never changes.
   */
  readonly change: number | null;
  /**
   * An argument that only the task's main process has. The task's other processes are then ignored.
   * Null means that no process is ignored.
   */
  readonly word: string | null;
}

/** Jobs that do not change during a run. */
export const FIXED_JOBS: readonly WantedJob[] = FIXED.map((name) => ({
  name,
  version: 1,
  replicas: REPLICAS,
  change: null,
  word: null,
}));

/**
 * Submits the jobs that never change. Each of their processes ends after `lifeSeconds` at the
 * latest.
 */
export async function startJobs(cluster: ProcessCluster, lifeSeconds: number): Promise<void> {
  for (const name of FIXED) await submit(cluster, name, sleepers(lifeSeconds, REPLICAS, null));
}

/** Submits a job through the first node. Throws if it is refused. */
export async function submit(
  cluster: ProcessCluster,
  name: string,
  compose: string,
): Promise<void> {
  const [node] = cluster.nodes;
  if (node === undefined) return;
  const { status, text } = await node.ask({
    method: "PUT",
    path: `/v1/jobs/${name}`,
    headers: { "content-type": "application/json", "orch-timeout": "15000" },
    body: JSON.stringify({ compose }),
    timeoutMs: 20_000,
  });
  if (status !== 200) throw new Error(`job ${name}: ${status} ${text}`);
}

/** A Compose file with one service `web`, whose tasks only sleep. */
export function sleepers(lifeSeconds: number, replicas: number, change: number | null): string {
  return [
    "services:",
    "  web:",
    `    command: [sh, -c, 'exec sleep ${lifeSeconds}']`,
    ...(change === null ? [] : [`    environment: {${MARK}: "${change}"}`]),
    "    stop_grace_period: 1s",
    `    deploy: {replicas: ${replicas}, resources: {reservations: {cpus: "0.01", memory: 8m}},`,
    // The clients count the versions, so a fault must neither roll an update back nor pause it.
    "      update_config: {monitor: 0s, order: stop-first, failure_action: continue}}",
    "",
  ].join("\n");
}

/**
 * Waits until each wanted slot runs exactly once, according to the cluster and to the machine. If
 * this takes too long, throws an error that contains the differences.
 */
export async function settledJobs(
  cluster: ProcessCluster,
  wanted: readonly WantedJob[],
): Promise<void> {
  let problem = "";
  await until(
    () => `tasks do not settle: ${problem}`,
    async () => {
      try {
        problem = await unsettled(cluster, wanted);
      } catch (error) {
        problem = error instanceof Error ? error.message : "no answer";
      }
      return problem === "" ? true : null;
    },
    SETTLE_MS,
    100,
  );
}

async function unsettled(cluster: ProcessCluster, wanted: readonly WantedJob[]): Promise<string> {
  const [node] = cluster.nodes;
  if (node === undefined) return "no nodes";
  const jobs = await node.get<readonly JobView[]>("/v1/jobs");
  const different = unlike(
    jobs.map((job) => `${job.name} ${job.version} desired ${desiredOf(job)}`),
    wanted.map((job) => `${job.name} ${job.version} desired ${job.replicas}`),
  );
  if (different !== "") return `jobs: ${different}`;
  const tasks = await node.get<readonly TaskView[]>("/v1/tasks");
  const slots = wanted.flatMap(({ name, replicas }) =>
    Array.from({ length: replicas }, (_, n) => `${name}.web.${n + 1} running`),
  );
  const placed = unlike(
    tasks.map(({ slot, state }) => `${slot} ${state}`),
    slots,
  );
  return placed === "" ? foundOtherwise(cluster, tasks, wanted) : `by the cluster: ${placed}`;
}

/**
 * Describes the differences between the cluster's tasks and the machine's processes, including
 * those of nodes that have left.
 */
function foundOtherwise(
  cluster: ProcessCluster,
  tasks: readonly TaskView[],
  wanted: readonly WantedJob[],
): string {
  const jobOf = new Map(tasks.map(({ id, job }) => [id, wanted.find(({ name }) => name === job)]));
  const found = taskProcesses(cluster.ids)
    .filter(({ pid, task }) => {
      const word = jobOf.get(task)?.word ?? null;
      return word === null || runs(pid, word);
    })
    .map(({ pid, task, slot, node }) => `${slot} ${task} on ${node}${markOf(pid)}`);
  const known = tasks.map(({ id, slot, node }) => {
    const change = jobOf.get(id)?.change ?? null;
    return `${slot} ${id} on ${node}${change === null ? "" : ` of change ${change}`}`;
  });
  const different = unlike(found, known);
  return different === "" ? "" : `by the machine: ${different}`;
}

function markOf(pid: number): string {
  const mark = environmentOf(pid).find((word) => word.startsWith(`${MARK}=`));
  return mark === undefined ? "" : ` of change ${mark.slice(MARK.length + 1)}`;
}

function desiredOf({ services }: JobView): number {
  return services.reduce((sum, { desired }) => sum + desired, 0);
}

/**
 * Describes the differences between two lists, whose order does not matter; empty if there are
 * none.
 */
function unlike(found: readonly string[], wanted: readonly string[]): string {
  const rest = [...wanted];
  const extra = found.filter((each) => {
    const at = rest.indexOf(each);
    if (at >= 0) rest.splice(at, 1);
    return at < 0;
  });
  const told = [
    ...extra.toSorted().map((each) => `there is ${each}`),
    ...rest.toSorted().map((each) => `there is no ${each}`),
  ];
  return told.join(", ");
}
