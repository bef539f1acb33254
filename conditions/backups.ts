import { REPAIR_HINT } from "../lib/repair-hint.ts";
import { counted, sentences, someInWords } from "../lib/words.ts";
import type { BackupTarget } from "../state/data/records.ts";
import { about, advice, type Draft } from "./condition.ts";
import type { Condition } from "../contract/conditions.ts";
import { isoTime } from "../lib/time.ts";
import type { Clone } from "../state/data/clones.ts";

/* The conditions of repositories. The cluster has each code once, so each names all its targets. */

function namesOf(targets: readonly BackupTarget[]): string {
  return someInWords(targets.map(({ name }) => name));
}

export function* repositoryDrafts(targets: readonly BackupTarget[]): Iterable<Draft> {
  const damaged = targets.filter(({ damage }) => damage !== undefined);
  if (damaged[0] !== undefined)
    yield {
      code: "backup-damaged",
      severity: "critical",
      summary: `The backups in ${namesOf(damaged)} are damaged`,
      cause: sentences(
        damaged[0].damage ?? null,
        "New backups may need the damaged files too, and nothing is pruned",
        REPAIR_HINT,
      ),
      remedy: advice("After the repair, back up and check", "backup", "run", damaged[0].name),
    };
  const shared = targets.filter(({ rounds }) => rounds?.foreign.length);
  if (shared[0]?.rounds === undefined) return;
  const { name, rounds } = shared[0];
  yield {
    code: "backup-foreign",
    severity: "warning",
    summary: `The backups in ${namesOf(shared)} include some that this cluster has not made`,
    cause: sentences(
      `Another writer has made ${counted(rounds.foreign.length, "round")} of backups in ${name} under this cluster's id`,
      `If it is a clone of a server, run \`orch backup rm ${name}\` on the clone`,
      "If this server has gone back to an older disk, they have newer data: `orch volume restore VOLUME --snapshot ID` returns it",
      "They are not pruned, and are restored only by their ids",
    ),
    remedy: advice("If nobody needs them, let them age out", "backup", "accept", name),
    diagnosis: advice("See the snapshots", "backup", "ls", name),
  };
}

/** A job has the code once, so it names its first target that has failed. */
export function unprovenConditions(
  clones: readonly Clone[],
  dateOffsetMs: number,
): readonly Condition[] {
  const failed = clones.filter(({ doubt }) => doubt !== undefined);
  return [...Map.groupBy(failed, ({ of }) => of)].flatMap(([job, [first]]) => {
    if (first?.doubt === undefined || first.source.kind !== "backup") return [];
    const [{ atMs, failure }, { target }] = [first.doubt, first.source];
    return about("job", job, [
      {
        code: "backup-unproven",
        severity: "warning",
        summary: `The backup of ${job} in ${target} has failed its verification`,
        cause: sentences(
          failure.message,
          failure.hint,
          `When the cause is gone, run \`orch backup run ${target}\` and \`orch backup verify ${target} --job ${job}\``,
        ),
        since: isoTime(atMs + dateOffsetMs),
        diagnosis: advice("See when it was last proven", "backup", "ls"),
      },
    ]);
  });
}
