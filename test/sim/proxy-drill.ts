import type { ClusterState } from "../../state/cluster.ts";
import type { TaskId } from "../../state/ids.ts";
import { counts, openRollout } from "../../state/jobs/rollout.ts";
import type { Task } from "../../state/tasks/task.ts";
import { jobPut, liveOf, managerBut, waitFor } from "./partition-drills.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

const JOB = "proxied";
const REPLICAS = 5;
const WAIT_MS = 120_000;
const RETRY_MS = 200;
/** Traefik's 5 s, and a part of the time that it may take to use the answer. */
const POLL_MS = 6_000;

/**
 * Updates a service whose new tasks pass so quickly that a proxy may know only old ones. Each task
 * that the proxy knows must run until its next poll. In some runs, the manager changes meanwhile.
 */
export function updateBehindProxy(world: SimWorld): void {
  submit(world, "1");
  if (!waitFor(world, null, WAIT_MS, (state) => serving(state, "1").length === REPLICAS)) return;
  world.count("update behind a proxy");
  submit(world, "2");
  let known: readonly TaskId[] = [];
  let pollAtMs = 0;
  let transfers = world.options.seed % 2 === 0;
  const isDone = waitFor(world, null, WAIT_MS, (state) => {
    const gone = known.find((task) => !runs(world, task));
    if (gone !== undefined)
      throw new Violation("poll before stop", `the proxy still knows ${gone}, which has ended`);
    if (world.queue.nowMs >= pollAtMs) {
      pollAtMs = world.queue.nowMs + POLL_MS;
      known = [...serving(state, "1"), ...serving(state, "2")].map(({ id }) => id);
    }
    const updated = serving(state, "2").length;
    if (transfers && updated >= 3) {
      transfers = false;
      managerBut(world, null)?.deliver({ kind: "transfer" });
    }
    const job = state.jobs.get(JOB);
    return job !== undefined && updated === REPLICAS && openRollout(job, "web") === null;
  });
  if (!isDone) throw new Violation("liveness", `the update of ${JOB} does not end`);
}

function submit(world: SimWorld, version: string): void {
  const put = jobPut(JOB, "at-least-one", false);
  const changes = {
    replicas: REPLICAS,
    environment: { VERSION: version },
    labels: { "traefik.enable": "true" },
    update: { monitorMs: 300 },
  };
  const services = put.spec.services.map((service) => Object.assign({}, service, changes));
  const command = { ...put, spec: { ...put.spec, services } };
  const request = { kind: "write", key: `${JOB}-${version}`, command } as const;
  const again = (): void => world.queue.after(RETRY_MS, () => submit(world, version));
  const manager = managerBut(world, null);
  if (manager === undefined) return again();
  manager.request(request, WAIT_MS, (response) => {
    if (response.kind === "refused" && response.fault.code === "overloaded") again();
  });
}

function serving(state: ClusterState, version: string): readonly Task[] {
  return liveOf(state, JOB).filter(
    (task) => counts(task) && task.address !== null && task.spec.environment["VERSION"] === version,
  );
}

function runs(world: SimWorld, task: TaskId): boolean {
  const hosts = [...world.hosts.values()];
  return hosts.some(({ machine }) => machine.containers.get(task)?.status.state === "running");
}
