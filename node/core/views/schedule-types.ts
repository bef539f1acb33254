export interface RunView {
  readonly number: number;
  readonly state: "running" | "complete" | "failed" | "replaced" | "stopped";
  /** Set if the run counts as failed only until a node that is away brings its result. */
  readonly isUnknown?: true | undefined;
  readonly dueAt: string;
  readonly startedAt: string;
  readonly finishedAt: string | null;
  /** The ids of the run's first tasks. */
  readonly tasks: readonly string[];
}

export interface ScheduleView {
  readonly cron: string;
  readonly timeZone: string;
  readonly overlap: "skip" | "wait" | "replace" | "allow";
  readonly missed: "run" | "skip";
  /** Null if no run will begin, or if the manager has not computed the date yet. */
  readonly nextAt: string | null;
  readonly skipped: number;
  /** The newest run comes first. */
  readonly runs: readonly RunView[];
}
