import { Prng } from "../../lib/prng.ts";
import type { UserCommand } from "../../node/core/request.ts";
import { awaitedProbes } from "../../scheduler/rollout/answers.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { probeId } from "../../state/ingress/answers.ts";
import { counts } from "../../state/jobs/rollout.ts";
import { INGRESS_SETTINGS } from "../../state/names.ts";
import type { Task } from "../../state/tasks/task.ts";
import { ENABLE_INGRESS, ROUTE } from "../fixtures/ingress.ts";
import { jobPut, liveOf, managerBut, waitFor } from "./partition-drills.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

const JOB = "answering";
const WAIT_MS = 180_000;
const SURVEY_MS = 500;
const DOWN_MS = 4_000;
const OUTAGE_MS = 25_000;
const KINDS = ["good", "bad", "bad", "outage"] as const;

/**
 * Updates a service with a route, while the manager or another node crashes. A release that answers
 * 500 must never pass a trial, and any other one must end up in all slots.
 */
export function judgeRelease(world: SimWorld): void {
  const prng = new Prng(world.options.seed ^ 0xa45f);
  const kind = prng.pick(KINDS);
  const replicas = kind === "outage" ? 3 : prng.pick([1, 3]);
  const order =
    kind === "outage" ? "start-first" : prng.pick(["start-first", "stop-first"] as const);
  if (managerBut(world, null) === undefined) return;
  let [outageMs, surveyMs, surveys] = [Infinity, 0, 0];
  let seen = { manager: "", sinceMs: new Map<string, number>() };
  const statusOf = (task: Task): number => {
    const { nowMs } = world.queue;
    const isOutage = kind === "outage" && nowMs >= outageMs && nowMs < outageMs + OUTAGE_MS;
    return isOutage || (kind === "bad" && versionOf(task) === "new") ? 500 : 200;
  };
  /** Surveys as a manager does, and repeats the command until `isWritten`. */
  const step = (
    state: ClusterState,
    key: string,
    command: UserCommand,
    isWritten: boolean,
  ): void => {
    const [manager, { nowMs }] = [managerBut(world, null), world.queue];
    if (manager === undefined || nowMs < surveyMs) return;
    [surveyMs, surveys] = [nowMs + SURVEY_MS, surveys + 1];
    if (!isWritten) manager.request({ kind: "write", key: JOB + key, command }, WAIT_MS, () => {});
    if (seen.manager !== manager.id) seen = { manager: manager.id, sinceMs: new Map() };
    const doubts = { failsProbe: () => false, failsVisitors: () => false };
    const probes = Array.from(awaitedProbes(state, doubts), ({ task }) => {
      const [id, status] = [probeId(task, ROUTE.domain), statusOf(task)];
      const sinceMs = seen.sinceMs.get(id + status) ?? nowMs;
      seen.sinceMs.set(id + status, sinceMs);
      return [
        id,
        { status, forMs: nowMs - sinceMs, brokenMs: nowMs - sinceMs, isPending: false },
      ] as const;
    });
    const report = { index: state.lastIndex, proxies: [], routes: [], probes: new Map(probes) };
    manager.deliver({ kind: "ingress-surveyed", report });
  };
  const isOver = (state: ClusterState, version: string): boolean =>
    (state.deploymentOf(JOB)?.end ?? null) !== null && serving(state, version) === replicas;
  const isReady = waitFor(world, null, WAIT_MS, (state) => {
    if (!state.configs.has(INGRESS_SETTINGS)) step(state, "ingress", ENABLE_INGRESS, false);
    else step(state, "old", release("old", replicas, order), state.jobs.has(JOB));
    return isOver(state, "old");
  });
  if (!isReady) return;
  world.count(`${kind} release`);
  const crashAt = surveys + prng.pick([4, 8, 16, 32]);
  const isDone = waitFor(world, null, WAIT_MS, (state) => {
    const rollout = state.jobs.get(JOB)?.rollouts?.[0];
    if (rollout?.answers) outageMs = Math.min(outageMs, world.queue.nowMs);
    if (kind === "bad" ? serving(state, "new") > 0 : rollout?.failure)
      throw new Violation("releases must answer", `the ${kind} release of ${JOB} was misjudged`);
    const before = surveys;
    step(state, "new", release("new", replicas, order), rollout !== undefined);
    const victim = prng.chance(500) ? managerBut(world, null) : prng.pick(world.running());
    if (before < crashAt && surveys === crashAt && victim && rollout?.answers)
      world.crash(victim, "during a release", DOWN_MS);
    return rollout?.state === "done" && isOver(state, kind === "bad" ? "old" : "new");
  });
  if (!isDone) throw new Violation("liveness", `the ${kind} release of ${JOB} does not end`);
  world.until(world.queue.nowMs + DOWN_MS);
}

function release(
  version: string,
  replicas: number,
  order: "start-first" | "stop-first",
): UserCommand {
  const put = jobPut(JOB, "at-least-one", false);
  const changes = {
    replicas,
    environment: { VERSION: version },
    routes: [ROUTE],
    update: { monitorMs: 300, order },
    rollback: { monitorMs: 300 },
  };
  const services = put.spec.services.map((service) => Object.assign({}, service, changes));
  return { ...put, spec: { ...put.spec, services } };
}

function versionOf({ spec }: Task): string | undefined {
  return spec.environment["VERSION"];
}

function serving(state: ClusterState, version: string): number {
  return liveOf(state, JOB).filter((task) => counts(task) && versionOf(task) === version).length;
}
