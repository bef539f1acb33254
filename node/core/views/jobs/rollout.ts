import { portWait } from "../../../../scheduler/rollout/ports.ts";
import { serviceAhead } from "../../../../scheduler/rollout/sequence.ts";
import { hasNoPlace } from "../../../../scheduler/rollout/steps.ts";
import { firstWait, mayRollOut } from "../../../../scheduler/start-order.ts";
import { wantedSlots } from "../../../../scheduler/slots.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { type Job, serviceVersion } from "../../../../state/jobs/job.ts";
import { answerText } from "../../../../state/ingress/answers.ts";
import {
  counts,
  hasOldVersion,
  isOutdated,
  openCanary,
  type Rollout,
  type RolloutFailure,
  rulesOf,
} from "../../../../state/jobs/rollout.ts";
import { waitsForProxy } from "../../../../state/overlay/traefik/waiting.ts";
import type { ServiceSpec } from "../../../../state/spec.ts";
import { isLive, isTerminal, isUp, type Task } from "../../../../state/tasks/task.ts";
import { canaryField } from "./canary.ts";
import { messageText } from "../reason.ts";
import type { RolloutView } from "../../../../contract/jobs/jobs.ts";
import { holdOn, holdText, isReplicaSet } from "../../../../state/data/disruption.ts";
import { isStandingBy } from "../../../../state/data/records.ts";
import { awaitedSnapshots } from "../../../../state/job-snapshots/snapshots.ts";
import { comparisonOf } from "../../../../state/data/comparisons.ts";

const CAUSES = {
  ended: "has ended",
  rejected: "could not start",
  deadline: "was not healthy within the progress deadline",
  "no-room": "has no node",
  "not-beside":
    "cannot start beside the old one, as a canary must. If two tasks can share the image's VOLUME, set update_config.order to start-first",
  answers: "does not answer as the old version did",
  canary: "has more errors than the old version",
} as const;

/** Returns the field `rollout` of a service's view. A stopped service has none. */
export function rolloutField(
  state: ClusterState,
  job: Job,
  service: ServiceSpec,
): { readonly rollout?: RolloutView } {
  const { name } = service;
  const rollout = job.rollouts?.find((each) => each.service === name);
  if (rollout === undefined || job.stopped.includes(name)) return {};
  const slots = [...wantedSlots(state, job, service)].map((slot) =>
    state.tasksOfSlot(job.name, name, slot),
  );
  if (slots.length === 0 && openCanary(rollout) !== null) return {};
  const updated = slots
    .flatMap((tasks) => tasks.slice(-1))
    .filter((task) => task.trial === undefined && !isOutdated(job, task)).length;
  const { kind, failure } = rollout;
  const progress = `${updated} of ${slots.length} done`;
  const field = canaryField(rollout, service);
  const canary = openCanary(rollout);
  // Before its task is ready, the usual texts say more.
  const isShown =
    canary !== null &&
    canary.attemptAtMs !== undefined &&
    (canary.slots.length === 0 || (canary.servesAtMs ?? canary.suspectedAtMs) !== undefined);
  const awaitsSnapshot = awaitedSnapshots(state, job.name, name).some(
    (each) => !isStandingBy(each),
  );
  const messages = {
    done: () => (kind === "update" ? "updated" : "rolled back"),
    paused: () => `the ${kind} is paused, ${progress}${leftText(job, rollout, slots)}`,
    running: () => {
      const wait =
        (awaitsSnapshot ? "waits for a snapshot of the job's data" : null) ??
        (isShown ? field.canary?.message : null) ??
        answerWait(rollout) ??
        roomText(state, job, service, slots) ??
        stepText(job, service, slots) ??
        (updated === slots.length
          ? "checks that the tasks stay up"
          : waitText(state, job, service, slots, rollout));
      return `${kind === "update" ? "updating" : "rolling back"}, ${progress}: ${wait}`;
    },
  };
  // Its outcome is open, although the record pauses it until the nodes have answered.
  const comparing = isCompared(job, rollout) && {
    state: "running" as const,
    message: "waits while the job's data is compared with its snapshot",
    comparesData: true as const,
  };
  return {
    rollout: {
      kind,
      state: rollout.state,
      version: job.serviceVersions[name] ?? job.version,
      updated,
      message: messages[rollout.state](),
      failure: failure === null ? null : failureText(state, failure),
      ...(failure?.task && state.tasks.has(failure.task) && { failedTask: failure.task }),
      ...(awaitsSnapshot && { awaitsSnapshot }),
      ...field,
      ...(comparing || (rollout.conversion !== undefined && { conversion: rollout.conversion })),
    },
  };
}

/** A rollout that is done may yet go back with the one that has failed in its release. */
function isCompared(job: Job, { state, service }: Rollout): boolean {
  const failed = comparisonOf(job)?.failure.version ?? Infinity;
  return state === "paused" ? failed !== Infinity : serviceVersion(job, service) >= failed;
}

function answerWait({ answers }: Rollout): string | null {
  if (answers?.awaited === undefined) return null;
  const { slot, route, status, isOutage } = answers.awaited;
  if (isOutage)
    return `waits for the end of an outage, in which ${route} gives ${answerText(status)}`;
  return `the new task of slot ${slot} still gives ${answerText(status)} for ${route}`;
}

type Slots = readonly (readonly Task[])[];

/** The job shows the version to which it was rolled back, so this counts the slots that lack it. */
function leftText(job: Job, { kind, from }: Rollout, slots: Slots): string {
  const left = slots.flatMap((tasks) => tasks.slice(-1)).filter((task) => hasOldVersion(job, task));
  if (kind !== "rollback" || from === null || left.length === 0) return "";
  return `, ${left.length} still with version ${from.version}`;
}

/** Says what helps if the rollout waits for a new task that no node can take. */
function roomText(
  state: ClusterState,
  job: Job,
  service: ServiceSpec,
  slots: Slots,
): string | null {
  for (const tasks of slots) {
    const current = tasks.at(-1);
    if (current?.state !== "pending" || current.trial === undefined) continue;
    const { slot, message } = current;
    if (typeof message === "string" || message.code !== "no-node-fits") continue;
    if (hasNoPlace({ tasks, current })) continue;
    const placed = slots.filter((each) => each.at(-1)?.state !== "pending").length;
    const mayScale = service.type === "service" && placed > 0;
    const scale = mayScale ? `, or run \`orch scale ${job.name}.${service.name}=${placed}\`` : "";
    return `waits for a node for slot ${slot} (${messageText(message, state)}), and fails at the progress deadline. Bring back or add a node${scale}`;
  }
  return null;
}

function stepText(job: Job, service: ServiceSpec, slots: Slots): string | null {
  const awaitingPoll = slots.flatMap((all) =>
    all.filter((task) => waitsForProxy(task, all, service)),
  );
  for (const [task, tasks] of slots.flatMap((all) => all.map((each) => [each, all] as const))) {
    const { slot, state, trial } = task;
    if (isTerminal(state) || awaitingPoll.includes(task)) continue;
    if (!isLive(task)) return `a task of slot ${slot} is stopping`;
    if (trial === undefined || isOutdated(job, task)) continue;
    if (isReplicaSet(service) && hasNoPlace({ tasks, current: task })) continue;
    const port = isUp(task) ? portWait(task, tasks)?.port : undefined;
    if (port !== undefined)
      return `the new task of slot ${slot} does not listen on port ${port} yet`;
    if (task.isCheck === true) return `gets the image for slot ${slot} before its task stops`;
    const word = isUp(task) ? "on trial" : state === "running" ? "not healthy yet" : state;
    return `the new task of slot ${slot} is ${word}`;
  }
  if (awaitingPoll.length === 0) return null;
  const which = awaitingPoll.length === 1 ? "an old task" : `${awaitingPoll.length} old tasks`;
  return `keeps ${which} until Traefik has polled`;
}

function waitText(
  state: ClusterState,
  job: Job,
  service: ServiceSpec,
  slots: Slots,
  rollout: Rollout,
): string {
  if (!mayRollOut(state, job, service, state.timeMs)) {
    const wait = firstWait(state, job, service);
    return wait?.isPending === true
      ? `waits for ${wait.service}, which has no node`
      : "waits for the services that it depends on";
  }
  const ahead = serviceAhead(state, job, service, state.timeMs);
  if (ahead !== null) return `waits for the rollout of ${ahead}`;
  const current = slots.flatMap((tasks) => tasks.slice(-1));
  const holds = current
    .filter((task) => isOutdated(job, task))
    .map((task) => ({ task, hold: holdOn(state, task) }));
  const [first] = holds;
  if (first?.hold && holds.every(({ hold }) => hold !== null))
    return `waits for ${holdText(first.task, first.hold)}`;
  const down = current.find((task) => !counts(task));
  if (down !== undefined) return `waits until slot ${down.slot} is healthy`;
  const { delayMs } = rulesOf(service, rollout);
  return delayMs > 0 ? `waits ${delayMs / 1000} s between tasks` : "waits for a node";
}

export function failureText(state: ClusterState, failure: NonNullable<Rollout["failure"]>): string {
  const { version, service, slot, step } = failure;
  if (failure.cause === "canary")
    return `version ${version} failed, because the canary of ${service} ${messageText(failure.detail, state)}`;
  const what = step === undefined ? `the new task of ${service}.${slot}` : `the step ${step}`;
  return `version ${version} failed, because ${what} ${causeText(state, failure)}`;
}

/** Says what has happened to a new task, such as `has ended (exited with code 1)`. */
export function causeText(
  state: ClusterState,
  { cause, detail }: Pick<RolloutFailure, "cause" | "detail">,
): string {
  // Leave out "restarting in 5 s", because it does not say why the task failed.
  const text = messageText(detail, state).replace(/^restarting[^:]*: /u, "");
  return `${CAUSES[cause]}${text === "" ? "" : ` (${text})`}`;
}
