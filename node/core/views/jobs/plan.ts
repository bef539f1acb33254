import { noticesOf } from "../../../../conditions/changed-defaults/all.ts";
import { busyNodes } from "../../../../scheduler/busy-nodes.ts";
import { takeOverView } from "../data/take-over.ts";
import { type Preview, preview } from "../../../../scheduler/preview.ts";
import { wantedSlots } from "../../../../scheduler/slots.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import type { CommandOf } from "../../../../state/command.ts";
import { type NodeId, slotName } from "../../../../state/ids.ts";
import type { Job } from "../../../../state/jobs/job.ts";
import { isOutdated } from "../../../../state/jobs/rollout.ts";
import { isLive, isSuccessor, type Task } from "../../../../state/tasks/task.ts";
import type { PlanStepView } from "../../../../contract/jobs/history.ts";
import { pathWarnings } from "../data/host-paths.ts";
import type { QueryResult, ViewContext } from "../answer.ts";
import { messageText } from "../reason.ts";
import { plannedSnapshot } from "../data/snapshots.ts";
import { dataWarnings } from "../data/warnings.ts";
import { type Distances, mirrorNotes } from "../data/mirror-notes.ts";

const MAX_STEPS = 1_000;
/** What can hurt comes first, because a long list is cut. */
const ORDER = ["wait", "stop", "restart", "place"] as const;

type PlanContext = Pick<ViewContext, "timeMs" | "massFailurePercent" | "usage"> & Distances;

function previewOf(
  state: ClusterState,
  command: Parameters<typeof preview>[1],
  { timeMs, massFailurePercent, usage }: PlanContext,
): Preview {
  return preview(state, command, timeMs, {
    massFailurePercent,
    busyNodes: busyNodes(state.nodes.values(), (node) => usage(node)?.usage ?? null),
    lostSince: () => 0,
    isSeenRunning: () => true,
  });
}

function stepsOf(state: ClusterState, result: Preview): object {
  const { job } = result;
  const all = job === undefined ? [] : [...ownSteps(state, result, job), ...victims(result)];
  const of = (wanted: PlanStepView["action"]): readonly PlanStepView[] =>
    all.filter(({ action }) => action === wanted);
  return {
    steps: ORDER.flatMap(of).slice(0, MAX_STEPS),
    counts: Object.fromEntries(ORDER.map((action) => [action, of(action).length])),
  };
}

/** Says what a scaling or a rollback would do, or refuses it as the cluster would. */
export function answerVerbPlan(
  state: ClusterState,
  command: CommandOf<"job-scale" | "job-rollback">,
  context: PlanContext,
): QueryResult {
  const result = previewOf(state, command, context);
  if (result.outcome.kind === "refused") return result.outcome;
  return { kind: "ok", body: stepsOf(state, result) };
}

/** Says what a submission would do, or refuses it as the cluster would. */
export function answerPlan(
  state: ClusterState,
  command: CommandOf<"job-put">,
  context: PlanContext,
): QueryResult {
  const result = previewOf(state, command, context);
  const { outcome, job } = result;
  if (outcome.kind === "refused") return outcome;
  const from = state.versionsOf(command.spec.name).at(-1) ?? null;
  const present = state.jobs.get(command.spec.name);
  const notices = present === undefined ? [] : noticesOf(present, state);
  const notes = job === undefined ? [] : mirrorNotes(result.state, job, context);
  const body = {
    from,
    to: job === undefined ? from : { version: job.version, services: job.spec.services },
    ...stepsOf(state, result),
    changed: outcome.changed,
    ...(job && dataWarnings(state, job.spec, job)),
    ...(notes.length > 0 && { mirrorNotes: notes }),
    ...(notices.length > 0 && { notices }),
    ...(job && plannedSnapshot(state, command, context.timeMs)),
    ...(job &&
      command.compose?.isTakeOver && {
        takeOver: takeOverView(result.state, job.name),
      }),
    ...(command.paths && job && { pathWarnings: pathWarnings(state, result.state, job.name) }),
  };
  return { kind: "ok", body };
}

/** Compares each slot before and after. If the preview has not come to a slot, its node is open. */
function* ownSteps(
  before: ClusterState,
  { state: after, failures }: Preview,
  job: Job,
): Generator<PlanStepView> {
  const wanted = new Map(
    job.spec.services.map((each) => [each.name, wantedSlots(after, job, each)]),
  );
  for (const [service, slots] of before.slotsOfJob(job.name)) {
    for (const [number, tasks] of slots) {
      const old = tasks.findLast(isLive);
      if (old === undefined || wanted.get(service)?.has(number) === true) continue;
      const slot = slotName(job.name, service, number);
      const message = wanted.has(service) ? "" : "the job no longer has this service";
      yield { action: "stop", slot, from: nameOf(before, old.node), to: null, message };
    }
  }
  for (const [service, slots] of wanted) {
    const failure = failures.get(service);
    for (const number of slots) {
      const old = before.tasksOfSlot(job.name, service, number).findLast(isLive);
      const tasks = after.tasksOfSlot(job.name, service, number);
      const last = tasks.find(isSuccessor) ?? tasks.at(-1);
      const slot = slotName(job.name, service, number);
      const from = nameOf(before, old?.node ?? null);
      const action = from === null ? "place" : "restart";
      if (last === undefined || isLeftOver(job, last)) {
        const message =
          failure === undefined
            ? "its node is chosen later"
            : `the update would fail: ${messageText(failure, after)}`;
        yield { action: failure === undefined ? action : "wait", slot, from, to: null, message };
      } else if (last.state === "pending") {
        yield { action: "wait", slot, from, to: null, message: messageText(last.message, after) };
      } else if (before.tasks.get(last.id)?.node !== last.node) {
        yield { action, slot, from, to: nameOf(after, last.node), message: "" };
      }
    }
  }
}

/** Whether the newest task of a slot still has to be replaced. */
function isLeftOver(job: Job, task: Task): boolean {
  return isOutdated(job, task) || task.desired === "stopped";
}

/** The tasks of other jobs that would have to make room. */
function victims({ events, job, state }: Preview): readonly PlanStepView[] {
  return events.flatMap(({ job: owner, slot, node, message }) => {
    const isVictim =
      typeof message !== "string" &&
      message.code === "preempted" &&
      message.by.startsWith(`${job?.name}.`);
    if (!isVictim || owner === job?.name || slot === null) return [];
    const from = nameOf(state, node);
    return { action: "stop", slot, from, to: null, message: messageText(message, state) };
  });
}

function nameOf(state: ClusterState, node: NodeId | null): string | null {
  return node === null ? null : (state.nodes.get(node)?.name ?? null);
}
