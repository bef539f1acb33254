/** A known way in which orch answers differently from Swarm. */
export interface Difference {
  /** What differs, and why. */
  readonly how: string;
  /** The lines that it explains. Those of Swarm begin with "- ", and those of orch with "+ ". */
  readonly lines: RegExp;
}

/** A Bash script that runs on both clusters. It can use the functions of files/functions.sh. */
export interface Step {
  readonly script: string;
  /**
   * `works` and `fails` say what Swarm does, so that a mistyped step is noticed. `refused` means
   * that orch must refuse by name. A `setup` must work on both, and its output is not compared.
   */
  readonly kind: "works" | "fails" | "refused" | "setup";
  readonly differences: readonly Difference[];
  /** If set, the clusters take turns, and the report shows their times under this title. */
  readonly title?: string;
  /** The number of services, if steps with this title run in several sizes. */
  readonly size?: number;
}

export function works(script: string, ...differences: readonly Difference[]): Step {
  return { script, kind: "works", differences };
}

export function fails(script: string, ...differences: readonly Difference[]): Step {
  return { script, kind: "fails", differences };
}

export function refused(script: string): Step {
  return { script, kind: "refused", differences: [] };
}

export function setup(script: string): Step {
  return { script, kind: "setup", differences: [] };
}

export function timed(title: string, step: Step): Step {
  return { ...step, title };
}

/** The commands of which every subcommand must have a step. */
export const GROUPS = "stack service node secret config network volume swarm".split(" ");

/** The first command of a step, such as "service ls" or "info". */
export function commandOf({ script }: Step): string {
  const [, first = "", second = ""] = /\bdocker ([a-z]+) ?([a-z-]*)/.exec(script) ?? [];
  return GROUPS.includes(first) ? `${first} ${second}` : first;
}
