import { fault, messageOf, OrchError } from "../../lib/errors.ts";
import { ClusterState } from "../../state/cluster.ts";
import { SnapshotError } from "../../state/collections/snapshot-error.ts";
import { type Patch, patched } from "../../state/tables/patch.ts";
import { nearest, problemIn } from "./allowed.ts";
import { Patches } from "./patches.ts";
import { type OldState, readSnapshot } from "./state.ts";

/**
 * Converts the snapshot in a backup. Throws SnapshotError if it is none, and OrchError data-older.
 */
export function convertBackup(chunks: readonly string[]): ClusterState {
  let old: OldState;
  try {
    old = readSnapshot(chunks);
  } catch (error) {
    throw new SnapshotError(`its content is not valid: ${messageOf(error)}`);
  }
  return after(new ClusterState(), new Patches().next(old), old);
}

/** `old` is the state that the patch describes. */
export function after(before: ClusterState, patch: Patch, old: OldState): ClusterState {
  try {
    return new ClusterState(patched(before.freeze(), patch));
  } catch (error) {
    if (!(error instanceof SnapshotError)) throw error;
    const message = `The data of the older orch has a value that is no longer allowed. ${wrongService(old) ?? error.message}`;
    const hint = "Nothing was changed. Correct the value with the older orch, then try again.";
    throw new OrchError(fault("data-older", message, hint), error);
  }
}

function wrongService({ jobs }: OldState): string | null {
  for (const { name, services } of jobs.values()) {
    for (const service of services) {
      const problem = problemIn(nearest(service));
      if (problem !== null) return `Service ${name}.${service.name}: ${problem}`;
    }
  }
  return null;
}
