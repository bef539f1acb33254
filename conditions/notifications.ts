import type { Advice, Condition } from "../contract/conditions.ts";
import { backoffMs } from "../lib/backoff.ts";
import type { Millis } from "../lib/millis.ts";
import { plain } from "../lib/plain.ts";
import { withoutOutput } from "../lib/quoted-output.ts";
import { sentences } from "../lib/words.ts";
import type { CommandOf } from "../state/command.ts";
import {
  MAX_OUTBOX,
  type News,
  type Receiver,
  takesNotifications,
  type Told,
} from "../state/receivers.ts";
import { advice, jobOf } from "./condition.ts";
import { isAwayCode } from "./planned.ts";
import { GAP_MS, MEMORY_MS, type Problem, problemKey, type Sightings } from "./sightings.ts";

/* Decides when a receiver gets a notification, and what is in it. See decision 0107. */

const MAX_LISTED = 10;
/** So many of the worst problems count. The record has room for twice as many. */
const MAX_PROBLEMS = 500;
const MAX_CAUSE_LENGTH = 1_000;
const LONGEST_CALM_MS = 1_800_000;
/** For this long after the news of a dead node, its tasks and visitors are finding other nodes. */
const AFTERMATH_MS = 120_000;
/** A problem joins the notification of another one after this part of the receiver's delay. */
const JOINING_SHARE = 1 / 6;
/** The warnings that the loss of a node brings with it, some of them only after minutes. */
const AFTER_LOSS: ReadonlySet<string> = new Set<Condition["code"]>([
  "quorum-at-risk",
  "overlay-broken",
  "address-at-risk",
  "copy-late",
  "data-unavailable",
  "no-node",
  "replica-faltering",
  "task-unknown",
]);

export interface NotifyFacts {
  /** The worst come first. */
  readonly problems: readonly Problem[];
  readonly sightings: Pick<Sightings, "goneForMs">;
  /** The number of the last run of this service's schedule that has ended. */
  readonly lastRun: (service: string) => number | null;
  readonly timeMs: Millis;
}

type Item = News["problems"][number];
type Headline = News["resolved"][number];

/** Returns the command that queues the receiver's next notification. Null if none is due. */
export function nextNotification(row: Receiver, facts: NotifyFacts): CommandOf<"notify"> | null {
  if (!takesNotifications(row, facts.timeMs) || row.outbox.length >= MAX_OUTBOX) return null;
  const known = new Map(row.told.map((each) => [problemKey(each), each]));
  const fresh = facts.problems
    .slice(0, MAX_PROBLEMS)
    .filter(({ condition }) => isNews(condition, known.get(problemKey(condition)), facts))
    .filter((each) => isSteady(each, row))
    // A receiver hears nothing of its own failure, because that is over when it can hear.
    .filter(({ condition }) => condition.code !== "receiver-failing" || row.failure === null);
  const waits = waitsForEnds(row, facts);
  const ended = [...waits].flatMap(([each, waitMs]) => (waitMs <= 0 ? each : []));
  // Problems that have ended together share a notification.
  const isEnding = [...waits.values()].some((waitMs) => waitMs > 0 && waitMs < calmMs(row));
  const isEffect = effectTest([...waits.keys()], facts.timeMs);
  const { notes = [] } = row;
  const isDue =
    row.deployments.length + notes.length > 0 ||
    fresh.some((each) => isRipe(each, known, row) && !isEffect(each.condition, each.forMs)) ||
    (!isEnding && ended.some((each) => !isEffect(each, 0)));
  if (!isDue) return null;
  const began = fresh.map(({ condition }) => toldOf(condition, known, facts));
  const replaced = new Set([...began, ...ended].map(problemKey));
  const rest = row.told.filter((each) => !replaced.has(problemKey(each)));
  const ongoing = rest.filter(({ isOpen }) => isOpen);
  const problems = [...row.deployments.map(failureOf), ...fresh.map((each) => each.condition)];
  return {
    kind: "notify",
    receiver: row.name,
    revision: row.revision,
    deployments: row.deployments.length,
    told: [
      ...began,
      ...ongoing,
      ...ended.map((each) => Object.assign({}, each, { isOpen: false, atMs: facts.timeMs })),
      ...rest.filter(({ isOpen, atMs }) => !isOpen && facts.timeMs < atMs + MEMORY_MS),
    ].slice(0, 2 * MAX_PROBLEMS),
    news: { ...newsOf(problems, ended, ongoing.length), ...(notes.length > 0 && { notes }) },
  };
}

/** Returns what the log holder `nodeName` tells a receiver of a lost quorum. Null for nothing. */
export function quorumAlarm(
  row: Receiver,
  { condition, forMs }: Problem,
  nodeName: string,
  timeMs: Millis,
): News | null {
  const isKnown = row.told.some(({ code, isOpen }) => isOpen && code === condition.code);
  if (isKnown || forMs < row.delayMs || !takesNotifications(row, timeMs)) return null;
  const view = `This is the view of ${nodeName}. If only that node is cut off, the others report it as down`;
  return newsOf([{ ...condition, cause: sentences(condition.cause, view) }], [], 0);
}

function isNews(condition: Condition, told: Told | undefined, facts: NotifyFacts): boolean {
  if (told?.isOpen !== true) return true;
  if (condition.severity === "critical") return told.severity !== "critical";
  // Each failed run counts, but a schedule that fails every minute is reported once an hour.
  return runOf(condition, facts) !== told.run && facts.timeMs >= told.atMs + MEMORY_MS;
}

function isSteady({ condition, forMs }: Problem, { delayMs, deployments }: Receiver): boolean {
  const isEvent = condition.code === "run-failed";
  const explainsFailure = deployments.some(({ job }) => job === jobOf(condition));
  return isEvent || explainsFailure || forMs >= delayMs * JOINING_SHARE;
}

function isRipe(problem: Problem, known: ReadonlyMap<string, Told>, row: Receiver): boolean {
  const { condition, forMs, criticalForMs } = problem;
  const isWorse = known.get(problemKey(condition))?.isOpen === true;
  return condition.code === "run-failed" || (isWorse ? criticalForMs : forMs) >= row.delayMs;
}

/** How long a problem must be gone before its end is reported. */
function calmMs({ delayMs }: Receiver): number {
  return Math.min(delayMs, GAP_MS);
}

/** For each open problem: in how many milliseconds its end is reported, if it stays away. */
function waitsForEnds(row: Receiver, { sightings }: NotifyFacts): ReadonlyMap<Told, number> {
  // Each relapse makes the wait four times as long, so a problem that flaps soon stays open.
  const waitMs = (told: Told, relapses = told.relapses): number =>
    backoffMs(calmMs(row), 2 * relapses, LONGEST_CALM_MS) -
    sightings.goneForMs(problemKey(told), calmMs(row));
  const open = row.told.filter(({ isOpen }) => isOpen);
  // Two nodes that die in turn have the same effects, and those do not flap.
  const isReturn = open.some((each) => isAwayCode(each.code) && waitMs(each) <= 0);
  return new Map(
    open.map((each) => [each, isReturn && !isAwayCode(each.code) ? waitMs(each, 0) : waitMs(each)]),
  );
}

/**
 * While a receiver knows of a dead node, the effects of that cause no notification of their own.
 * They come with the next one, at the latest when the node is back.
 */
function effectTest(
  open: readonly Told[],
  timeMs: Millis,
): (problem: Condition | Told, forMs: number) => boolean {
  const lossMs = Math.max(...open.flatMap(({ code, atMs }) => (isAwayCode(code) ? atMs : [])));
  if (lossMs === -Infinity) return () => false;
  const broken = new Set(
    open.flatMap((each) => (each.severity === "critical" && jobOf(each)) || []),
  );
  return (problem, forMs) => {
    const [{ code, severity }, job] = [problem, jobOf(problem)];
    if (code === "run-failed") return false;
    const isBroken = job !== null && broken.has(job);
    if (severity === "warning" && (isBroken || AFTER_LOSS.has(code))) return true;
    // The end of an outage is always news. So is a new outage that does not pass by itself.
    const isAftermath = job !== null && forMs > 0 && timeMs - forMs < lossMs + AFTERMATH_MS;
    return isAftermath && (isBroken || forMs < AFTERMATH_MS);
  };
}

function runOf({ code, subject }: Condition, { lastRun }: NotifyFacts): number | null {
  return code === "run-failed" ? lastRun(subject.name) : null;
}

function toldOf(condition: Condition, known: ReadonlyMap<string, Told>, facts: NotifyFacts): Told {
  const [old, atMs] = [known.get(problemKey(condition)), facts.timeMs];
  const isRecent = old !== undefined && (old.isOpen || atMs < old.atMs + MEMORY_MS);
  const relapses = isRecent ? old.relapses + Number(!old.isOpen) : 0;
  return { ...headlineOf(condition), isOpen: true, atMs, relapses, run: runOf(condition, facts) };
}

function failureOf({ job, version, code, cause, task }: Receiver["deployments"][number]): Item {
  if (code === "commit-failed")
    return {
      subject: { kind: "job", name: job },
      code,
      severity: "warning",
      summary: `A commit of ${job} was not deployed`,
      cause: sentences(cause),
      remedy: null,
      diagnosis: advice("Read its log", "git", "log", job),
    };
  return {
    subject: { kind: "job", name: job },
    code: "deployment-failed",
    severity: "warning",
    summary: `The deployment of version ${version} of ${job} has failed`,
    cause: sentences(cause),
    remedy: null,
    diagnosis:
      task === null
        ? advice("See the job", "job", "status", job)
        : advice("Read its output", "logs", "--tail", "50", task),
  };
}

/** Leaves out all that must not leave the cluster, and keeps the size bounded. */
export function newsOf(
  problems: readonly (Condition | Item)[],
  resolved: readonly Headline[],
  ongoing: number,
): News {
  return {
    problems: problems.slice(0, MAX_LISTED).map((each) =>
      Object.assign(headlineOf(each), {
        cause: plain(withoutOutput(each.cause)).slice(0, MAX_CAUSE_LENGTH).toWellFormed(),
        remedy: withoutCommand(each.remedy),
        diagnosis: withoutCommand(each.diagnosis),
      }),
    ),
    resolved: resolved.slice(0, MAX_LISTED).map(headlineOf),
    moreProblems: Math.max(0, problems.length - MAX_LISTED),
    moreResolved: Math.max(0, resolved.length - MAX_LISTED),
    ongoing,
  };
}

function headlineOf({ subject, code, severity, summary }: Condition | Headline): Headline {
  const level = severity === "critical" ? severity : "warning";
  return { subject, code, severity: level, summary: plain(withoutOutput(summary)) };
}

/** A command of the user's, such as a check, may have a password among its arguments. */
function withoutCommand(given: Advice | null): Advice | null {
  return given?.arguments.includes("--") === true ? advice("See more", "status") : given;
}
