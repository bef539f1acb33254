import type { Advice } from "../contract/conditions.ts";
import type { MomentView, OperationView } from "../contract/data/volume-data.ts";
import { CHOICE_HINT, GONE_BACK_RISK, OPERATION_NOUNS, spanInWords } from "../lib/data-words.ts";
import type { Fault } from "../lib/errors.ts";
import type { Millis } from "../lib/millis.ts";
import { counted, sentences, someInWords } from "../lib/words.ts";
import { advice, type Clock, type Draft } from "./condition.ts";
import { type LineageFacts, lostWrites, ofLineage } from "./lineage.ts";

/* The conditions of copies, backups and operations on data. All times are dates. */

/** Copies or backups that a schedule asks for. */
export interface Schedule {
  readonly everyMs: number;
  /** Since when the first one could have been made. */
  readonly sinceMs: Millis;
  readonly isBusy: boolean;
  /** Why the last try has failed. */
  readonly failure: Fault | null;
}

export interface BackupFacts extends Schedule {
  readonly target: string;
  readonly atMs: Millis | null;
  /** The repository of a restore of the cluster that is not complete. It holds up all backups. */
  readonly restoreFrom: string | null;
}

export interface CopyFacts extends Schedule {
  readonly wanted: number;
  /** The moments of the copies on other nodes that are up, the newest first. */
  readonly timesMs: readonly Millis[];
  /** The target of a backup that uses the capture, so that no copy can begin. */
  readonly waitsFor: string | null;
  /** Counts the machines that could take a copy. */
  readonly machines: () => number;
  /** Whether there are copies, and each is on a node with the data of another replica. */
  readonly isBesideReplicas: boolean;
}

export interface VolumeFacts {
  readonly title: string;
  /** They name the volume in a command. */
  readonly words: readonly string[];
  readonly copies: CopyFacts | null;
  readonly backups: readonly BackupFacts[];
  readonly replacement: OperationView | undefined;
  /** Data of a former owner that is up again, which no move has left. */
  readonly returned: (MomentView & { readonly hasGoneBack: true | undefined }) | undefined;
  /** Set if its node is up but lacks it, and a copy or a backup exists. */
  readonly missing: (Omit<Rescue, "isPassing"> & { readonly nodeName: string }) | undefined;
  /** The last copy from before somebody made its folder anew. */
  readonly replaced: MomentView | undefined;
  readonly lineage?: LineageFacts | undefined;
  /** A step that has completed after the moment to which the data has gone back. */
  readonly undoneStep: string | undefined;
  /** Set for an absolute path that needs its user's choice. `reason` completes "because". */
  readonly gap?:
    | { readonly lacking: string; readonly reason: string; readonly hint?: string }
    | undefined;
}

/** What a task that waits for its data can expect. */
export interface Rescue {
  readonly text: string;
  readonly remedy: Advice | null;
  /** Whether an operation ends the wait by itself. */
  readonly isPassing: boolean;
}

/** Time for an election, and for the work itself if the schedule is short. */
const SLACK_MS = 60_000;
const SEE_VOLUMES: Advice = advice("See the volumes", "volume", "ls");

/** A job has each code once, so the other volumes get only their summaries. */
export function volumeDrafts(volumes: readonly VolumeFacts[], clock: Clock): readonly Draft[] {
  const found = [
    ...lostWrites(volumes.filter(({ replacement }) => replacement === undefined)),
    ...volumes.flatMap((each) => Array.from(ofVolume(each, clock))),
  ];
  return [...Map.groupBy(found, ({ code }) => code).values()].flatMap(([first, ...rest]) => {
    if (first === undefined) return [];
    const others = new Set(
      rest.flatMap(({ summary }) => (summary === first.summary ? [] : `"${summary}"`)),
    );
    const more = others.size === 0 ? null : `Also in this job: ${someInWords([...others])}`;
    return Object.assign(first, { cause: sentences(first.cause, more) });
  });
}

function* ofLoss({ title, words, missing, replaced }: VolumeFacts): Iterable<Draft> {
  if (missing !== undefined)
    yield {
      code: "data-missing",
      severity: "critical",
      summary: `${title} is no longer on ${missing.nodeName}`,
      cause: missing.text,
      remedy: missing.remedy,
      diagnosis: SEE_VOLUMES,
    };
  if (replaced === undefined) return;
  const { nodeName, generation } = replaced;
  const from = ["--from", nodeName, "--generation", generation];
  yield {
    code: "data-replaced",
    severity: "warning",
    summary: `${title} was made anew, and may have lost its data`,
    cause: `The last copy from before that is set aside on ${nodeName}. If nobody needs it, run \`orch volume prune ${words[0]}\``,
    remedy: advice("Go back to that copy", "volume", "recover", ...words, ...from),
  };
}

function* ofVolume(volume: VolumeFacts, clock: Clock): Iterable<Draft> {
  const { title, words, replacement, returned, undoneStep } = volume;
  if (replacement !== undefined) {
    yield {
      code: "data-moving",
      severity: "progress",
      summary: `The ${OPERATION_NOUNS[replacement.kind]} of ${replacement.subject} is under way`,
      cause: `It is ${replacement.message}`,
      since: replacement.createdAt,
      diagnosis: SEE_VOLUMES,
    };
    return yield* ofSchedules(volume, clock);
  }
  if (undoneStep !== undefined)
    yield {
      code: "step-undone",
      severity: "warning",
      summary: `${title} is from before the last run of ${undoneStep}`,
      cause: "The services may need what that step has changed in the data",
      remedy: advice("Run the step again", "restart", undoneStep),
    };
  if (volume.lineage !== undefined) yield* ofLineage(volume, volume.lineage, clock);
  if (volume.gap !== undefined)
    yield {
      code: "path-unsaved",
      severity: "warning",
      summary: `${title} is in no ${volume.gap.lacking}`,
      cause: sentences(
        `It needs your choice, because ${volume.gap.reason}`,
        volume.gap.hint ?? CHOICE_HINT,
      ),
      diagnosis: SEE_VOLUMES,
    };
  yield* ofLoss(volume);
  yield* ofSchedules(volume, clock);
  if (volume.missing !== undefined || volume.lineage?.loss || returned === undefined) return;
  const { nodeName, generation, hasGoneBack } = returned;
  const risk = hasGoneBack
    ? `It ${GONE_BACK_RISK}`
    : "The services went on without it, so it may have writes that they lack";
  yield {
    code: "data-returned",
    severity: "info",
    summary: `${nodeName} has data of ${title} that ${hasGoneBack ? "had gone back in time" : "may be newer"}`,
    cause: `${risk}. To use it in place of the present data, run \`orch volume recover ${words.join(" ")} --from ${nodeName} --generation ${generation}\``,
    remedy: advice(
      "If nobody needs it, delete it",
      "volume",
      "prune",
      ...words.slice(0, 1),
      "--node",
      nodeName,
    ),
    diagnosis: advice("See all old data", "volume", "ls", "--kept"),
  };
}

function* ofSchedules(volume: VolumeFacts, clock: Clock): Iterable<Draft> {
  const { title, copies, backups, replacement, missing } = volume;
  if (missing !== undefined) return;
  const late = [
    ...(copies === null ? [] : lateCopy(volume, copies, clock)),
    ...backups.flatMap((backup) => Array.from(lateBackup(title, backup, clock))),
  ];
  if (replacement === undefined) return yield* late;
  // The usual remedies would be refused now.
  const why = `The ${OPERATION_NOUNS[replacement.kind]} of the data may hold up the next one`;
  for (const draft of late) yield { ...draft, cause: sentences(draft.cause, why), remedy: null };
}

/** Without a failure, the work may take as long as its interval. */
function isLate(
  atMs: Millis | null,
  { everyMs, sinceMs, isBusy, failure }: Schedule,
  clock: Clock,
): boolean {
  if (failure !== null) return true;
  const dueMs = atMs === null ? sinceMs : atMs + everyMs;
  return clock.isPast(dueMs + SLACK_MS + (isBusy ? everyMs : 0));
}

function whyLate({ failure, isBusy }: Schedule): string | null {
  if (failure !== null)
    return sentences(`The last try has failed: ${failure.message}`, failure.hint);
  return isBusy ? "The next one is under way" : null;
}

function* lateCopy(
  { title, words }: VolumeFacts,
  copies: CopyFacts,
  clock: Clock,
): Iterable<Draft> {
  const { wanted, timesMs, everyMs, waitsFor } = copies;
  const oldestMs = timesMs[wanted - 1] ?? null;
  if (!isLate(oldestMs, copies, clock)) {
    if (copies.isBesideReplicas)
      yield {
        code: "copy-late",
        severity: "warning",
        summary: `The copies of ${title} cannot be recovered where they are`,
        cause:
          "Each of their nodes has the data of another replica. The next copy goes to a node without one, so add a node if there is none",
        diagnosis: SEE_VOLUMES,
      };
    return;
  }
  const [[newestMs], machines] = [timesMs, copies.machines()];
  const few = machines === 0 ? "No other machine" : `Only ${counted(machines, "other machine")}`;
  yield {
    code: "copy-late",
    severity: "warning",
    summary:
      oldestMs === null
        ? `${title} has ${timesMs.length} of ${wanted} copies`
        : `A copy of ${title} is late`,
    cause: sentences(
      machines < wanted
        ? `${few} can take a copy. Add a full member or bring one back, or lower \`copies\``
        : null,
      waitsFor === null ? whyLate(copies) : `The next one waits for the backup to ${waitsFor}`,
      newestMs === undefined
        ? "No node that is up has a copy"
        : `The newest copy is ${clock.ageOf(newestMs)} old, and one is due every ${spanInWords(everyMs)}`,
    ),
    remedy:
      machines < wanted || waitsFor !== null
        ? null
        : advice("Copy it now", "volume", "copy", ...words),
    diagnosis: SEE_VOLUMES,
  };
}

export function* lateBackup(title: string, backup: BackupFacts, clock: Clock): Iterable<Draft> {
  const { target, atMs, restoreFrom } = backup;
  if (!isLate(atMs, backup, clock)) return;
  const purpose = backup.failure === null ? "Back up now" : "Remove the cause, and back up again";
  yield {
    code: "backup-late",
    severity: "warning",
    summary: `The backup of ${title} to ${target} is late`,
    cause: sentences(
      restoreFrom === null
        ? whyLate(backup)
        : `The restore of the cluster is not complete. Repeat \`orch cluster restore --from ${restoreFrom}\` with its password`,
      atMs === null ? "There is none yet" : `The newest one is ${clock.ageOf(atMs)} old`,
    ),
    remedy: restoreFrom === null ? advice(purpose, "backup", "run", target) : null,
    diagnosis: advice("See the backups", "backup", "ls"),
  };
}

/** An order that a node repeats until it succeeds. During an install, the services are down. */
export function stuckOrder(
  nodeName: string,
  kind: "install" | "drop",
  title: string,
  { message, hint }: Fault,
): Draft {
  return {
    code: "data-stuck",
    severity: kind === "install" ? "critical" : "warning",
    summary: `Node ${nodeName} cannot ${kind === "install" ? `put ${title} in place` : `delete old data of ${title}`}`,
    cause: sentences(message, hint, "The node keeps trying"),
    diagnosis: SEE_VOLUMES,
  };
}
