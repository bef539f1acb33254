import { fault } from "../../lib/errors.ts";
import type { Millis } from "../../lib/millis.ts";
import { nodeOfDropped } from "../data/kept.ts";
import { type DataState, indexOfOperation, isOpen, snapshotOperations } from "../data/records.ts";
import { fail, goIf, type Verdict, WAIT } from "../data/step.ts";
import { awayFault, DROP_MS, fails, isReady } from "../data/verdict.ts";
import { type NodeId, nodeId } from "../ids.ts";
import { jobOfVolume } from "../indexes.ts";
import { isTerminal } from "../tasks/task.ts";
import { type Clone, namesOfJob, supersedes } from "../data/clones.ts";
import { commandsOf } from "./overlaps.ts";
import { isPreview } from "../git/repository.ts";

/* Decides whether a clone may leave its phase. */

/** The check gives up long before this, unless no manager lasts until its end. */
const CHECK_MS = 3_600_000;
/** A node's restart says nothing about the backup. A check waits for it, as a deployment does. */
const RESTART_MS = 60_000;
/** How long a client can still read how a clone has ended. */
const FOLLOWED_MS = 3_600_000;

export function cloneVerdict(state: DataState, clone: Clone, now: Millis): Verdict {
  const { name, of, phase, phaseAtMs } = clone;
  if (phase === "done" || phase === "gone") return goIf(isObsolete(state, clone, now));
  const isOverdue = now > phaseAtMs + DROP_MS;
  if (phase === "stop") return goIf(isOverdue || hasStopped(state, name));
  if (phase === "remove")
    return goIf(isOverdue || (!state.jobs.has(name) && !isDeleting(state, name)));
  const obstacle = obstacleOf(state, clone, now);
  if (obstacle !== null) return obstacle;
  if (phase === "check") return now > phaseAtMs + CHECK_MS ? failed("It took an hour") : WAIT;
  if (phase === "queued") {
    if (isOverdue) return failed(`Older data of ${name} or a snapshot of ${of} is in the way`);
    const isBusy = clone.source.kind === "now" && snapshotOperations(state, of).some(isOpen);
    const isRunning = clone.purpose === "rename" && !hasStopped(state, of);
    return goIf(!isBusy && !isRunning && !isDeleting(state, name));
  }
  const operations = state.dataOperations.where(indexOfOperation, String(clone.phaseIndex));
  const ended = operations.find((each) => !isOpen(each) && each.phase !== "done");
  if (ended !== undefined)
    return ended.failure ? fail(ended.failure) : failed("The copy of the data was cancelled");
  return goIf(!operations.some(isOpen));
}

function failed(message: string): Verdict {
  return fails(message, "Try again.");
}

function obstacleOf(state: DataState, clone: Clone, now: Millis): Verdict | null {
  const { name, of, purpose, data, phase } = clone;
  const [job, original] = [state.jobs.get(name), state.jobs.get(of)];
  if (job?.removing !== false) return failed(`Job ${name} was removed`);
  if (original?.removing !== false) return failed(`Job ${of} was removed`);
  if (purpose === "rename" && original.stopped.length < original.spec.services.length)
    return failed(`Job ${of} was started meanwhile`);
  const mayReturn = (node: NodeId): boolean =>
    phase === "check" && now < (state.nodes.get(node)?.livenessAtMs ?? -Infinity) + RESTART_MS;
  const away = data.find(({ node }) => !isReady(state, node) && !mayReturn(node));
  if (away !== undefined) return fail(awayFault(state, away.node));
  const cramped = (phase === "check" ? state.volumes.where(jobOfVolume, name) : []).find(
    ({ lineage, node }) => lineage?.isCramped ?? state.nodes.get(node)?.diskPressure,
  );
  if (cramped === undefined) return null;
  return fail(
    fault("too-large", `The disk of ${cramped.nodeName} is almost full`, "Free some space."),
  );
}

/** A task on a node that is down stops when the node returns. */
function hasStopped(state: DataState, job: string): boolean {
  return [job, ...commandsOf(state, job).map(({ name }) => name)]
    .flatMap((name) => state.tasksOfJob(name))
    .every((task) => isTerminal(task.state) || task.node === null || !isReady(state, task.node));
}

function isDeleting(state: DataState, job: string): boolean {
  return state.keptData
    .terms(nodeOfDropped)
    .filter((node) => isReady(state, nodeId(node)))
    .some((node) => state.keptData.where(nodeOfDropped, node).some((row) => row.job === job));
}

/** A clone stays isolated while it has a job or data. A proof stays with its job and target. */
function isObsolete(state: DataState, clone: Clone, now: Millis): boolean {
  const { name, of, purpose, source, phase, phaseAtMs } = clone;
  if (purpose === "verify" && source.kind === "backup")
    return !state.jobs.has(of) || !state.backupTargets.has(source.target);
  if (clone.isPast) return ![...namesOfJob(state, name)].some((each) => state.jobs.has(each));
  if (phase === "gone" || purpose === "rename")
    return now > phaseAtMs + FOLLOWED_MS && !supersedes(state, clone);
  // A preview is isolated before it has a job, and ends only with its branch.
  return !isPreview(clone) && !state.jobs.has(name) && !state.volumes.hasAny(jobOfVolume, name);
}
