import type { Advice } from "../contract/conditions.ts";
import type { MomentView } from "../contract/volume-data.ts";
import { spanInWords } from "../lib/data-words.ts";
import type { Millis } from "../lib/millis.ts";
import { isoTime, parseIsoTime } from "../lib/time.ts";
import { sentences } from "../lib/words.ts";
import { type Break, BREAK_WORDS } from "../state/data/lineage.ts";
import { advice, type Clock, type Draft } from "./condition.ts";

/* The conditions of data that does not descend from the earlier data. All times are dates. */

export interface LineageFacts {
  readonly nodeName: string;
  readonly break: Break | undefined;
  /** Whether somebody has made it anew, and only backups or snapshots have the earlier data. */
  readonly isReplaced: true | undefined;
  readonly loss: Readonly<{ fromMs: Millis; untilMs: Millis; nodeName: string }> | undefined;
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
}

export function* ofLineage(subject: Subject, facts: LineageFacts, clock: Clock): Iterable<Draft> {
  const [{ title, words }, { nodeName, loss, backup, snapshot }] = [subject, facts];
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
  if (loss !== undefined) yield lostWrites(subject, loss);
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

function lostWrites(
  { title, words, returned }: Subject,
  loss: NonNullable<LineageFacts["loss"]>,
): Draft {
  const [from, until] = [loss.fromMs, loss.untilMs].map((ms) =>
    isoTime(ms).slice(0, 19).replace("T", " "),
  );
  const back = returned && `--from ${returned.nodeName} --generation ${returned.generation}`;
  return {
    code: "writes-lost",
    severity: "warning",
    summary: `${title} was recovered, and lacks the writes of ${spanInWords(loss.untilMs - loss.fromMs)}`,
    cause: sentences(
      `It has the copy of ${from} UTC. All writes from then until ${until} UTC are only on ${loss.nodeName}`,
      returned
        ? `Copy files out of that data, or go back to it with \`orch volume recover ${words.join(" ")} ${back}\``
        : "orch keeps them if that node returns",
    ),
    remedy: advice("Go on without them", "volume", "accept", ...words),
  };
}
