import { REPAIR_HINT } from "../lib/repair-hint.ts";
import { counted, sentences, someInWords } from "../lib/words.ts";
import type { BackupTarget } from "../state/data/records.ts";
import { advice, type Draft } from "./condition.ts";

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
