/** The faults of a node, and the target (p99) for committing the replacements of its tasks. */
export const FAULTS = {
  "kill -9": { targetMs: 2_000 },
  SIGSTOP: { targetMs: 5_000 },
  "silent cut": { targetMs: 5_000 },
  "power loss": { targetMs: 5_000 },
} as const;
export type LossFault = keyof typeof FAULTS;

/** The number of tasks that run in each round. */
export const REPLICAS = 10;

/** A node of a measured cluster. */
export interface LossMember {
  readonly name: string;
}

/** For each step, the milliseconds from the fault until another node first reported the step. */
export interface LossTimes {
  /** When the cluster has committed that the node is down. */
  readonly downMs: number;
  /** When a replacement has been placed for each task of the node. */
  readonly committedMs: number;
  /** When all replacements run. */
  readonly runningMs: number;
}

/** One round of the benchmark, on a cluster that is healthy at first and runs REPLICAS tasks. */
export interface Round {
  readonly manager: LossMember;
  /**
   * The members that have tasks and may be made to fail, except the manager. Sorted by their number
   * of failures, lowest first.
   */
  readonly others: readonly LossMember[];
  /** Whether this member reports that it is the manager now. Does not throw. */
  manages(member: LossMember): Promise<boolean>;
  /** Injects the fault. Returns when it began, as a time of performance.now(). */
  harm(fault: LossFault, member: LossMember): number;
  /**
   * Waits until all tasks of this member have been replaced and the replacements run on members
   * that have not failed.
   */
  replaced(member: LossMember, sinceMs: number, lost: readonly LossMember[]): Promise<LossTimes>;
  /** The time in milliseconds from `sinceMs` until the remaining members acknowledged a write. */
  accepted(sinceMs: number, lost: readonly LossMember[]): Promise<number>;
  /** Undoes the fault and ends the job. Resolves when the cluster is healthy again. */
  end(fault: LossFault, lost: readonly LossMember[]): Promise<void>;
}

export interface LossContender {
  readonly name: string;
  round(): Promise<Round>;
  end(): void;
}

export function isFault(word: string): word is LossFault {
  return word in FAULTS;
}
