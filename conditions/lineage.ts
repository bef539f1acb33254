import type { Advice } from "../contract/conditions.ts";
import type { MomentView } from "../contract/data/volume-data.ts";
import { spanInWords } from "../lib/data-words.ts";
import type { Millis } from "../lib/millis.ts";
import { parseIsoTime } from "../lib/time.ts";
import { listInWords, sentences, someInWords } from "../lib/words.ts";
import { type Break, BREAK_WORDS } from "../state/data/lineage.ts";
import { advice, type Clock, type Draft, utcText } from "./condition.ts";

/* The conditions of data that does not descend from the earlier data. All times are dates. */

export interface LineageFacts {
  readonly nodeName: string;
  readonly break: Break | undefined;
  /** Whether somebody has made it anew, and only backups or snapshots have the earlier data. */
  readonly isReplaced: true | undefined;
  /** `dataset` is the same for the volumes that one recovery returns together. */
  readonly loss:
    | Readonly<{ fromMs: Millis; untilMs: Millis; nodeName: string; dataset: string }>
    | undefined;
  /** The data from which `orch volume recover` would start. */
  readonly copy: MomentView | undefined;
  readonly backup: Readonly<{ target: string; atMs: Millis }> | undefined;
  readonly snapshot: Readonly<{ id: number; job: string; atMs: Millis }> | undefined;
}

interface Subject {
  readonly title: string;
  readonly words: readonly string[];
  /** Data of a former owner that is up again. */
  readonly returned: MomentView | undefined;
  readonly lineage?: LineageFacts | undefined;
}

export function* ofLineage(subject: Subject, facts: LineageFacts, clock: Clock): Iterable<Draft> {
  const [{ title, words }, { nodeName, backup, snapshot }] = [subject, facts];
  const accept = `\`orch volume accept ${words.join(" ")}\``;
  if (facts.break !== undefined) {
    const { text, remedy } = wayBack(subject, facts, clock);
    yield {
      code: facts.break === "older" ? "data-older" : "data-replaced",
      severity: "critical",
      summary: `${title} on ${nodeName} ${BREAK_WORDS[facts.break]}`,
      cause: sentences(
        "No task starts with it, and it gets no copies or backups",
        facts.break === "unmounted" ? "Mount the disk, and the services start by themselves" : null,
        text,
        `If you meant this, run ${accept}`,
      ),
      remedy: facts.break === "unmounted" ? null : remedy,
      diagnosis: advice("See what the nodes keep", "volume", "ls", "--kept"),
    };
  } else if (facts.isReplaced)
    yield {
      code: "data-replaced",
      severity: "warning",
      summary: `${title} was made anew, and may have lost its data`,
      cause: sentences(
        backup ? "The last backup from before that stays" : null,
        snapshot ? `Snapshot ${snapshot.id} has the data from before that, and stays` : null,
        `If you meant this, run ${accept}`,
      ),
      remedy: backup
        ? advice("Go back to that backup", "volume", "restore", ...words)
        : wayBack(subject, { ...facts, copy: undefined }, clock).remedy,
    };
}

/** Names all sources, and advises the newest. */
function wayBack(
  { words }: Subject,
  { copy, backup, snapshot }: LineageFacts,
  clock: Clock,
): { readonly text: string; readonly remedy: Advice | null } {
  const kept = copy?.kind === "copy" ? "copy" : "earlier data";
  const sources = [
    copy && {
      name: `The ${kept} on ${copy.nodeName}`,
      atMs: copy.at ? parseIsoTime(copy.at) : 0,
      remedy: advice(`Start from that ${kept}`, "volume", "recover", ...words),
    },
    backup && {
      name: `The backup in ${backup.target}`,
      atMs: backup.atMs,
      remedy: advice("Start from that backup", "volume", "restore", ...words),
    },
    snapshot && {
      name: `Snapshot ${snapshot.id}`,
      atMs: snapshot.atMs,
      remedy: advice(
        "Return the whole job to that snapshot",
        "snapshot",
        "restore",
        snapshot.job,
        String(snapshot.id),
      ),
    },
  ]
    .filter((each) => each !== undefined)
    .toSorted((a, b) => b.atMs - a.atMs);
  const ages = sources.map(
    ({ name, atMs }) => `${name} is ${atMs === 0 ? "of unknown age" : `${clock.ageOf(atMs)} old`}`,
  );
  return {
    text: sentences(...ages) || "No node that is up has a copy",
    remedy: sources[0]?.remedy ?? null,
  };
}

/** One warning for all of a job's volumes, which one acceptance ends. */
export function* lostWrites(volumes: readonly Subject[]): Iterable<Draft> {
  const lost = volumes.flatMap(({ title, words, returned, lineage }) =>
    lineage?.loss ? { title, words, returned, ...lineage.loss } : [],
  );
  const [first] = lost;
  if (first === undefined) return;
  const titles = (some: typeof lost): string => listInWords(some.map(({ title }) => title));
  const spans = Map.groupBy(
    lost,
    ({ fromMs, untilMs, nodeName }) =>
      `the copy of ${utcText(fromMs)}. All writes from then until ${utcText(untilMs)} are only on ${nodeName}`,
  );
  // A recovery returns one dataset, so each needs its own command.
  const commands = new Map<string, string>();
  for (const { dataset, words, returned } of lost)
    if (returned !== undefined && !commands.has(dataset))
      commands.set(
        dataset,
        `\`orch volume recover ${words.join(" ")} --from ${returned.nodeName} --generation ${returned.generation}\``,
      );
  const away = lost.filter(({ dataset }) => !commands.has(dataset));
  const longestMs = Math.max(...lost.map(({ fromMs, untilMs }) => untilMs - fromMs));
  const verbs = lost.length > 1 ? "were recovered, and lack" : "was recovered, and lacks";
  yield {
    code: "writes-lost",
    severity: "warning",
    summary: `${someInWords(lost.map(({ title }) => title))} ${verbs} the writes of ${spanInWords(longestMs)}`,
    cause: sentences(
      ...Array.from(spans, ([span, some]) => `The data of ${titles(some)} is ${span}`),
      commands.size === 0
        ? null
        : `Copy files out of that data, or go back to it with ${[...commands.values()].join(" and then ")}`,
      away.length === 0 ? null : `orch keeps the writes to ${titles(away)} if that node returns`,
    ),
    remedy: advice("Go on without them", "volume", "accept", ...first.words),
  };
}
