import { about } from "../../../../conditions/condition.ts";
import {
  mirrorDrafts,
  type MisplacedFacts,
  misplacedDraft,
} from "../../../../conditions/mirrors.ts";
import type { Condition } from "../../../../contract/conditions.ts";
import type { JobView, MirroringView } from "../../../../contract/jobs/jobs.ts";
import type { Fault } from "../../../../lib/errors.ts";
import type { Millis } from "../../../../lib/millis.ts";
import { sentences } from "../../../../lib/words.ts";
import { dueMirrorMoves, misplaced } from "../../../../scheduler/data/mirror-moves.ts";
import { possibleMirrors } from "../../../../scheduler/maintenance/switches.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { datasetOf } from "../../../../state/data/dataset.ts";
import { recordsIn, setOf } from "../../../../state/data/mirror-sets.ts";
import {
  type DataOperation,
  isOpen,
  type MirrorSet,
  operationsOn,
} from "../../../../state/data/records.ts";
import { isAvailable } from "../../../../state/data/verdict.ts";
import { recordsOfJob } from "../../../../state/job-snapshots/snapshots.ts";
import { isInFirstStart } from "../../../../state/jobs/first-start.ts";
import type { Job } from "../../../../state/jobs/job.ts";
import type { VolumeRecord } from "../../../../state/tasks/volume.ts";
import type { QueryContext } from "../answer.ts";
import { dateOf, dateOrNull } from "../date.ts";
import { mirrorNotes } from "./mirror-notes.ts";
import { mirrorFacts, otherMembers, titleOf } from "./mirrors.ts";

/* Says how far the data of jobs is from what their setting `mirror` asks for. */

type Context = Pick<QueryContext, "dataReports" | "voters" | "timeMs" | "manager" | "rttMs">;
type Pending = MisplacedFacts & { readonly isStuck: boolean };

/** If other nodes could be the mirror, they get this long to succeed where one has failed. */
const TRIES_MS = 60_000;

/** Some follow from reports that are not in the state, so they are not kept with their job. */
export function mirrorConditions(state: ClusterState, context: Context): readonly Condition[] {
  const ofSets = [...state.mirrorSets.values()]
    .filter(({ id }) => recordsIn(state, id).length > 0)
    .flatMap((set) => about("job", set.job, mirrorDrafts(mirrorFacts(state, set, context))));
  const pending = [...Map.groupBy(misplaced(state), ({ job }) => job)].flatMap(([job, records]) => {
    const facts = pendingOf(state, records, context.timeMs);
    return facts === null ? [] : about("job", job, [misplacedDraft(facts)]);
  });
  const all = [...ofSets, ...pending].map((it) => [`${it.subject.name} ${it.code}`, it] as const);
  return [...new Map(all).values()];
}

function isMirrorMove({ request }: DataOperation): boolean {
  return request.kind === "move" && request.isMirrored !== undefined;
}

/** Null while a move is under way, which has its own condition. */
function pendingOf(
  state: ClusterState,
  records: readonly VolumeRecord[],
  now: Millis,
): Pending | null {
  const [[first], past] = [records, operationsOn(state, records)];
  if (first === undefined || past.filter(isMirrorMove).some(isOpen)) return null;
  const isWanted = first.mirrorSet === undefined;
  const facts = { title: titleOf(state, records), isWanted, hasFailed: false, isStuck: false };
  const stuck = { ...facts, hasFailed: true, isStuck: true };
  if (!isAvailable(state, first))
    return { ...stuck, cause: `It cannot move, because it is out of reach on ${first.nodeName}` };
  const refusal = refusedMove(state, records, now);
  if (refusal !== null)
    return { ...stuck, cause: sentences(`It cannot move: ${refusal.message}`, refusal.hint) };
  const { request, failure = null, phase } = past.findLast(isMirrorMove) ?? {};
  if (request?.kind === "move" && request.isMirrored === isWanted && phase !== "done") {
    const end = failure === null ? "was cancelled" : `has failed: ${failure.message}`;
    const again = "orch tries again after five minutes, or at once with `orch run`";
    const cause = sentences(`The last move ${end}`, failure?.hint ?? null, again);
    return { ...facts, hasFailed: true, cause };
  }
  const { services, tasks } = datasetOf(state, first);
  const awaited = services.some(({ job }) => state.deploymentOf(job.name)?.end === null)
    ? "the deployment has ended"
    : tasks.some(isInFirstStart)
      ? "its services have passed their first health check"
      : "other work on the data has ended";
  return { ...facts, cause: `It moves when ${awaited}, and its services restart for that` };
}

/** The log keeps no trace of a scheduled request that it refuses, so a copy is asked. */
function refusedMove(
  state: ClusterState,
  records: readonly VolumeRecord[],
  timeMs: Millis,
): Fault | null {
  const request = [...dueMirrorMoves(state, timeMs)].find(
    (each) => each.kind === "move" && records.some(({ name }) => name === each.volume),
  );
  if (request === undefined) return null;
  const command = { kind: "data-request", request, isScheduled: true } as const;
  const envelope = { command, timeMs, key: null, since: null };
  const { outcome } = state.copy().apply(state.lastIndex + 1, envelope);
  return outcome.kind === "refused" ? outcome.fault : null;
}

/** The field for which `orch run` waits. It is absent if the job has nothing to do with mirrors. */
export function mirroringField(
  state: ClusterState,
  job: Job,
  context: Context,
): Pick<JobView, "mirroring"> {
  const all = misplaced(state);
  if (state.mirrorSets.size + all.length + state.dataOperations.size === 0) return {};
  const records = recordsOfJob(state, job);
  const moves = operationsOn(state, records).filter(isMirrorMove);
  const own = all.filter((each) => records.includes(each));
  const sets = [...new Set(records.flatMap((record) => setOf(state, record) ?? []))];
  if (moves.length + own.length + sets.length === 0) return {};
  const pending = pendingOf(state, own, context.timeMs);
  const waits = [
    ...(moves.some(isOpen) ? [{ ...WAITING, message: "The data is moving" }] : []),
    ...(pending ? [{ ...WAITING, message: pending.cause, hasFailed: pending.isStuck }] : []),
    ...sets.flatMap((set) => waitFor(state, set, context) ?? []),
  ];
  return {
    mirroring: {
      wait: waits[0] ?? null,
      moves: moves.map((each) => ({
        index: each.index,
        finishedAt: isOpen(each) ? null : dateOf(each.phaseAtMs, state),
      })),
      notes: mirrorNotes(state, job, context),
    },
  };
}

const WAITING = { percent: null, hasFailed: false, failedAt: null } as const;

function waitFor(state: ClusterState, set: MirrorSet, context: Context): MirroringView["wait"] {
  const facts = mirrorFacts(state, set, context);
  const { trouble, changedAtMs, isMounted, owner } = set;
  if (facts.state === "current") return null;
  // With one machine, a mirror is a wish for later, and `one-disk` says so.
  if (facts.state === "none" && otherMembers(state, owner).length === 0) return null;
  const wait = { ...WAITING, message: sentences(facts.message, facts.trouble) };
  const hasOthers = isMounted && possibleMirrors(state, set).some(({ id }) => id !== trouble?.node);
  const isFinal = trouble !== undefined && (!hasOthers || trouble.atMs > changedAtMs + TRIES_MS);
  const failedAt = dateOrNull(isFinal ? trouble.atMs : null, state);
  return { ...wait, percent: facts.percent, hasFailed: facts.isStuck, failedAt };
}
