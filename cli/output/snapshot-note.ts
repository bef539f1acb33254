import type { JobView } from "../../contract/jobs.ts";
import { sentences } from "../../lib/words.ts";
import { note } from "./output.ts";

/** Says whether the deployment can be undone with its data. A script gets only the warning. */
export function noteSnapshot({ name, snapshot }: JobView, isVerbose: boolean): void {
  if (snapshot?.failure) {
    note(`Warning: the update has gone on without a snapshot, so no rollback can return its data.`);
    note(`  ${sentences(snapshot.failure.message, snapshot.failure.hint)}`);
  } else if (snapshot !== undefined && isVerbose)
    note(
      `Snapshot ${snapshot.id} has the earlier data. To return to it: \`orch snapshot restore ${name} ${snapshot.id}\`.`,
    );
}
