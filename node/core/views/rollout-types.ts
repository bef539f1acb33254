/** The last update or rollback of a service. */
export interface RolloutView {
  readonly kind: "update" | "rollback";
  readonly state: "running" | "paused" | "done";
  /** The version of the job that started it. */
  readonly version: number;
  /** How many slots have that version. */
  readonly updated: number;
  readonly message: string;
  /** The latest failure, or the one that caused an automatic rollback. */
  readonly failure: string | null;
}
