import type { Focus } from "./calm.ts";
import { drawOptions, type SimOptions } from "./options.ts";

/** A change of the source that plants a bug. */
export interface Edit {
  readonly file: string;
  /** The code that the bug replaces. It must occur exactly once in the file. */
  readonly find: string;
  readonly replace: string;
}

/** A bug that is planted in the product's code to test the simulator. */
export interface Mutant extends Edit {
  /**
   * The number of the rule in docs/internals/raft.md that the bug breaks, or the decision that it
   * breaks.
   */
  readonly rule: number | `decision 0${number}`;
  readonly name: string;
  /** Set if the runs with only one drill find the bug sooner. */
  readonly focus?: Focus;
  /** The search skips the seeds without this. */
  readonly needs?: (run: SimOptions) => boolean;
  /** Set if the simulator finds the bug quickly. CI plants only these, and begins here. */
  readonly quickSeed?: number;
  /** Set if the simulator can't find the bug, with the reason. */
  readonly unfound?: string;
}

/** Returns the next `count` seeds that are worth trying for a bug. */
export function seedsFor(
  { rule, needs, quickSeed }: Mutant,
  from: number,
  count: number,
): number[] {
  const seeds: number[] = [];
  for (let seed = from; seeds.length < count; seed++) {
    const run = drawOptions(seed);
    const suits = (typeof rule !== "number" || suitsRaft(run)) && needs?.(run) !== false;
    if (suits || seed === quickSeed) seeds.push(seed);
  }
  return seeds;
}

/** The other runs have no quorum to lose, or spend most of their time outside Raft. */
function suitsRaft(run: SimOptions): boolean {
  const isCostly =
    run.movesData ||
    run.spoilsData ||
    run.hasReplicas ||
    run.mirrorsData ||
    run.hasKinds ||
    run.hasOverlay ||
    run.hasReleases;
  return run.nodes >= 2 && run.nodes <= 7 && !isCostly;
}

/** The heading of a rule's bugs in docs/internals/mutants.md. */
export function headingOf(rule: Mutant["rule"]): string {
  return typeof rule === "number" ? `Rule ${rule}` : rule.replace("decision", "Decision");
}
