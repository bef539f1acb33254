import type { MirrorView } from "../contract/data/volumes.ts";
import type { Fault } from "../lib/errors.ts";
import { counted, sentences } from "../lib/words.ts";
import { advice, type Draft } from "./condition.ts";
import { SAFE_VOTERS } from "./what-if.ts";

/* The conditions of mirrored data. */

export interface MirrorFacts extends MirrorView {
  /** The volumes of the set, in words. */
  readonly title: string;
  /** Whether no node is on its way to end this state, so that waiting does not help. */
  readonly isStuck: boolean;
  /** Why a node has failed as the owner or the mirror. */
  readonly trouble: string | null;
  /** Why the file system cannot grow. */
  readonly growthFault: Fault | null;
  readonly voters: number;
  /** Whether all its data is on its way out, so that nobody wants a second disk. */
  readonly isEnding: boolean;
}

/** Data that is not where the setting `mirror` wants it, while no move is under way. */
export interface MisplacedFacts {
  readonly title: string;
  readonly isWanted: boolean;
  /** What the move waits for, or why it has failed. */
  readonly cause: string;
  readonly hasFailed: boolean;
}

const diagnosis = advice("See the volumes", "volume", "ls");

export function* mirrorDrafts(facts: MirrorFacts): Iterable<Draft> {
  const { title, state, message, trouble, isStuck, growthFault, voters, isEnding } = facts;
  const severity = isStuck || trouble !== null ? "warning" : "progress";
  const cause = sentences(message, shareText(facts), trouble);
  if (state === "unmounted")
    yield {
      code: "mirror-unmounted",
      severity: isStuck ? "critical" : severity,
      summary: `The mirrored data of ${title} is not mounted`,
      cause,
      diagnosis,
    };
  else if (state !== "current" && !isEnding) {
    const summary = `The data of ${title} has one disk`;
    yield { code: "one-disk", severity, summary, cause, diagnosis };
  }
  if (growthFault !== null)
    yield {
      code: "mirror-full",
      severity: "warning",
      summary: `The mirrored data of ${title} cannot grow`,
      cause: sentences(
        growthFault.message,
        growthFault.hint,
        'When its free space is used up, the services get "no space"',
      ),
      diagnosis,
    };
  if (facts.nodeName !== null && voters < SAFE_VOTERS && !isEnding)
    yield {
      code: "no-failover",
      severity: "warning",
      summary: `The mirror of ${title} may not take over by itself`,
      cause: `The cluster has ${counted(voters, "voter")}. Without a quorum no mirror takes over, and writes wait for a lost mirror. \`orch node add\` adds a full member, and you need ${SAFE_VOTERS}`,
      diagnosis: advice("See the voters", "cluster", "status"),
    };
}

function shareText({ percent }: MirrorView): string | null {
  return percent === null ? null : `It has ${percent} % of what it lacked`;
}

export function misplacedDraft({ title, isWanted, cause, hasFailed }: MisplacedFacts): Draft {
  return {
    code: "mirror-pending",
    severity: hasFailed ? "warning" : "progress",
    summary: `The data of ${title} is ${isWanted ? "not in its mirror yet" : "still in its mirror"}`,
    cause,
    diagnosis,
  };
}
