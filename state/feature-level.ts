import { type Fault, fault } from "../lib/errors.ts";
import { listInWords } from "../lib/words.ts";
import type { DataOf } from "./schemas/data-of.ts";
import type { NewerPart } from "./schemas/levels.ts";
import type { upgradeSchema } from "./schemas/nodes/upgrade.ts";

/**
 * The highest feature level that this version of orch supports (decision 0060). The cluster has its
 * own level in the replicated state, and nodes store, send and hash nothing that came with a higher
 * one. So nodes of two versions can share a cluster. A new cluster starts at the level of its first
 * node, and only `orch cluster finalize` raises it.
 *
 * Level 5 is release 0.5.0, and level 4 is 0.4.0. What the levels before did differently is in
 * replay-rules.ts.
 *
 * A new command, field or value declares its level with `since` (schemas/levels.ts). A new rule of
 * `apply` asks for the level of the cluster, never for this constant, because all versions must
 * apply an entry in the same way. A rule for stored data may never become stricter, because an
 * upgraded node would refuse its own snapshot. Check a stricter rule where users submit something.
 */
export const FEATURE_LEVEL = 5;

/**
 * The lowest level at which this version works, and so shares a cluster with the previous release.
 * It only replays the log of a lower level, and then raises the level before it does anything else.
 */
export const OLDEST_SHARED_LEVEL = 4;

/** Whether this version of orch is from before the release that brought `OLDEST_SHARED_LEVEL`. */
export function isBeforeSharedRelease(version: string): boolean {
  return /^0\.[0-3]\./.test(version);
}

export type Upgrade = DataOf<typeof upgradeSchema>;

/** Says what an operator has to do to complete an upgrade. */
export function nextSteps({ outdated, unheard }: Upgrade): string {
  const steps = [
    ...(outdated.length > 0 ? [`Upgrade orch on ${someNames(outdated)}.`] : []),
    ...(unheard.length > 0 ? [`Start or remove ${someNames(unheard)}.`] : []),
  ];
  return [...steps, `${steps.length > 0 ? "Then run" : "Run"} \`orch cluster finalize\`.`].join(
    " ",
  );
}

const NAMES_SHOWN = 10;

function someNames(names: readonly string[]): string {
  const more = names.length > NAMES_SHOWN ? [`${names.length - NAMES_SHOWN} more nodes`] : [];
  return listInWords([...names.slice(0, NAMES_SHOWN), ...more]);
}

/** The refusal of a request with something that the cluster's level does not have yet. */
export function tooEarlyFault(
  part: NewerPart,
  clusterLevel: number,
  pending: Upgrade | null,
): Fault {
  const upgrade = pending ?? { level: part.level, outdated: [], unheard: [] };
  const what = part.place === "" ? "This request" : `The field ${part.place}`;
  const message = `${what} needs feature level ${part.level}, but the cluster is at level ${clusterLevel}`;
  return fault("too-old", message, nextSteps(upgrade), { ...upgrade, clusterLevel });
}

/** The refusal of `orch cluster finalize` while nodes are outdated or unheard. */
export function unfinishedFault(upgrade: Upgrade, clusterLevel: number): Fault {
  const message = `The cluster stays at feature level ${clusterLevel}, because not every node is known to support level ${upgrade.level}`;
  return fault("too-old", message, nextSteps(upgrade), { ...upgrade, clusterLevel });
}
