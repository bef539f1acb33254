import { Prng } from "../../lib/prng.ts";
import type { UserCommand } from "../../node/core/request.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { counts, type Rollout } from "../../state/jobs/rollout.ts";
import type { Task } from "../../state/tasks/task.ts";
import { CanaryTraffic } from "../fixtures/canary-traffic.ts";
import { jobPut, liveOf, managerBut, waitFor } from "./partition-drills.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

const JOB = "canaried";
const REPLICAS = 3;
const WAIT_MS = 180_000;
const RETRY_MS = 200;
const SECOND_MS = 1_000;
const DOWN_MS = 4_000;
const KINDS = ["good", "bad", "unvisited", "outage"] as const;
type Kind = (typeof KINDS)[number];

/**
 * Updates a service with a canary, while the manager or another node crashes. A bad release must
 * never replace an old task, and any other one must end up in all slots.
 */
export function updateWithCanary(world: SimWorld): void {
  const prng = new Prng(world.options.seed ^ 0xca9a);
  const [kind, traffic] = [prng.pick(KINDS), new CanaryTraffic(prng)];
  if (managerBut(world, null) === undefined) return;
  write(world, "first", release("old"));
  if (!waitFor(world, null, WAIT_MS, (state) => serving(state, "old") === REPLICAS)) return;
  world.count(`${kind} canary`);
  write(world, "second", release("new"));
  const crashAt = prng.pick([1, 3, 6, 9, 12]);
  let [second, nextMs, isPromoted] = [0, 0, false];
  const isDone = waitFor(world, null, WAIT_MS, (state) => {
    const rollout = state.jobs.get(JOB)?.rollouts?.[0];
    check(state, rollout, kind, isPromoted);
    if (world.queue.nowMs < nextMs) return false;
    [second, nextMs] = [second + 1, world.queue.nowMs + SECOND_MS];
    const errorsOf = (task: Task): number => {
      if (kind === "outage") return second > 3 && second < 20 ? 1_000 : 0;
      return kind === "bad" && versionOf(task) === "new" ? 200 : 0;
    };
    traffic.visit(state, JOB, kind === "unvisited" ? 0 : 100, errorsOf);
    const report = { index: 0, proxies: [], routes: [], tallies: traffic.tallies };
    const manager = managerBut(world, null);
    manager?.deliver({ kind: "ingress-surveyed", report });
    const victim = prng.chance(500) ? manager : prng.pick(world.running());
    if (second === crashAt && victim) world.crash(victim, "during a canary", DOWN_MS);
    if (kind === "unvisited" && rollout?.canary?.isOverdue && !isPromoted) {
      isPromoted = true;
      write(world, "promote", { kind: "job-promote", job: JOB, service: null });
    }
    return rollout?.state === "done" && serving(state, kind === "bad" ? "old" : "new") === REPLICAS;
  });
  if (!isDone) throw new Violation("liveness", `the ${kind} canary of ${JOB} does not end`);
  // The crash may have come at the very end.
  world.until(world.queue.nowMs + DOWN_MS);
}

function check(
  state: ClusterState,
  rollout: Rollout | undefined,
  kind: Kind,
  isPromoted: boolean,
): void {
  const mayPass = kind === "unvisited" ? isPromoted : kind !== "bad";
  if (!mayPass && serving(state, "new") > 0)
    throw new Violation("canary holds", `the ${kind} release of ${JOB} has replaced a task`);
  if (kind !== "bad" && rollout?.failure)
    throw new Violation("canary holds", `the ${kind} release of ${JOB} was blamed`);
}

function release(version: string): UserCommand {
  const put = jobPut(JOB, "at-least-one", false);
  const changes = {
    replicas: REPLICAS,
    environment: { VERSION: version },
    routes: [{ domain: "canaried.test", path: "/", port: 80 }],
    canary: { percent: 34, forMs: 10_000 },
    update: { monitorMs: 300 },
    rollback: { monitorMs: 300 },
  };
  const services = put.spec.services.map((service) => Object.assign({}, service, changes));
  return { ...put, spec: { ...put.spec, services } };
}

function write(world: SimWorld, key: string, command: UserCommand): void {
  const again = (): void => world.queue.after(RETRY_MS, () => write(world, key, command));
  const manager = managerBut(world, null);
  if (manager === undefined) return again();
  const isWritten = (): boolean => {
    const job = managerBut(world, null)?.node?.replica.state.jobs.get(JOB);
    if (key === "promote") return job?.rollouts?.[0]?.canary?.outcome !== undefined;
    return key === "first" ? job !== undefined : job?.rollouts !== undefined;
  };
  manager.request({ kind: "write", key: `${JOB}-${key}`, command }, WAIT_MS, () => {});
  // A manager that crashes never answers.
  world.queue.after(DOWN_MS, () => isWritten() || again());
}

function versionOf({ spec }: Task): string | undefined {
  return spec.environment["VERSION"];
}

function serving(state: ClusterState, version: string): number {
  return liveOf(state, JOB).filter(
    (task) => counts(task) && task.address !== null && versionOf(task) === version,
  ).length;
}
