/** A task that is still on a node or does not run elsewhere yet, and what a drain does with it. */
export interface DrainTaskView {
  readonly task: string;
  readonly slot: string;
  /**
   * `finishes`: a task of a batch service runs to its end. `last`: a task of a global service stops
   * after all others. `stays`: the task cannot move.
   */
  readonly step: "moves" | "stops" | "finishes" | "last" | "stays";
  /** Why the task stays, or what its replacement does. May be empty. */
  readonly message: string;
  /** Set if its replacement cannot run. */
  readonly hasFailed?: true | undefined;
}

/** Data that stays on the node when a task moves away. */
export interface LeftBehindView {
  readonly task: string;
  readonly slot: string;
  /** In words. */
  readonly data: readonly string[];
  /** Whether the task moves even without a drain, because its constraints no longer hold. */
  readonly isMisplaced: boolean;
}

export interface DrainView {
  readonly node: string;
  readonly name: string;
  readonly availability: "active" | "cordoned" | "draining";
  readonly tasks: readonly DrainTaskView[];
  /** Absent if there is no such data. */
  readonly leftBehind?: readonly LeftBehindView[] | undefined;
}

/** One move of a rebalance plan. `from` and `to` are names of nodes. */
export interface MoveView {
  readonly task: string;
  readonly slot: string;
  readonly from: string;
  readonly to: string;
}

export interface RebalanceView {
  readonly moves: readonly MoveView[];
  /** The tasks that an earlier rebalance is still moving. */
  readonly moving: readonly string[];
  /** The tasks whose last move has failed. Absent if there are none. */
  readonly failed?: readonly Pick<DrainTaskView, "task" | "slot" | "message">[] | undefined;
}

/** What happens to a task whose node is lost. */
export interface LossRuleView {
  readonly rule: "moves" | "waits-for-data" | "not-replaced";
  /** How long a task that moves waits first, because of `replace_after` or its lease. */
  readonly afterMs: number;
}
