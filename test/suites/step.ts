/** One command of a suite. */
export interface Step {
  readonly name: string;
  readonly command: readonly [string, ...string[]];
  /** Set if the step runs vitest. The summary then counts each of its tests. */
  readonly isTests?: true;
  /**
   * An exclusive step runs alone. A lab boots servers. A background step only computes, and gets a
   * low priority instead of a share of the cores.
   */
  readonly load?: "exclusive" | "lab" | "background";
  /** The name of an earlier step that must end before this one starts. */
  readonly after?: string;
  /** Set if the step is left out when the suite has no time for it. */
  readonly isOptional?: true;
  /** Why the suite has chosen the step. */
  readonly reason?: string;
}

/** Steps that may run side by side, the most urgent first. The next phase waits for all of them. */
export type Phase = readonly Step[];

export function vitest(name: string, project: string, ...args: readonly string[]): Step {
  return { name, command: ["vitest", "run", "--project", project, ...args], isTests: true };
}

export function script(name: string, ...args: readonly string[]): Step {
  return { name, command: ["node", ...args] };
}
