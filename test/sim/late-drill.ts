import { Prng } from "../../lib/prng.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isUp } from "../../state/tasks/task.ts";
import { jobPut, serviceSpec } from "../fixtures/cluster.ts";
import { awaits, ONCE } from "../fixtures/release-cluster.ts";
import { managerBut, waitFor } from "./partition-drills.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

const JOB = "late";
const REPLICAS = 2;
const WAIT_MS = 120_000;
const RETRY_MS = 2_000;
const KINDS = ["good", "crashing", "unmigrated"] as const;
const TINY = { image: "sim", reservations: { cpuMilli: 0, memoryMib: 0, diskMib: 0 } };

/**
 * Submits a release before the tasks of the last one are healthy. They serve during its migration,
 * and must remain if it fails. Does nothing if the cluster cannot have this drill. `replay`
 * runs the general checkers, which name the cause of a failure better.
 */
export function updateLateStarters(world: SimWorld, replay: () => void): void {
  if (managerBut(world, null) === undefined) return;
  const prng = new Prng(world.options.seed ^ 0x1a7e);
  const [kind, mustRun] = [prng.pick(KINDS), prng.chance(500)];
  const hasBegun = (state: ClusterState): boolean =>
    state.tasksOfJob(JOB).filter((task) => (mustRun ? task.startedAtMs : task.node) !== null)
      .length >= REPLICAS;
  submit(world, [web("old")]);
  if (!waitFor(world, null, WAIT_MS, hasBegun)) return;
  world.count(`${kind} release for late starters`);
  const command = ["exit", kind === "unmigrated" ? "1" : "0", "after", "8000"];
  const crash = kind === "crashing" && { command: ["exit", "1", "after", "200"] };
  submit(world, [
    { ...web("new"), ...awaits("migrate"), ...crash },
    serviceSpec("migrate", { ...TINY, ...ONCE, command }),
  ]);
  const wanted = kind === "good" ? "new" : "old";
  const isOver = (state: ClusterState): boolean =>
    state.jobs.get(JOB)?.rollouts?.[0]?.state === "done" &&
    state
      .tasksOfJob(JOB)
      .filter((task) => isUp(task) && task.spec.environment["VERSION"] === wanted).length ===
      REPLICAS;
  const hasEnded = waitFor(world, null, WAIT_MS, isOver);
  replay();
  if (!hasEnded)
    throw new Violation("liveness", `no rollout leads the ${kind} release to ${wanted} tasks`);
}

function web(version: string): ServiceSpec {
  const check = { test: ["CMD", "pass", "after", "1500"], intervalMs: 500, retries: 10 };
  return serviceSpec("web", {
    ...TINY,
    command: ["run"],
    environment: { VERSION: version },
    replicas: REPLICAS,
    health: { ...check, timeoutMs: null, startPeriodMs: null, startIntervalMs: null },
    update: { monitorMs: 300 },
  });
}

/** Repeats the request until the job has these services, because a manager may not answer. */
function submit(world: SimWorld, services: readonly ServiceSpec[]): void {
  const manager = managerBut(world, null);
  const known = manager?.node?.replica.state.jobs.get(JOB)?.spec.services.length ?? 0;
  if (known >= services.length) return;
  const [key, command] = [`${JOB}-${services.length}`, jobPut(JOB, ...services)];
  manager?.request({ kind: "write", key, command }, RETRY_MS, () => {});
  world.queue.after(RETRY_MS, () => submit(world, services));
}
